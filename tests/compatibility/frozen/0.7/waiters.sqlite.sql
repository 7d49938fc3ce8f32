-- waiters.fill on 0.7 (382f8f35), sqlite 3.54.1
-- time: "2027-01-09T01:03:03+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.7',1799456580.8423772,1799456580.8423774),
('hotel tried','0.7',1799456580.8919137,1799456580.891914),
('rate: first','0.7',1799456580.9494479,1799456580.9494479);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:02:59');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:00.000000','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00.000000','default','hourly',1,0,0,'[[62,1]]','[[98,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:03:00.427000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:00.427000','2027-01-09 02:03:00.658000',NULL,'wait:signal','2129e3f868e077ea0f69e0bab877d16a'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:03:00.428000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:00.428000','2027-01-09 01:03:01.284000',NULL,'wait:signal','438a1c68a260b362778861f625b3f724'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:03:00.428000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:00.428000','2027-01-09 02:03:00.799000',NULL,'wait:signal','549226de9c1f5a1a35e6fd6ce5592e38'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:03:00.430000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:00.430000','2027-01-09 02:03:00.847000',NULL,'wait:backoff','68a9c61cfe2ac047af65da3604ba4a93'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:03:00.430000','{"sqlqueue-steps":"true"}','2027-01-09 01:03:00.430000','2027-01-09 02:03:00.895000',NULL,'wait:backoff','511cf05914fbd3d1f4ce2b2307fa921c'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:03:00.432000',NULL,'2027-01-09 01:03:00.432000','9900-01-01 00:00:00.000000',NULL,'behind:rate:hourly/','d2ba615de6256a4eec3d73889b800a20'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:03:01.098000',NULL,'2027-01-09 01:03:01.098000','9900-01-01 00:00:00.000000',NULL,'behind:rate:hourly/','82b3d10f8b6b30b224d74232ab6be97a'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:03:01.103000',NULL,'2027-01-09 01:03:01.103000','2027-01-09 01:43:01.132000','2027-01-09 01:33:01.132000','host:29486','b87e7259ded515be5823155735df58b5'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:03:01.139000','{"sqlqueue-replaces":"9"}','2027-01-09 01:03:01.139000','9900-01-01 00:00:00.000000',NULL,'behind:job:9','0c60e2dd2ac954e3b7a64d0d29e53627');
INSERT INTO sqlqueue_keys ("key",job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00.000000'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00.000000'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00.000000'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:03:00.933000'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:03:01.816000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:03:01.752000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:03:01.281000','2027-02-08 01:03:01.281000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:03:01.310000','2027-02-08 01:03:01.310000'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:03:01.658000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:03:01.340000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:03:01.334000','2027-02-08 01:03:01.334000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:03:01.341000','2027-02-08 01:03:01.341000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\thalf read','done','1',NULL,'2027-01-09 01:03:00.539075','2027-01-09 02:03:00.539075','2027-01-09 01:03:00.617000'),
(2,1,'receive','value 1\thalf read','waiting',NULL,NULL,'2027-01-09 01:03:00.637196','2027-01-09 02:03:00.637196',NULL),
(3,2,'receive','value 0\twoken','waiting',NULL,NULL,'2027-01-09 01:03:00.729012','2027-01-09 02:03:00.729012',NULL),
(4,3,'receive','value 0\tsilent','waiting',NULL,NULL,'2027-01-09 01:03:00.798046','2027-01-09 02:03:00.798046',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:03:00.841012','2027-01-09 02:03:00.845466',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:03:00.891018','2027-01-09 02:03:00.894870',NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',10);
