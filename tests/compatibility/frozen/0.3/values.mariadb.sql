-- values.fill on 0.3 (99a8463), mariadb 10.11.19
-- time: "2027-01-09T01:03:27+00:00"
-- tables: "0.3/tables.mariadb.sql"
-- result: {"ids": {"kept": 1, "retrying": 2}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','2','2027-01-09 01:03:22.827501');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(9,'default','send','{"token":"secret cancelled"}',0,0,5,'2027-01-09 01:03:25.767892','2027-01-09 01:03:25.767892','cancelled','it was cancelled','2027-01-09 01:03:25.787699');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:30585','2027-01-09 01:03:25.446154','2027-01-09 01:03:25.446154','2027-01-09 01:03:25.565836','2027-01-09 01:03:25.576034','2027-01-10 01:03:25.576034');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,created_at,available_at,reserved_token,last_error,errors,checkpoint) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:03:25.456335','{"sqlqueue-checkpoint":"true"}',NULL,'2027-01-09 01:03:25.456335','2027-01-09 02:03:25.701454','4702ea14ca37fd9c9de008892feb12f8','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:25.695678+00:00","worker":"host:30585","error":"ConnectionError: halfway"}]','{"page":2}'),
(3,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:03:25.740521',NULL,NULL,'2027-01-09 01:03:25.740521','2027-01-09 01:03:25.740521',NULL,NULL,NULL,NULL),
(4,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:03:25.755970',NULL,NULL,'2027-01-09 01:03:25.755970','2027-01-09 01:03:25.755970',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:03:25.757539',NULL,NULL,'2027-01-09 01:03:25.757539','2027-01-09 01:03:25.757539',NULL,NULL,NULL,NULL),
(6,'default','send','{"token":"secret unique"}',0,0,5,'unique:send/arguments:ab31f3af58c947cd0ebe1eb2f2ebece7c69f2558cacbf3f2b4eef5ef219aed3f','2027-01-09 01:03:25.763875',NULL,NULL,'2027-01-09 01:03:25.763875','2027-01-09 01:03:25.763875',NULL,NULL,NULL,NULL),
(7,'default','many','{"item":"secret item"}',0,0,5,NULL,'2027-01-09 01:03:25.766140',NULL,NULL,'2027-01-09 01:03:25.766140','2027-01-09 01:03:25.766140',NULL,NULL,NULL,NULL),
(8,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:03:25.766876',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"secret link\\"}","options":{"queue":"default","priority":0,"max_attempts":5}}]}','2027-01-09 01:03:25.766876','2027-01-09 01:03:25.766876',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id) VALUES
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',4),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',5),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',3),
('unique:send/arguments:ab31f3af58c947cd0ebe1eb2f2ebece7c69f2558cacbf3f2b4eef5ef219aed3f',6);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"secret schedule\\"}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:03:25.798810');
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=10;
