-- waiters.fill on 0.7 (382f8f35), postgresql 15.20
-- time: "2027-01-09T01:05:19+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.7',1799456716.8814971,1799456716.8814974),
('hotel tried','0.7',1799456716.9568741,1799456716.9568748),
('rate: first','0.7',1799456717.056265,1799456717.056265);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:13.979652+00:00');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00+00:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00+00:00','default','hourly',1,0,0,'[[68,1]]','[[102,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:05:16.309871+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:16.309871+00:00','2027-01-09 02:05:16.601130+00:00',NULL,'wait:signal','15d08b5bc7669a028b6dc14f2e6a4f51'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:05:16.317159+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:16.317159+00:00','2027-01-09 01:05:17.531508+00:00',NULL,'wait:signal','8913de5fa245863c09ccf124ec3054e2'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:05:16.320847+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:16.320847+00:00','2027-01-09 02:05:16.785936+00:00',NULL,'wait:signal','c4f6c9f8526e06f292fc4e59f715adca'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:05:16.324969+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:16.324969+00:00','2027-01-09 02:05:16.910812+00:00',NULL,'wait:backoff','95ca1bb4cd5276483782621c0ab1040d'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:05:16.325871+00:00','{"sqlqueue-steps":"true"}','2027-01-09 01:05:16.325871+00:00','2027-01-09 02:05:16.965844+00:00',NULL,'wait:backoff','1976980a76e36d0f59b6bdced7e42405'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:05:16.340741+00:00',NULL,'2027-01-09 01:05:16.340741+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:rate:hourly/','c484110fed037fa9a111159968a31b01'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:05:17.250940+00:00',NULL,'2027-01-09 01:05:17.250940+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:rate:hourly/','4853cf2daff2894547e862a9b46ce621'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:05:17.273715+00:00',NULL,'2027-01-09 01:05:17.273715+00:00','2027-01-09 01:35:17.290373+00:00','2027-01-09 01:35:17.290373+00:00','host:1400','c6a02eab3e11b2bc0c3aa30d6019e5ca'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:05:17.361785+00:00','{"sqlqueue-replaces":"9"}','2027-01-09 01:05:17.361785+00:00','9900-01-01 00:00:00+00:00',NULL,'behind:job:9','67bb2258b33e37a09bd38c9946556af4');
INSERT INTO sqlqueue_keys (key,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00+00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00+00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00+00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:05:17.035242+00:00'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (key,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:05:17.843973+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:05:17.736312+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:05:17.525892+00:00','2027-02-08 01:05:17.525892+00:00'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:05:17.602441+00:00','2027-02-08 01:05:17.602441+00:00'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:05:17.605668+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:05:17.639815+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:05:17.628571+00:00','2027-02-08 01:05:17.628571+00:00'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:05:17.645543+00:00','2027-02-08 01:05:17.645543+00:00');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\thalf read','done','1',NULL,'2027-01-09 01:05:16.514078+00:00','2027-01-09 02:05:16.514078+00:00','2027-01-09 01:05:16.578222+00:00'),
(2,1,'receive','value 1\thalf read','waiting',NULL,NULL,'2027-01-09 01:05:16.588852+00:00','2027-01-09 02:05:16.588852+00:00',NULL),
(3,2,'receive','value 0\twoken','waiting',NULL,NULL,'2027-01-09 01:05:16.665981+00:00','2027-01-09 02:05:16.665981+00:00',NULL),
(4,3,'receive','value 0\tsilent','waiting',NULL,NULL,'2027-01-09 01:05:16.785290+00:00','2027-01-09 02:05:16.785290+00:00',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:05:16.877240+00:00','2027-01-09 02:05:16.904058+00:00',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:05:16.956376+00:00','2027-01-09 02:05:16.965193+00:00',NULL);
SELECT setval('public.sqlqueue_history_id_seq', 1);
SELECT setval('public.sqlqueue_job_stats_id_seq', 1);
SELECT setval('public.sqlqueue_jobs_id_seq', 10);
SELECT setval('public.sqlqueue_steps_id_seq', 6);
