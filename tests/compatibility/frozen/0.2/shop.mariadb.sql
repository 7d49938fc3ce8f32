-- shop.fill on 0.2 (e4b0055), mariadb 10.11.19
-- time: "2027-01-09T01:01:56+00:00"
-- tables: "0.2/tables.mariadb.sql"
-- result: {"labels": ["callback", "dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "holds limit", "instant", "kept", "leased", "limited 1", "limited 2", "link 1", "link 2", "link 3", "member", "model", "negative", "ordered 0", "ordered 1", "ordered 2", "retrying", "scheduled", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 32}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('holds limit','0.2',1799456514.6597407,1799456514.6650283),
('kept','0.2',1799456514.7794046,1799456514.779405),
('link 1','0.2',1799456514.244052,1799456514.2440524),
('member','0.2',1799456514.319354,1799456514.3193543);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,1,0,0,0,'{"job":"record","payload":"{\\"label\\":\\"callback\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}','2027-01-09 01:01:54.131394');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','1','2027-01-09 01:01:50.246440');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at) VALUES
(12,'early','breaker','{}',0,1,1,'2027-01-09 01:01:54.739668','2027-01-09 01:01:54.739668','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','33a8a5cfda919fef3965adadfe8e2869','host:24066','2027-01-09 01:01:54.969578'),
(32,'by-hand','record','{"label":"failed"}',0,1,5,'2027-01-09 01:01:55.217370','2027-01-09 01:01:55.217370','exception','ValueError','for good','ValueError: for good
','c14376519c22ea7723fba6f178ca094f','host:24066','2027-01-09 01:01:55.273558');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error) VALUES
(4,'flow','record','{"label":"link 2"}',0,NULL,0,5,NULL,'2027-01-09 01:01:54.266674',NULL,'{"chain":[{"job":"record","payload":"{\\"label\\":\\"link 3\\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}]}',1,'2027-01-09 01:01:54.266674','2027-01-09 01:01:54.266674',NULL,NULL,NULL,NULL),
(5,'ordered','record','{"label":"ordered 0"}',0,'key',1,5,NULL,'2027-01-09 01:01:54.371672',NULL,NULL,NULL,'2027-01-09 01:01:54.371672','2027-01-09 02:01:54.384282','2027-01-09 02:01:54.384282','host:24066','e2e00b2f3161956484c7596b00c89149',NULL),
(6,'ordered','record','{"label":"ordered 1"}',0,'key',0,5,NULL,'2027-01-09 01:01:54.376200',NULL,NULL,NULL,'2027-01-09 01:01:54.376200','9900-01-01 00:00:00',NULL,NULL,NULL,NULL),
(7,'ordered','record','{"label":"ordered 2"}',0,'key',0,5,NULL,'2027-01-09 01:01:54.380087',NULL,NULL,NULL,'2027-01-09 01:01:54.380087','9900-01-01 00:00:00',NULL,NULL,NULL,NULL),
(9,'limited','limited','{"label":"limited 1"}',0,NULL,0,5,NULL,'2027-01-09 01:01:54.433935',NULL,NULL,NULL,'2027-01-09 01:01:54.433935','2027-01-09 01:01:54.690638',NULL,NULL,'4149167044a13846f214c723e5dce738',NULL),
(10,'limited','limited','{"label":"limited 2"}',0,NULL,0,5,NULL,'2027-01-09 01:01:54.436006',NULL,NULL,NULL,'2027-01-09 01:01:54.436006','2027-01-09 01:01:54.710146',NULL,NULL,'dd93f92295083fd30e58d47dc25b7b3e',NULL),
(14,'default','duration','{"value":90.5,"copy":false}',0,NULL,0,1,'unique:duration/arguments:6e93560ae45f1d464bd7ed07f18dba228a9794cc866def4afa24a3301726cac7','2027-01-09 01:01:55.040090',NULL,NULL,NULL,'2027-01-09 01:01:55.040090','2027-01-09 01:01:55.040090',NULL,NULL,NULL,NULL),
(15,'default','negative','{"value":-1e-06,"copy":false}',0,NULL,0,1,'unique:negative/arguments:45fce9f53dd0db332bf1bba8119e6934d66b77051cbb6bfea79f2833395c66d4','2027-01-09 01:01:55.057556',NULL,NULL,NULL,'2027-01-09 01:01:55.057556','2027-01-09 01:01:55.057556',NULL,NULL,NULL,NULL),
(16,'default','decimal','{"value":"1.50","copy":false}',0,NULL,0,1,'unique:decimal/arguments:a0ddf11766e2fce22a1b17c61789f241fa6b9b0862744fc2194b55d9bc10314d','2027-01-09 01:01:55.063536',NULL,NULL,NULL,'2027-01-09 01:01:55.063536','2027-01-09 01:01:55.063536',NULL,NULL,NULL,NULL),
(17,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,NULL,0,1,'unique:instant/arguments:8b508dd0ea310786efe4d017193ad30041833441898a9f5960275189c519a459','2027-01-09 01:01:55.076862',NULL,NULL,NULL,'2027-01-09 01:01:55.076862','2027-01-09 01:01:55.076862',NULL,NULL,NULL,NULL),
(18,'default','date','{"value":"2026-01-01","copy":false}',0,NULL,0,1,'unique:date/arguments:c169da170d981c604fda56826db9ff5a1470e0129f18620ef992bb27868343cb','2027-01-09 01:01:55.079356',NULL,NULL,NULL,'2027-01-09 01:01:55.079356','2027-01-09 01:01:55.079356',NULL,NULL,NULL,NULL),
(19,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,NULL,0,1,'unique:uuid/arguments:a08dcdd7c2777b5894cc9a6b147188c7fa7b50df41e29142de2eee414c4731ce','2027-01-09 01:01:55.086856',NULL,NULL,NULL,'2027-01-09 01:01:55.086856','2027-01-09 01:01:55.086856',NULL,NULL,NULL,NULL),
(20,'default','enum','{"value":"red","copy":false}',0,NULL,0,1,'unique:enum/arguments:9e515430fa14cf08752521623db84cce6d85163be9bb0efca54326401a2e57e2','2027-01-09 01:01:55.100210',NULL,NULL,NULL,'2027-01-09 01:01:55.100210','2027-01-09 01:01:55.100210',NULL,NULL,NULL,NULL),
(21,'default','float','{"value":[1.0,2.5],"copy":false}',0,NULL,0,1,'unique:float/arguments:52d24ac10b198e6615937ea7c894784e58a020b3b1af3ec104ae922af6f0da8f','2027-01-09 01:01:55.108971',NULL,NULL,NULL,'2027-01-09 01:01:55.108971','2027-01-09 01:01:55.108971',NULL,NULL,NULL,NULL),
(22,'default','text','{"value":{"text":"gr\\u00fc\\u00dfe \\ud83d\\ude42"},"copy":false}',0,NULL,0,1,'unique:text/arguments:0c84695edee09183855ee88415bf01547d5ee44c7872f2d1adcf2f544b506c3f','2027-01-09 01:01:55.119930',NULL,NULL,NULL,'2027-01-09 01:01:55.119930','2027-01-09 01:01:55.119930',NULL,NULL,NULL,NULL),
(23,'default','dataclass','{"value":{"amount":"10.0","valid_for":86400.0},"copy":false}',0,NULL,0,1,'unique:dataclass/arguments:7d98b335a5779ef1d87d0d4c20714575199ecd03f608589c7bdff17dcacedad8','2027-01-09 01:01:55.122184',NULL,NULL,NULL,'2027-01-09 01:01:55.122184','2027-01-09 01:01:55.122184',NULL,NULL,NULL,NULL),
(24,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,NULL,0,1,'unique:model/arguments:66c1eb809942b7a4f35d85b78be52a6ea25d2c076a0bd43aaafce6788e9fe5e3','2027-01-09 01:01:55.131195',NULL,NULL,NULL,'2027-01-09 01:01:55.131195','2027-01-09 01:01:55.131195',NULL,NULL,NULL,NULL),
(25,'default','record','{"label":"unique 0"}',0,NULL,0,5,'unique:record/plain','2027-01-09 01:01:55.144721',NULL,NULL,NULL,'2027-01-09 01:01:55.144721','2027-01-09 01:01:55.144721',NULL,NULL,NULL,NULL),
(26,'default','record','{"label":"unique 1"}',0,NULL,0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:01:55.160112',NULL,NULL,NULL,'2027-01-09 01:01:55.160112','2027-01-09 01:01:55.160112',NULL,NULL,NULL,NULL),
(27,'default','record','{"label":"unique 2"}',0,NULL,0,5,'unique:/shared','2027-01-09 01:01:55.167838',NULL,NULL,NULL,'2027-01-09 01:01:55.167838','2027-01-09 01:01:55.167838',NULL,NULL,NULL,NULL),
(28,'default','record','{"label":"waiting"}',0,NULL,0,5,NULL,'2027-01-09 01:01:55.183278',NULL,NULL,NULL,'2027-01-09 01:01:55.183278','2027-01-09 01:01:55.183278',NULL,NULL,NULL,NULL),
(29,'default','record','{"label":"delayed"}',0,NULL,0,5,NULL,'2027-01-09 02:01:55.185377','{"a":"b"}',NULL,NULL,'2027-01-09 01:01:55.185377','2027-01-09 02:01:55.185377',NULL,NULL,NULL,NULL),
(30,'by-hand','record','{"label":"leased"}',0,NULL,1,5,NULL,'2027-01-09 01:01:55.210082',NULL,NULL,NULL,'2027-01-09 01:01:55.210082','2027-01-09 02:01:55.240225','2027-01-09 02:01:55.240225','host:24066','c14376519c22ea7723fba6f178ca094f',NULL),
(31,'by-hand','record','{"label":"retrying"}',0,NULL,1,5,NULL,'2027-01-09 01:01:55.212068',NULL,NULL,NULL,'2027-01-09 01:01:55.212068','2027-01-09 02:01:55.257535',NULL,NULL,'c14376519c22ea7723fba6f178ca094f','later');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'closed',0,'2027-01-09 02:01:54.827449'),
('limit:limited//line',NULL,NULL,NULL,'2027-01-09 01:01:54.692477'),
('limit:limited//wait/00000000000000000010',10,NULL,NULL,'2027-01-09 02:01:54.690272'),
('once://only-slash',NULL,NULL,NULL,NULL),
('once://welcome',NULL,NULL,NULL,NULL),
('once:/sha256:24be49465db81d8608f056bf7b7405a0083932d6f1d3850749da3166bc555761',NULL,NULL,NULL,NULL),
('once:/sha256:387762a7344032948d98fa79f2b179dadf42c9a71943961b12f606551bab8e96',NULL,NULL,NULL,NULL),
('once:/sha256:3e298b9fe0591baca5ef80a473882f713a80f29a3b002f72db95749d3b32df90',NULL,NULL,NULL,NULL),
('once:/sha256:85bd40dc5d73febef399c095a9b117b31761bab88addf007bb3a7e876efb0c9c',NULL,NULL,NULL,NULL),
('once:/sha256:8b10445fd23412fd76a69bc38366ce0ea3e7fb742cc45dcbe98409c2d5d260d3',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:01:55.001030'),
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
('unique:record/kept',11,'let-go',NULL,'2027-01-09 02:01:54.737326'),
('unique:record/plain',25,NULL,NULL,NULL),
('unique:text/arguments:0c84695edee09183855ee88415bf01547d5ee44c7872f2d1adcf2f544b506c3f',22,NULL,NULL,NULL),
('unique:uuid/arguments:a08dcdd7c2777b5894cc9a6b147188c7fa7b50df41e29142de2eee414c4731ce',19,NULL,NULL,NULL);
INSERT INTO sqlqueue_schedules (name,rule,next_at,paused,seen_at) VALUES
('hourly','every 3600 s','2027-01-09 02:00:00',0,'2027-01-09 01:01:54.033254');
INSERT INTO sqlqueue_turns (`key`,job_id,has_waiting) VALUES
('key',5,1);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=33;
