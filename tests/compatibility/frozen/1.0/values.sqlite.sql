-- values.fill on 1.0 (dbd01ecd), sqlite 3.54.1
-- time: "2027-01-09T01:02:47+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','1.0',1799456565.4279575,1799456565.4279583);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:02:45.718000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:02:44');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYc1E5ASD3nur11lpxI1fEhTOuzPYccc92r2_mg05ITNT4977Ur4kGmwfPI4JNEENfnJ8eePezOhiKZ2jrA05AZkxMhFBFJNGrY_sn0RxBoD3qs="}}',0,0,5,'2027-01-09 01:02:45.588000','2027-01-09 01:02:45.588000','cancelled','it was cancelled','2027-01-09 01:02:45.631000');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:28487:3ef40e','2027-01-09 01:02:45.115000','2027-01-09 01:02:45.115000','2027-01-09 01:02:45.214000','2027-01-09 01:02:45.215000','2027-01-10 01:02:45.223000');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:00.000000','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00.000000','default','total',1,0,0,'[[17,1]]','[[80,1]]'),
(2,'2027-01-09 01:00:00.000000','default','resumes',0,0,2,'[[54,1],[79,1]]','[[83,1],[90,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:02:45.120000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:02:45.120000','2027-01-09 02:02:45.353000',NULL,'56f7af955ad15e8f8692eb0225ce2960','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:02:45.347000+00:00","worker":"host:28487:3ef40e","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:02:45.129000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:02:45.129000','2027-01-09 02:02:45.394000',NULL,'8ab545149a037102dbbfde9cf567be3c','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:02:45.389000+00:00","worker":"host:28487:3ef40e","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYc1FZZzjGSJ9VKwGZn3iMASJE-Qth6S8JRtSHuJJewDbzJ123PcOlPEw1s9zJXEgKHxwRcI8e7mnXJAzJ4bHY9YyFMKxyCq2x55bcIrlJVpIMs="}}',0,0,5,NULL,'2027-01-09 01:02:45.133000','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:02:45.133000','2027-01-09 02:02:45.462000','wait:sleep','89f3c35249a75d9e5f490178ef46b7f6',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:02:45.558000',NULL,NULL,NULL,'2027-01-09 01:02:45.558000','2027-01-09 01:02:45.558000',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:02:45.572000',NULL,NULL,NULL,'2027-01-09 01:02:45.572000','2027-01-09 01:02:45.572000',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:02:45.574000',NULL,NULL,NULL,'2027-01-09 01:02:45.574000','2027-01-09 01:02:45.574000',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYc1SzR6O_C7IXnueA4vzDTtnnibNbhWRr3EAo9BuZ0JQ5a2BzWhZ_CaZzLM9vTVqORmQMol4Ewd-eLdaxMm6jXELpoUICeUyCyRZhRQPwpcj88="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:02:45.580000',NULL,NULL,NULL,'2027-01-09 01:02:45.580000','2027-01-09 01:02:45.580000',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYc1Aav8T9iWjTf7-whweyvFhwK3xKS1XzDvl8MlXc75kdub3xRD2kpnwfxvUc_qlXCIzozm5kt37zJEV2XkC1TMBZmPIRPxu3v76C0QOtD7TC0="}}',0,0,5,NULL,'2027-01-09 01:02:45.580000',NULL,NULL,NULL,'2027-01-09 01:02:45.580000','2027-01-09 01:02:45.580000',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:02:45.581000',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYc1oqg7EcaqCV_YIKbur__7DTwTKGh13_iqmvylMcfkQNiv1OGKPlgDnGnyl1C7mloJKzQb_iKXcTurjzQ95OdeJ3YtVZ0E9eb7yaD_dZu6-IA=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:02:45.581000','2027-01-09 01:02:45.581000',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYc1jDcibtME35RTOkYwLPwsqXBYRKWX7rrZSWK61pzCLdsLeZnwVDza3_UMV8NZ1W3tBb09YjA9IIbFpeZje0tgz4uWzfQebV4S9B6AnoZJ1PY="}}',0,0,5,NULL,'2027-01-09 01:02:45.666000',NULL,NULL,NULL,'2027-01-09 01:02:45.666000','2027-01-09 01:02:45.666000',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:02:45.666000',NULL,NULL,NULL,'2027-01-09 01:02:45.666000','2027-01-09 01:02:45.666000',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:02:45.677000',NULL,NULL,NULL,'2027-01-09 01:02:45.677000','2027-01-09 01:02:45.677000',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:02:45.695000',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:02:45.695000','2027-01-09 01:02:45.695000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:02:45.718000',NULL,NULL,1,'2027-01-09 01:02:45.718000','2027-01-09 01:02:45.718000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:02:45.727000',NULL,NULL,NULL,'2027-01-09 01:02:45.727000','2027-01-09 01:02:45.727000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYc1Mp3NLKYplkRdfr627oZVyVabDSS0aQudKM7YJHMehy85kzjRh9KmeX_DpTlERcPfo_y3cyp8fu-k5xsctvY_Xn0xME5ojDrB5BgjaLSQW9w="}}',0,0,5,NULL,'2027-01-09 01:02:45.799000',NULL,NULL,NULL,'2027-01-09 01:02:45.799000','2027-01-09 01:02:45.799000',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys ("key",job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:02:45.574000'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:02:45.573000'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:02:45.557000'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:02:45.424074',NULL,'2027-01-09 01:02:45.449000'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:02:45.451596','2027-01-09 02:02:45.451596',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYc1LsLb87npaitWQs7ZwGBK9fRFTW3jdWfGrMRZSoiM-g-FxmPAp1NzgONsBn9x2TcqNuJGcmTkR1ckscTFYfHvV5L--vsWwiv7POLZ_rncx4s=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00.000000','2027-01-10 00:00:00.000000','2027-01-09 01:02:45.649000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',18);
