-- crash.fill on 0.4 (20f3caf), mysql 9.7.4
-- time: "2027-01-09T01:04:29+00:00"
-- tables: "0.4/tables.mysql.sql"
-- result: null
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','3','2027-01-09 01:04:25.807658');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(41,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:04:28.324064','2027-01-09 01:04:28.324064','2027-01-09 01:14:29.330356','2027-01-09 01:14:29.330356','host:32704:fd87f2','81b401321c5039e3a764d672f8a14a3a'),
(42,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:04:28.324604','2027-01-09 01:04:28.324604','2027-01-09 01:14:29.330356','2027-01-09 01:14:29.330356','host:32704:fd87f2','81b401321c5039e3a764d672f8a14a3a'),
(43,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.325024','2027-01-09 01:04:28.325024','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(44,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.325422','2027-01-09 01:04:28.325422','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(45,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.325779','2027-01-09 01:04:28.325779','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(46,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.326128','2027-01-09 01:04:28.326128','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(47,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.326480','2027-01-09 01:04:28.326480','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(48,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.326807','2027-01-09 01:04:28.326807','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(49,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.328129','2027-01-09 01:04:28.328129','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(50,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.329533','2027-01-09 01:04:28.329533','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(51,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.330316','2027-01-09 01:04:28.330316','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(52,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.330799','2027-01-09 01:04:28.330799','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(53,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.331256','2027-01-09 01:04:28.331256','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(54,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.331740','2027-01-09 01:04:28.331740','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(55,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.332154','2027-01-09 01:04:28.332154','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(56,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.332694','2027-01-09 01:04:28.332694','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(57,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.333124','2027-01-09 01:04:28.333124','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(58,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.333510','2027-01-09 01:04:28.333510','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(59,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.333816','2027-01-09 01:04:28.333816','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(60,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.334136','2027-01-09 01:04:28.334136','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(61,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.334461','2027-01-09 01:04:28.334461','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(62,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.334782','2027-01-09 01:04:28.334782','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540'),
(63,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:28.335136','2027-01-09 01:04:28.335136','9900-01-01 00:00:00',NULL,'limit:limited/','293be346d79e2498be571047aa6e7540'),
(64,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:28.335784','2027-01-09 01:04:28.335784','9900-01-01 00:00:00',NULL,NULL,'293be346d79e2498be571047aa6e7540');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('limit:limited//0',41,'81b401321c5039e3a764d672f8a14a3a',NULL,'2027-02-08 01:04:29.316089'),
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
('host:32704:fd87f2',',','0.4.0','2027-01-09 01:04:28.292310','2027-01-09 01:04:28.292310',0,0);
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=65;
