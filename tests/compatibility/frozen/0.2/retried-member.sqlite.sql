-- leftovers.retry_a_member on 0.2 (e4b0055), sqlite 3.54.1
-- time: "2027-01-09T00:25:39+00:00"
-- tables: "0.2/tables.sqlite.sql"
-- result: null
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,batch_id,created_at,finished_at) VALUES
(1,'',1,0,1,0,0,'{"job":"callback","payload":"{\"which\":\"outer\"}","options":{"queue":"default","priority":0,"max_attempts":5}}',NULL,'2027-01-09 00:25:28.921000','2027-01-09 00:25:31.497000'),
(2,'',1,1,0,0,0,'{"job":"callback","payload":"{\"which\":\"inner\"}","options":{"queue":"default","priority":0,"max_attempts":5}}',1,'2027-01-09 00:25:28.989000','2027-01-09 00:25:31.448000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','1','2027-01-09 00:25:09');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,batch_id,created_at,available_at) VALUES
(1,'default','member','{}',0,0,1,'2027-01-09 00:25:31.555000',2,'2027-01-09 00:25:31.555000','2027-01-09 00:25:31.555000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',1);
