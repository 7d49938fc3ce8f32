-- leftovers.push_fair_keys on 0.4 (20f3caf), then leftovers.drop_fair_keys on 0.3 (99a8463), sqlite 3.54.1
-- time: "2027-01-09T00:07:24+00:00"
-- tables: "0.4/tables.sqlite.sql"
-- result: null
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,2,0,0,0,'{"job":"job","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"tenant"}}','2027-01-09 00:06:46.426000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','3','2027-01-09 00:06:19');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(2,'default','job','{"who":"broken"}',0,1,5,'2027-01-09 00:06:45.849000','2027-01-09 00:06:45.849000','failed_by_job','sqlqueue._outcomes.Fail','no','Traceback (most recent call last):
  File "/app/leftovers.py", line 66, in job
    raise sqlqueue.Fail("no")
sqlqueue._jobs.outcomes.Fail: no
','dc8bc9019d5c24e5225dbb0758620132','host:28249','2027-01-09 00:07:10.517000','[{"attempt":1,"at":"2027-01-09T00:07:10.237000+00:00","worker":"host:28249","error":"sqlqueue._outcomes.Fail: no"}]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,batch_id,created_at,available_at,fair_key) VALUES
(1,'other','job','{"who":"cancelled"}',0,0,5,NULL,'2027-01-09 00:07:09.026000',NULL,NULL,'2027-01-09 00:07:09.026000','2027-01-09 00:07:09.026000',NULL),
(3,'other','job','{"who":"replaced"}',0,0,5,'unique:job/one','2027-01-09 00:07:08.668000',NULL,NULL,'2027-01-09 00:07:08.668000','2027-01-09 00:07:08.668000','default/0/tenant'),
(5,'other','job','{"who":"a"}',0,0,5,NULL,'2027-01-09 00:06:46.540000',NULL,1,'2027-01-09 00:06:46.540000','2027-01-09 00:06:46.540000','other/0/a'),
(6,'other','job','{"who":"b"}',0,0,5,NULL,'2027-01-09 00:06:46.540000',NULL,1,'2027-01-09 00:06:46.540000','2027-01-09 00:06:46.540000','other/0/b'),
(7,'other','job','{"who":"schedule"}',0,0,5,NULL,'2027-01-09 00:07:09.150000','{"schedule":"hourly","scheduled_at":"2027-01-09T00:07:09.149000+00:00"}',NULL,'2027-01-09 00:07:09.150000','2027-01-09 00:07:09.150000',NULL),
(8,'other','job','{"who":"link"}',0,0,5,NULL,'2027-01-09 00:07:10.992000',NULL,NULL,'2027-01-09 00:07:10.992000','2027-01-09 00:07:10.992000',NULL);
INSERT INTO sqlqueue_keys ("key",job_id) VALUES
('unique:job/one',3);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,last_at,last_job_id,last_is_batch,set_at) VALUES
('hourly','every 3600 s','job on other','{"job":"job","payload":"{\"who\":\"schedule\"}","options":{"queue":"other","priority":0,"max_attempts":5,"fair_by":"tenant"}}',0,1,0,'2027-01-09 01:00:00.000000','2027-01-09 01:00:00.000000','2027-01-09 00:07:09.149000',7,0,'2027-01-09 00:06:46.843000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',8);
