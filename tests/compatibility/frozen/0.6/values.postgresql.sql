-- values.fill on 0.6 (bf342889), postgresql 15.20
-- time: "2027-01-09T01:04:07+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.6',1799456645.2030168,1799456645.203017);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,False,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:04:05.444419+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:03.439549+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeF_jRCiaYLVuXrokBEgFddRLcf0SotYKo1KqZkznRjBI-n7i8VpUuehrk5e3VYQC-As1c8s0c9ahe-ELM-T6dt-6sjFPgmE9-eFcZ3vFdzxkk="}}',0,0,5,'2027-01-09 01:04:05.355922+00:00','2027-01-09 01:04:05.355922+00:00','cancelled','it was cancelled','2027-01-09 01:04:05.386876+00:00');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:31924:0df16f','2027-01-09 01:04:04.919494+00:00','2027-01-09 01:04:04.919494+00:00','2027-01-09 01:04:05.007778+00:00','2027-01-09 01:04:05.008033+00:00','2027-01-10 01:04:05.025117+00:00');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00+00:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00+00:00','default','total',1,0,0,'[[18,1]]','[[74,1]]'),
(2,'2027-01-09 01:00:00+00:00','default','resumes',0,0,2,'[[56,1],[75,1]]','[[83,1],[90,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:04:04.921760+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:04.921760+00:00','2027-01-09 02:04:05.145095+00:00',NULL,'47036838e807bf13a35be6cc4550dbd4','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:05.134821+00:00","worker":"host:31924:0df16f","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:04:04.923879+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:04.923879+00:00','2027-01-09 02:04:05.179315+00:00',NULL,'68ae6c865ce00a2c4b25df4684f3a8f5','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:05.177042+00:00","worker":"host:31924:0df16f","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeE5U4X2uI29DBR7qYzUNjS0bOalSt3mhQaTLS0W6-QicngKOukGC9dBevKOaLEnTC0TO4DGcNg5F2YYs0vqc7UPxubr5gfWtxoIlfaHl2BvSo="}}',0,0,5,NULL,'2027-01-09 01:04:04.926397+00:00','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:04:04.926397+00:00','2027-01-09 02:04:05.215350+00:00','wait:sleep','8d9c3c4bfe08c2d17d37ec6b78b45bd7',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:04:05.296147+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.296147+00:00','2027-01-09 01:04:05.296147+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:04:05.310398+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.310398+00:00','2027-01-09 01:04:05.310398+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:04:05.325040+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.325040+00:00','2027-01-09 01:04:05.325040+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeFT3UjY8FK2CisjYZhy_966jquk01gC7d3b9GUsCFPLlx5xZ7RSVZqx0dgo2Q651z25OWmagZ1gmUuWAmd3h1Em0rd7m39bLcbQ_n7V6Jp5L0="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:04:05.342245+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.342245+00:00','2027-01-09 01:04:05.342245+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeFwiLvscSfRWGtQp3pUTYWZh0V3RFQp1p14rQaaV6IjrcRxubCHVHxAqsxRC5mipAx9jk89QPe96BGWU3z4iOsWz_FnavJiIRMs27RXqnyqLM="}}',0,0,5,NULL,'2027-01-09 01:04:05.343801+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.343801+00:00','2027-01-09 01:04:05.343801+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:04:05.352291+00:00',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYeF_btFWN2aHJPaVBs_xJy5l7RwQUk9Ni_SwwMALV1JNdvNUrIYJe-DQGOgrZMpAS63HghJs_acFtNJv1f4bS5c1PLjWNN9ljp8SWeGE3p71LM=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:04:05.352291+00:00','2027-01-09 01:04:05.352291+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeFz6MRjqwUi-5yCVzrq7OkwdDfuemg2dMMAHKHRNpZTAxHiAmI6UCsHiIxTGnhLmNkgfAc0rA-NKk4ENCCiTqZwvKo25-xRaJQSpFAo162LHk="}}',0,0,5,NULL,'2027-01-09 01:04:05.411467+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.411467+00:00','2027-01-09 01:04:05.411467+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:04:05.412250+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.412250+00:00','2027-01-09 01:04:05.412250+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:04:05.413545+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.413545+00:00','2027-01-09 01:04:05.413545+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:04:05.428560+00:00',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:04:05.428560+00:00','2027-01-09 01:04:05.428560+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:04:05.445850+00:00',NULL,NULL,1,'2027-01-09 01:04:05.445850+00:00','2027-01-09 01:04:05.445850+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:04:05.462221+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.462221+00:00','2027-01-09 01:04:05.462221+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeFWoLa4K-L3QZoPdDoDScCONVvuDUD3CQVqGJKwL5f_xknrYNCk9vDZGwB-xtmkDS1tP0TCus5MYVW0WqcjoIcyGtYwXRPGbTvV3tvqWp5AaQ="}}',0,0,5,NULL,'2027-01-09 01:04:05.541709+00:00',NULL,NULL,NULL,'2027-01-09 01:04:05.541709+00:00','2027-01-09 01:04:05.541709+00:00',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (key,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:04:05.324111+00:00'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:04:05.308557+00:00'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:04:05.286078+00:00'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"',-1000000,'2027-01-09 01:04:05.202533+00:00',NULL,'2027-01-09 01:04:05.214202+00:00'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:04:05.214763+00:00','2027-01-09 02:04:05.214763+00:00',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYeFROc24luAaH-yWciuFRGrDwy1NMXrVh7lrz7UOXtdf-bE08Zp7OGN0yoaSvTgNzJAnw-sEcOA2qdmRtnZpvciD-bK0eiSIZS0AMTkYPNsuqw=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',False,True,False,'2027-01-10 00:00:00+00:00','2027-01-10 00:00:00+00:00','2027-01-09 01:04:05.398242+00:00');
SELECT setval('public.sqlqueue_batches_id_seq', 1);
SELECT setval('public.sqlqueue_history_id_seq', 1);
SELECT setval('public.sqlqueue_job_stats_id_seq', 2);
SELECT setval('public.sqlqueue_jobs_id_seq', 18);
SELECT setval('public.sqlqueue_steps_id_seq', 2);
