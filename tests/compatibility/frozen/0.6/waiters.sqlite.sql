-- waiters.fill on 0.6 (bf342889), sqlite 3.54.1
-- time: "2027-01-09T00:22:37+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.6',1799454139.3653016,1799454139.3653018),
('hotel tried','0.6',1799454139.5250766,1799454139.525077),
('rate: first','0.6',1799454139.7177215,1799454139.7177217);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:22:12');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:22:00.000000','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:20:00.000000','default','hourly',1,0,0,'[[77,1]]','[[110,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 00:22:18.237000','{"sqlqueue-steps":"true"}','2027-01-09 00:22:18.237000','2027-01-09 01:22:18.842000',NULL,'wait:signal','9bbabcdb1381d5935f01acfee27e0691'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 00:22:18.242000','{"sqlqueue-steps":"true"}','2027-01-09 00:22:18.242000','2027-01-09 00:22:20.858000',NULL,'wait:signal','f950aa3abe66035142bbfe1b66d3e47a'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 00:22:18.242000','{"sqlqueue-steps":"true"}','2027-01-09 00:22:18.242000','2027-01-09 01:22:19.157000',NULL,'wait:signal','d5d3b9c0174847f88a4a9e9fadf4585a'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 00:22:18.260000','{"sqlqueue-steps":"true"}','2027-01-09 00:22:18.260000','2027-01-09 01:22:19.401000',NULL,'wait:backoff','3e7fccf273ff0dd5fb48f8e394e4747f'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 00:22:18.260000','{"sqlqueue-steps":"true"}','2027-01-09 00:22:18.260000','2027-01-09 01:22:19.557000',NULL,'wait:backoff','2b1c102eb34958d91d60398f843cad1b'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 00:22:18.280000',NULL,'2027-01-09 00:22:18.280000','9900-01-01 00:00:00.000000',NULL,'behind:rate:hourly/','0166739b2a31abc2ec003c87cf886ccc'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 00:22:20.290000',NULL,'2027-01-09 00:22:20.290000','9900-01-01 00:00:00.000000',NULL,'behind:rate:hourly/','51e82b5f1bb5c5384e4da25c4293ab51'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 00:22:20.315000',NULL,'2027-01-09 00:22:20.315000','2027-01-09 01:02:20.382000','2027-01-09 00:52:20.382000','host:19613','0b4299bf2b35d3a8db4715c81ee2f5b4'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 00:22:20.555000','{"sqlqueue-replaces":"9"}','2027-01-09 00:22:20.555000','9900-01-01 00:00:00.000000',NULL,'behind:job:9','a4d36bb3691f33e420b3767556a55577');
INSERT INTO sqlqueue_keys ("key",job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00.000000'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00.000000'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00.000000'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 01:22:19.681000'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 00:22:20.222000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 00:22:20.905000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 00:22:20.857000','2027-02-08 00:22:20.857000'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 00:22:20.906000','2027-02-08 00:22:20.906000'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 00:22:19.869000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 00:22:21.002000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 00:22:20.999000','2027-02-08 00:22:20.999000'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 00:22:21.005000','2027-02-08 00:22:21.005000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\thalf read','done','1',NULL,'2027-01-09 00:22:18.469048','2027-01-09 01:22:18.469048','2027-01-09 00:22:18.825000'),
(2,1,'receive','value 1\thalf read','waiting',NULL,NULL,'2027-01-09 00:22:18.838826','2027-01-09 01:22:18.838826',NULL),
(3,2,'receive','value 0\twoken','waiting',NULL,NULL,'2027-01-09 00:22:18.984011','2027-01-09 01:22:18.984011',NULL),
(4,3,'receive','value 0\tsilent','waiting',NULL,NULL,'2027-01-09 00:22:19.156017','2027-01-09 01:22:19.156017',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 00:22:19.364012','2027-01-09 01:22:19.399598',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 00:22:19.524017','2027-01-09 01:22:19.556323',NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',10);
