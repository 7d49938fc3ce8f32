-- values.fill on 0.4 (20f3caf), sqlite 3.54.1
-- time: "2027-01-09T00:21:32+00:00"
-- tables: "0.4/tables.sqlite.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 16}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 00:21:18.938000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','3','2027-01-09 00:20:42');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(10,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX199__Qz_or_RUoP3O2rJJN3FFDGUHMgD1ZOdaICRWM9IitQFa-eq6j9fPEJYhhHT9Rw5rG_R0Iei5z59YENRCG2C_HAJy3Wr7NqnJ8unVSguA="}}',0,0,5,'2027-01-09 00:21:17.592000','2027-01-09 00:21:17.592000','cancelled','it was cancelled','2027-01-09 00:21:18.337000');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:16802:a37931','2027-01-09 00:21:11.821000','2027-01-09 00:21:11.821000','2027-01-09 00:21:13.350000','2027-01-09 00:21:13.350000','2027-01-10 00:21:13.694000');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:21:00.000000','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:20:00.000000','default','total',1,0,0,'[[20,1]]','[[107,1]]'),
(2,'2027-01-09 00:20:00.000000','default','resumes',0,0,2,'[[87,1],[109,1]]','[[117,1],[122,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 00:21:11.822000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 00:21:11.822000','2027-01-09 01:21:15.517000','9cf93db8b88d3b1869372c3658ebe570','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T00:21:15.487000+00:00","worker":"host:16802:a37931","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 00:21:11.857000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 00:21:11.857000','2027-01-09 01:21:15.812000','ec799ae3b1a9fa352402f54660dc539e','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T00:21:15.812000+00:00","worker":"host:16802:a37931","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 00:21:17.034000',NULL,NULL,NULL,'2027-01-09 00:21:17.034000','2027-01-09 00:21:17.034000',NULL,NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 00:21:17.098000',NULL,NULL,NULL,'2027-01-09 00:21:17.098000','2027-01-09 00:21:17.098000',NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 00:21:17.099000',NULL,NULL,NULL,'2027-01-09 00:21:17.099000','2027-01-09 00:21:17.099000',NULL,NULL,NULL,NULL,NULL),
(7,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX19yJDWcNnWdmFI-wCH0FAMri1C-DdCHuTfkiXnoj1CucxKCIiqnbVINKHLazBu_U8DaEQcVm4tnndIfnz9f4w0w7p7WEWgDIL-GEUM8GKYF74="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 00:21:17.472000',NULL,NULL,NULL,'2027-01-09 00:21:17.472000','2027-01-09 00:21:17.472000',NULL,NULL,NULL,NULL,NULL),
(8,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX19qndiaoIvkMzm9kiR6cs-iQUovSujPB7sA2y7vrWzjJYBsBWw6CIumgMFS4hjSXHoc3wDyyqptuUuL2Ctn_KdNLfPj9GkCqyUxStq7Y5KnE8="}}',0,0,5,NULL,'2027-01-09 00:21:17.473000',NULL,NULL,NULL,'2027-01-09 00:21:17.473000','2027-01-09 00:21:17.473000',NULL,NULL,NULL,NULL,NULL),
(9,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 00:21:17.473000',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQX19DV8-uufwGqwhztTh46o4M3qsUxmVBZBHNCTS2MJynAq0jRoeCrF8MQbmDNXE02qI7qbIuW8AFnrsbVoI7lKZRnRMJf_VsYnK9_bmy3iYKi4=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 00:21:17.473000','2027-01-09 00:21:17.473000',NULL,NULL,NULL,NULL,NULL),
(11,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX1-sendrg4Lzng4scY1vQWiRs27bBxNIIKccB3i2aQN8GqLLqr76zSwTSzSNWCU0DtW5O2ldkivbPEFIVVoWg2fDqIWAFcdGJMbWp_pOUQCi_E="}}',0,0,5,NULL,'2027-01-09 00:21:18.713000',NULL,NULL,NULL,'2027-01-09 00:21:18.713000','2027-01-09 00:21:18.713000',NULL,NULL,NULL,NULL,NULL),
(12,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 00:21:18.713000',NULL,NULL,NULL,'2027-01-09 00:21:18.713000','2027-01-09 00:21:18.713000',NULL,NULL,NULL,NULL,NULL),
(13,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 00:21:18.877000',NULL,NULL,NULL,'2027-01-09 00:21:18.877000','2027-01-09 00:21:18.877000',NULL,NULL,NULL,NULL,NULL),
(14,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 00:21:18.924000',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 00:21:18.924000','2027-01-09 00:21:18.924000',NULL,NULL,NULL,NULL,'default/0/acme'),
(15,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 00:21:18.938000',NULL,NULL,1,'2027-01-09 00:21:18.938000','2027-01-09 00:21:18.938000',NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 00:21:19.059000',NULL,NULL,NULL,'2027-01-09 00:21:19.059000','2027-01-09 00:21:19.059000',NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','by_name','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX1_jKpcq5t-RXx3ztbbI3pej7x5W2yUMJUXOTgOdu1zZJbaQPsQgMoFnbo7ZQKuCPSyHVxe8Xmon0Pbb2GI4MbkrAfrt0WCITjGb6KVLecSpiY="}}',0,0,5,NULL,'2027-01-09 00:21:19.481000',NULL,NULL,NULL,'2027-01-09 00:21:19.481000','2027-01-09 00:21:19.481000',NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys ("key",job_id) VALUES
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',7),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',5),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',6),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',4);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQX1-w8LjXxToq2dXzMHOrimpFLOqLt-Z9lHowh0QE_zJO2phGRAU4olKMXs4Ys4oF8UvDRQmdzYOjBqMSh5tQ2pTwQk1ybzr73cq-xxHNWyO68o=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00.000000','2027-01-10 00:00:00.000000','2027-01-09 00:21:18.494000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',17);
