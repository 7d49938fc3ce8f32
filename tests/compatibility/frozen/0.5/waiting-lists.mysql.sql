-- leftovers.park on 0.6 (bf342889), then leftovers.run_without_waiting_lists on 0.5 (ec02a2e6), mysql 9.7.4
-- time: "2027-01-09T01:06:25+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["paused", "rated", "rated", "rated", "replacing"]
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:06:22.954971');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(6,'default','paused','{}',0,1,1,'2027-01-09 01:06:23.735138','2027-01-09 01:06:23.735138','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/leftovers.py", line 25, in broken
    raise ConnectionError
ConnectionError
','5485392359b70f5e8dc40bfd3974e5d7','host:3383:d6dd50','2027-01-09 01:06:23.914874','[{"attempt":1,"at":"2027-01-09T01:06:23.901969+00:00","worker":"host:3383:d6dd50","error":"ConnectionError: "}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(2,'2027-01-09 01:06:00','default',2,1,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','rated',1,0,0,'[[54,1]]','[[76,1]]'),
(2,'2027-01-09 01:05:00','default','paused',0,1,0,'[[68,1]]','[[82,1]]'),
(3,'2027-01-09 01:05:00','default','replacing',1,0,0,'[[4,1]]','[[109,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','replacing','{}',0,1,5,'unique:replacing/k','2027-01-09 01:06:23.640437','2027-01-09 01:06:23.640437','2027-01-09 02:06:23.686474','2027-01-09 02:06:23.686474','host:3383','2eddbde8f61840752c81319078ac519d'),
(4,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:06:23.732893','2027-01-09 01:06:23.732893','2027-01-09 03:06:23.765301',NULL,'wait:rate limit','9c50b233ecf117300fa68ad426b527c8'),
(5,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:06:23.733246','2027-01-09 01:06:23.733246','2027-01-09 04:06:23.762304',NULL,'wait:rate limit','beac2c93ed3787e933ae67eb6f584b57'),
(7,'default','paused','{}',0,0,1,NULL,'2027-01-09 01:06:23.735479','2027-01-09 01:06:23.735479','2027-01-09 02:06:23.901531',NULL,'wait:circuit breaker','3eb83e69bc0b2b153606302337c22fad'),
(8,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:06:24.816748','2027-01-09 01:06:24.816748','2027-01-09 02:06:23.783619',NULL,'wait:rate limit','7689ec47d7d100ffe72580296891cb05');
INSERT INTO sqlqueue_keys (`key`,owner,count,expires_at) VALUES
('exceptions:paused/','closed',0,'2027-01-09 02:06:23.867647'),
('pace:rated/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('pause:paused/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:rated/',NULL,3,'2027-01-09 02:06:23.804942');
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=9;
