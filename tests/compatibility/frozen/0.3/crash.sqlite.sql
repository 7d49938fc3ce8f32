-- crash.fill on 0.3 (99a8463), sqlite 3.54.1
-- time: "2027-01-09T01:01:52+00:00"
-- tables: "0.3/tables.sqlite.sql"
-- result: null
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','2','2027-01-09 01:01:48');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(41,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:01:51.251000','2027-01-09 01:01:51.251000','2027-01-09 01:02:12.256000','2027-01-09 01:02:07.256000','host:23994:5fc365','50c32b4982a00c6942c1ba51603de122'),
(42,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:01:51.251000','2027-01-09 01:01:51.251000','2027-01-09 01:02:12.256000','2027-01-09 01:02:07.256000','host:23994:5fc365','50c32b4982a00c6942c1ba51603de122'),
(43,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.271000','2027-01-09 01:01:51.271000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(44,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.272000','2027-01-09 01:01:51.272000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(45,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.272000','2027-01-09 01:01:51.272000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(46,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.272000','2027-01-09 01:01:51.272000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(47,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.272000','2027-01-09 01:01:51.272000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(48,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.272000','2027-01-09 01:01:51.272000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(49,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.273000','2027-01-09 01:01:51.273000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(50,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.273000','2027-01-09 01:01:51.273000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(51,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.273000','2027-01-09 01:01:51.273000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(52,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.273000','2027-01-09 01:01:51.273000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(53,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.273000','2027-01-09 01:01:51.273000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(54,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.273000','2027-01-09 01:01:51.273000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(55,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.273000','2027-01-09 01:01:51.273000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(56,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(57,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(58,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(59,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(60,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(61,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(62,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff'),
(63,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:01:51.274000','2027-01-09 01:01:51.274000','9900-01-01 00:00:00.000000',NULL,'limit:limited/','b2e998940a94a4a81a9ae4e7b948ddff'),
(64,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:01:51.275000','2027-01-09 01:01:51.275000','9900-01-01 00:00:00.000000',NULL,NULL,'b2e998940a94a4a81a9ae4e7b948ddff');
INSERT INTO sqlqueue_keys ("key",job_id,owner,count,expires_at) VALUES
('limit:limited//0',41,'50c32b4982a00c6942c1ba51603de122',NULL,'2027-02-08 01:01:52.243000'),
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
('host:23994:5fc365',',','0.3.0','2027-01-09 01:01:51.468000','2027-01-09 01:01:51.468000',0,0);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',64);
