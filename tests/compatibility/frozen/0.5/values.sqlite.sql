-- values.fill on 0.5 (ec02a2e6), sqlite 3.54.1
-- time: "2027-01-09T00:31:20+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.5',1799454668.7910311,1799454668.791032);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\"who\":\"callback\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 00:31:10.215000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:31:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX_NNNkd2QStcwbv80nihQ9dGvesSaajhg-LTIOcYuyE254WPrWql_M9Z3jFf8-cIPF1qH5Fv3tgzvnmoG4Kbo85aJFMHsjswkxFWg-l5XuEazM="}}',0,0,5,'2027-01-09 00:31:09.411000','2027-01-09 00:31:09.411000','cancelled','it was cancelled','2027-01-09 00:31:09.582000');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:1922:853554','2027-01-09 00:31:06.992000','2027-01-09 00:31:06.992000','2027-01-09 00:31:07.766000','2027-01-09 00:31:07.767000','2027-01-10 00:31:07.930000');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:31:00.000000','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:30:00.000000','default','total',1,0,0,'[[20,1]]','[[103,1]]'),
(2,'2027-01-09 00:30:00.000000','default','resumes',0,0,2,'[[83,1],[86,1]]','[[107,1],[110,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 00:31:06.994000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 00:31:06.994000','2027-01-09 01:31:08.271000',NULL,'ce7ceb932da2aaa61f236e8f9e884e47','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T00:31:08.259000+00:00","worker":"host:1922:853554","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 00:31:07.061000','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 00:31:07.061000','2027-01-09 01:31:08.577000',NULL,'6ec0ddf80a1d078cf69b7c89944ed654','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T00:31:08.577000+00:00","worker":"host:1922:853554","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX_LeDxRTyKZFF9h8ab95BKze7-R048TYvffQDV090crbHrQFxuE7rXZW1D7viVO1N2HxQn96Sg0KraEkLl2hyfGd7o6ezP9cGnyRf6za1Yb1gY="}}',0,0,5,NULL,'2027-01-09 00:31:07.085000','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 00:31:07.085000','2027-01-09 01:31:09.086000','wait:sleep','dd42000cb982dd781dfc77f4e49f6652',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 00:31:09.233000',NULL,NULL,NULL,'2027-01-09 00:31:09.233000','2027-01-09 00:31:09.233000',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 00:31:09.301000',NULL,NULL,NULL,'2027-01-09 00:31:09.301000','2027-01-09 00:31:09.301000',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 00:31:09.303000',NULL,NULL,NULL,'2027-01-09 00:31:09.303000','2027-01-09 00:31:09.303000',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX_Nsty7BR3XZFrIJ1NnWzQf64eR0f7-seBms6AYUyT2jAigz5IXyQimr1xOgcpdiORRybQvopu870weoOyIEOWjCJJSTiwZwavbGQIOyytpU6A="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 00:31:09.304000',NULL,NULL,NULL,'2027-01-09 00:31:09.304000','2027-01-09 00:31:09.304000',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX_N1IH3o2IqJ5ccIHpLnW38OuY2yA5GbNgcsbZ2TIi5DU5aEoWck6in8Z2-Az75fS7jyo72XmF_18B-NV9A-SMwZFTEkQnOPkJ7iNPN61wq5BM="}}',0,0,5,NULL,'2027-01-09 00:31:09.304000',NULL,NULL,NULL,'2027-01-09 00:31:09.304000','2027-01-09 00:31:09.304000',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 00:31:09.343000',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQX_N9_IDSjxExfwZkCLS0F1oOSQhZMx0Q5Tc8rYzOpvRrEeu8KIJtmD7VIayaoP99a5Fku6ySFj9wM6O-ABDTPXn8uAsWsGVutJ-7RsW4Ko3AvQ=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 00:31:09.343000','2027-01-09 00:31:09.343000',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX_Ntsu3GuDnHvgryfEeWXX9M-Cx3PRfAhtIg-J2dRGXBnBIJ6qJEOxIyeBfHKmhzNkiAbpiMWut78aapHic9yUi7EOymjsERh0Kypl5ouDvhRA="}}',0,0,5,NULL,'2027-01-09 00:31:09.930000',NULL,NULL,NULL,'2027-01-09 00:31:09.930000','2027-01-09 00:31:09.930000',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 00:31:09.960000',NULL,NULL,NULL,'2027-01-09 00:31:09.960000','2027-01-09 00:31:09.960000',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 00:31:10.060000',NULL,NULL,NULL,'2027-01-09 00:31:10.060000','2027-01-09 00:31:10.060000',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 00:31:10.106000',NULL,'{"chain":[{"job":"tenant","payload":"{\"who\":\"link 2\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 00:31:10.106000','2027-01-09 00:31:10.106000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 00:31:10.215000',NULL,NULL,1,'2027-01-09 00:31:10.215000','2027-01-09 00:31:10.215000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 00:31:10.281000',NULL,NULL,NULL,'2027-01-09 00:31:10.281000','2027-01-09 00:31:10.281000',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQX_O7SNDeK3mstXHJKuximcFPVVwUpoxKLRX94GrhWQdpdO7HGFN7gA7_guj-mJBtGFHSxx8S7PGtCkn9bmjGYf1YDwSpnXJxTpmbdZ5T8TZKos="}}',0,0,5,NULL,'2027-01-09 00:31:10.623000',NULL,NULL,NULL,'2027-01-09 00:31:10.623000','2027-01-09 00:31:10.623000',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys ("key",job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 00:31:09.303000'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 00:31:09.302000'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 00:31:09.212000'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"','2027-01-09 00:31:08.928000',NULL,'2027-01-09 00:31:08.990000'),
(2,4,'sleep','nap','waiting',NULL,'2027-01-09 00:31:09.056000','2027-01-09 01:31:09.056000',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"(sensitive)\",\"$sqlqueue\":{\"encrypted\":\"e09ccb1cb186aaba:gAAAAABrQX_NH8YY9Hc634FbapuexpPPFlDv0dAYSXFq2qFFoiKdPJ5ifqdCLyUPsKxyYvA2By8W2IwxvJbNPDhryEjGTw4HfLMsSkjefC1RcOozyTim80g=\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00.000000','2027-01-10 00:00:00.000000','2027-01-09 00:31:09.655000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',18);
