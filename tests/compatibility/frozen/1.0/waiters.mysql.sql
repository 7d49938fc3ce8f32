-- waiters.fill on 1.0 (dbd01ecd), mysql 9.7.4
-- time: "2027-01-09T01:06:19+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','1.0',1799456777.6072147,1799456777.6072152),
('hotel tried','1.0',1799456777.6398528,1799456777.6398532),
('rate: first','1.0',1799456777.6794531,1799456777.6794534);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:06:16.407336');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:06:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','hourly',1,0,0,'[[60,1]]','[[94,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:06:17.319445','{"sqlqueue-steps":"true"}','2027-01-09 01:06:17.319445','2027-01-09 02:06:17.484137',NULL,'wait:signal','2b6a6c51a984a371f006b172990210d2'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:06:17.321549','{"sqlqueue-steps":"true"}','2027-01-09 01:06:17.321549','2027-01-09 01:06:17.879981',NULL,'wait:signal','78d4178c066577c7e278975e036e43a5'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:06:17.322803','{"sqlqueue-steps":"true"}','2027-01-09 01:06:17.322803','2027-01-09 02:06:17.572587',NULL,'wait:signal','298dfd44297e5d428505868e8b3a8529'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:06:17.325189','{"sqlqueue-steps":"true"}','2027-01-09 01:06:17.325189','2027-01-09 02:06:17.620203',NULL,'wait:backoff','01d1cd50efb67e72b43b513180eeeede'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:06:17.326273','{"sqlqueue-steps":"true"}','2027-01-09 01:06:17.326273','2027-01-09 02:06:17.648054',NULL,'wait:backoff','34f22a1516475ba98e44dd42136747bb'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:06:17.328782',NULL,'2027-01-09 01:06:17.328782','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','c8fcce35c6c1cf5896b32f939bdb72a1'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:06:17.756759',NULL,'2027-01-09 01:06:17.756759','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','08ebd3ff22708a61ba4c79ab3bb2e636'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:06:17.766564',NULL,'2027-01-09 01:06:17.766564','2027-01-09 01:36:17.775692','2027-01-09 01:36:17.775692','host:3013','32e3b4cac27fc7c9e517ee5ca8ff5689'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:06:17.793780','{"sqlqueue-replaces":"9"}','2027-01-09 01:06:17.793780','9900-01-01 00:00:00',NULL,'behind:job:9','9be51dd50bb2ae8186c65dde7a273627');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:06:17.673147'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:06:18.590170'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:06:18.553547'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:06:17.866256','2027-02-08 01:06:17.866256'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:06:17.887719','2027-02-08 01:06:17.887719'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:06:18.490891'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:06:17.899170'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:06:17.896924','2027-02-08 01:06:17.896924'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:06:17.905258','2027-02-08 01:06:17.905258');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\\thalf read','done','1',NULL,'2027-01-09 01:06:17.427800','2027-01-09 02:06:17.427800','2027-01-09 01:06:17.477178'),
(2,1,'receive','value 1\\thalf read','waiting',NULL,NULL,'2027-01-09 01:06:17.479084','2027-01-09 02:06:17.479084',NULL),
(3,2,'receive','value 0\\twoken','waiting',NULL,NULL,'2027-01-09 01:06:17.533167','2027-01-09 02:06:17.533167',NULL),
(4,3,'receive','value 0\\tsilent','waiting',NULL,NULL,'2027-01-09 01:06:17.571853','2027-01-09 02:06:17.571853',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:06:17.606223','2027-01-09 02:06:17.617201',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:06:17.638990','2027-01-09 02:06:17.646052',NULL);
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=11;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=7;
