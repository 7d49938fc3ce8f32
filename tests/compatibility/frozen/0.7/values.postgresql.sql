-- values.fill on 0.7 (382f8f35), postgresql 15.20
-- time: "2027-01-09T01:04:12+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.7',1799456650.5364544,1799456650.536455);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,False,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:04:10.922221+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:08.539760+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeKnkBiC2X6-YYxGmwkN81zHkOiL2p60PdPo3igcpyLKFAKWWN_uUK_F00qy3cF9Ic2YDnO0Bc5t-yvuvgXRxotZ-DyaDSsD2ZD5W1ymQqd50o="}}',0,0,5,'2027-01-09 01:04:10.824169+00:00','2027-01-09 01:04:10.824169+00:00','cancelled','it was cancelled','2027-01-09 01:04:10.875680+00:00');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:32055:eb1712','2027-01-09 01:04:10.144146+00:00','2027-01-09 01:04:10.144146+00:00','2027-01-09 01:04:10.299397+00:00','2027-01-09 01:04:10.299729+00:00','2027-01-10 01:04:10.325079+00:00');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00+00:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00+00:00','default','total',1,0,0,'[[21,1]]','[[83,1]]'),
(2,'2027-01-09 01:00:00+00:00','default','resumes',0,0,2,'[[51,1],[78,1]]','[[88,1],[94,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:04:10.146539+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:10.146539+00:00','2027-01-09 02:04:10.463929+00:00',NULL,'1585ae21c89da2a335e971257408a7b8','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:10.455373+00:00","worker":"host:32055:eb1712","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:04:10.148760+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:10.148760+00:00','2027-01-09 02:04:10.505626+00:00',NULL,'4cd9b81789641677bc3071d4ecfe48c8','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:10.504828+00:00","worker":"host:32055:eb1712","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeKtnK4NMqOlhCRBU6M7BnxuyabkSSY05MvYgHZx0xcOH3GxwHpC3699iuu95p65RmiHPkHWIo9l92TDnZLaU7fYW-N7Md9loRQfBj-Sd98LyQ="}}',0,0,5,NULL,'2027-01-09 01:04:10.158334+00:00','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:04:10.158334+00:00','2027-01-09 02:04:10.568823+00:00','wait:sleep','d6d01a652aec0091f7cb4c9c75ca0fdc',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:04:10.726346+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.726346+00:00','2027-01-09 01:04:10.726346+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:04:10.760727+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.760727+00:00','2027-01-09 01:04:10.760727+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:04:10.766385+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.766385+00:00','2027-01-09 01:04:10.766385+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeKRfQIiQWP4cKgtBFtJopv9avFMEFtCDPDQc5YX7dN_yTUTkC5pqXSvzndVmUVpk3sDrx546hjbTbfykiuSGxtMTJHgfbD6Xb0vHYwQjCwFGE="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:04:10.797004+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.797004+00:00','2027-01-09 01:04:10.797004+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeK_Z8SJGO4KuD8da92ST9xYpxk_6UD_ylm2HKGmt6gmvSeiZpI1jwiQ345ynft1hGMylyFyoF3xXhnLzVtnaZHxvVOO3AHlBhjqJBn5hw1hrs="}}',0,0,5,NULL,'2027-01-09 01:04:10.812345+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.812345+00:00','2027-01-09 01:04:10.812345+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:04:10.814106+00:00',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYeKE6y1-NOYMkLQxx4cHBC9-M-3Jc6NFNEGXEZWzrYFRQWdL-5n69aeUVeL9hIsmNclrtwMkqqp_UKhC_fTr342PsndnJ0ydnw9O2yBE4SiIlY=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:04:10.814106+00:00','2027-01-09 01:04:10.814106+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeK61EBjhHshs-JD5mL2FSMPAcRSxDh6AC9yAoF9LqOdSW2d_5HAcvNeLL-mB6sFdofNB9XpjDxM8Z_U4o2P_LRHA2ZwPhF2Ww5M_z1Ko8xGpA="}}',0,0,5,NULL,'2027-01-09 01:04:10.900069+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.900069+00:00','2027-01-09 01:04:10.900069+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:04:10.901633+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.901633+00:00','2027-01-09 01:04:10.901633+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:04:10.903214+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.903214+00:00','2027-01-09 01:04:10.903214+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:04:10.919112+00:00',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:04:10.919112+00:00','2027-01-09 01:04:10.919112+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:04:10.929422+00:00',NULL,NULL,1,'2027-01-09 01:04:10.929422+00:00','2027-01-09 01:04:10.929422+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:04:10.940825+00:00',NULL,NULL,NULL,'2027-01-09 01:04:10.940825+00:00','2027-01-09 01:04:10.940825+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYeKmRzUylf7_9aQM8DT635abMDTg3HcxGAcxIEOo6WaCKr-i9LhNyqE5aT7skSFuxmzUpjNTii1eXpNkte5QwltEqSacjBvOrEOGZQxG5fAHC4="}}',0,0,5,NULL,'2027-01-09 01:04:11.066416+00:00',NULL,NULL,NULL,'2027-01-09 01:04:11.066416+00:00','2027-01-09 01:04:11.066416+00:00',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (key,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:04:10.765490+00:00'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:04:10.756219+00:00'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:04:10.702323+00:00'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:04:10.533945+00:00',NULL,'2027-01-09 01:04:10.550021+00:00'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:04:10.549029+00:00','2027-01-09 02:04:10.549029+00:00',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYeKGEUpsDbxSQe1VoP6HaN2iYEMIaUD5mIidLY8YcAwbxUxT2BAQHV4QPlkUSZurBNIY9WK7N4pbMEhjhhJVN8raQwldQ7kYUhsz8UJkhsrraU=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',False,True,False,'2027-01-10 00:00:00+00:00','2027-01-10 00:00:00+00:00','2027-01-09 01:04:10.888227+00:00');
SELECT setval('public.sqlqueue_batches_id_seq', 1);
SELECT setval('public.sqlqueue_history_id_seq', 1);
SELECT setval('public.sqlqueue_job_stats_id_seq', 2);
SELECT setval('public.sqlqueue_jobs_id_seq', 18);
SELECT setval('public.sqlqueue_steps_id_seq', 2);
