-- shop.fill on 0.5 (ec02a2e6), mariadb 10.11.19
-- time: "2027-01-09T01:02:33+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: {"labels": ["callback", "dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "holds limit", "instant", "kept", "leased", "limited 1", "limited 2", "link 1", "link 2", "link 3", "member", "model", "negative", "ordered 0", "ordered 1", "ordered 2", "retrying", "scheduled", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 32}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('holds limit','0.5',1799456550.1962016,1799456550.2028632),
('kept','0.5',1799456550.3609893,1799456550.3609898),
('link 1','0.5',1799456549.656868,1799456549.6568687),
('member','0.5',1799456549.757378,1799456549.757378);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,1,0,0,0,'{"job":"record","payload":"{\\"label\\":\\"callback\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}','2027-01-09 01:02:29.549711');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('declares:c82fdc791dc8fd961efb7d3e96dd4b59','{"hourly": "record on default"}','2027-01-09 01:02:29.408882'),
('schedule:2b2a51df70a161c58c625648d5a5b96a','{"job": "record on default"}','2027-01-09 01:02:29.432448'),
('schema_version','4','2027-01-09 01:02:27.217389');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(12,'early','breaker','{}',0,1,1,'2027-01-09 01:02:30.338128','2027-01-09 01:02:30.338128','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','238824ce5674fe3af0aeea7cc97d08df','host:26685:c1dfb8','2027-01-09 01:02:30.523378','[{"attempt":1,"at":"2027-01-09T01:02:30.475012+00:00","worker":"host:26685:c1dfb8","error":"ConnectionError: "}]'),
(32,'by-hand','record','{"label":"failed"}',0,1,5,'2027-01-09 01:02:30.940559','2027-01-09 01:02:30.940559','exception','ValueError','for good','ValueError: for good
','cc7f51c094cb9a7d279a921d715fa32a','host:26685','2027-01-09 01:02:31.028695','[{"attempt":1,"at":"2027-01-09T01:02:31.025413+00:00","worker":"host:26685","error":"ValueError: for good"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:00','flow',2,0,0),
(2,'2027-01-09 01:02:00','limited',1,0,0),
(3,'2027-01-09 01:02:00','early',2,1,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','flow','record',2,0,0,'[[64,1],[67,1]]','[[79,1],[87,1]]'),
(2,'2027-01-09 01:00:00','limited','limited',1,0,0,'[[89,1]]','[[76,1]]'),
(3,'2027-01-09 01:00:00','early','record',1,0,0,'[[55,1]]','[[66,1]]'),
(4,'2027-01-09 01:00:00','early','breaker',0,1,0,'[[77,1]]','[[69,1]]'),
(5,'2027-01-09 01:00:00','early','rated',1,0,0,'[[62,1]]','[[89,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error,errors) VALUES
(4,'flow','record','{"label":"link 2"}',0,NULL,0,5,NULL,'2027-01-09 01:02:29.678028',NULL,'{"chain":[{"job":"record","payload":"{\\"label\\":\\"link 3\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}]}',1,'2027-01-09 01:02:29.678028','2027-01-09 01:02:29.678028',NULL,NULL,NULL,NULL,NULL),
(5,'ordered','record','{"label":"ordered 0"}',0,'key',1,5,NULL,'2027-01-09 01:02:29.837241',NULL,NULL,NULL,'2027-01-09 01:02:29.837241','2027-01-09 02:02:29.857934','2027-01-09 02:02:29.857934','host:26685','588c6d2a050418b2132b5fcc97efb3eb',NULL,NULL),
(6,'ordered','record','{"label":"ordered 1"}',0,'key',0,5,NULL,'2027-01-09 01:02:29.839731',NULL,NULL,NULL,'2027-01-09 01:02:29.839731','9900-01-01 00:00:00',NULL,NULL,'588c6d2a050418b2132b5fcc97efb3eb',NULL,NULL),
(7,'ordered','record','{"label":"ordered 2"}',0,'key',0,5,NULL,'2027-01-09 01:02:29.840266',NULL,NULL,NULL,'2027-01-09 01:02:29.840266','9900-01-01 00:00:00',NULL,NULL,'588c6d2a050418b2132b5fcc97efb3eb',NULL,NULL),
(9,'limited','limited','{"label":"limited 1"}',0,NULL,0,5,NULL,'2027-01-09 01:02:29.931382',NULL,NULL,NULL,'2027-01-09 01:02:29.931382','2027-01-09 01:02:29.931382',NULL,'limit:limited/','955b5a4e8e6a41cdaef507f3be468194',NULL,NULL),
(10,'limited','limited','{"label":"limited 2"}',0,NULL,0,5,NULL,'2027-01-09 01:02:29.944102',NULL,NULL,NULL,'2027-01-09 01:02:29.944102','2027-01-09 01:02:29.944102',NULL,'limit:limited/','c0670f7e66439d3f05b8ea46b50a3a92',NULL,NULL),
(14,'default','duration','{"value":90.5,"copy":false}',0,NULL,0,1,'unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458','2027-01-09 01:02:30.760030',NULL,NULL,NULL,'2027-01-09 01:02:30.760030','2027-01-09 01:02:30.760030',NULL,NULL,NULL,NULL,NULL),
(15,'default','negative','{"value":-1e-06,"copy":false}',0,NULL,0,1,'unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e','2027-01-09 01:02:30.772097',NULL,NULL,NULL,'2027-01-09 01:02:30.772097','2027-01-09 01:02:30.772097',NULL,NULL,NULL,NULL,NULL),
(16,'default','decimal','{"value":"1.50","copy":false}',0,NULL,0,1,'unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc','2027-01-09 01:02:30.784565',NULL,NULL,NULL,'2027-01-09 01:02:30.784565','2027-01-09 01:02:30.784565',NULL,NULL,NULL,NULL,NULL),
(17,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,NULL,0,1,'unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596','2027-01-09 01:02:30.792612',NULL,NULL,NULL,'2027-01-09 01:02:30.792612','2027-01-09 01:02:30.792612',NULL,NULL,NULL,NULL,NULL),
(18,'default','date','{"value":"2026-01-01","copy":false}',0,NULL,0,1,'unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306','2027-01-09 01:02:30.799894',NULL,NULL,NULL,'2027-01-09 01:02:30.799894','2027-01-09 01:02:30.799894',NULL,NULL,NULL,NULL,NULL),
(19,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,NULL,0,1,'unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3','2027-01-09 01:02:30.807982',NULL,NULL,NULL,'2027-01-09 01:02:30.807982','2027-01-09 01:02:30.807982',NULL,NULL,NULL,NULL,NULL),
(20,'default','enum','{"value":"red","copy":false}',0,NULL,0,1,'unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba','2027-01-09 01:02:30.815751',NULL,NULL,NULL,'2027-01-09 01:02:30.815751','2027-01-09 01:02:30.815751',NULL,NULL,NULL,NULL,NULL),
(21,'default','float','{"value":[1.0,2.5],"copy":false}',0,NULL,0,1,'unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510','2027-01-09 01:02:30.848211',NULL,NULL,NULL,'2027-01-09 01:02:30.848211','2027-01-09 01:02:30.848211',NULL,NULL,NULL,NULL,NULL),
(22,'default','text','{"value":{"text":"gr\\u00fc\\u00dfe \\ud83d\\ude42"},"copy":false}',0,NULL,0,1,'unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5','2027-01-09 01:02:30.855891',NULL,NULL,NULL,'2027-01-09 01:02:30.855891','2027-01-09 01:02:30.855891',NULL,NULL,NULL,NULL,NULL),
(23,'default','dataclass','{"value":{"amount":"10.0","valid_for":86400.0},"copy":false}',0,NULL,0,1,'unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5','2027-01-09 01:02:30.875959',NULL,NULL,NULL,'2027-01-09 01:02:30.875959','2027-01-09 01:02:30.875959',NULL,NULL,NULL,NULL,NULL),
(24,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,NULL,0,1,'unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1','2027-01-09 01:02:30.883859',NULL,NULL,NULL,'2027-01-09 01:02:30.883859','2027-01-09 01:02:30.883859',NULL,NULL,NULL,NULL,NULL),
(25,'default','record','{"label":"unique 0"}',0,NULL,0,5,'unique:record/plain','2027-01-09 01:02:30.887878',NULL,NULL,NULL,'2027-01-09 01:02:30.887878','2027-01-09 01:02:30.887878',NULL,NULL,NULL,NULL,NULL),
(26,'default','record','{"label":"unique 1"}',0,NULL,0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:02:30.904840',NULL,NULL,NULL,'2027-01-09 01:02:30.904840','2027-01-09 01:02:30.904840',NULL,NULL,NULL,NULL,NULL),
(27,'default','record','{"label":"unique 2"}',0,NULL,0,5,'unique:/shared','2027-01-09 01:02:30.911882',NULL,NULL,NULL,'2027-01-09 01:02:30.911882','2027-01-09 01:02:30.911882',NULL,NULL,NULL,NULL,NULL),
(28,'default','record','{"label":"waiting"}',0,NULL,0,5,NULL,'2027-01-09 01:02:30.915939',NULL,NULL,NULL,'2027-01-09 01:02:30.915939','2027-01-09 01:02:30.915939',NULL,NULL,NULL,NULL,NULL),
(29,'default','record','{"label":"delayed"}',0,NULL,0,5,NULL,'2027-01-09 02:02:30.917589','{"a":"b"}',NULL,NULL,'2027-01-09 01:02:30.917589','2027-01-09 02:02:30.917589',NULL,NULL,NULL,NULL,NULL),
(30,'by-hand','record','{"label":"leased"}',0,NULL,1,5,NULL,'2027-01-09 01:02:30.928975',NULL,NULL,NULL,'2027-01-09 01:02:30.928975','2027-01-09 02:02:30.962755','2027-01-09 02:02:30.962755','host:26685','cc7f51c094cb9a7d279a921d715fa32a',NULL,NULL),
(31,'by-hand','record','{"label":"retrying"}',0,NULL,1,5,NULL,'2027-01-09 01:02:30.940136',NULL,NULL,NULL,'2027-01-09 01:02:30.940136','2027-01-09 02:02:30.999219',NULL,NULL,'cc7f51c094cb9a7d279a921d715fa32a','later','[{"attempt":1,"at":"2027-01-09T01:02:30.982601+00:00","worker":"host:26685","error":"later"}]');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'closed',0,'2027-01-09 02:02:30.392374'),
('once://only-slash',NULL,NULL,NULL,NULL),
('once://welcome',NULL,NULL,NULL,NULL),
('once:/sha256:24be49465db81d8608f056bf7b7405a0083932d6f1d3850749da3166bc555761',NULL,NULL,NULL,NULL),
('once:/sha256:387762a7344032948d98fa79f2b179dadf42c9a71943961b12f606551bab8e96',NULL,NULL,NULL,NULL),
('once:/sha256:3e298b9fe0591baca5ef80a473882f713a80f29a3b002f72db95749d3b32df90',NULL,NULL,NULL,NULL),
('once:/sha256:85bd40dc5d73febef399c095a9b117b31761bab88addf007bb3a7e876efb0c9c',NULL,NULL,NULL,NULL),
('once:/sha256:8b10445fd23412fd76a69bc38366ce0ea3e7fb742cc45dcbe98409c2d5d260d3',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:02:30.587215'),
('unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544',26,NULL,NULL,NULL),
('unique:/shared',27,NULL,NULL,NULL),
('unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5',23,NULL,NULL,NULL),
('unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306',18,NULL,NULL,NULL),
('unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc',16,NULL,NULL,NULL),
('unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458',14,NULL,NULL,NULL),
('unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba',20,NULL,NULL,NULL),
('unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510',21,NULL,NULL,NULL),
('unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596',17,NULL,NULL,NULL),
('unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1',24,NULL,NULL,NULL),
('unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e',15,NULL,NULL,NULL),
('unique:record/kept',11,'let-go',NULL,'2027-01-09 02:02:30.331859'),
('unique:record/plain',25,NULL,NULL,NULL),
('unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5',22,NULL,NULL,NULL),
('unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3',19,NULL,NULL,NULL);
INSERT INTO sqlqueue_schedules (name,rule,next_at,paused,seen_at) VALUES
('hourly','every 3600 s','2027-01-09 02:00:00',0,'2027-01-09 01:00:34.532319');
INSERT INTO sqlqueue_turns (`key`,job_id,has_waiting) VALUES
('key',5,1);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=6;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=33;
