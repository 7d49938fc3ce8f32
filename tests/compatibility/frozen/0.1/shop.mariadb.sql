-- shop.fill on 0.1 (88afb48), mariadb 10.11.19
-- time: "2027-01-09T01:01:45+00:00"
-- tables: "0.1/tables.mariadb.sql"
-- result: {"labels": ["dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "instant", "kept", "leased", "model", "negative", "retrying", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 22}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('kept','0.1',1799456502.669034,1799456502.6690345);
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,fair_by,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at) VALUES
(2,'early','breaker','{}',0,'',1,1,'2027-01-09 01:01:42.513150','2027-01-09 01:01:42.513150','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/sqlqueue/_executor.py", line 107, in run_delivery
    run.work(own_store=own_store, in_session=in_session)
    ~~~~~~~~^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/app/sqlqueue/_executor.py", line 194, in work
    contextvars.copy_context().run(self._work_as_current, work)
    ~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/app/sqlqueue/_executor.py", line 202, in _work_as_current
    work()
    ~~~~^^
  File "/app/sqlqueue/middleware/onion.py", line 99, in run
    return handle()
  File "/app/sqlqueue/middleware/onion.py", line 135, in call
    result = layer(context, call_next)
  File "/app/sqlqueue/middleware/steps.py", line 165, in __call__
    return side.walk(self._steps(context), call_next)
           ~~~~~~~~~^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/app/sqlqueue/middleware/steps.py", line 82, in walk
    step = move(value)
  File "/app/sqlqueue/middleware/breakers.py", line 73, in _steps
    return (yield NEXT)
            ^^^^^^^^^^
  File "/app/sqlqueue/middleware/steps.py", line 90, in walk
    value = _run(call_next) if step is NEXT else self._take(step)
            ~~~~^^^^^^^^^^^
  File "/app/sqlqueue/middleware/steps.py", line 109, in _run
    result = call_next()
  File "/app/sqlqueue/middleware/onion.py", line 177, in __call__
    return self._call()
           ~~~~~~~~~~^^
  File "/app/sqlqueue/_executor.py", line 233, in _handle
    return self.call()
           ~~~~~~~~~^^
  File "/app/sqlqueue/_executor.py", line 246, in call
    result = handler()
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','e866824c51ca22b4cf9deaf7be790293','host:23746','2027-01-09 01:01:42.938220'),
(22,'by-hand','record','{"label":"failed"}',0,'',1,5,'2027-01-09 01:01:43.182097','2027-01-09 01:01:43.182097','exception','ValueError','for good','ValueError: for good
','70f27c0aec33b0a1f481e4506cfab14b','host:23746','2027-01-09 01:01:43.213474');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,fair_by,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error) VALUES
(4,'default','duration','{"value":"90.5","copy":false}',0,'',0,1,'unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458','2027-01-09 01:01:43.053459',NULL,'2027-01-09 01:01:43.053459','2027-01-09 01:01:43.053459',NULL,NULL,NULL,NULL),
(5,'default','negative','{"value":"-0.000001","copy":false}',0,'',0,1,'unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e','2027-01-09 01:01:43.067669',NULL,'2027-01-09 01:01:43.067669','2027-01-09 01:01:43.067669',NULL,NULL,NULL,NULL),
(6,'default','decimal','{"value":"1.50","copy":false}',0,'',0,1,'unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc','2027-01-09 01:01:43.083661',NULL,'2027-01-09 01:01:43.083661','2027-01-09 01:01:43.083661',NULL,NULL,NULL,NULL),
(7,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,'',0,1,'unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596','2027-01-09 01:01:43.085475',NULL,'2027-01-09 01:01:43.085475','2027-01-09 01:01:43.085475',NULL,NULL,NULL,NULL),
(8,'default','date','{"value":"2026-01-01","copy":false}',0,'',0,1,'unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306','2027-01-09 01:01:43.110139',NULL,'2027-01-09 01:01:43.110139','2027-01-09 01:01:43.110139',NULL,NULL,NULL,NULL),
(9,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,'',0,1,'unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3','2027-01-09 01:01:43.111969',NULL,'2027-01-09 01:01:43.111969','2027-01-09 01:01:43.111969',NULL,NULL,NULL,NULL),
(10,'default','enum','{"value":"red","copy":false}',0,'',0,1,'unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba','2027-01-09 01:01:43.121945',NULL,'2027-01-09 01:01:43.121945','2027-01-09 01:01:43.121945',NULL,NULL,NULL,NULL),
(11,'default','float','{"value":[1.0,2.5],"copy":false}',0,'',0,1,'unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510','2027-01-09 01:01:43.124168',NULL,'2027-01-09 01:01:43.124168','2027-01-09 01:01:43.124168',NULL,NULL,NULL,NULL),
(12,'default','text','{"value":{"text":"gr\\u00fc\\u00dfe \\ud83d\\ude42"},"copy":false}',0,'',0,1,'unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5','2027-01-09 01:01:43.149080',NULL,'2027-01-09 01:01:43.149080','2027-01-09 01:01:43.149080',NULL,NULL,NULL,NULL),
(13,'default','dataclass','{"value":{"amount":"10.0","valid_for":"86400"},"copy":false}',0,'',0,1,'unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5','2027-01-09 01:01:43.159665',NULL,'2027-01-09 01:01:43.159665','2027-01-09 01:01:43.159665',NULL,NULL,NULL,NULL),
(14,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,'',0,1,'unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1','2027-01-09 01:01:43.161584',NULL,'2027-01-09 01:01:43.161584','2027-01-09 01:01:43.161584',NULL,NULL,NULL,NULL),
(15,'default','record','{"label":"unique 0"}',0,'',0,5,'unique:record/plain','2027-01-09 01:01:43.162814',NULL,'2027-01-09 01:01:43.162814','2027-01-09 01:01:43.162814',NULL,NULL,NULL,NULL),
(16,'default','record','{"label":"unique 1"}',0,'',0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:01:43.171948',NULL,'2027-01-09 01:01:43.171948','2027-01-09 01:01:43.171948',NULL,NULL,NULL,NULL),
(17,'default','record','{"label":"unique 2"}',0,'',0,5,'unique:/shared','2027-01-09 01:01:43.176864',NULL,'2027-01-09 01:01:43.176864','2027-01-09 01:01:43.176864',NULL,NULL,NULL,NULL),
(18,'default','record','{"label":"waiting"}',0,'',0,5,NULL,'2027-01-09 01:01:43.177659',NULL,'2027-01-09 01:01:43.177659','2027-01-09 01:01:43.177659',NULL,NULL,NULL,NULL),
(19,'default','record','{"label":"delayed"}',0,'',0,5,NULL,'2027-01-09 02:01:43.179981','{"a":"b"}','2027-01-09 01:01:43.179981','2027-01-09 02:01:43.179981',NULL,NULL,NULL,NULL),
(20,'by-hand','record','{"label":"leased"}',0,'',1,5,NULL,'2027-01-09 01:01:43.181147',NULL,'2027-01-09 01:01:43.181147','2027-01-09 02:01:43.194604','2027-01-09 02:01:43.194604','host:23746','70f27c0aec33b0a1f481e4506cfab14b',NULL),
(21,'by-hand','record','{"label":"retrying"}',0,'',1,5,NULL,'2027-01-09 01:01:43.181556',NULL,'2027-01-09 01:01:43.181556','2027-01-09 02:01:43.199235',NULL,NULL,'70f27c0aec33b0a1f481e4506cfab14b','later');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'open',0,'2027-01-09 02:01:42.755670'),
('once:/only-slash',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:sha256:3c95ed9def7a245a4c5a24489b36da338a88746ec8eac9f9c1799f863220a34f',NULL,NULL,NULL,NULL),
('once:sha256:a470f06995b0e8bbd503d5f88a1290f3d670861bf52298f6a1c20a8603d623a1',NULL,NULL,NULL,NULL),
('once:sha256:cbb500c6847a3f69332cd89fe4e3c4d4b61223c04b91185e2c11b4b63f11c2a6',NULL,NULL,NULL,NULL),
('once:sha256:d9a4580e3d7f4baeb98a14e1b6f8a3e0c7cbb8d2ffdd1a433eaec7e9529a77c9',NULL,NULL,NULL,NULL),
('once:welcome',NULL,NULL,NULL,NULL),
('once:xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('once:xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:01:42.987849'),
('unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544',16,NULL,NULL,NULL),
('unique:/shared',17,NULL,NULL,NULL),
('unique:dataclass/arguments:dc531986c9e673f68782cb863e2fdf801c268380b4883b7806f4f407ab0a29f5',13,NULL,NULL,NULL),
('unique:date/arguments:9a10391ab918d48d72b70cca6ef437ca161157db8c3d89837bb2ef8235537306',8,NULL,NULL,NULL),
('unique:decimal/arguments:9abd6b49d7c04031a3ef6283695be0721ee4939c76a214f8238e5ada1e886cfc',6,NULL,NULL,NULL),
('unique:duration/arguments:bd39820a99b62efae5196bf07acdfab511e7cae1b28e5b77cf207c47750d7458',4,NULL,NULL,NULL),
('unique:enum/arguments:a9c15b6bb93434e5bf06975051cd558127429a5c3a4b1c730e3c1c234c8a73ba',10,NULL,NULL,NULL),
('unique:float/arguments:a507b1678ef0711ab0ffbb32e33ec383243404d26c40dc9d4acdd4b7f793a510',11,NULL,NULL,NULL),
('unique:instant/arguments:4bdeda616dbf07729843532f914b4b48dc93a152745b7129dea192501cea3596',7,NULL,NULL,NULL),
('unique:model/arguments:46d679a2857eda0cd2f22d8796f82230ae31ad5cbfa7787fbda2451700a40cc1',14,NULL,NULL,NULL),
('unique:negative/arguments:9b992d4810ad421845ef52ccb60126df900e19b7af44c0f5853313c636bca79e',5,NULL,NULL,NULL),
('unique:record/kept',1,NULL,NULL,'2027-01-09 02:01:42.512141'),
('unique:record/plain',15,NULL,NULL,NULL),
('unique:text/arguments:015f45c3ef02ab216f37392526e8a75c25a2d950439cf217ddd3cd3c0e83cda5',12,NULL,NULL,NULL),
('unique:uuid/arguments:53a31247d112de63deb11e4774a7ce0638826b0b64c3373537b2c4b1c2307aa3',9,NULL,NULL,NULL);
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
