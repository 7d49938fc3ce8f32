-- values.fill on 0.3 (99a8463), mysql 9.7.4
-- time: "2027-01-09T01:05:04+00:00"
-- tables: "0.3/tables.mysql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','2','2027-01-09 01:04:59.339661');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(9,'default','send','{"token":"secret cancelled"}',0,0,5,'2027-01-09 01:05:02.337031','2027-01-09 01:05:02.337031','cancelled','it was cancelled','2027-01-09 01:05:02.357046');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:1129','2027-01-09 01:05:02.057306','2027-01-09 01:05:02.057306','2027-01-09 01:05:02.156651','2027-01-09 01:05:02.178342','2027-01-10 01:05:02.178342');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,created_at,available_at,reserved_token,last_error,errors,checkpoint) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:05:02.062124','{"sqlqueue-checkpoint":"true"}',NULL,'2027-01-09 01:05:02.062124','2027-01-09 02:05:02.283978','efb27cea91bfb74b7a5cdbbacea4b242','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:02.274414+00:00","worker":"host:1129","error":"ConnectionError: halfway"}]','{"page":2}'),
(3,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:05:02.316739',NULL,NULL,'2027-01-09 01:05:02.316739','2027-01-09 01:05:02.316739',NULL,NULL,NULL,NULL),
(4,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:05:02.323263',NULL,NULL,'2027-01-09 01:05:02.323263','2027-01-09 01:05:02.323263',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:05:02.331655',NULL,NULL,'2027-01-09 01:05:02.331655','2027-01-09 01:05:02.331655',NULL,NULL,NULL,NULL),
(6,'default','send','{"token":"secret unique"}',0,0,5,'unique:send/arguments:ab31f3af58c947cd0ebe1eb2f2ebece7c69f2558cacbf3f2b4eef5ef219aed3f','2027-01-09 01:05:02.333138',NULL,NULL,'2027-01-09 01:05:02.333138','2027-01-09 01:05:02.333138',NULL,NULL,NULL,NULL),
(7,'default','many','{"item":"secret item"}',0,0,5,NULL,'2027-01-09 01:05:02.333775',NULL,NULL,'2027-01-09 01:05:02.333775','2027-01-09 01:05:02.333775',NULL,NULL,NULL,NULL),
(8,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:05:02.336076',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"secret link\\"}","options":{"queue":"default","priority":0,"max_attempts":5}}]}','2027-01-09 01:05:02.336076','2027-01-09 01:05:02.336076',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id) VALUES
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',4),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',5),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',3),
('unique:send/arguments:ab31f3af58c947cd0ebe1eb2f2ebece7c69f2558cacbf3f2b4eef5ef219aed3f',6);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"secret schedule\\"}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:05:02.363474');
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=10;
