-- values.fill on 0.6 (bf342889), sqlite 3.54.1
-- time: "2027-01-09T00:22:08+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.6',1799454104.8680956,1799454104.868096);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 00:21:47.236000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:21:37');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX2aRiSvQdDtwfr3Ra1HqdCPt9qzI8is6aZDOpRaG64q307pKZrepbOfbDJrxwQVf-Zr7DCQS0qrxP4P80gkVYgoGIj9eZsTZ5ObpqfWjFxUfds="}}',0,0,5,'2027-01-09 00:21:46.552000','2027-01-09 00:21:46.552000','cancelled','it was cancelled','2027-01-09 00:21:46.622000');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:17991:c64471','2027-01-09 00:21:42.995000','2027-01-09 00:21:42.995000','2027-01-09 00:21:43.379000','2027-01-09 00:21:43.379000','2027-01-10 00:21:43.393000');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:21:00.000000','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:20:00.000000','default','total',1,0,0,'[[24,1]]','[[94,1]]'),
(2,'2027-01-09 00:20:00.000000','default','resumes',0,0,2,'[[85,1],[95,1]]','[[99,1],[110,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 00:21:43.005000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 00:21:43.005000','2027-01-09 01:21:44.030000',NULL,'2c57f865cb75cdd9d3261b42b2f8f648','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T00:21:43.972000+00:00","worker":"host:17991:c64471","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 00:21:43.038000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 00:21:43.038000','2027-01-09 01:21:44.537000',NULL,'174514205dfb01f4c1650a661363e64a','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T00:21:44.537000+00:00","worker":"host:17991:c64471","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX2Xxfsvx4gcXup34jorAQRSqsxx7hJg4H8DRCK8ShJo2fkP3H0iypJevJHFmQbpAVmadkURkvbKhQZi_9msWkZTqfV_C9QM6WSz8arAhgjf_3A="}}',0,0,5,NULL,'2027-01-09 00:21:43.072000','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 00:21:43.072000','2027-01-09 01:21:44.953000','wait:sleep','6356ac74127837bc8220c9ba27602f80',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 00:21:46.125000',NULL,NULL,NULL,'2027-01-09 00:21:46.125000','2027-01-09 00:21:46.125000',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 00:21:46.511000',NULL,NULL,NULL,'2027-01-09 00:21:46.511000','2027-01-09 00:21:46.511000',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 00:21:46.514000',NULL,NULL,NULL,'2027-01-09 00:21:46.514000','2027-01-09 00:21:46.514000',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX2amUM5iaekgMNsfvu0bigVmjKv--1XI1R8l4Vl7Ntm-as5MX09dn7oGTe6SQMY1XS-N5jkx2PD-Nygja3xDzpMthZItbCl3MJQjO2E9zu97GE="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 00:21:46.530000',NULL,NULL,NULL,'2027-01-09 00:21:46.530000','2027-01-09 00:21:46.530000',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX2a4z0F6MAO79QbsovYU0YktLROEc38sjnmwBWnJkp0tpE4dSw9vlwgs4e8Y_Y3W1fqf4RzEo-UiKiDWaR1SGUQ8qsxuO-f6YMCl3IG370WwxM="}}',0,0,5,NULL,'2027-01-09 00:21:46.530000',NULL,NULL,NULL,'2027-01-09 00:21:46.530000','2027-01-09 00:21:46.530000',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 00:21:46.531000',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQX2a0_mFGCRB4-qZBU79Ljs4rZszrR4Xz8oq0Pnn-nnOW-1Y_tTEcqGPFYR9gDjU928nnMpzLfcGPEKNva0NCoc7at6zJs4qwp0VMLDBXRnsfGk=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 00:21:46.531000','2027-01-09 00:21:46.531000',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX2ayHN5IoRr0NFWx3Pjr07ymrnhNSAX9h3AoFY3fJvej42Xr02Na69w656PyhExQNBt13dvFAyHvxCZ9QpAa_LF4BTOlPEZ8tOQSmnHWhGPEOc="}}',0,0,5,NULL,'2027-01-09 00:21:46.813000',NULL,NULL,NULL,'2027-01-09 00:21:46.813000','2027-01-09 00:21:46.813000',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 00:21:46.828000',NULL,NULL,NULL,'2027-01-09 00:21:46.828000','2027-01-09 00:21:46.828000',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 00:21:46.847000',NULL,NULL,NULL,'2027-01-09 00:21:46.847000','2027-01-09 00:21:46.847000',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 00:21:47.042000',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 00:21:47.042000','2027-01-09 00:21:47.042000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 00:21:47.236000',NULL,NULL,1,'2027-01-09 00:21:47.236000','2027-01-09 00:21:47.236000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 00:21:47.400000',NULL,NULL,NULL,'2027-01-09 00:21:47.400000','2027-01-09 00:21:47.400000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX2c7s0ri3gobpK4yJi2DExVaKIy0hERBI4PLAYuxemp3NIoTa9BhvkS7RnEiMa6bll_NQgVpN_BLkFaidSn2IXlC7z6BYAocZ9QpdXs-7zFNKw="}}',0,0,5,NULL,'2027-01-09 00:21:48.140000',NULL,NULL,NULL,'2027-01-09 00:21:48.140000','2027-01-09 00:21:48.140000',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys ("key",job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 00:21:46.515000'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 00:21:46.288000'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 00:21:46.107000'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"',-1000000,'2027-01-09 00:21:44.861126',NULL,'2027-01-09 00:21:44.893000'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 00:21:44.946017','2027-01-09 01:21:44.946017',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQX2axpfZo2Q8sqwy8nJFPGuW7d5mLWNqpWJBZ7hVV5J3WPAltFgPZ2HGfl6jcbjbuepzZ30f_0AhmsrofqAGhFL52WpfUkmHFTJ7sTgxhjwnXnQ=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00.000000','2027-01-10 00:00:00.000000','2027-01-09 00:21:46.732000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',18);
