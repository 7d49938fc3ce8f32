-- values.fill on 0.7 (382f8f35), sqlite 3.54.1
-- time: "2027-01-09T01:02:43+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.7',1799456561.8550725,1799456561.8550727);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:02:42.072000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:02:40');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYcxf939tUBI2VdMfp9NPu_qKwr7Mf7bl9aPbDDhopluAXJAdSQEJT7AzNkoOAQQd4uNLwLwP2lyQiK1ugATJ9OfnyDJIQRMpSShA0V6ANjjUQk="}}',0,0,5,'2027-01-09 01:02:41.983000','2027-01-09 01:02:41.983000','cancelled','it was cancelled','2027-01-09 01:02:42.019000');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:28096:4621e6','2027-01-09 01:02:41.507000','2027-01-09 01:02:41.507000','2027-01-09 01:02:41.641000','2027-01-09 01:02:41.641000','2027-01-10 01:02:41.654000');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:00.000000','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00.000000','default','total',1,0,0,'[[17,1]]','[[82,1]]'),
(2,'2027-01-09 01:00:00.000000','default','resumes',0,0,2,'[[51,1],[78,1]]','[[88,1],[93,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:02:41.508000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:02:41.508000','2027-01-09 02:02:41.796000',NULL,'2e255612a6c58e837f48c27502567220','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:02:41.792000+00:00","worker":"host:28096:4621e6","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:02:41.513000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:02:41.513000','2027-01-09 02:02:41.826000',NULL,'619cb06468ccbbc2647f78163c6126e6','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:02:41.826000+00:00","worker":"host:28096:4621e6","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYcxWdtsXLjqOKPUpcqPc-ORmq_ZN4BO7FZXDsmGZyozZWRE4Vau8f8Z4yUxnF0lw6zuFdz1CbjBCvEFKTQDxqRnjjvXP6RxbfCJ4YyQPabCLbg="}}',0,0,5,NULL,'2027-01-09 01:02:41.520000','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:02:41.520000','2027-01-09 02:02:41.897000','wait:sleep','f87b7d435e7d5dd2db2044a85067c846',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:02:41.971000',NULL,NULL,NULL,'2027-01-09 01:02:41.971000','2027-01-09 01:02:41.971000',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:02:41.975000',NULL,NULL,NULL,'2027-01-09 01:02:41.975000','2027-01-09 01:02:41.975000',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:02:41.976000',NULL,NULL,NULL,'2027-01-09 01:02:41.976000','2027-01-09 01:02:41.976000',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYcxMitjHI82CnF0wc1ddydo8dNZzWNx8J-kirI6DOb-CKFx3aNBkZmAtxmYoUgfvRcyaOxp9ou7-LMeQaDgn5RSTnb0_b8He36xdFNhVFlV4UA="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:02:41.977000',NULL,NULL,NULL,'2027-01-09 01:02:41.977000','2027-01-09 01:02:41.977000',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYcx_w38lAlONezRQrwm3a8erMm5z8TiMY2P1loO6mptZPkpq-8RuAWhhVH5pLmeWfV4_aX0J17k6XNTZSoCI9nFx6R0NP79efUm-6WnibdfK_U="}}',0,0,5,NULL,'2027-01-09 01:02:41.977000',NULL,NULL,NULL,'2027-01-09 01:02:41.977000','2027-01-09 01:02:41.977000',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:02:41.977000',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYcxFvaqv3QvAWG1hA5uFeXt2vBleLZ6g7DVqf14F61IqJrv5bIFhk4Ns-QOHJMO2HaVY2Z42faHKOaCwAvGTSYkH7_1aIbUTMsQBOCVShifKHA=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:02:41.977000','2027-01-09 01:02:41.977000',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYcyX0G3iHTGwPzFEyDJ5FT-78TG8XZwb8O9Y58OlWPIUuyV8QERFl6XZIzMY_nd6RejSYNCpAjd_eo6tZMyljuwZH1MhwpeYZcxcp3X1w0GVmo="}}',0,0,5,NULL,'2027-01-09 01:02:42.036000',NULL,NULL,NULL,'2027-01-09 01:02:42.036000','2027-01-09 01:02:42.036000',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:02:42.036000',NULL,NULL,NULL,'2027-01-09 01:02:42.036000','2027-01-09 01:02:42.036000',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:02:42.044000',NULL,NULL,NULL,'2027-01-09 01:02:42.044000','2027-01-09 01:02:42.044000',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:02:42.055000',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:02:42.055000','2027-01-09 01:02:42.055000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:02:42.072000',NULL,NULL,1,'2027-01-09 01:02:42.072000','2027-01-09 01:02:42.072000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:02:42.080000',NULL,NULL,NULL,'2027-01-09 01:02:42.080000','2027-01-09 01:02:42.080000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYcy46EM-d4Ug3y1Op_KiyxxVF56PygmmR8ZbKCZRe7spuI6lLT7XWJmaDtMmWQziRwIo6DoNmgnoGlJyjDfB5C2Wr3AT_Q079WZfsppIXdZLmI="}}',0,0,5,NULL,'2027-01-09 01:02:42.147000',NULL,NULL,NULL,'2027-01-09 01:02:42.147000','2027-01-09 01:02:42.147000',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys ("key",job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:02:41.977000'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:02:41.975000'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:02:41.962000'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:02:41.854046',NULL,'2027-01-09 01:02:41.879000'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:02:41.884436','2027-01-09 02:02:41.884436',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQYcy_q9HeFCtiOkBigoczVY_b8DpkW1F5prhkv9ZsTwmYvPuBugt1IKme8oTFBw87-2f7sM9UUBwy2KDjR_zRLssY2rAvCcEvzoNukIKs7GBnm0=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00.000000','2027-01-10 00:00:00.000000','2027-01-09 01:02:42.026000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',18);
