-- values.fill on 1.0 (dbd01ecd), postgresql 15.20
-- time: "2027-01-09T01:04:17+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','1.0',1799456655.3348067,1799456655.3348072);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,False,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:04:15.569958+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:13.842892+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYePxWxkbdyoeAQPb0ZQfsj1R3zfJlWHBJ4Dj9HMxorh9ilk7v_15GNHPj3W0XIOagBXOrFQfTWT_o1ZUoLYwk1rXLBYB0Jvb1NtartXUwx16RA="}}',0,0,5,'2027-01-09 01:04:15.487803+00:00','2027-01-09 01:04:15.487803+00:00','cancelled','it was cancelled','2027-01-09 01:04:15.519127+00:00');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:32222:6e0a50','2027-01-09 01:04:15.033830+00:00','2027-01-09 01:04:15.033830+00:00','2027-01-09 01:04:15.159777+00:00','2027-01-09 01:04:15.160023+00:00','2027-01-10 01:04:15.173908+00:00');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00+00:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00+00:00','default','total',1,0,0,'[[16,1]]','[[80,1]]'),
(2,'2027-01-09 01:00:00+00:00','default','resumes',0,0,2,'[[48,1],[75,1]]','[[86,1],[91,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:04:15.036077+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:15.036077+00:00','2027-01-09 02:04:15.277047+00:00',NULL,'808e1232ee15d5d84998014414a23a4d','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:15.274228+00:00","worker":"host:32222:6e0a50","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:04:15.038587+00:00','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:04:15.038587+00:00','2027-01-09 02:04:15.314233+00:00',NULL,'633931e8dc2a95393311fa3e71dd0869','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:04:15.312144+00:00","worker":"host:32222:6e0a50","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYePx2Y_HqZl19ijJWB9AA4XWd1d7UIHeAApMIXavEu8_gm2P49iTDVdEZiHOXzPniF6mrH8QT5P324otHeH-XomvnfMwO-KbBEE_MlFgOyg7Aw="}}',0,0,5,NULL,'2027-01-09 01:04:15.044134+00:00','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:04:15.044134+00:00','2027-01-09 02:04:15.357857+00:00','wait:sleep','874246b6451b4d1cdde00643a70b5b37',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:04:15.434388+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.434388+00:00','2027-01-09 01:04:15.434388+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:04:15.447288+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.447288+00:00','2027-01-09 01:04:15.447288+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:04:15.457847+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.457847+00:00','2027-01-09 01:04:15.457847+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYePLIYdkl2q8nzHISkjHx_6PEM-peGVqSOT3mRp3FfJfHQJ25iC-5EeF-66-M7GGsLiRHTIm-1AZZP_HrvdzMibbOmiNuhvdgJ5WmUjzc5ELT0="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:04:15.482171+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.482171+00:00','2027-01-09 01:04:15.482171+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYePUZAw1xVc9sIoZ2fv73_SXZ-Gqh2ZENqE1V72UwGk_ooV6SRNCpyCAC-QxRsehUrdwdHCM-qXq8QNxmR5cBQrEwx-HTffbfNQ7I_lNX5XbWI="}}',0,0,5,NULL,'2027-01-09 01:04:15.484010+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.484010+00:00','2027-01-09 01:04:15.484010+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:04:15.485142+00:00',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYeP24azWavPKeRvs5VAARvKbUy7jLcuxP8hNSFy36aF53Z3rrRPzRAj_yPIDXxIJvqhZngl2A5EmHJUDtAcvqjjaSehfVKGVaWeGO7G5XitQAo=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:04:15.485142+00:00','2027-01-09 01:04:15.485142+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYePxkfO4ZZgtNBSv186CXkkMt8-F19DeZZykabKLijNfoiMIyTj3pOkmeJKEsTdJ3Um5RKSUyCFvegZcb2WJ_A4btnjA2ZYLOeDZRx4X3dT3Uk="}}',0,0,5,NULL,'2027-01-09 01:04:15.542928+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.542928+00:00','2027-01-09 01:04:15.542928+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:04:15.543625+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.543625+00:00','2027-01-09 01:04:15.543625+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:04:15.552474+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.552474+00:00','2027-01-09 01:04:15.552474+00:00',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:04:15.558893+00:00',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:04:15.558893+00:00','2027-01-09 01:04:15.558893+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:04:15.576142+00:00',NULL,NULL,1,'2027-01-09 01:04:15.576142+00:00','2027-01-09 01:04:15.576142+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:04:15.592899+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.592899+00:00','2027-01-09 01:04:15.592899+00:00',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYePl6SsM-01wlCx5jmZJARIzskaDqVW67gG2wga2yFCRjTqFBRf2jk3RkXmcyXLK0Zr1WUiBxo3epFogfAlHURyPVfkoTigkkaNu872H5CZA6o="}}',0,0,5,NULL,'2027-01-09 01:04:15.669466+00:00',NULL,NULL,NULL,'2027-01-09 01:04:15.669466+00:00','2027-01-09 01:04:15.669466+00:00',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (key,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:04:15.457114+00:00'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:04:15.446439+00:00'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:04:15.421088+00:00'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:04:15.328864+00:00',NULL,'2027-01-09 01:04:15.345552+00:00'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:04:15.341302+00:00','2027-01-09 02:04:15.341302+00:00',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYePOPQ1gK31rnXOYqyBvQ8gDCFIp4qiAVQ34Wed9WXFpkMef57-SgxIuRp3Oi0-0Mq_fMyqfN3pSYwncre3-PnTNN6AvYYF56UFdDcWAdLutQw=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',False,True,False,'2027-01-10 00:00:00+00:00','2027-01-10 00:00:00+00:00','2027-01-09 01:04:15.531467+00:00');
SELECT setval('public.sqlqueue_batches_id_seq', 1);
SELECT setval('public.sqlqueue_history_id_seq', 1);
SELECT setval('public.sqlqueue_job_stats_id_seq', 2);
SELECT setval('public.sqlqueue_jobs_id_seq', 18);
SELECT setval('public.sqlqueue_steps_id_seq', 2);
