-- leftovers.park on 0.6 (bf342889), then leftovers.run_without_waiting_lists on 0.5 (ec02a2e6), postgresql 15.20
-- time: "2027-01-09T01:05:37+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["paused", "rated", "rated", "rated", "replacing"]
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:28.939307+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(6,'default','paused','{}',0,1,1,'2027-01-09 01:05:31.492370+00:00','2027-01-09 01:05:31.492370+00:00','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/leftovers.py", line 25, in broken
    raise ConnectionError
ConnectionError
','2c2058fbc837e19f10e0e299e050935f','host:1660:30141e','2027-01-09 01:05:32.111059+00:00','[{"attempt":1,"at":"2027-01-09T01:05:32.081353+00:00","worker":"host:1660:30141e","error":"ConnectionError: "}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(2,'2027-01-09 01:05:00+00:00','default',2,1,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00+00:00','default','rated',1,0,0,'[[66,1]]','[[88,1]]'),
(2,'2027-01-09 01:05:00+00:00','default','paused',0,1,0,'[[86,1]]','[[96,1]]'),
(3,'2027-01-09 01:05:00+00:00','default','replacing',1,0,0,'[[2,1]]','[[122,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','replacing','{}',0,1,5,'unique:replacing/k','2027-01-09 01:05:31.119276+00:00','2027-01-09 01:05:31.119276+00:00','2027-01-09 02:05:31.254702+00:00','2027-01-09 02:05:31.254702+00:00','host:1660','1b66386e05fee34b4df30710da007014'),
(4,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:05:31.489095+00:00','2027-01-09 01:05:31.489095+00:00','2027-01-09 03:05:31.668363+00:00',NULL,'wait:rate limit','d1a0e00a8b0b1901cdb31b444b2ae0b7'),
(5,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:05:31.490140+00:00','2027-01-09 01:05:31.490140+00:00','2027-01-09 04:05:31.694735+00:00',NULL,'wait:rate limit','1ff38f65523aa2c6f743ab24472e04e5'),
(7,'default','paused','{}',0,0,1,NULL,'2027-01-09 01:05:31.493145+00:00','2027-01-09 01:05:31.493145+00:00','2027-01-09 02:05:32.105024+00:00',NULL,'wait:circuit breaker','b8905d9a5dad8a301c6028b2c7ff6451'),
(8,'default','rated','{}',0,0,5,NULL,'2027-01-09 01:05:34.899870+00:00','2027-01-09 01:05:34.899870+00:00','2027-01-09 02:05:31.699510+00:00',NULL,'wait:rate limit','a0a9f72c1d68973fd57c48fa754a518b');
INSERT INTO sqlqueue_keys (key,owner,count,expires_at) VALUES
('exceptions:paused/','closed',0,'2027-01-09 02:05:31.923866+00:00'),
('pace:rated/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00+00:00'),
('pause:paused/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00+00:00'),
('rate:rated/',NULL,3,'2027-01-09 02:05:31.704286+00:00');
SELECT setval('public.sqlqueue_history_id_seq', 2);
SELECT setval('public.sqlqueue_job_stats_id_seq', 3);
SELECT setval('public.sqlqueue_jobs_id_seq', 8);
