-- shop.fill on 0.7 (382f8f35), mysql 9.7.4
-- time: "2027-01-09T01:04:07+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: {"labels": ["callback", "dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "holds limit", "instant", "kept", "leased", "limited 1", "limited 2", "link 1", "link 2", "link 3", "member", "model", "negative", "ordered 0", "ordered 1", "ordered 2", "retrying", "scheduled", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 32}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('holds limit','0.7',1799456645.4821596,1799456645.48738),
('kept','0.7',1799456645.5749886,1799456645.5749888),
('link 1','0.7',1799456645.2502582,1799456645.2502584),
('member','0.7',1799456645.292524,1799456645.2925246);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,1,0,0,0,'{"job":"record","payload":"{\\"label\\":\\"callback\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}','2027-01-09 01:04:05.174794');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('declares:c82fdc791dc8fd961efb7d3e96dd4b59','{"hourly": "record on default"}','2027-01-09 01:04:05.072164'),
('schedule:2b2a51df70a161c58c625648d5a5b96a','{"job": "record on default"}','2027-01-09 01:04:05.075350'),
('schema_version','4','2027-01-09 01:04:03.748940');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(12,'early','breaker','{}',0,1,1,'2027-01-09 01:04:05.558459','2027-01-09 01:04:05.558459','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','7ab34e1b63cd23b073f422812c665347','host:31921:99728b','2027-01-09 01:04:05.681002','[{"attempt":1,"at":"2027-01-09T01:04:05.665196+00:00","worker":"host:31921:99728b","error":"ConnectionError: "}]'),
(32,'by-hand','record','{"label":"failed"}',0,1,5,'2027-01-09 01:04:05.838352','2027-01-09 01:04:05.838352','exception','ValueError','for good','ValueError: for good
','58915caf383a88a9c2ebdbe27a7e1cff','host:31921','2027-01-09 01:04:05.861832','[{"attempt":1,"at":"2027-01-09T01:04:05.861218+00:00","worker":"host:31921","error":"ValueError: for good"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00','flow',2,0,0),
(2,'2027-01-09 01:04:00','limited',1,0,0),
(3,'2027-01-09 01:04:00','early',2,1,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','flow','record',2,0,0,'[[55,1],[59,1]]','[[75,1],[81,1]]'),
(2,'2027-01-09 01:00:00','limited','limited',1,0,0,'[[76,1]]','[[70,1]]'),
(3,'2027-01-09 01:00:00','early','record',1,0,0,'[[53,1]]','[[60,1]]'),
(4,'2027-01-09 01:00:00','early','breaker',0,1,0,'[[73,1]]','[[69,1]]'),
(5,'2027-01-09 01:00:00','early','rated',1,0,0,'[[41,1]]','[[83,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error,errors) VALUES
(4,'flow','record','{"label":"link 2"}',0,NULL,0,5,NULL,'2027-01-09 01:04:05.261163',NULL,'{"chain":[{"job":"record","payload":"{\\"label\\":\\"link 3\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}]}',1,'2027-01-09 01:04:05.261163','2027-01-09 01:04:05.261163',NULL,NULL,NULL,NULL,NULL),
(5,'ordered','record','{"label":"ordered 0"}',0,'key',1,5,NULL,'2027-01-09 01:04:05.335319',NULL,NULL,NULL,'2027-01-09 01:04:05.335319','2027-01-09 02:04:05.344978','2027-01-09 02:04:05.344978','host:31921','772e148a796f9e71d7c3a795f35a402c',NULL,NULL),
(6,'ordered','record','{"label":"ordered 1"}',0,'key',0,5,NULL,'2027-01-09 01:04:05.336870',NULL,NULL,NULL,'2027-01-09 01:04:05.336870','9900-01-01 00:00:00',NULL,NULL,'772e148a796f9e71d7c3a795f35a402c',NULL,NULL),
(7,'ordered','record','{"label":"ordered 2"}',0,'key',0,5,NULL,'2027-01-09 01:04:05.337297',NULL,NULL,NULL,'2027-01-09 01:04:05.337297','9900-01-01 00:00:00',NULL,NULL,'772e148a796f9e71d7c3a795f35a402c',NULL,NULL),
(9,'limited','limited','{"label":"limited 1"}',0,NULL,0,5,NULL,'2027-01-09 01:04:05.384059',NULL,NULL,NULL,'2027-01-09 01:04:05.384059','2027-01-09 01:04:05.384059',NULL,'limit:limited/','7c3392a00b0c04889c475d73781642bf',NULL,NULL),
(10,'limited','limited','{"label":"limited 2"}',0,NULL,0,5,NULL,'2027-01-09 01:04:05.384455',NULL,NULL,NULL,'2027-01-09 01:04:05.384455','2027-01-09 01:04:05.384455',NULL,'limit:limited/','27ce7914dceb105b53472bb71b2af19d',NULL,NULL),
(14,'default','duration','{"value":90.5,"copy":false}',0,NULL,0,1,'unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458','2027-01-09 01:04:05.772418',NULL,NULL,NULL,'2027-01-09 01:04:05.772418','2027-01-09 01:04:05.772418',NULL,NULL,NULL,NULL,NULL),
(15,'default','negative','{"value":-1e-06,"copy":false}',0,NULL,0,1,'unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e','2027-01-09 01:04:05.778069',NULL,NULL,NULL,'2027-01-09 01:04:05.778069','2027-01-09 01:04:05.778069',NULL,NULL,NULL,NULL,NULL),
(16,'default','decimal','{"value":"1.50","copy":false}',0,NULL,0,1,'unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc','2027-01-09 01:04:05.783954',NULL,NULL,NULL,'2027-01-09 01:04:05.783954','2027-01-09 01:04:05.783954',NULL,NULL,NULL,NULL,NULL),
(17,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,NULL,0,1,'unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596','2027-01-09 01:04:05.787945',NULL,NULL,NULL,'2027-01-09 01:04:05.787945','2027-01-09 01:04:05.787945',NULL,NULL,NULL,NULL,NULL),
(18,'default','date','{"value":"2026-01-01","copy":false}',0,NULL,0,1,'unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306','2027-01-09 01:04:05.792004',NULL,NULL,NULL,'2027-01-09 01:04:05.792004','2027-01-09 01:04:05.792004',NULL,NULL,NULL,NULL,NULL),
(19,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,NULL,0,1,'unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3','2027-01-09 01:04:05.796356',NULL,NULL,NULL,'2027-01-09 01:04:05.796356','2027-01-09 01:04:05.796356',NULL,NULL,NULL,NULL,NULL),
(20,'default','enum','{"value":"red","copy":false}',0,NULL,0,1,'unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba','2027-01-09 01:04:05.800333',NULL,NULL,NULL,'2027-01-09 01:04:05.800333','2027-01-09 01:04:05.800333',NULL,NULL,NULL,NULL,NULL),
(21,'default','float','{"value":[1.0,2.5],"copy":false}',0,NULL,0,1,'unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510','2027-01-09 01:04:05.803406',NULL,NULL,NULL,'2027-01-09 01:04:05.803406','2027-01-09 01:04:05.803406',NULL,NULL,NULL,NULL,NULL),
(22,'default','text','{"value":{"text":"gr\\u00fc\\u00dfe \\ud83d\\ude42"},"copy":false}',0,NULL,0,1,'unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5','2027-01-09 01:04:05.809784',NULL,NULL,NULL,'2027-01-09 01:04:05.809784','2027-01-09 01:04:05.809784',NULL,NULL,NULL,NULL,NULL),
(23,'default','dataclass','{"value":{"amount":"10.0","valid_for":86400.0},"copy":false}',0,NULL,0,1,'unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5','2027-01-09 01:04:05.812454',NULL,NULL,NULL,'2027-01-09 01:04:05.812454','2027-01-09 01:04:05.812454',NULL,NULL,NULL,NULL,NULL),
(24,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,NULL,0,1,'unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1','2027-01-09 01:04:05.819974',NULL,NULL,NULL,'2027-01-09 01:04:05.819974','2027-01-09 01:04:05.819974',NULL,NULL,NULL,NULL,NULL),
(25,'default','record','{"label":"unique 0"}',0,NULL,0,5,'unique:record/plain','2027-01-09 01:04:05.824389',NULL,NULL,NULL,'2027-01-09 01:04:05.824389','2027-01-09 01:04:05.824389',NULL,NULL,NULL,NULL,NULL),
(26,'default','record','{"label":"unique 1"}',0,NULL,0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:04:05.826275',NULL,NULL,NULL,'2027-01-09 01:04:05.826275','2027-01-09 01:04:05.826275',NULL,NULL,NULL,NULL,NULL),
(27,'default','record','{"label":"unique 2"}',0,NULL,0,5,'unique:/shared','2027-01-09 01:04:05.832518',NULL,NULL,NULL,'2027-01-09 01:04:05.832518','2027-01-09 01:04:05.832518',NULL,NULL,NULL,NULL,NULL),
(28,'default','record','{"label":"waiting"}',0,NULL,0,5,NULL,'2027-01-09 01:04:05.833345',NULL,NULL,NULL,'2027-01-09 01:04:05.833345','2027-01-09 01:04:05.833345',NULL,NULL,NULL,NULL,NULL),
(29,'default','record','{"label":"delayed"}',0,NULL,0,5,NULL,'2027-01-09 02:04:05.835196','{"a":"b"}',NULL,NULL,'2027-01-09 01:04:05.835196','2027-01-09 02:04:05.835196',NULL,NULL,NULL,NULL,NULL),
(30,'by-hand','record','{"label":"leased"}',0,NULL,1,5,NULL,'2027-01-09 01:04:05.836775',NULL,NULL,NULL,'2027-01-09 01:04:05.836775','2027-01-09 02:04:05.846976','2027-01-09 02:04:05.846976','host:31921','58915caf383a88a9c2ebdbe27a7e1cff',NULL,NULL),
(31,'by-hand','record','{"label":"retrying"}',0,NULL,1,5,NULL,'2027-01-09 01:04:05.838008',NULL,NULL,NULL,'2027-01-09 01:04:05.838008','2027-01-09 02:04:05.854341',NULL,NULL,'58915caf383a88a9c2ebdbe27a7e1cff','later','[{"attempt":1,"at":"2027-01-09T01:04:05.850208+00:00","worker":"host:31921","error":"later"}]');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'closed',0,'2027-01-09 02:04:05.603633'),
('once://only-slash',NULL,NULL,NULL,NULL),
('once://welcome',NULL,NULL,NULL,NULL),
('once:/sha256:24be49465db81d8608f056bf7b7405a0083932d6f1d3850749da3166bc555761',NULL,NULL,NULL,NULL),
('once:/sha256:387762a7344032948d98fa79f2b179dadf42c9a71943961b12f606551bab8e96',NULL,NULL,NULL,NULL),
('once:/sha256:3e298b9fe0591baca5ef80a473882f713a80f29a3b002f72db95749d3b32df90',NULL,NULL,NULL,NULL),
('once:/sha256:85bd40dc5d73febef399c095a9b117b31761bab88addf007bb3a7e876efb0c9c',NULL,NULL,NULL,NULL),
('once:/sha256:8b10445fd23412fd76a69bc38366ce0ea3e7fb742cc45dcbe98409c2d5d260d3',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:04:05.698968'),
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
('unique:record/kept',11,'let-go',NULL,'2027-01-09 02:04:05.557866'),
('unique:record/plain',25,NULL,NULL,NULL),
('unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5',22,NULL,NULL,NULL),
('unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3',19,NULL,NULL,NULL);
INSERT INTO sqlqueue_schedules (name,rule,next_at,paused,seen_at) VALUES
('hourly','every 3600 s','2027-01-09 02:00:00',0,'2027-01-09 01:02:10.159921');
INSERT INTO sqlqueue_turns (`key`,job_id,has_waiting) VALUES
('key',5,1);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=6;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=33;
