-- leftovers.park on 0.6 (bf342889), then leftovers.run_without_waiting_lists on 0.5 (ec02a2e6), mariadb 10.11.19
-- time: "2027-01-09T01:04:17+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["paused", "rated", "rated", "rated", "replacing"]
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:13.307078');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(6,'default','paused','{}',0,1,1,'2027-01-09 01:04:14.276145','2027-01-09 01:04:14.276145','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/leftovers.py", line 25, in broken
    raise ConnectionError
ConnectionError
','4c286ba7ea446b4183940f6318c50291','host:32190:3ccbf5','2027-01-09 01:04:14.672534','[{"attempt":1,"at":"2027-01-09T01:04:14.642918+00:00","worker":"host:32190:3ccbf5","error":"ConnectionError: "}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(2,'2027-01-09 01:04:00','default',2,1,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','rated',1,0,0,'[[65,1]]','[[83,1]]'),
(2,'2027-01-09 01:00:00','default','paused',0,1,0,'[[77,1]]','[[92,1]]'),
(3,'2027-01-09 01:00:00','default','replacing',1,0,0,'[[1,1]]','[[113,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','replacing','{}',0,1,5,'unique:replacing/k','2027-01-09 01:04:14.176927','2027-01-09 01:04:14.176927','2027-01-09 02:04:14.230460','2027-01-09 02:04:14.230460','host:32190','8708cc45ab09bb2bd828789f63d68f5e'),
(4,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:04:14.274447','2027-01-09 01:04:14.274447','2027-01-09 03:04:14.375647',NULL,'wait:rate limit','ffacbeec5eab1c17ff39b736f63e9cb1'),
(5,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:04:14.275301','2027-01-09 01:04:14.275301','2027-01-09 04:04:14.387675',NULL,'wait:rate limit','a35a84732aed20abde5784f302e28b5e'),
(7,'default','paused','{}',0,0,1,NULL,'2027-01-09 01:04:14.276807','2027-01-09 01:04:14.276807','2027-01-09 02:04:14.577856',NULL,'wait:circuit breaker','469fa1330b115aa891eb8f15032bd687'),
(8,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:04:15.894815','2027-01-09 01:04:15.894815','2027-01-09 02:04:14.401030',NULL,'wait:rate limit','883df314140b5b47f200b153a89c5bc9');
INSERT INTO sqlqueue_keys (`key`,owner,count,expires_at) VALUES
('exceptions:paused/','closed',0,'2027-01-09 02:04:14.569109'),
('pace:rated/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('pause:paused/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:rated/',NULL,3,'2027-01-09 02:04:14.417734');
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=9;
