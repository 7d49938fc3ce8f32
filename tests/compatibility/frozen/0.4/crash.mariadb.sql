-- crash.fill on 0.4 (20f3caf), mariadb 10.11.19
-- time: "2027-01-09T01:03:07+00:00"
-- tables: "0.4/tables.mariadb.sql"
-- result: null
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','3','2027-01-09 01:03:03.435645');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(41,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:03:06.038575','2027-01-09 01:03:06.038575','2027-01-09 01:13:07.233326','2027-01-09 01:13:07.233326','host:29817:4a1a63','2be073708f29b34a17eab0a3d3bf767e'),
(42,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:03:06.038966','2027-01-09 01:03:06.038966','2027-01-09 01:13:07.233326','2027-01-09 01:13:07.233326','host:29817:4a1a63','2be073708f29b34a17eab0a3d3bf767e'),
(43,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.044054','2027-01-09 01:03:06.044054','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(44,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.044702','2027-01-09 01:03:06.044702','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(45,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.046989','2027-01-09 01:03:06.046989','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(46,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.047455','2027-01-09 01:03:06.047455','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(47,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.052067','2027-01-09 01:03:06.052067','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(48,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.053017','2027-01-09 01:03:06.053017','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(49,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.053457','2027-01-09 01:03:06.053457','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(50,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.053876','2027-01-09 01:03:06.053876','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(51,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.054262','2027-01-09 01:03:06.054262','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(52,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.054669','2027-01-09 01:03:06.054669','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(53,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.055011','2027-01-09 01:03:06.055011','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(54,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.055407','2027-01-09 01:03:06.055407','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(55,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.060134','2027-01-09 01:03:06.060134','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(56,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.060693','2027-01-09 01:03:06.060693','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(57,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.061065','2027-01-09 01:03:06.061065','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(58,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.061483','2027-01-09 01:03:06.061483','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(59,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.061905','2027-01-09 01:03:06.061905','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(60,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.062346','2027-01-09 01:03:06.062346','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(61,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.062703','2027-01-09 01:03:06.062703','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(62,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.063072','2027-01-09 01:03:06.063072','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5'),
(63,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:03:06.063459','2027-01-09 01:03:06.063459','9900-01-01 00:00:00',NULL,'limit:limited/','9e80b40c8e37204a7b4502762e228ba5'),
(64,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:03:06.068453','2027-01-09 01:03:06.068453','9900-01-01 00:00:00',NULL,NULL,'9e80b40c8e37204a7b4502762e228ba5');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('limit:limited//0',41,'2be073708f29b34a17eab0a3d3bf767e',NULL,'2027-02-08 01:03:07.217063'),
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
('host:29817:4a1a63',',','0.4.0','2027-01-09 01:03:06.038005','2027-01-09 01:03:06.038005',0,0);
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=65;
