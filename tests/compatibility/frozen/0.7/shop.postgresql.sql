-- shop.fill on 0.7 (382f8f35), postgresql 15.20
-- time: "2027-01-09T01:02:57+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: {"labels": ["callback", "dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "holds limit", "instant", "kept", "leased", "limited 1", "limited 2", "link 1", "link 2", "link 3", "member", "model", "negative", "ordered 0", "ordered 1", "ordered 2", "retrying", "scheduled", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 31}
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('holds limit','0.7',1799456576.404,1799456576.4091952),
('kept','0.7',1799456576.4882565,1799456576.4882565),
('link 1','0.7',1799456576.1599045,1799456576.159905),
('member','0.7',1799456576.2092197,1799456576.2092202);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,1,0,0,False,'{"job":"record","payload":"{\"label\":\"callback\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}','2027-01-09 01:02:56.067381+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('declares:c82fdc791dc8fd961efb7d3e96dd4b59','{"hourly": "record on default"}','2027-01-09 01:02:55.969649+00:00'),
('schedule:2b2a51df70a161c58c625648d5a5b96a','{"job": "record on default"}','2027-01-09 01:02:55.976426+00:00'),
('schema_version','4','2027-01-09 01:02:54.596612+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(11,'early','breaker','{}',0,1,1,'2027-01-09 01:02:56.468006+00:00','2027-01-09 01:02:56.468006+00:00','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','366d5ac1501f3baa3119aa4bb7542445','host:29223:0d01c7','2027-01-09 01:02:56.584024+00:00','[{"attempt":1,"at":"2027-01-09T01:02:56.556429+00:00","worker":"host:29223:0d01c7","error":"ConnectionError: "}]'),
(31,'by-hand','record','{"label":"failed"}',0,1,5,'2027-01-09 01:02:56.727105+00:00','2027-01-09 01:02:56.727105+00:00','exception','ValueError','for good','ValueError: for good
','735da0dd1cf175fb843d4c7600cfc15e','host:29223','2027-01-09 01:02:56.742474+00:00','[{"attempt":1,"at":"2027-01-09T01:02:56.740432+00:00","worker":"host:29223","error":"ValueError: for good"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:00+00:00','flow',2,0,0),
(2,'2027-01-09 01:02:00+00:00','limited',1,0,0),
(3,'2027-01-09 01:02:00+00:00','early',2,1,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00+00:00','flow','record',2,0,0,'[[47,1],[65,1]]','[[76,1],[82,1]]'),
(2,'2027-01-09 01:00:00+00:00','limited','limited',1,0,0,'[[77,1]]','[[67,1]]'),
(3,'2027-01-09 01:00:00+00:00','early','record',1,0,0,'[[44,1]]','[[63,1]]'),
(4,'2027-01-09 01:00:00+00:00','early','breaker',0,1,0,'[[72,1]]','[[66,1]]'),
(5,'2027-01-09 01:00:00+00:00','early','rated',1,0,0,'[[44,1]]','[[82,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error,errors) VALUES
(3,'flow','record','{"label":"link 2"}',0,NULL,0,5,NULL,'2027-01-09 01:02:56.178793+00:00',NULL,'{"chain":[{"job":"record","payload":"{\"label\":\"link 3\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}]}',1,'2027-01-09 01:02:56.178793+00:00','2027-01-09 01:02:56.178793+00:00',NULL,NULL,NULL,NULL,NULL),
(4,'ordered','record','{"label":"ordered 0"}',0,'key',1,5,NULL,'2027-01-09 01:02:56.237362+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.237362+00:00','2027-01-09 02:02:56.243077+00:00','2027-01-09 02:02:56.243077+00:00','host:29223','615fcf64c8290044d289e24cdeee6c74',NULL,NULL),
(5,'ordered','record','{"label":"ordered 1"}',0,'key',0,5,NULL,'2027-01-09 01:02:56.238318+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.238318+00:00','9900-01-01 00:00:00+00:00',NULL,NULL,'615fcf64c8290044d289e24cdeee6c74',NULL,NULL),
(6,'ordered','record','{"label":"ordered 2"}',0,'key',0,5,NULL,'2027-01-09 01:02:56.239118+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.239118+00:00','9900-01-01 00:00:00+00:00',NULL,NULL,'615fcf64c8290044d289e24cdeee6c74',NULL,NULL),
(8,'limited','limited','{"label":"limited 1"}',0,NULL,0,5,NULL,'2027-01-09 01:02:56.300169+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.300169+00:00','2027-01-09 01:02:56.300169+00:00',NULL,'limit:limited/','4f54321c90b9f7f3bdf46736ff6933fc',NULL,NULL),
(9,'limited','limited','{"label":"limited 2"}',0,NULL,0,5,NULL,'2027-01-09 01:02:56.301034+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.301034+00:00','2027-01-09 01:02:56.301034+00:00',NULL,'limit:limited/','49f26092f07e355536cd65205b80afb0',NULL,NULL),
(13,'default','duration','{"value":90.5,"copy":false}',0,NULL,0,1,'unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458','2027-01-09 01:02:56.675448+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.675448+00:00','2027-01-09 01:02:56.675448+00:00',NULL,NULL,NULL,NULL,NULL),
(14,'default','negative','{"value":-1e-06,"copy":false}',0,NULL,0,1,'unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e','2027-01-09 01:02:56.680645+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.680645+00:00','2027-01-09 01:02:56.680645+00:00',NULL,NULL,NULL,NULL,NULL),
(15,'default','decimal','{"value":"1.50","copy":false}',0,NULL,0,1,'unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc','2027-01-09 01:02:56.682481+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.682481+00:00','2027-01-09 01:02:56.682481+00:00',NULL,NULL,NULL,NULL,NULL),
(16,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,NULL,0,1,'unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596','2027-01-09 01:02:56.685215+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.685215+00:00','2027-01-09 01:02:56.685215+00:00',NULL,NULL,NULL,NULL,NULL),
(17,'default','date','{"value":"2026-01-01","copy":false}',0,NULL,0,1,'unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306','2027-01-09 01:02:56.688502+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.688502+00:00','2027-01-09 01:02:56.688502+00:00',NULL,NULL,NULL,NULL,NULL),
(18,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,NULL,0,1,'unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3','2027-01-09 01:02:56.692965+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.692965+00:00','2027-01-09 01:02:56.692965+00:00',NULL,NULL,NULL,NULL,NULL),
(19,'default','enum','{"value":"red","copy":false}',0,NULL,0,1,'unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba','2027-01-09 01:02:56.694136+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.694136+00:00','2027-01-09 01:02:56.694136+00:00',NULL,NULL,NULL,NULL,NULL),
(20,'default','float','{"value":[1.0,2.5],"copy":false}',0,NULL,0,1,'unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510','2027-01-09 01:02:56.700810+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.700810+00:00','2027-01-09 01:02:56.700810+00:00',NULL,NULL,NULL,NULL,NULL),
(21,'default','text','{"value":{"text":"gr\u00fc\u00dfe \ud83d\ude42"},"copy":false}',0,NULL,0,1,'unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5','2027-01-09 01:02:56.701970+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.701970+00:00','2027-01-09 01:02:56.701970+00:00',NULL,NULL,NULL,NULL,NULL),
(22,'default','dataclass','{"value":{"amount":"10.0","valid_for":86400.0},"copy":false}',0,NULL,0,1,'unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5','2027-01-09 01:02:56.703995+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.703995+00:00','2027-01-09 01:02:56.703995+00:00',NULL,NULL,NULL,NULL,NULL),
(23,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,NULL,0,1,'unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1','2027-01-09 01:02:56.705926+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.705926+00:00','2027-01-09 01:02:56.705926+00:00',NULL,NULL,NULL,NULL,NULL),
(24,'default','record','{"label":"unique 0"}',0,NULL,0,5,'unique:record/plain','2027-01-09 01:02:56.706392+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.706392+00:00','2027-01-09 01:02:56.706392+00:00',NULL,NULL,NULL,NULL,NULL),
(25,'default','record','{"label":"unique 1"}',0,NULL,0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:02:56.706817+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.706817+00:00','2027-01-09 01:02:56.706817+00:00',NULL,NULL,NULL,NULL,NULL),
(26,'default','record','{"label":"unique 2"}',0,NULL,0,5,'unique:/shared','2027-01-09 01:02:56.707210+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.707210+00:00','2027-01-09 01:02:56.707210+00:00',NULL,NULL,NULL,NULL,NULL),
(27,'default','record','{"label":"waiting"}',0,NULL,0,5,NULL,'2027-01-09 01:02:56.711825+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.711825+00:00','2027-01-09 01:02:56.711825+00:00',NULL,NULL,NULL,NULL,NULL),
(28,'default','record','{"label":"delayed"}',0,NULL,0,5,NULL,'2027-01-09 02:02:56.722249+00:00','{"a":"b"}',NULL,NULL,'2027-01-09 01:02:56.722249+00:00','2027-01-09 02:02:56.722249+00:00',NULL,NULL,NULL,NULL,NULL),
(29,'by-hand','record','{"label":"leased"}',0,NULL,1,5,NULL,'2027-01-09 01:02:56.723806+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.723806+00:00','2027-01-09 02:02:56.729830+00:00','2027-01-09 02:02:56.729830+00:00','host:29223','735da0dd1cf175fb843d4c7600cfc15e',NULL,NULL),
(30,'by-hand','record','{"label":"retrying"}',0,NULL,1,5,NULL,'2027-01-09 01:02:56.724408+00:00',NULL,NULL,NULL,'2027-01-09 01:02:56.724408+00:00','2027-01-09 02:02:56.738891+00:00',NULL,NULL,'735da0dd1cf175fb843d4c7600cfc15e','later','[{"attempt":1,"at":"2027-01-09T01:02:56.736304+00:00","worker":"host:29223","error":"later"}]');
INSERT INTO sqlqueue_keys (key,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'closed',0,'2027-01-09 02:02:56.512220+00:00'),
('once://only-slash',NULL,NULL,NULL,NULL),
('once://welcome',NULL,NULL,NULL,NULL),
('once:/sha256:24be49465db81d8608f056bf7b7405a0083932d6f1d3850749da3166bc555761',NULL,NULL,NULL,NULL),
('once:/sha256:387762a7344032948d98fa79f2b179dadf42c9a71943961b12f606551bab8e96',NULL,NULL,NULL,NULL),
('once:/sha256:3e298b9fe0591baca5ef80a473882f713a80f29a3b002f72db95749d3b32df90',NULL,NULL,NULL,NULL),
('once:/sha256:85bd40dc5d73febef399c095a9b117b31761bab88addf007bb3a7e876efb0c9c',NULL,NULL,NULL,NULL),
('once:/sha256:8b10445fd23412fd76a69bc38366ce0ea3e7fb742cc45dcbe98409c2d5d260d3',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:02:56.597766+00:00'),
('unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544',25,NULL,NULL,NULL),
('unique:/shared',26,NULL,NULL,NULL),
('unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5',22,NULL,NULL,NULL),
('unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306',17,NULL,NULL,NULL),
('unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc',15,NULL,NULL,NULL),
('unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458',13,NULL,NULL,NULL),
('unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba',19,NULL,NULL,NULL),
('unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510',20,NULL,NULL,NULL),
('unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596',16,NULL,NULL,NULL),
('unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1',23,NULL,NULL,NULL),
('unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e',14,NULL,NULL,NULL),
('unique:record/kept',10,'let-go',NULL,'2027-01-09 02:02:56.465026+00:00'),
('unique:record/plain',24,NULL,NULL,NULL),
('unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5',21,NULL,NULL,NULL),
('unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3',18,NULL,NULL,NULL);
INSERT INTO sqlqueue_schedules (name,rule,next_at,paused,seen_at) VALUES
('hourly','every 3600 s','2027-01-09 02:00:00+00:00',False,'2027-01-09 01:01:01.027094+00:00');
INSERT INTO sqlqueue_turns (key,job_id,has_waiting) VALUES
('key',4,True);
SELECT setval('public.sqlqueue_batch_changes_id_seq', 1);
SELECT setval('public.sqlqueue_batches_id_seq', 1);
SELECT setval('public.sqlqueue_history_id_seq', 3);
SELECT setval('public.sqlqueue_job_stats_id_seq', 5);
SELECT setval('public.sqlqueue_jobs_id_seq', 31);
