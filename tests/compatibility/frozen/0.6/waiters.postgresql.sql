-- waiters.fill on 0.6 (bf342889), postgresql 15.20
-- time: "2027-01-09T01:05:11+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.6',1799456709.1118183,1799456709.1118188),
('hotel tried','0.6',1799456709.1347933,1799456709.1347935),
('rate: first','0.6',1799456709.1800845,1799456709.1800847);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:06.632805+00:00');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00+00:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00+00:00','default','hourly',1,0,0,'[[65,1]]','[[99,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:05:08.589033+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:08.589033+00:00','2027-01-09 02:05:08.940518+00:00',NULL,'wait:signal','d3accb9e46c19d2f33063ae667cd1479'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:05:08.593007+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:08.593007+00:00','2027-01-09 01:05:09.457333+00:00',NULL,'wait:signal','2378a4e4a42afa89f5b93a72e5707b38'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:05:08.596642+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:08.596642+00:00','2027-01-09 02:05:09.066775+00:00',NULL,'wait:signal','2162aad0006a7075bb5b37c60bd68af5'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:05:08.612327+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:08.612327+00:00','2027-01-09 02:05:09.120337+00:00',NULL,'wait:backoff','b17e9cbd18d58889b37c8952b025c235'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:05:08.613334+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:08.613334+00:00','2027-01-09 02:05:09.137162+00:00',NULL,'wait:backoff','bcef2591a4f8a65084dae9040f96c269'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:05:08.636960+00:00',NULL,'2027-01-09 01:05:08.636960+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:rate:hourly/','6a7710089340206e80f8616a06a5a9d8'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:05:09.288209+00:00',NULL,'2027-01-09 01:05:09.288209+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:rate:hourly/','3325655ce596375c79a1820b3fcad4c1'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:05:09.303142+00:00',NULL,'2027-01-09 01:05:09.303142+00:00','2027-01-09 01:35:09.311156+00:00','2027-01-09 01:35:09.311156+00:00','host:1226','fd31edfd33bc12d3c6f520c35ac071d3'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:05:09.358604+00:00','{"sqlqueue-replaces":"9"}','2027-01-09 01:05:09.358604+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:job:9','4758f177e1c5717dee855d65defed8b7');
INSERT INTO sqlqueue_keys (key,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00+00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00+00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00+00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:05:09.167972+00:00'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (key,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:05:10.089007+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:05:10.049122+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:05:09.448107+00:00','2027-02-08 01:05:09.448107+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:05:09.488958+00:00','2027-02-08 01:05:09.488958+00:00'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:05:09.951916+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:05:09.513118+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:05:09.506003+00:00','2027-02-08 01:05:09.506003+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:05:09.525356+00:00','2027-02-08 01:05:09.525356+00:00');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\thalf read','done','1',NULL,'2027-01-09 01:05:08.835232+00:00','2027-01-09 02:05:08.835232+00:00','2027-01-09 01:05:08.937355+00:00'),
(2,1,'receive','value 1\thalf read','waiting',NULL,NULL,'2027-01-09 01:05:08.937855+00:00','2027-01-09 02:05:08.937855+00:00',NULL),
(3,2,'receive','value 0\twoken','waiting',NULL,NULL,'2027-01-09 01:05:09.008700+00:00','2027-01-09 02:05:09.008700+00:00',NULL),
(4,3,'receive','value 0\tsilent','waiting',NULL,NULL,'2027-01-09 01:05:09.066352+00:00','2027-01-09 02:05:09.066352+00:00',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 01:05:09.109135+00:00','2027-01-09 02:05:09.119837+00:00',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 01:05:09.134509+00:00','2027-01-09 02:05:09.136702+00:00',NULL);
SELECT setval('public.sqlqueue_history_id_seq', 1);
SELECT setval('public.sqlqueue_job_stats_id_seq', 1);
SELECT setval('public.sqlqueue_jobs_id_seq', 10);
SELECT setval('public.sqlqueue_steps_id_seq', 6);
