-- values.fill on 0.7 (382f8f35), mysql 9.7.4
-- time: "2027-01-09T01:05:30+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.7',1799456727.2642374,1799456727.2642376);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:05:27.745509');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:25.221819');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfXLRiCL1NIrw60PKZqlFvc0JBFEW3xeu6HzQ2F-lLTZDBXEVhJ2jY_UITaWkxF5CgkIpAYupM8RJynUSojS6cFtgAgrsi3wMZ3lLxPVZ-DEDc="}}',0,0,5,'2027-01-09 01:05:27.579655','2027-01-09 01:05:27.579655','cancelled','it was cancelled','2027-01-09 01:05:27.633142');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:1621:189407','2027-01-09 01:05:26.817262','2027-01-09 01:05:26.817262','2027-01-09 01:05:26.984161','2027-01-09 01:05:26.984394','2027-01-10 01:05:27.002358');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','total',1,0,0,'[[16,1]]','[[85,1]]'),
(2,'2027-01-09 01:05:00','default','resumes',0,0,2,'[[58,1],[77,1]]','[[90,1],[95,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:05:26.827736','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:26.827736','2027-01-09 02:05:27.176767',NULL,'104c45bbad125659ecae5fc6622b27aa','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:27.168599+00:00","worker":"host:1621:189407","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:05:26.844439','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:26.844439','2027-01-09 02:05:27.233143',NULL,'d0084577fdce9c51fe6c5ebd37d2e28a','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:27.232333+00:00","worker":"host:1621:189407","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfWnAzNtjRKp25i9fG3-ZZzV3hcKriaPwAM6oOZGUJj1wnjg69b8xd1CtiqZx8c_6D3jkEGaYHF1TIwkU2krApMjjy6_hsUjIBHO5v79LFL2qE="}}',0,0,5,NULL,'2027-01-09 01:05:26.846950','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:05:26.846950','2027-01-09 02:05:27.337308','wait:sleep','916061835215a7673d387ccf84a2c9dd',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:05:27.479092',NULL,NULL,NULL,'2027-01-09 01:05:27.479092','2027-01-09 01:05:27.479092',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:05:27.521504',NULL,NULL,NULL,'2027-01-09 01:05:27.521504','2027-01-09 01:05:27.521504',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:05:27.556089',NULL,NULL,NULL,'2027-01-09 01:05:27.556089','2027-01-09 01:05:27.556089',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfXVcRwYcEeRTV-rqUpJ2MQo16nlNqT76TOxd4w7PstyGYOT8H55tYefdWqNHqHeFTV1AikkL4LxuGylpVq40pakdBzWMFaPjNt_sseV1TgF9g="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:05:27.567721',NULL,NULL,NULL,'2027-01-09 01:05:27.567721','2027-01-09 01:05:27.567721',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfXNUQX2qLK_HGGZWm7ZiUgK2eWW08GtKRnRhMrhu8iau5dazjg_n7pbJQFqVbHizdEPV0cQZsUBkdtx1GHLypXvVWZiaD3Zz0RComSBMY_s_Y="}}',0,0,5,NULL,'2027-01-09 01:05:27.569089',NULL,NULL,NULL,'2027-01-09 01:05:27.569089','2027-01-09 01:05:27.569089',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:05:27.569923',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfXRW4ltEev4uhOUYNhQuVKP1aAenDELePNyqjyGafOyfG6nBtwkK5LzX9nW0LK46_EvQcjpO_Zfvdl9Kd37rsPpz6ZGcwSnm8aMkCwgtWnoig=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:05:27.569923','2027-01-09 01:05:27.569923',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfXnbvZUaX4d4QWzHZjT5AIZbjJXdUK6PkMvtyFHRsQEp7VtSwDL8IxkQm4ADu7ZaErHRHveo3ChkgoM_4kJXm6Kk3fxICimMf23GCfxNosx2M="}}',0,0,5,NULL,'2027-01-09 01:05:27.709057',NULL,NULL,NULL,'2027-01-09 01:05:27.709057','2027-01-09 01:05:27.709057',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:05:27.709569',NULL,NULL,NULL,'2027-01-09 01:05:27.709569','2027-01-09 01:05:27.709569',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:05:27.724423',NULL,NULL,NULL,'2027-01-09 01:05:27.724423','2027-01-09 01:05:27.724423',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:05:27.737171',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:05:27.737171','2027-01-09 01:05:27.737171',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:05:27.748070',NULL,NULL,1,'2027-01-09 01:05:27.748070','2027-01-09 01:05:27.748070',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:05:27.761153',NULL,NULL,NULL,'2027-01-09 01:05:27.761153','2027-01-09 01:05:27.761153',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfX-IO8MezeKdUtCkU6Ymxx_mQEJ1jzp0fOuhzarF29HHkfiXU3w0f7hspOea0oO6SsX8bHeQezdJPCqa7JU6P0rN1AeG_l56anBOX-5oNI4Js="}}',0,0,5,NULL,'2027-01-09 01:05:27.842925',NULL,NULL,NULL,'2027-01-09 01:05:27.842925','2027-01-09 01:05:27.842925',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:05:27.538317'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:05:27.520931'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:05:27.477184'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,`member`,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:05:27.262646',NULL,'2027-01-09 01:05:27.299221'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:05:27.319576','2027-01-09 02:05:27.319576',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfXCRmHVFG6SHqdpgzN-ZS3wudnNN7AcJyGPeE-zscNOXCeL4OZp7P7aC8ZKI3edUwAz67QkeGAtdO4jwbEAs9mQihHPxpqFjRvLOXomAdOEco=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:05:27.670231');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
