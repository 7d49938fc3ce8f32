-- waiters.fill on 1.0 (dbd01ecd), sqlite 3.54.1
-- time: "2027-01-09T01:03:08+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','1.0',1799456585.7107522,1799456585.7107525),
('hotel tried','1.0',1799456585.7842102,1799456585.7842107),
('rate: first','1.0',1799456585.8955677,1799456585.895568);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:04');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:00.000000','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00.000000','default','hourly',1,0,0,'[[74,1]]','[[96,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:03:05.411000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:05.411000','2027-01-09 02:03:05.539000',NULL,'wait:signal','f5485efbbcf8ec04c600ff6b1774bab4'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:03:05.419000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:05.419000','2027-01-09 01:03:06.318000',NULL,'wait:signal','d53b8a1e2adeee92174dc20fc8aec087'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:03:05.419000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:05.419000','2027-01-09 02:03:05.649000',NULL,'wait:signal','7ec07c3d6b9323b0bdd16b19b5c1bd08'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:03:05.429000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:05.429000','2027-01-09 02:03:05.744000',NULL,'wait:backoff','91c9609aa943854b6efd31b3f7f547d4'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:03:05.429000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:05.429000','2027-01-09 02:03:05.799000',NULL,'wait:backoff','d70fce4afc8fe30719a854aa493d3e6f'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:03:05.433000',NULL,'2027-01-09 01:03:05.433000','9900-01-01 00:00:00.000000',NULL,'behind:rate:hourly/','bc440052f2d5954b9b125d163f3b6d5c'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:03:06.114000',NULL,'2027-01-09 01:03:06.114000','9900-01-01 00:00:00.000000',NULL,'behind:rate:hourly/','25608f7353bd30a5340fbd3ec19b98ee'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:03:06.117000',NULL,'2027-01-09 01:03:06.117000','2027-01-09 01:43:06.164000','2027-01-09 01:33:06.164000','host:29791','18b6d4692a7080a923b5bb08a350b579'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:03:06.185000','{"sqlqueue-replaces":"9"}','2027-01-09 01:03:06.185000','9900-01-01 00:00:00.000000',NULL,'behind:job:9','f602fe40132e06b81157e89c00e4ba71');
INSERT INTO sqlqueue_keys ("key",job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00.000000'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00.000000'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00.000000'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:03:05.864000'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:03:06.684000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:03:06.605000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:03:06.307000','2027-02-08 01:03:06.307000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:03:06.332000','2027-02-08 01:03:06.332000'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:03:06.545000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:03:06.343000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:03:06.342000','2027-02-08 01:03:06.342000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:03:06.355000','2027-02-08 01:03:06.355000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\thalf read','done','1',NULL,'2027-01-09 01:03:05.490049','2027-01-09 02:03:05.490049','2027-01-09 01:03:05.528000'),
(2,1,'receive','value 1\thalf read','waiting',NULL,NULL,'2027-01-09 01:03:05.536221','2027-01-09 02:03:05.536221',NULL),
(3,2,'receive','value 0\twoken','waiting',NULL,NULL,'2027-01-09 01:03:05.585013','2027-01-09 02:03:05.585013',NULL),
(4,3,'receive','value 0\tsilent','waiting',NULL,NULL,'2027-01-09 01:03:05.648012','2027-01-09 02:03:05.648012',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:03:05.710013','2027-01-09 02:03:05.742820',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:03:05.783017','2027-01-09 02:03:05.793434',NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',10);
