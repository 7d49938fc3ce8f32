-- crash.fill on 0.7 (382f8f35), mysql 9.7.4
-- time: "2027-01-09T01:04:49+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: null
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:44.119685'),
('stopping:43:3289c630d2ef9ef4ec8d2cb33f903978','600.0','2027-01-09 01:04:49.220541'),
('stopping:48:4bc1a37a97797a493c2fade0ff808cfb','600.0','2027-01-09 01:04:49.496631');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(43,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:04:46.869553','2027-01-09 01:04:46.869553','2027-01-09 01:14:49.197449','2027-01-09 01:14:49.197449','host:888:4b6d86','3289c630d2ef9ef4ec8d2cb33f903978'),
(45,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:04:46.879665','2027-01-09 01:04:46.879665','2027-01-09 01:14:49.218099','2027-01-09 01:14:49.218099','host:888:4b6d86','3289c630d2ef9ef4ec8d2cb33f903978'),
(47,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:04:46.896264','2027-01-09 01:04:46.896264','2027-01-09 01:14:49.218099','2027-01-09 01:14:49.218099','host:888:4b6d86','3289c630d2ef9ef4ec8d2cb33f903978'),
(48,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:04:46.899656','2027-01-09 01:04:46.899656','2027-01-09 01:14:49.460410','2027-01-09 01:14:49.460410','host:888:4b6d86','4bc1a37a97797a493c2fade0ff808cfb'),
(49,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.907678','2027-01-09 01:04:46.907678','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(50,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:04:46.909040','2027-01-09 01:04:46.909040','2027-01-09 01:14:49.495103','2027-01-09 01:14:49.495103','host:888:4b6d86','4bc1a37a97797a493c2fade0ff808cfb'),
(51,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.921345','2027-01-09 01:04:46.921345','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(52,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:04:46.930323','2027-01-09 01:04:46.930323','2027-01-09 01:14:49.495103','2027-01-09 01:14:49.495103','host:888:4b6d86','4bc1a37a97797a493c2fade0ff808cfb'),
(53,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.944379','2027-01-09 01:04:46.944379','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(54,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:46.945208','2027-01-09 01:04:46.945208','9900-01-01 00:00:00',NULL,NULL,'871b882bfe1bba13f89c5e0e9ae9a722'),
(55,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.945698','2027-01-09 01:04:46.945698','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(56,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:46.946200','2027-01-09 01:04:46.946200','9900-01-01 00:00:00',NULL,NULL,'871b882bfe1bba13f89c5e0e9ae9a722'),
(57,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.951837','2027-01-09 01:04:46.951837','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(58,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:46.958541','2027-01-09 01:04:46.958541','9900-01-01 00:00:00',NULL,NULL,'871b882bfe1bba13f89c5e0e9ae9a722'),
(59,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.964839','2027-01-09 01:04:46.964839','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(60,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:46.965721','2027-01-09 01:04:46.965721','9900-01-01 00:00:00',NULL,NULL,'871b882bfe1bba13f89c5e0e9ae9a722'),
(61,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.967724','2027-01-09 01:04:46.967724','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(62,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:46.974477','2027-01-09 01:04:46.974477','9900-01-01 00:00:00',NULL,NULL,'871b882bfe1bba13f89c5e0e9ae9a722'),
(63,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:46.982497','2027-01-09 01:04:46.982497','9900-01-01 00:00:00',NULL,'limit:limited/','871b882bfe1bba13f89c5e0e9ae9a722'),
(64,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:46.995675','2027-01-09 01:04:46.995675','9900-01-01 00:00:00',NULL,NULL,'871b882bfe1bba13f89c5e0e9ae9a722');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('limit:limited//0',43,'3289c630d2ef9ef4ec8d2cb33f903978',NULL,'2027-02-08 01:04:49.167201'),
('limit:limited//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('limit:limited//wait/10000000000000000049',49,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000051',51,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000053',53,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000055',55,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000057',57,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000059',59,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000061',61,NULL,NULL,NULL),
('limit:limited//wait/10000000000000000063',63,NULL,NULL,NULL);
INSERT INTO sqlqueue_turns (`key`,job_id,has_waiting) VALUES
('key',48,1);
INSERT INTO sqlqueue_workers (id,queues,version,since,heartbeat,asleep,ended) VALUES
('host:888:4b6d86',',','0.7.0','2027-01-09 01:04:46.933352','2027-01-09 01:04:46.933352',0,0);
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=65;
