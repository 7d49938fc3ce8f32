-- leftovers.park on 0.6 (bf342889), then leftovers.run_without_waiting_lists on 0.5 (ec02a2e6), sqlite 3.54.1
-- time: "2027-01-09T00:13:54+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["paused", "rated", "rated", "rated", "replacing"]
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:10:41');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(6,'default','paused','{}',0,1,1,'2027-01-09 00:11:03.806000','2027-01-09 00:11:03.806000','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/leftovers.py", line 25, in broken
    raise ConnectionError
ConnectionError
','8861bc4686669b16d8c40c64bd4053e3','host:1648:bc10a8','2027-01-09 00:11:13.886000','[{"attempt":1,"at":"2027-01-09T00:11:13.511000+00:00","worker":"host:1648:bc10a8","error":"ConnectionError: "}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:11:00.000000','default',1,1,0),
(2,'2027-01-09 00:12:00.000000','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:10:00.000000','default','rated',1,0,0,'[[99,1]]','[[123,1]]'),
(2,'2027-01-09 00:10:00.000000','default','paused',0,1,0,'[[111,1]]','[[130,1]]'),
(3,'2027-01-09 00:10:00.000000','default','replacing',1,0,0,'[[19,1]]','[[159,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','replacing','{}',0,1,5,'unique:replacing/k','2027-01-09 00:11:00.517000','2027-01-09 00:11:00.517000','2027-01-09 01:31:02.153000','2027-01-09 01:11:02.153000','host:1648','8b87383d4d8ae88857939fdc47e49106'),
(4,'default','rated','{}',0,0,5,NULL,'2027-01-09 00:11:03.806000','2027-01-09 00:11:03.806000','2027-01-09 02:11:08.543000',NULL,'wait:rate limit','0ff36ac273854d26f305cb0f226f6c9e'),
(5,'default','rated','{}',0,0,5,NULL,'2027-01-09 00:11:03.806000','2027-01-09 00:11:03.806000','2027-01-09 03:11:08.379000',NULL,'wait:rate limit','7457d779cac2f3d133df76a50ca97b5c'),
(7,'default','paused','{}',0,0,1,NULL,'2027-01-09 00:11:03.806000','2027-01-09 00:11:03.806000','2027-01-09 01:11:12.505000',NULL,'wait:circuit breaker','1c1dc0916e2cb59f4194d2f9666f98c7'),
(8,'default','rated','{}',0,0,5,NULL,'2027-01-09 00:12:37.108000','2027-01-09 00:12:37.108000','2027-01-09 01:11:08.587000',NULL,'wait:rate limit','40d3ce182e35242cb1582fa125533358');
INSERT INTO sqlqueue_keys ("key",owner,count,expires_at) VALUES
('exceptions:paused/','closed',0,'2027-01-09 01:11:12.202000'),
('pace:rated/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00.000000'),
('pause:paused/','[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00.000000'),
('rate:rated/',NULL,3,'2027-01-09 01:11:08.109000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',8);
