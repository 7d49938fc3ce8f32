-- leftovers.keep_a_task on 0.5 (ec02a2e6), sqlite 3.54.1
-- time: "2027-01-09T00:31:54+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: 1
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:31:28');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'celery','add','{"a":1,"b":2}',0,1,5,'done','host:3054:d7e704','2027-01-09 00:31:43.077000','2027-01-09 00:31:43.077000','2027-01-09 00:31:43.785000','2027-01-09 00:31:43.916000','2027-01-10 00:31:44.090000');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:31:00.000000','celery',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:30:00.000000','celery','add',1,0,0,'[[89,1]]','[[100,1]]');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',1);
