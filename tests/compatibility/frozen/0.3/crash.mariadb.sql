-- crash.fill on 0.3 (99a8463), mariadb 10.11.19
-- time: "2027-01-09T01:03:02+00:00"
-- tables: "0.3/tables.mariadb.sql"
-- result: null
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','2','2027-01-09 01:02:59.504629');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(41,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:03:01.524055','2027-01-09 01:03:01.524055','2027-01-09 01:03:17.653167','2027-01-09 01:03:17.653167','host:29550:8654e7','f78f0fc7cb9a65df1e3908e39d7c9915'),
(42,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:03:01.528033','2027-01-09 01:03:01.528033','2027-01-09 01:03:17.637599','2027-01-09 01:03:17.637599','host:29550:8654e7','ebd1da9b91f0b2ab11809cd01804fe59'),
(43,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.532376','2027-01-09 01:03:01.532376','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(44,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.532788','2027-01-09 01:03:01.532788','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(45,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.533118','2027-01-09 01:03:01.533118','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(46,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.533486','2027-01-09 01:03:01.533486','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(47,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.533807','2027-01-09 01:03:01.533807','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(48,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.534137','2027-01-09 01:03:01.534137','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(49,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.553134','2027-01-09 01:03:01.553134','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(50,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.553647','2027-01-09 01:03:01.553647','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(51,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.554074','2027-01-09 01:03:01.554074','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(52,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.554465','2027-01-09 01:03:01.554465','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(53,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.554780','2027-01-09 01:03:01.554780','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(54,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.555104','2027-01-09 01:03:01.555104','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(55,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.559997','2027-01-09 01:03:01.559997','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(56,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.560386','2027-01-09 01:03:01.560386','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(57,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.560799','2027-01-09 01:03:01.560799','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(58,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.561128','2027-01-09 01:03:01.561128','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(59,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.561778','2027-01-09 01:03:01.561778','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(60,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.562107','2027-01-09 01:03:01.562107','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(61,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.566499','2027-01-09 01:03:01.566499','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(62,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.572618','2027-01-09 01:03:01.572618','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9'),
(63,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:01.572986','2027-01-09 01:03:01.572986','9900-01-01 00:00:00',NULL,'limit:limited/','5c13631bc7c99744f8807a775399ccd9'),
(64,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:01.573344','2027-01-09 01:03:01.573344','9900-01-01 00:00:00',NULL,NULL,'5c13631bc7c99744f8807a775399ccd9');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('limit:limited//0',41,'f78f0fc7cb9a65df1e3908e39d7c9915',NULL,'2027-02-08 01:03:02.645517'),
('limit:limited//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('limit:limited//wait/10000000000000000043',43,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000045',45,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000047',47,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000049',49,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000051',51,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000053',53,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000055',55,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000057',57,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000059',59,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000061',61,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000063',63,NULL,NULL,NULL);
INSERT INTO sqlqueue_turns (`key`,job_id,has_waiting) VALUES
('key',42,1);
INSERT INTO sqlqueue_workers (id,queues,version,since,heartbeat,asleep,ended) VALUES
('host:29550:8654e7',',','0.3.0','2027-01-09 01:03:01.520913','2027-01-09 01:03:01.520913',0,0);
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=65;
