-- waiters.fill on 1.0 (dbd01ecd), mariadb 10.11.19
-- time: "2027-01-09T01:04:10+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','1.0',1799456648.5467129,1799456648.546713),
('hotel tried','1.0',1799456648.6229992,1799456648.6229997),
('rate: first','1.0',1799456648.6884446,1799456648.6884449);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:07.034652');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','hourly',1,0,0,'[[67,1]]','[[102,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:04:07.911008','{"sqlqueue-steps":"true"}','2027-01-09 01:04:07.911008','2027-01-09 02:04:08.271702',NULL,'wait:signal','e13c7ff597e4010fdfefc49f55df81a6'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:04:07.932808','{"sqlqueue-steps":"true"}','2027-01-09 01:04:07.932808','2027-01-09 01:04:09.042582',NULL,'wait:signal','d178de37aafd99a97b859caf9a6216c3'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:04:07.936115','{"sqlqueue-steps":"true"}','2027-01-09 01:04:07.936115','2027-01-09 02:04:08.444279',NULL,'wait:signal','23b429a5ae8d56c8cbc1137ded274c8e'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:04:07.955249','{"sqlqueue-steps":"true"}','2027-01-09 01:04:07.955249','2027-01-09 02:04:08.576484',NULL,'wait:backoff','4cabfdbaf98c9e2c4e7aedbd47657f51'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:04:07.961059','{"sqlqueue-steps":"true"}','2027-01-09 01:04:07.961059','2027-01-09 02:04:08.628256',NULL,'wait:backoff','af50c1f4a147ba1cbb91dbbc0f684f18'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:04:07.976124',NULL,'2027-01-09 01:04:07.976124','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','cd244b1e8a23bc1ad448844ce1279d91'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:04:08.836581',NULL,'2027-01-09 01:04:08.836581','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','f78253c0393b4eb323c7c3b02535c97b'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:04:08.855938',NULL,'2027-01-09 01:04:08.855938','2027-01-09 01:34:08.875381','2027-01-09 01:34:08.875381','host:31974','95e61d7b56b99edcb9ed4bb6141f9126'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:04:08.900477','{"sqlqueue-replaces":"9"}','2027-01-09 01:04:08.900477','9900-01-01 00:00:00',NULL,'behind:job:9','94b26873e66722f8b0b76e98ca2f11c5');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:04:08.684746'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:04:09.492417'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:04:09.392559'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:04:09.024926','2027-02-08 01:04:09.024926'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:04:09.056963','2027-02-08 01:04:09.056963'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:04:09.297798'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:04:09.080787'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:04:09.077941','2027-02-08 01:04:09.077941'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:04:09.086798','2027-02-08 01:04:09.086798');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\\thalf read','done','1',NULL,'2027-01-09 01:04:08.136886','2027-01-09 02:04:08.136886','2027-01-09 01:04:08.257981'),
(2,1,'receive','value 1\\thalf read','waiting',NULL,NULL,'2027-01-09 01:04:08.264132','2027-01-09 02:04:08.264132',NULL),
(3,2,'receive','value 0\\twoken','waiting',NULL,NULL,'2027-01-09 01:04:08.354044','2027-01-09 02:04:08.354044',NULL),
(4,3,'receive','value 0\\tsilent','waiting',NULL,NULL,'2027-01-09 01:04:08.433189','2027-01-09 02:04:08.433189',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:04:08.545603','2027-01-09 02:04:08.575581',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"repr":"ConnectionError(''no answer'')","failures":1}','2027-01-09 01:04:08.619199','2027-01-09 02:04:08.624540',NULL);
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=11;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=7;
