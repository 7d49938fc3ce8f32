-- waiters.fill on 0.7 (382f8f35), mariadb 10.11.19
-- time: "2027-01-09T01:04:06+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.7',1799456644.7019677,1799456644.7019682),
('hotel tried','0.7',1799456644.7366512,1799456644.7366514),
('rate: first','0.7',1799456644.7937148,1799456644.7937148);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:03.576102');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','hourly',1,0,0,'[[62,1]]','[[97,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:04:04.334271','{"sqlqueue-steps":"true"}','2027-01-09 01:04:04.334271','2027-01-09 02:04:04.521439',NULL,'wait:signal','4fd67387b1a0f80fd737b9856711e541'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:04:04.335131','{"sqlqueue-steps":"true"}','2027-01-09 01:04:04.335131','2027-01-09 01:04:05.135926',NULL,'wait:signal','da3035f8038c857b2cf343df66f8545c'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:04:04.338039','{"sqlqueue-steps":"true"}','2027-01-09 01:04:04.338039','2027-01-09 02:04:04.660859',NULL,'wait:signal','e0ca2c34cb77825e90c0ad829859780c'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:04:04.339188','{"sqlqueue-steps":"true"}','2027-01-09 01:04:04.339188','2027-01-09 02:04:04.716804',NULL,'wait:backoff','8e7d938c2391c04592ad9a60326876bb'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:04:04.339644','{"sqlqueue-steps":"true"}','2027-01-09 01:04:04.339644','2027-01-09 02:04:04.744659',NULL,'wait:backoff','ff23f7ba9ce7d2fa546c82a51dad1ef5'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:04:04.343948',NULL,'2027-01-09 01:04:04.343948','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','dfccb61dee1f3b6536e695fd562e190b'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:04:04.925469',NULL,'2027-01-09 01:04:04.925469','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','52ab069ca6e89c80a2369a31bdc1ae5d'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:04:04.944235',NULL,'2027-01-09 01:04:04.944235','2027-01-09 01:34:04.968454','2027-01-09 01:34:04.968454','host:31893','bf18eb4da5d90f11072cb5d8763ef7aa'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:04:05.001777','{"sqlqueue-replaces":"9"}','2027-01-09 01:04:05.001777','9900-01-01 00:00:00',NULL,'behind:job:9','847a06da8f269c1c79fedc35cb606a81');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:04:04.783420'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:04:05.684068'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:04:05.627438'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:04:05.112332','2027-02-08 01:04:05.112332'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:04:05.148671','2027-02-08 01:04:05.148671'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:04:05.526101'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:04:05.171420'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:04:05.161489','2027-02-08 01:04:05.161489'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:04:05.177537','2027-02-08 01:04:05.177537');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\\thalf read','done','1',NULL,'2027-01-09 01:04:04.434748','2027-01-09 02:04:04.434748','2027-01-09 01:04:04.506075'),
(2,1,'receive','value 1\\thalf read','waiting',NULL,NULL,'2027-01-09 01:04:04.512760','2027-01-09 02:04:04.512760',NULL),
(3,2,'receive','value 0\\twoken','waiting',NULL,NULL,'2027-01-09 01:04:04.591938','2027-01-09 02:04:04.591938',NULL),
(4,3,'receive','value 0\\tsilent','waiting',NULL,NULL,'2027-01-09 01:04:04.660318','2027-01-09 02:04:04.660318',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:04:04.701344','2027-01-09 02:04:04.716217',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:04:04.736137','2027-01-09 02:04:04.744143',NULL);
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=11;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=7;
