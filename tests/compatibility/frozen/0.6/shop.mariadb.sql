-- shop.fill on 0.6 (bf342889), mariadb 10.11.19
-- time: "2027-01-09T01:02:43+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: {"labels": ["callback", "dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "holds limit", "instant", "kept", "leased", "limited 1", "limited 2", "link 1", "link 2", "link 3", "member", "model", "negative", "ordered 0", "ordered 1", "ordered 2", "retrying", "scheduled", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 32}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('holds limit','0.6',1799456561.6399786,1799456561.6455588),
('kept','0.6',1799456561.726549,1799456561.726549),
('link 1','0.6',1799456561.3502822,1799456561.3502824),
('member','0.6',1799456561.4110367,1799456561.411037);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,1,0,0,0,'{"job":"record","payload":"{\\"label\\":\\"callback\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}','2027-01-09 01:02:41.282920');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('declares:c82fdc791dc8fd961efb7d3e96dd4b59','{"hourly": "record on default"}','2027-01-09 01:02:41.193050'),
('schedule:2b2a51df70a161c58c625648d5a5b96a','{"job": "record on default"}','2027-01-09 01:02:41.204133'),
('schema_version','4','2027-01-09 01:02:39.765490');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(12,'early','breaker','{}',0,1,1,'2027-01-09 01:02:41.691200','2027-01-09 01:02:41.691200','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','053d4d73f03889124348ca902f74634a','host:27989:0866eb','2027-01-09 01:02:41.837516','[{"attempt":1,"at":"2027-01-09T01:02:41.821873+00:00","worker":"host:27989:0866eb","error":"ConnectionError: "}]'),
(32,'by-hand','record','{"label":"failed"}',0,1,5,'2027-01-09 01:02:42.097779','2027-01-09 01:02:42.097779','exception','ValueError','for good','ValueError: for good
','e6370d03a314f435cc30fbc8f04575f4','host:27989','2027-01-09 01:02:42.121964','[{"attempt":1,"at":"2027-01-09T01:02:42.120121+00:00","worker":"host:27989","error":"ValueError: for good"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:00','flow',2,0,0),
(2,'2027-01-09 01:02:00','limited',1,0,0),
(3,'2027-01-09 01:02:00','early',2,1,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','flow','record',2,0,0,'[[43,1],[63,1]]','[[74,1],[82,1]]'),
(2,'2027-01-09 01:00:00','limited','limited',1,0,0,'[[79,1]]','[[71,1]]'),
(3,'2027-01-09 01:00:00','early','record',1,0,0,'[[60,1]]','[[69,1]]'),
(4,'2027-01-09 01:00:00','early','breaker',0,1,0,'[[73,1]]','[[75,1]]'),
(5,'2027-01-09 01:00:00','early','rated',1,0,0,'[[50,1]]','[[86,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error,errors) VALUES
(4,'flow','record','{"label":"link 2"}',0,NULL,0,5,NULL,'2027-01-09 01:02:41.368130',NULL,'{"chain":[{"job":"record","payload":"{\\"label\\":\\"link 3\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}]}',1,'2027-01-09 01:02:41.368130','2027-01-09 01:02:41.368130',NULL,NULL,NULL,NULL,NULL),
(5,'ordered','record','{"label":"ordered 0"}',0,'key',1,5,NULL,'2027-01-09 01:02:41.443919',NULL,NULL,NULL,'2027-01-09 01:02:41.443919','2027-01-09 02:02:41.454967','2027-01-09 02:02:41.454967','host:27989','d3d38549b6b3bf96d4f0f58300532371',NULL,NULL),
(6,'ordered','record','{"label":"ordered 1"}',0,'key',0,5,NULL,'2027-01-09 01:02:41.444319',NULL,NULL,NULL,'2027-01-09 01:02:41.444319','9900-01-01 00:00:00',NULL,NULL,'d3d38549b6b3bf96d4f0f58300532371',NULL,NULL),
(7,'ordered','record','{"label":"ordered 2"}',0,'key',0,5,NULL,'2027-01-09 01:02:41.445834',NULL,NULL,NULL,'2027-01-09 01:02:41.445834','9900-01-01 00:00:00',NULL,NULL,'d3d38549b6b3bf96d4f0f58300532371',NULL,NULL),
(9,'limited','limited','{"label":"limited 1"}',0,NULL,0,5,NULL,'2027-01-09 01:02:41.510404',NULL,NULL,NULL,'2027-01-09 01:02:41.510404','2027-01-09 01:02:41.510404',NULL,'limit:limited/','8df2185dcf982e7af9c2fd9aa86aafe6',NULL,NULL),
(10,'limited','limited','{"label":"limited 2"}',0,NULL,0,5,NULL,'2027-01-09 01:02:41.510820',NULL,NULL,NULL,'2027-01-09 01:02:41.510820','2027-01-09 01:02:41.510820',NULL,'limit:limited/','930865d7102e4ad316f70090af028adc',NULL,NULL),
(14,'default','duration','{"value":90.5,"copy":false}',0,NULL,0,1,'unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458','2027-01-09 01:02:41.972617',NULL,NULL,NULL,'2027-01-09 01:02:41.972617','2027-01-09 01:02:41.972617',NULL,NULL,NULL,NULL,NULL),
(15,'default','negative','{"value":-1e-06,"copy":false}',0,NULL,0,1,'unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e','2027-01-09 01:02:41.979781',NULL,NULL,NULL,'2027-01-09 01:02:41.979781','2027-01-09 01:02:41.979781',NULL,NULL,NULL,NULL,NULL),
(16,'default','decimal','{"value":"1.50","copy":false}',0,NULL,0,1,'unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc','2027-01-09 01:02:41.988580',NULL,NULL,NULL,'2027-01-09 01:02:41.988580','2027-01-09 01:02:41.988580',NULL,NULL,NULL,NULL,NULL),
(17,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,NULL,0,1,'unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596','2027-01-09 01:02:41.996135',NULL,NULL,NULL,'2027-01-09 01:02:41.996135','2027-01-09 01:02:41.996135',NULL,NULL,NULL,NULL,NULL),
(18,'default','date','{"value":"2026-01-01","copy":false}',0,NULL,0,1,'unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306','2027-01-09 01:02:42.008132',NULL,NULL,NULL,'2027-01-09 01:02:42.008132','2027-01-09 01:02:42.008132',NULL,NULL,NULL,NULL,NULL),
(19,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,NULL,0,1,'unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3','2027-01-09 01:02:42.015541',NULL,NULL,NULL,'2027-01-09 01:02:42.015541','2027-01-09 01:02:42.015541',NULL,NULL,NULL,NULL,NULL),
(20,'default','enum','{"value":"red","copy":false}',0,NULL,0,1,'unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba','2027-01-09 01:02:42.022045',NULL,NULL,NULL,'2027-01-09 01:02:42.022045','2027-01-09 01:02:42.022045',NULL,NULL,NULL,NULL,NULL),
(21,'default','float','{"value":[1.0,2.5],"copy":false}',0,NULL,0,1,'unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510','2027-01-09 01:02:42.029160',NULL,NULL,NULL,'2027-01-09 01:02:42.029160','2027-01-09 01:02:42.029160',NULL,NULL,NULL,NULL,NULL),
(22,'default','text','{"value":{"text":"gr\\u00fc\\u00dfe \\ud83d\\ude42"},"copy":false}',0,NULL,0,1,'unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5','2027-01-09 01:02:42.037778',NULL,NULL,NULL,'2027-01-09 01:02:42.037778','2027-01-09 01:02:42.037778',NULL,NULL,NULL,NULL,NULL),
(23,'default','dataclass','{"value":{"amount":"10.0","valid_for":86400.0},"copy":false}',0,NULL,0,1,'unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5','2027-01-09 01:02:42.042119',NULL,NULL,NULL,'2027-01-09 01:02:42.042119','2027-01-09 01:02:42.042119',NULL,NULL,NULL,NULL,NULL),
(24,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,NULL,0,1,'unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1','2027-01-09 01:02:42.049220',NULL,NULL,NULL,'2027-01-09 01:02:42.049220','2027-01-09 01:02:42.049220',NULL,NULL,NULL,NULL,NULL),
(25,'default','record','{"label":"unique 0"}',0,NULL,0,5,'unique:record/plain','2027-01-09 01:02:42.060043',NULL,NULL,NULL,'2027-01-09 01:02:42.060043','2027-01-09 01:02:42.060043',NULL,NULL,NULL,NULL,NULL),
(26,'default','record','{"label":"unique 1"}',0,NULL,0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:02:42.073305',NULL,NULL,NULL,'2027-01-09 01:02:42.073305','2027-01-09 01:02:42.073305',NULL,NULL,NULL,NULL,NULL),
(27,'default','record','{"label":"unique 2"}',0,NULL,0,5,'unique:/shared','2027-01-09 01:02:42.080416',NULL,NULL,NULL,'2027-01-09 01:02:42.080416','2027-01-09 01:02:42.080416',NULL,NULL,NULL,NULL,NULL),
(28,'default','record','{"label":"waiting"}',0,NULL,0,5,NULL,'2027-01-09 01:02:42.085295',NULL,NULL,NULL,'2027-01-09 01:02:42.085295','2027-01-09 01:02:42.085295',NULL,NULL,NULL,NULL,NULL),
(29,'default','record','{"label":"delayed"}',0,NULL,0,5,NULL,'2027-01-09 02:02:42.091204','{"a":"b"}',NULL,NULL,'2027-01-09 01:02:42.091204','2027-01-09 02:02:42.091204',NULL,NULL,NULL,NULL,NULL),
(30,'by-hand','record','{"label":"leased"}',0,NULL,1,5,NULL,'2027-01-09 01:02:42.095150',NULL,NULL,NULL,'2027-01-09 01:02:42.095150','2027-01-09 02:02:42.105735','2027-01-09 02:02:42.105735','host:27989','e6370d03a314f435cc30fbc8f04575f4',NULL,NULL),
(31,'by-hand','record','{"label":"retrying"}',0,NULL,1,5,NULL,'2027-01-09 01:02:42.096837',NULL,NULL,NULL,'2027-01-09 01:02:42.096837','2027-01-09 02:02:42.116054',NULL,NULL,'e6370d03a314f435cc30fbc8f04575f4','later','[{"attempt":1,"at":"2027-01-09T01:02:42.110393+00:00","worker":"host:27989","error":"later"}]');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'closed',0,'2027-01-09 02:02:41.765066'),
('once://only-slash',NULL,NULL,NULL,NULL),
('once://welcome',NULL,NULL,NULL,NULL),
('once:/sha256:24be49465db81d8608f056bf7b7405a0083932d6f1d3850749da3166bc555761',NULL,NULL,NULL,NULL),
('once:/sha256:387762a7344032948d98fa79f2b179dadf42c9a71943961b12f606551bab8e96',NULL,NULL,NULL,NULL),
('once:/sha256:3e298b9fe0591baca5ef80a473882f713a80f29a3b002f72db95749d3b32df90',NULL,NULL,NULL,NULL),
('once:/sha256:85bd40dc5d73febef399c095a9b117b31761bab88addf007bb3a7e876efb0c9c',NULL,NULL,NULL,NULL),
('once:/sha256:8b10445fd23412fd76a69bc38366ce0ea3e7fb742cc45dcbe98409c2d5d260d3',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:02:41.869939'),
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
('unique:record/kept',11,'let-go',NULL,'2027-01-09 02:02:41.688989'),
('unique:record/plain',25,NULL,NULL,NULL),
('unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5',22,NULL,NULL,NULL),
('unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3',19,NULL,NULL,NULL);
INSERT INTO sqlqueue_schedules (name,rule,next_at,paused,seen_at) VALUES
('hourly','every 3600 s','2027-01-09 02:00:00',0,'2027-01-09 01:00:46.269126');
INSERT INTO sqlqueue_turns (`key`,job_id,has_waiting) VALUES
('key',5,1);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=6;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=33;
