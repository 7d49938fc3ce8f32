-- waiters.fill on 0.6 (bf342889), mysql 9.7.4
-- time: "2027-01-09T01:06:13+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.6',1799456771.9944708,1799456771.994471),
('hotel tried','0.6',1799456772.0328295,1799456772.0328298),
('rate: first','0.6',1799456772.0924172,1799456772.0924175);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:06:10.981865');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:06:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','hourly',1,0,0,'[[60,1]]','[[89,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:06:11.839656','{"sqlqueue-steps":"true"}','2027-01-09 01:06:11.839656','2027-01-09 02:06:11.916949',NULL,'wait:signal','cb60a7f0aac98511d4d54207e5ad0165'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:06:11.840496','{"sqlqueue-steps":"true"}','2027-01-09 01:06:11.840496','2027-01-09 01:06:12.285034',NULL,'wait:signal','d44c7b731e0146d86175dbbae78fbae2'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:06:11.841780','{"sqlqueue-steps":"true"}','2027-01-09 01:06:11.841780','2027-01-09 02:06:11.968645',NULL,'wait:signal','7458abc545efe3025842ab33be9af7d0'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:06:11.842935','{"sqlqueue-steps":"true"}','2027-01-09 01:06:11.842935','2027-01-09 02:06:12.000955',NULL,'wait:backoff','05f7db1cc2e04b06e496584a7ef373ed'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:06:11.843289','{"sqlqueue-steps":"true"}','2027-01-09 01:06:11.843289','2027-01-09 02:06:12.045164',NULL,'wait:backoff','81aa44696abfad0e13670ef687ff8f52'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:06:11.844536',NULL,'2027-01-09 01:06:11.844536','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','c7838b638fe044b9ac0c26dc095d7cd3'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:06:12.186511',NULL,'2027-01-09 01:06:12.186511','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','d334817093cf994a55b4a01bd32c75ca'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:06:12.195592',NULL,'2027-01-09 01:06:12.195592','2027-01-09 01:36:12.203779','2027-01-09 01:36:12.203779','host:2749','87311d9e0f95743a8ac276d559f6c3c8'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:06:12.217588','{"sqlqueue-replaces":"9"}','2027-01-09 01:06:12.217588','9900-01-01 00:00:00',NULL,'behind:job:9','8c3f7c4fa41920bed03f204ad912d5cb');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:06:12.082750'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:06:12.980971'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:06:12.953752'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:06:12.274744','2027-02-08 01:06:12.274744'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:06:12.291109','2027-02-08 01:06:12.291109'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:06:12.921043'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:06:12.299645'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:06:12.297450','2027-02-08 01:06:12.297450'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:06:12.300939','2027-02-08 01:06:12.300939');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\\thalf read','done','1',NULL,'2027-01-09 01:06:11.886255','2027-01-09 02:06:11.886255','2027-01-09 01:06:11.912725'),
(2,1,'receive','value 1\\thalf read','waiting',NULL,NULL,'2027-01-09 01:06:11.914395','2027-01-09 02:06:11.914395',NULL),
(3,2,'receive','value 0\\twoken','waiting',NULL,NULL,'2027-01-09 01:06:11.942273','2027-01-09 02:06:11.942273',NULL),
(4,3,'receive','value 0\\tsilent','waiting',NULL,NULL,'2027-01-09 01:06:11.967855','2027-01-09 02:06:11.967855',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 01:06:11.993757','2027-01-09 02:06:11.998302',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 01:06:12.031693','2027-01-09 02:06:12.040954',NULL);
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=11;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=7;
