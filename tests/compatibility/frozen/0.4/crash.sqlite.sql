-- crash.fill on 0.4 (20f3caf), sqlite 3.54.1
-- time: "2027-01-09T01:02:00+00:00"
-- tables: "0.4/tables.sqlite.sql"
-- result: null
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','3','2027-01-09 01:01:57');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(41,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:02:00.052000','2027-01-09 01:02:00.052000','2027-01-09 01:15:20.684000','2027-01-09 01:12:00.684000','host:24415:2cf649','011d904f419806481645d175c864eaee'),
(42,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:02:00.052000','2027-01-09 01:02:00.052000','2027-01-09 01:15:20.694000','2027-01-09 01:12:00.694000','host:24415:2cf649','de0d8993aeb1f65728c2ed26d6cb28b5'),
(43,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.052000','2027-01-09 01:02:00.052000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(44,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.052000','2027-01-09 01:02:00.052000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(45,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.052000','2027-01-09 01:02:00.052000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(46,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.052000','2027-01-09 01:02:00.052000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(47,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.052000','2027-01-09 01:02:00.052000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(48,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(49,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(50,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(51,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(52,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(53,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(54,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(55,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(56,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(57,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(58,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.053000','2027-01-09 01:02:00.053000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(59,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.054000','2027-01-09 01:02:00.054000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(60,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.054000','2027-01-09 01:02:00.054000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(61,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.054000','2027-01-09 01:02:00.054000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(62,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.054000','2027-01-09 01:02:00.054000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba'),
(63,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:02:00.054000','2027-01-09 01:02:00.054000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','ff1624dea369d60213ef989ee5833cba'),
(64,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:02:00.054000','2027-01-09 01:02:00.054000','9900-01-01 00:00:00.000000',NULL,NULL,'ff1624dea369d60213ef989ee5833cba');
INSERT INTO sqlqueue_keys ("key",job_id,owner,count,expires_at) VALUES
('limit:limited//0',41,'011d904f419806481645d175c864eaee',NULL,'2027-02-08 01:02:00.674000'),
('limit:limited//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00.000000'),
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
INSERT INTO sqlqueue_turns ("key",job_id,has_waiting) VALUES
('key',42,1);
INSERT INTO sqlqueue_workers (id,queues,version,since,heartbeat,asleep,ended) VALUES
('host:24415:2cf649',',','0.4.0','2027-01-09 01:02:00.093000','2027-01-09 01:02:00.093000',0,0);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',64);
