-- values.fill on 0.5 (ec02a2e6), postgresql 15.20
-- time: "2027-01-09T01:04:02+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.5',1799456640.6785252,1799456640.6785254);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,False,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:04:00.834226+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:58.171958+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeA40H81BeeRHHOdMgeBIxGZ2lbHFs-DKCwaKVsrEbc1CQlIvqi734wBFVoTsD7QOdZ_C8klXa4O9_ANMYqGwYEL3GDINqeYEz1jh4MOSkKbh8="}}',0,0,5,'2027-01-09 01:04:00.771884+00:00','2027-01-09 01:04:00.771884+00:00','cancelled','it was cancelled','2027-01-09 01:04:00.789277+00:00');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:31781:6c052e','2027-01-09 01:04:00.280909+00:00','2027-01-09 01:04:00.280909+00:00','2027-01-09 01:04:00.465196+00:00','2027-01-09 01:04:00.465446+00:00','2027-01-10 01:04:00.497326+00:00');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00+00:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00+00:00','default','total',1,0,0,'[[16,1]]','[[85,1]]'),
(2,'2027-01-09 01:00:00+00:00','default','resumes',0,0,2,'[[52,1],[76,1]]','[[91,1],[94,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:04:00.284012+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:00.284012+00:00','2027-01-09 02:04:00.635277+00:00',NULL,'666cc78427668a66551c1d0ca5e7f5ac','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:00.630255+00:00","worker":"host:31781:6c052e","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:04:00.300297+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:00.300297+00:00','2027-01-09 02:04:00.662882+00:00',NULL,'9891b1c560a4be4348213a274c530219','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:00.660658+00:00","worker":"host:31781:6c052e","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeAC9ACI2RBz84bqR0lletqZFPOSryxffb91_74x14vlj-BLScbBlPau7FjSwnAl1UlbpPGW0e_I6vRLM50jhIbYcYzKF_Phi5bT9QI4Bhywms="}}',0,0,5,NULL,'2027-01-09 01:04:00.312096+00:00','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:04:00.312096+00:00','2027-01-09 02:04:00.695042+00:00','wait:sleep','243929eb465882250afe9cfd972abf57',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:04:00.735482+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.735482+00:00','2027-01-09 01:04:00.735482+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:04:00.744619+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.744619+00:00','2027-01-09 01:04:00.744619+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:04:00.749448+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.749448+00:00','2027-01-09 01:04:00.749448+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeA5o6iKWty-cFircudd6kFzHlfsKjxWLwTUAtxff8S9goplQEMzgBq1hoxFfYKuRQb_gZjRMcNRubPscrGnDMotGwBD6HbZK2RhJxJogVyAwU="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:04:00.760639+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.760639+00:00','2027-01-09 01:04:00.760639+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeAPRpa4-sZrAHfJpJXEdk4Xx1zNPPod2JAQWXPbrMOljpy4vkbtOmEp3iCH7Nvaw4qqZC89JovGlU94FBHVv4QGK9nHL0_OeZUHg0ycAiA6c4="}}',0,0,5,NULL,'2027-01-09 01:04:00.761771+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.761771+00:00','2027-01-09 01:04:00.761771+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:04:00.762740+00:00',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYeAc6Bs56sI6WCkvs5p5odxmFPoktELd_TPeYgTSFrRaC14CSkUEX6P_Q6fABdRtOaRUz8Duzq6ipp7GuK7SYfsgUmX58b2qGpIPdf9KtMB_yA=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:04:00.762740+00:00','2027-01-09 01:04:00.762740+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeAxxSp7c_ineftAI4rjy_vkeKtCYHtaptOo8j2NzMItv81nPocm3PXM3zbpaENiyoccpr-REgpLQrESogfbGIGX7AmbeNQVhnMScGNRqO8LcI="}}',0,0,5,NULL,'2027-01-09 01:04:00.813393+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.813393+00:00','2027-01-09 01:04:00.813393+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:04:00.814033+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.814033+00:00','2027-01-09 01:04:00.814033+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:04:00.815096+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.815096+00:00','2027-01-09 01:04:00.815096+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:04:00.826564+00:00',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:04:00.826564+00:00','2027-01-09 01:04:00.826564+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:04:00.836486+00:00',NULL,NULL,1,'2027-01-09 01:04:00.836486+00:00','2027-01-09 01:04:00.836486+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:04:00.852209+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.852209+00:00','2027-01-09 01:04:00.852209+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeAybx_kFO2A0VDuxZK20gRogBT-HYM7lV6caIp3cMi1HAfwx8Wasp10pD1xWDMhRF61ihg2lXec-K3omHfZ8O2krYhkBMl-k49Z1syQOOHBt8="}}',0,0,5,NULL,'2027-01-09 01:04:00.904857+00:00',NULL,NULL,NULL,'2027-01-09 01:04:00.904857+00:00','2027-01-09 01:04:00.904857+00:00',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (key,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:04:00.748968+00:00'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:04:00.744002+00:00'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:04:00.732630+00:00'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"','2027-01-09 01:04:00.679892+00:00',NULL,'2027-01-09 01:04:00.684971+00:00'),
(2,4,'sleep','nap','waiting',NULL,'2027-01-09 01:04:00.691576+00:00','2027-01-09 02:04:00.691576+00:00',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYeAsPqq10JHHnMz3FMA5nbG5Oey1HY2C1Ko-q6yvow3SQhBEUSeCXJ700IydW9Xgj03Axu4qEnNaXiy-DAgls4jEV8kK2XwcssxQwZOWSB5wDk=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',False,True,False,'2027-01-10 00:00:00+00:00','2027-01-10 00:00:00+00:00','2027-01-09 01:04:00.800617+00:00');
SELECT setval('public.sqlqueue_batches_id_seq', 1);
SELECT setval('public.sqlqueue_history_id_seq', 1);
SELECT setval('public.sqlqueue_job_stats_id_seq', 2);
SELECT setval('public.sqlqueue_jobs_id_seq', 18);
SELECT setval('public.sqlqueue_steps_id_seq', 2);
