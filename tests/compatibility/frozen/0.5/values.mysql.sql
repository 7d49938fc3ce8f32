-- values.fill on 0.5 (ec02a2e6), mysql 9.7.4
-- time: "2027-01-09T01:05:17+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.5',1799456714.495983,1799456714.4959831);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:05:14.878259');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:12.458173');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfKsSJFba6poKn0bpui1WoJQaA2zAGXEgYlElIOQI_RQnfnpnW7OQiMQD7fJX5X8sjfRWdf_27SRvf26tOkz9qLpcMMMgNdDDWQyo8wtSH9PJs="}}',0,0,5,'2027-01-09 01:05:14.731302','2027-01-09 01:05:14.731302','cancelled','it was cancelled','2027-01-09 01:05:14.767484');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:1389:51c0ef','2027-01-09 01:05:14.161630','2027-01-09 01:05:14.161630','2027-01-09 01:05:14.272040','2027-01-09 01:05:14.272322','2027-01-10 01:05:14.288018');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','total',1,0,0,'[[18,1]]','[[80,1]]'),
(2,'2027-01-09 01:05:00','default','resumes',0,0,2,'[[49,1],[75,1]]','[[85,1],[91,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:05:14.170025','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:14.170025','2027-01-09 02:05:14.426022',NULL,'56b01a1e3a537ba6d64bb84148a27154','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:14.413363+00:00","worker":"host:1389:51c0ef","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:05:14.173865','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:14.173865','2027-01-09 02:05:14.462860',NULL,'f85e2c2d3e6254ec14240018bbd9c1d7','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:14.460746+00:00","worker":"host:1389:51c0ef","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfKVEtvzxQ_fDXAT7JK6bS3qp8cD4zJrCoXp7abm-HgMll_L8CkpqR76sS03pGzcTHpu3MsEnZ_zGaBzOwP6JCDPijaVVfMIjqjYip52wWRpcs="}}',0,0,5,NULL,'2027-01-09 01:05:14.175566','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:05:14.175566','2027-01-09 02:05:14.546742','wait:sleep','fc3be11a921e914a2e43c4d239dfe420',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:05:14.661268',NULL,NULL,NULL,'2027-01-09 01:05:14.661268','2027-01-09 01:05:14.661268',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:05:14.693717',NULL,NULL,NULL,'2027-01-09 01:05:14.693717','2027-01-09 01:05:14.693717',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:05:14.707764',NULL,NULL,NULL,'2027-01-09 01:05:14.707764','2027-01-09 01:05:14.707764',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfKIXP3lK8d1H39h8A-zvXGG0EpVVAh4n3-Pe1EU1ADq4d96Rl7y3d2za8HaN2EHsya_UNggyZjOkMiQv5LYyLaWhfF1B8a_m0IJ6dzgmZsvk4="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:05:14.713454',NULL,NULL,NULL,'2027-01-09 01:05:14.713454','2027-01-09 01:05:14.713454',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfKt7Dea4kOGFr6L1_wId-UL_Cbiv3RBt2lo5oYL6PhnS4JMaOncTI58xioWcOLHva-aGCan8sfRWqn8awVsfzjezVoZAxIQ8LccfLUoNjuDms="}}',0,0,5,NULL,'2027-01-09 01:05:14.715268',NULL,NULL,NULL,'2027-01-09 01:05:14.715268','2027-01-09 01:05:14.715268',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:05:14.717062',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfKNoXdt4XPYla4FMsMZqcZKjkO-2QfmcEM5anhYBp6ElqT6ei7enTX7plgm5YR3wOd3-hO2tVdFVugyL-MK5X3b2uN3cA6dxozflOrHSAByrY=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:05:14.717062','2027-01-09 01:05:14.717062',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfKfs3BtWxgmOYBq0Jba3iwMORKP2khSiBenhf2pkU0p30QoAblllB6C-PFtqB6BptLKaOyZTfLIz6rC1Y-_-r8pOZPJczwMs2QKpMEUrkKt84="}}',0,0,5,NULL,'2027-01-09 01:05:14.815512',NULL,NULL,NULL,'2027-01-09 01:05:14.815512','2027-01-09 01:05:14.815512',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:05:14.819696',NULL,NULL,NULL,'2027-01-09 01:05:14.819696','2027-01-09 01:05:14.819696',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:05:14.832616',NULL,NULL,NULL,'2027-01-09 01:05:14.832616','2027-01-09 01:05:14.832616',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:05:14.866087',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:05:14.866087','2027-01-09 01:05:14.866087',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:05:14.891681',NULL,NULL,1,'2027-01-09 01:05:14.891681','2027-01-09 01:05:14.891681',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:05:14.894768',NULL,NULL,NULL,'2027-01-09 01:05:14.894768','2027-01-09 01:05:14.894768',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfKZPxJHt3lGQc4olJeMnKJIptyf4BNJ8pHwfAEs79hEWymaxUBHhBwRmQSe8LPl5SVZMt84fn97boRq6BxkNi8qNlk09PPZWhGvcE-QLH2nIc="}}',0,0,5,NULL,'2027-01-09 01:05:14.953418',NULL,NULL,NULL,'2027-01-09 01:05:14.953418','2027-01-09 01:05:14.953418',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:05:14.706362'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:05:14.686432'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:05:14.656718'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"','2027-01-09 01:05:14.507369',NULL,'2027-01-09 01:05:14.526139'),
(2,4,'sleep','nap','waiting',NULL,'2027-01-09 01:05:14.539417','2027-01-09 02:05:14.539417',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfKps4au9de5TY_h_v9axDCRK0mGR8Y5KwTuH6S5DzI6KO9Oc8FAdlvkKAqI971MXQuefj7ovvoEr1cc6XzeU1BxmWMYX-70zeQBonIq0Q6ONY=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:05:14.777649');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
