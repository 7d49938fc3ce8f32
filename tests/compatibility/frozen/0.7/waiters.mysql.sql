-- waiters.fill on 0.7 (382f8f35), mysql 9.7.4
-- time: "2027-01-09T01:06:15+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.7',1799456774.6688113,1799456774.6688116),
('hotel tried','0.7',1799456774.6887708,1799456774.688771),
('rate: first','0.7',1799456774.7105238,1799456774.710524);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:06:13.863772');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:06:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','hourly',1,0,0,'[[52,1]]','[[86,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:06:14.528986','{"sqlqueue-steps":"true"}','2027-01-09 01:06:14.528986','2027-01-09 02:06:14.599617',NULL,'wait:signal','df10fdf5a0facfa0b4d5752efc959e6d'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:06:14.529800','{"sqlqueue-steps":"true"}','2027-01-09 01:06:14.529800','2027-01-09 01:06:14.829586',NULL,'wait:signal','9c1e3259d8a4ccc5e11574f87e2076f7'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:06:14.530805','{"sqlqueue-steps":"true"}','2027-01-09 01:06:14.530805','2027-01-09 02:06:14.645088',NULL,'wait:signal','d8c9a1cebd2bb4678ca3f99ba0006db4'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:06:14.531867','{"sqlqueue-steps":"true"}','2027-01-09 01:06:14.531867','2027-01-09 02:06:14.675622',NULL,'wait:backoff','4a1c2172a59ccfd447aa2485696a05a9'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:06:14.532277','{"sqlqueue-steps":"true"}','2027-01-09 01:06:14.532277','2027-01-09 02:06:14.691329',NULL,'wait:backoff','d029a2fdf7439f9bc53ca83114c28083'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:06:14.533422',NULL,'2027-01-09 01:06:14.533422','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','54e1b27fd0e748977681afb8a8e06588'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:06:14.753178',NULL,'2027-01-09 01:06:14.753178','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','e7ca34b15316afb10df7d75542fcc96c'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:06:14.759495',NULL,'2027-01-09 01:06:14.759495','2027-01-09 01:36:14.765720','2027-01-09 01:36:14.765720','host:2886','01dd5b33e4f8a5cf43551ff3609dea0a'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:06:14.777469','{"sqlqueue-replaces":"9"}','2027-01-09 01:06:14.777469','9900-01-01 00:00:00',NULL,'behind:job:9','205ad58c8ec7640cee5ed840701e1ad7');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:06:14.706097'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:06:15.657091'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:06:15.634224'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:06:14.821808','2027-02-08 01:06:14.821808'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:06:14.835423','2027-02-08 01:06:14.835423'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:06:15.601749'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:06:14.844518'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:06:14.842080','2027-02-08 01:06:14.842080'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:06:14.849166','2027-02-08 01:06:14.849166');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\\thalf read','done','1',NULL,'2027-01-09 01:06:14.570066','2027-01-09 02:06:14.570066','2027-01-09 01:06:14.592022'),
(2,1,'receive','value 1\\thalf read','waiting',NULL,NULL,'2027-01-09 01:06:14.595035','2027-01-09 02:06:14.595035',NULL),
(3,2,'receive','value 0\\twoken','waiting',NULL,NULL,'2027-01-09 01:06:14.620979','2027-01-09 02:06:14.620979',NULL),
(4,3,'receive','value 0\\tsilent','waiting',NULL,NULL,'2027-01-09 01:06:14.644556','2027-01-09 02:06:14.644556',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:06:14.668165','2027-01-09 02:06:14.675061',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:06:14.688214','2027-01-09 02:06:14.690812',NULL);
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=11;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=7;
