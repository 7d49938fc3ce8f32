-- shop.fill on 0.2 (e4b0055), mysql 9.7.4
-- time: "2027-01-09T01:03:33+00:00"
-- tables: "0.2/tables.mysql.sql"
-- result: {"labels": ["callback", "dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "holds limit", "instant", "kept", "leased", "limited 1", "limited 2", "link 1", "link 2", "link 3", "member", "model", "negative", "ordered 0", "ordered 1", "ordered 2", "retrying", "scheduled", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 32}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('holds limit','0.2',1799456610.87208,1799456610.8773322),
('kept','0.2',1799456610.959302,1799456610.9593024),
('link 1','0.2',1799456610.5696824,1799456610.5696828),
('member','0.2',1799456610.6203258,1799456610.6203265);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,1,0,0,0,'{"job":"record","payload":"{\\"label\\":\\"callback\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}','2027-01-09 01:03:30.403716');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','1','2027-01-09 01:03:27.695654');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at) VALUES
(12,'early','breaker','{}',0,1,1,'2027-01-09 01:03:30.940110','2027-01-09 01:03:30.940110','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','ad6902532c64710a51d2fc6d2b1c80ce','host:30818','2027-01-09 01:03:31.247030'),
(32,'by-hand','record','{"label":"failed"}',0,1,5,'2027-01-09 01:03:31.558409','2027-01-09 01:03:31.558409','exception','ValueError','for good','ValueError: for good
','4d38504f24db20bf3b689a14dd99ab0e','host:30818','2027-01-09 01:03:31.604597');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error) VALUES
(4,'flow','record','{"label":"link 2"}',0,NULL,0,5,NULL,'2027-01-09 01:03:30.580916',NULL,'{"chain":[{"job":"record","payload":"{\\"label\\":\\"link 3\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}]}',1,'2027-01-09 01:03:30.580916','2027-01-09 01:03:30.580916',NULL,NULL,NULL,NULL),
(5,'ordered','record','{"label":"ordered 0"}',0,'key',1,5,NULL,'2027-01-09 01:03:30.653177',NULL,NULL,NULL,'2027-01-09 01:03:30.653177','2027-01-09 02:03:30.676550','2027-01-09 02:03:30.676550','host:30818','5766ea4f9bac0be6a76e2252733aa407',NULL),
(6,'ordered','record','{"label":"ordered 1"}',0,'key',0,5,NULL,'2027-01-09 01:03:30.656186',NULL,NULL,NULL,'2027-01-09 01:03:30.656186','9900-01-01 00:00:00',NULL,NULL,NULL,NULL),
(7,'ordered','record','{"label":"ordered 2"}',0,'key',0,5,NULL,'2027-01-09 01:03:30.656782',NULL,NULL,NULL,'2027-01-09 01:03:30.656782','9900-01-01 00:00:00',NULL,NULL,NULL,NULL),
(9,'limited','limited','{"label":"limited 1"}',0,NULL,0,5,NULL,'2027-01-09 01:03:30.714348',NULL,NULL,NULL,'2027-01-09 01:03:30.714348','2027-01-09 01:03:30.901420',NULL,NULL,'3710f1c4efd6624bd6469132c5dbca45',NULL),
(10,'limited','limited','{"label":"limited 2"}',0,NULL,0,5,NULL,'2027-01-09 01:03:30.714703',NULL,NULL,NULL,'2027-01-09 01:03:30.714703','2027-01-09 01:03:30.880649',NULL,NULL,'1aea9d7d19caf05e54ac330fac3bb7e4',NULL),
(14,'default','duration','{"value":90.5,"copy":false}',0,NULL,0,1,'unique:duration/arguments:6e93560ae45f1d464bd7ed07f18dba228a9794cc866def4afa24a3301726cac7','2027-01-09 01:03:31.353118',NULL,NULL,NULL,'2027-01-09 01:03:31.353118','2027-01-09 01:03:31.353118',NULL,NULL,NULL,NULL),
(15,'default','negative','{"value":-1e-06,"copy":false}',0,NULL,0,1,'unique:negative/arguments:45fce9f53dd0db332bf1bba8119e6934d66b77051cbb6bfea79f2833395c66d4','2027-01-09 01:03:31.385375',NULL,NULL,NULL,'2027-01-09 01:03:31.385375','2027-01-09 01:03:31.385375',NULL,NULL,NULL,NULL),
(16,'default','decimal','{"value":"1.50","copy":false}',0,NULL,0,1,'unique:decimal/arguments:a0ddf11766e2fce22a1b17c61789f241fa6b9b0862744fc2194b55d9bc10314d','2027-01-09 01:03:31.391209',NULL,NULL,NULL,'2027-01-09 01:03:31.391209','2027-01-09 01:03:31.391209',NULL,NULL,NULL,NULL),
(17,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,NULL,0,1,'unique:instant/arguments:8b508dd0ea310786efe4d017193ad30041833441898a9f5960275189c519a459','2027-01-09 01:03:31.400123',NULL,NULL,NULL,'2027-01-09 01:03:31.400123','2027-01-09 01:03:31.400123',NULL,NULL,NULL,NULL),
(18,'default','date','{"value":"2026-01-01","copy":false}',0,NULL,0,1,'unique:date/arguments:c169da170d981c604fda56826db9ff5a1470e0129f18620ef992bb27868343cb','2027-01-09 01:03:31.409078',NULL,NULL,NULL,'2027-01-09 01:03:31.409078','2027-01-09 01:03:31.409078',NULL,NULL,NULL,NULL),
(19,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,NULL,0,1,'unique:uuid/arguments:a08dcdd7c2777b5894cc9a6b147188c7fa7b50df41e29142de2eee414c4731ce','2027-01-09 01:03:31.416854',NULL,NULL,NULL,'2027-01-09 01:03:31.416854','2027-01-09 01:03:31.416854',NULL,NULL,NULL,NULL),
(20,'default','enum','{"value":"red","copy":false}',0,NULL,0,1,'unique:enum/arguments:9e515430fa14cf08752521623db84cce6d85163be9bb0efca54326401a2e57e2','2027-01-09 01:03:31.427742',NULL,NULL,NULL,'2027-01-09 01:03:31.427742','2027-01-09 01:03:31.427742',NULL,NULL,NULL,NULL),
(21,'default','float','{"value":[1.0,2.5],"copy":false}',0,NULL,0,1,'unique:float/arguments:52d24ac10b198e6615937ea7c894784e58a020b3b1af3ec104ae922af6f0da8f','2027-01-09 01:03:31.439114',NULL,NULL,NULL,'2027-01-09 01:03:31.439114','2027-01-09 01:03:31.439114',NULL,NULL,NULL,NULL),
(22,'default','text','{"value":{"text":"gr\\u00fc\\u00dfe \\ud83d\\ude42"},"copy":false}',0,NULL,0,1,'unique:text/arguments:0c84695edee09183855ee88415bf01547d5ee44c7872f2d1adcf2f544b506c3f','2027-01-09 01:03:31.465396',NULL,NULL,NULL,'2027-01-09 01:03:31.465396','2027-01-09 01:03:31.465396',NULL,NULL,NULL,NULL),
(23,'default','dataclass','{"value":{"amount":"10.0","valid_for":86400.0},"copy":false}',0,NULL,0,1,'unique:dataclass/arguments:7d98b335a5779ef1d87d0d4c20714575199ecd03f608589c7bdff17dcacedad8','2027-01-09 01:03:31.481146',NULL,NULL,NULL,'2027-01-09 01:03:31.481146','2027-01-09 01:03:31.481146',NULL,NULL,NULL,NULL),
(24,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,NULL,0,1,'unique:model/arguments:66c1eb809942b7a4f35d85b78be52a6ea25d2c076a0bd43aaafce6788e9fe5e3','2027-01-09 01:03:31.491997',NULL,NULL,NULL,'2027-01-09 01:03:31.491997','2027-01-09 01:03:31.491997',NULL,NULL,NULL,NULL),
(25,'default','record','{"label":"unique 0"}',0,NULL,0,5,'unique:record/plain','2027-01-09 01:03:31.504462',NULL,NULL,NULL,'2027-01-09 01:03:31.504462','2027-01-09 01:03:31.504462',NULL,NULL,NULL,NULL),
(26,'default','record','{"label":"unique 1"}',0,NULL,0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:03:31.511663',NULL,NULL,NULL,'2027-01-09 01:03:31.511663','2027-01-09 01:03:31.511663',NULL,NULL,NULL,NULL),
(27,'default','record','{"label":"unique 2"}',0,NULL,0,5,'unique:/shared','2027-01-09 01:03:31.527672',NULL,NULL,NULL,'2027-01-09 01:03:31.527672','2027-01-09 01:03:31.527672',NULL,NULL,NULL,NULL),
(28,'default','record','{"label":"waiting"}',0,NULL,0,5,NULL,'2027-01-09 01:03:31.528618',NULL,NULL,NULL,'2027-01-09 01:03:31.528618','2027-01-09 01:03:31.528618',NULL,NULL,NULL,NULL),
(29,'default','record','{"label":"delayed"}',0,NULL,0,5,NULL,'2027-01-09 02:03:31.530178','{"a":"b"}',NULL,NULL,'2027-01-09 01:03:31.530178','2027-01-09 02:03:31.530178',NULL,NULL,NULL,NULL),
(30,'by-hand','record','{"label":"leased"}',0,NULL,1,5,NULL,'2027-01-09 01:03:31.547029',NULL,NULL,NULL,'2027-01-09 01:03:31.547029','2027-01-09 02:03:31.587192','2027-01-09 02:03:31.587192','host:30818','4d38504f24db20bf3b689a14dd99ab0e',NULL),
(31,'by-hand','record','{"label":"retrying"}',0,NULL,1,5,NULL,'2027-01-09 01:03:31.556283',NULL,NULL,NULL,'2027-01-09 01:03:31.556283','2027-01-09 02:03:31.594134',NULL,NULL,'4d38504f24db20bf3b689a14dd99ab0e','later');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'closed',0,'2027-01-09 02:03:31.048284'),
('limit:limited//line',NULL,NULL,NULL,'2027-01-09 01:03:30.902514'),
('limit:limited//wait/00000000000000000010',10,NULL,NULL,'2027-01-09 02:03:30.851952'),
('once://only-slash',NULL,NULL,NULL,NULL),
('once://welcome',NULL,NULL,NULL,NULL),
('once:/sha256:24be49465db81d8608f056bf7b7405a0083932d6f1d3850749da3166bc555761',NULL,NULL,NULL,NULL),
('once:/sha256:387762a7344032948d98fa79f2b179dadf42c9a71943961b12f606551bab8e96',NULL,NULL,NULL,NULL),
('once:/sha256:3e298b9fe0591baca5ef80a473882f713a80f29a3b002f72db95749d3b32df90',NULL,NULL,NULL,NULL),
('once:/sha256:85bd40dc5d73febef399c095a9b117b31761bab88addf007bb3a7e876efb0c9c',NULL,NULL,NULL,NULL),
('once:/sha256:8b10445fd23412fd76a69bc38366ce0ea3e7fb742cc45dcbe98409c2d5d260d3',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:03:31.309830'),
('unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544',26,NULL,NULL,NULL),
('unique:/shared',27,NULL,NULL,NULL),
('unique:dataclass/arguments:7d98b335a5779ef1d87d0d4c20714575199ecd03f608589c7bdff17dcacedad8',23,NULL,NULL,NULL),
('unique:date/arguments:c169da170d981c604fda56826db9ff5a1470e0129f18620ef992bb27868343cb',18,NULL,NULL,NULL),
('unique:decimal/arguments:a0ddf11766e2fce22a1b17c61789f241fa6b9b0862744fc2194b55d9bc10314d',16,NULL,NULL,NULL),
('unique:duration/arguments:6e93560ae45f1d464bd7ed07f18dba228a9794cc866def4afa24a3301726cac7',14,NULL,NULL,NULL),
('unique:enum/arguments:9e515430fa14cf08752521623db84cce6d85163be9bb0efca54326401a2e57e2',20,NULL,NULL,NULL),
('unique:float/arguments:52d24ac10b198e6615937ea7c894784e58a020b3b1af3ec104ae922af6f0da8f',21,NULL,NULL,NULL),
('unique:instant/arguments:8b508dd0ea310786efe4d017193ad30041833441898a9f5960275189c519a459',17,NULL,NULL,NULL),
('unique:model/arguments:66c1eb809942b7a4f35d85b78be52a6ea25d2c076a0bd43aaafce6788e9fe5e3',24,NULL,NULL,NULL),
('unique:negative/arguments:45fce9f53dd0db332bf1bba8119e6934d66b77051cbb6bfea79f2833395c66d4',15,NULL,NULL,NULL),
('unique:record/kept',11,'let-go',NULL,'2027-01-09 02:03:30.935568'),
('unique:record/plain',25,NULL,NULL,NULL),
('unique:text/arguments:0c84695edee09183855ee88415bf01547d5ee44c7872f2d1adcf2f544b506c3f',22,NULL,NULL,NULL),
('unique:uuid/arguments:a08dcdd7c2777b5894cc9a6b147188c7fa7b50df41e29142de2eee414c4731ce',19,NULL,NULL,NULL);
INSERT INTO sqlqueue_schedules (name,rule,next_at,paused,seen_at) VALUES
('hourly','every 3600 s','2027-01-09 02:00:00',0,'2027-01-09 01:03:30.312112');
INSERT INTO sqlqueue_turns (`key`,job_id,has_waiting) VALUES
('key',5,1);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=33;
