-- values.fill on 0.7 (382f8f35), mariadb 10.11.19
-- time: "2027-01-09T01:03:42+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.7',1799456621.2698061,1799456621.2698064);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:03:41.432114');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:40.215666');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdtmL0kobJgvINeyJRlttguYukfwWUqW4fU-KazRXfW681vzVjbojFBv3bLplcLlqXEboNqQiwFEEpBYY6fUlH4DGknQC-_1M7sfRhuEWg0kRc="}}',0,0,5,'2027-01-09 01:03:41.391578','2027-01-09 01:03:41.391578','cancelled','it was cancelled','2027-01-09 01:03:41.408707');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:31204:d8d4cb','2027-01-09 01:03:40.968645','2027-01-09 01:03:40.968645','2027-01-09 01:03:41.056767','2027-01-09 01:03:41.057040','2027-01-10 01:03:41.070534');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','total',1,0,0,'[[18,1]]','[[77,1]]'),
(2,'2027-01-09 01:00:00','default','resumes',0,0,2,'[[65,1],[76,1]]','[[82,1],[90,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:03:40.971017','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:40.971017','2027-01-09 02:03:41.177349',NULL,'8ca509fe8e5704942d264180e41cc086','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:41.172204+00:00","worker":"host:31204:d8d4cb","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:03:40.973735','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:40.973735','2027-01-09 02:03:41.251654',NULL,'b78527f4923253eeefd8e04dfa5868cb','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:41.248319+00:00","worker":"host:31204:d8d4cb","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdsDTAmbdmlxZLWJjxlQwU-koSmkBQQ8hNR2r9iYSJkMhfA8mQvwSEaxZZOFZtf9inuG54mdo3_vURYUtcpG8zGxlIByTDgr4g6t7nlWsuf8dc="}}',0,0,5,NULL,'2027-01-09 01:03:40.976847','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:03:40.976847','2027-01-09 02:03:41.294327','wait:sleep','5e929d2a67c4054424d8411464b44f00',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:03:41.355880',NULL,NULL,NULL,'2027-01-09 01:03:41.355880','2027-01-09 01:03:41.355880',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:03:41.371648',NULL,NULL,NULL,'2027-01-09 01:03:41.371648','2027-01-09 01:03:41.371648',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:03:41.382570',NULL,NULL,NULL,'2027-01-09 01:03:41.382570','2027-01-09 01:03:41.382570',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdtLs3qsxSmBzfM2Z3S8yT0u3oWZwFSIMsTv2jz9kEffUz-vMNCdKuXijk3fi1j8kd5C-yRp7jnllmZwyw0352GjWxta3Lk-HEcYD3ZoBxxEJ0="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:03:41.388889',NULL,NULL,NULL,'2027-01-09 01:03:41.388889','2027-01-09 01:03:41.388889',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdtkAgvjgLHvvIaH4_LnSOMJKhK1X3NGA5oMiQaFg1w0dSS9mNy4CKunjRHtewLLzGAj732LrYxlBCBWJE3e_jLkqJ7M_LJp63DrH8y1_x6Qkk="}}',0,0,5,NULL,'2027-01-09 01:03:41.389580',NULL,NULL,NULL,'2027-01-09 01:03:41.389580','2027-01-09 01:03:41.389580',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:03:41.390660',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdtzHx9wDIcLAvZNo7NO58fAnTPas1mY4TKX_yoMk3jEzU3hsLZvnd6FjXRR4A0MWQD32BkOQrsQ9oZOt1qvjEnZM0DmDsB24jSkpTcvtyUCKQ=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:03:41.390660','2027-01-09 01:03:41.390660',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdtv_0dp2xpXVlYa9cBKktGCGbzTshLIjlQIoaUiU9X2OB_DbMD8sDbPe-0C9u2RR5hhggxunKfKU-FpfrS4D_w4A_WbYQy_tJ1M81e2O4kgvw="}}',0,0,5,NULL,'2027-01-09 01:03:41.424710',NULL,NULL,NULL,'2027-01-09 01:03:41.424710','2027-01-09 01:03:41.424710',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:03:41.425061',NULL,NULL,NULL,'2027-01-09 01:03:41.425061','2027-01-09 01:03:41.425061',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:03:41.425757',NULL,NULL,NULL,'2027-01-09 01:03:41.425757','2027-01-09 01:03:41.425757',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:03:41.429048',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:03:41.429048','2027-01-09 01:03:41.429048',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:03:41.436036',NULL,NULL,1,'2027-01-09 01:03:41.436036','2027-01-09 01:03:41.436036',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:03:41.437254',NULL,NULL,NULL,'2027-01-09 01:03:41.437254','2027-01-09 01:03:41.437254',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdtbfpnHGh2Nw4qEIb7Vk726xPPiTAxtE0Evuwq8FPUZeNEqg9OmPkXXqC5nbM2WjjQSq8DpxYXTMgA7XKdCLD0eznmCVpdXjenOXVCg9IAwjc="}}',0,0,5,NULL,'2027-01-09 01:03:41.468356',NULL,NULL,NULL,'2027-01-09 01:03:41.468356','2027-01-09 01:03:41.468356',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:03:41.382250'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:03:41.364369'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:03:41.354469'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:03:41.269003',NULL,'2027-01-09 01:03:41.286150'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:03:41.292271','2027-01-09 02:03:41.292271',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdtBIc4XinBKA0QztbWvaX8LrbQv4hRN2btJq1hSTcoK0AMfg0c_BqgLqQQwoSqT5kn9GlAU-1aSiv1dUJCbgmTFVMeq3pIGXR9nJI0TrjMZCc=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:03:41.416114');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
