-- crash.fill on 0.3 (99a8463), mysql 9.7.4
-- time: "2027-01-09T01:04:24+00:00"
-- tables: "0.3/tables.mysql.sql"
-- result: null
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','2','2027-01-09 01:04:21.463535');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(41,'default','limited','{}',0,NULL,1,5,'2027-01-09 01:04:23.556551','2027-01-09 01:04:23.556551','2027-01-09 01:04:39.635650','2027-01-09 01:04:39.635650','host:32540:7de893','e94a43226cb4be41dcb60c4e7e077a94'),
(42,'default','ordered','{}',0,'key',1,5,'2027-01-09 01:04:23.558425','2027-01-09 01:04:23.558425','2027-01-09 01:04:39.686813','2027-01-09 01:04:39.686813','host:32540:7de893','46cac415ce3426fcbfaab335c64b67aa'),
(43,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.558872','2027-01-09 01:04:23.558872','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(44,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.562684','2027-01-09 01:04:23.562684','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(45,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.567649','2027-01-09 01:04:23.567649','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(46,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.568206','2027-01-09 01:04:23.568206','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(47,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.568892','2027-01-09 01:04:23.568892','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(48,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.569315','2027-01-09 01:04:23.569315','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(49,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.569822','2027-01-09 01:04:23.569822','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(50,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.570858','2027-01-09 01:04:23.570858','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(51,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.571888','2027-01-09 01:04:23.571888','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(52,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.572485','2027-01-09 01:04:23.572485','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(53,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.575940','2027-01-09 01:04:23.575940','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(54,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.576449','2027-01-09 01:04:23.576449','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(55,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.580534','2027-01-09 01:04:23.580534','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(56,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.581371','2027-01-09 01:04:23.581371','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(57,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.581763','2027-01-09 01:04:23.581763','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(58,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.582134','2027-01-09 01:04:23.582134','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(59,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.582571','2027-01-09 01:04:23.582571','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(60,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.592483','2027-01-09 01:04:23.592483','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(61,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.593224','2027-01-09 01:04:23.593224','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(62,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.594580','2027-01-09 01:04:23.594580','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280'),
(63,'default','limited','{}',0,NULL,0,5,'2027-01-09 01:04:23.595480','2027-01-09 01:04:23.595480','9900-01-01 00:00:00',NULL,'limit:limited/','3ac7687d710c84708269fcbd36a86280'),
(64,'default','ordered','{}',0,'key',0,5,'2027-01-09 01:04:23.596043','2027-01-09 01:04:23.596043','9900-01-01 00:00:00',NULL,NULL,'3ac7687d710c84708269fcbd36a86280');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('limit:limited//0',41,'e94a43226cb4be41dcb60c4e7e077a94',NULL,'2027-02-08 01:04:24.626228'),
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
('host:32540:7de893',',','0.3.0','2027-01-09 01:04:23.527035','2027-01-09 01:04:23.527035',0,0);
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=65;
