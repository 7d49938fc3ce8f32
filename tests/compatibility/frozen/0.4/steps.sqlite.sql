-- leftovers.suspend on 0.5 (ec02a2e6), then leftovers.run_without_steps on 0.4 (20f3caf), sqlite 3.54.1
-- time: "2027-01-09T00:28:09+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: null
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at,succeeded_at) VALUES
(1,'join: children',1,0,0,0,0,'2027-01-09 00:26:58.193000','2027-01-09 00:27:31.129000','2027-01-09 00:27:31.129000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:26:45');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(1,'default','flow','{}',0,5,5,'2027-01-09 00:26:53.937000','{"sqlqueue-steps":"true"}','2027-01-09 00:26:53.937000','exception','AttributeError','''JobContext'' object has no attribute ''step''','Traceback (most recent call last):
  File "/app/leftovers.py", line 101, in flow
    context.step("first", str)
    ^^^^^^^^^^^^
AttributeError: ''JobContext'' object has no attribute ''step''
','4dd065a01f6792de353014ec9ad803df','host:29062:a2e811','2027-01-09 00:27:34.583000','[{"attempt":1,"at":"2027-01-09T00:27:31.696000+00:00","worker":"host:29062:a2e811","error":"AttributeError: ''JobContext'' object has no attribute ''step''"},{"attempt":2,"at":"2027-01-09T00:27:32.213000+00:00","worker":"host:29062:a2e811","error":"AttributeError: ''JobContext'' object has no attribute ''step''"},{"attempt":3,"at":"2027-01-09T00:27:32.664000+00:00","worker":"host:29062:a2e811","error":"AttributeError: ''JobContext'' object has no attribute ''step''"},{"attempt":4,"at":"2027-01-09T00:27:33.213000+00:00","worker":"host:29062:a2e811","error":"AttributeError: ''JobContext'' object has no attribute ''step''"},{"attempt":5,"at":"2027-01-09T00:27:34.101000+00:00","worker":"host:29062:a2e811","error":"AttributeError: ''JobContext'' object has no attribute ''step''"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:27:00.000000','default',2,1,4);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:25:00.000000','default','without_steps',1,0,0,'[[15,1]]','[[148,1]]'),
(2,'2027-01-09 00:25:00.000000','default','child',1,0,0,'[[15,1]]','[[146,1]]'),
(3,'2027-01-09 00:25:00.000000','default','flow',0,1,4,'[[23,1],[29,1],[50,1],[69,1],[90,1]]','[[93,1],[95,1],[96,1],[102,1],[146,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,created_at,available_at,reserved_by,reserved_token) VALUES
(3,'parents','parent','{}',0,0,5,'2027-01-09 00:26:56.848000','{"sqlqueue-steps":"true"}','2027-01-09 00:26:56.848000','2127-01-10 00:26:58.760000','wait:join','9c292b818dfe14ba3448da72d00525c2');
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('flow','flow','sent','null',1,'2027-01-09 00:26:59.169000','2027-02-08 00:26:59.169000'),
('without_steps','without_steps','waiting',NULL,2,NULL,'2027-02-08 00:26:56.309000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','first','done','""',NULL,NULL,'2027-01-09 00:26:55.028000',NULL,'2027-01-09 00:26:55.028000'),
(2,1,'signal','flow','waiting',NULL,NULL,NULL,'2027-01-09 00:26:55.080000','2027-01-09 01:26:55.080000',NULL),
(3,2,'step','first','done','""',NULL,NULL,'2027-01-09 00:26:56.033000',NULL,'2027-01-09 00:26:56.033000'),
(4,2,'signal','without_steps','waiting',NULL,NULL,NULL,'2027-01-09 00:26:56.132000','2027-01-09 01:26:56.132000',NULL),
(5,3,'join','children','waiting',NULL,1,0,'2027-01-09 00:26:58.577000',NULL,NULL),
(6,3,'child','child','waiting',NULL,1,1,'2027-01-09 00:26:58.577000',NULL,NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',4);
