-- waiters.fill on 1.0 (dbd01ecd), postgresql 15.20
-- time: "2027-01-09T01:05:27+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','1.0',1799456723.7574573,1799456723.7574575),
('hotel tried','1.0',1799456723.8281586,1799456723.828159),
('rate: first','1.0',1799456723.9040484,1799456723.9040487);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:21.355909+00:00');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00+00:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00+00:00','default','hourly',1,0,0,'[[67,1]]','[[102,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:05:23.181300+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:23.181300+00:00','2027-01-09 02:05:23.458601+00:00',NULL,'wait:signal','6f51ea42c41aad503b19766ed943a2ce'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:05:23.189289+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:23.189289+00:00','2027-01-09 01:05:24.207175+00:00',NULL,'wait:signal','fb703dca5b516996b4ed720a66e5486b'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:05:23.191144+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:23.191144+00:00','2027-01-09 02:05:23.672153+00:00',NULL,'wait:signal','dca47941c68257edb03adffec822c244'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:05:23.202774+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:23.202774+00:00','2027-01-09 02:05:23.781640+00:00',NULL,'wait:backoff','c9feae5788bfd37cb78533415bf374bd'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:05:23.206559+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:23.206559+00:00','2027-01-09 02:05:23.842694+00:00',NULL,'wait:backoff','cc019bf4ee1a52ddf927ea68b20a8d30'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:05:23.211194+00:00',NULL,'2027-01-09 01:05:23.211194+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:rate:hourly/','45f1185c766780b14157abd16fd0cf2b'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:05:24.023251+00:00',NULL,'2027-01-09 01:05:24.023251+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:rate:hourly/','2e5dec423a729c39071d191746466911'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:05:24.044224+00:00',NULL,'2027-01-09 01:05:24.044224+00:00','2027-01-09 01:35:24.057497+00:00','2027-01-09 01:35:24.057497+00:00','host:1528','58fe370079d09b9d9552f62b3a80dfe0'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:05:24.096048+00:00','{"sqlqueue-replaces":"9"}','2027-01-09 01:05:24.096048+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:job:9','736fef1aac780aef37be7080073d4b2f');
INSERT INTO sqlqueue_keys (key,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00+00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00+00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00+00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:05:23.892823+00:00'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (key,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:05:24.716737+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:05:24.633123+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:05:24.205616+00:00','2027-02-08 01:05:24.205616+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:05:24.251566+00:00','2027-02-08 01:05:24.251566+00:00'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:05:24.485595+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:05:24.295807+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:05:24.286328+00:00','2027-02-08 01:05:24.286328+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:05:24.306662+00:00','2027-02-08 01:05:24.306662+00:00');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\thalf read','done','1',NULL,'2027-01-09 01:05:23.344614+00:00','2027-01-09 02:05:23.344614+00:00','2027-01-09 01:05:23.443116+00:00'),
(2,1,'receive','value 1\thalf read','waiting',NULL,NULL,'2027-01-09 01:05:23.453520+00:00','2027-01-09 02:05:23.453520+00:00',NULL),
(3,2,'receive','value 0\twoken','waiting',NULL,NULL,'2027-01-09 01:05:23.563973+00:00','2027-01-09 02:05:23.563973+00:00',NULL),
(4,3,'receive','value 0\tsilent','waiting',NULL,NULL,'2027-01-09 01:05:23.668551+00:00','2027-01-09 02:05:23.668551+00:00',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:05:23.756755+00:00','2027-01-09 02:05:23.780982+00:00',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:05:23.825721+00:00','2027-01-09 02:05:23.840104+00:00',NULL);
SELECT setval('public.sqlqueue_history_id_seq', 1);
SELECT setval('public.sqlqueue_job_stats_id_seq', 1);
SELECT setval('public.sqlqueue_jobs_id_seq', 10);
SELECT setval('public.sqlqueue_steps_id_seq', 6);
