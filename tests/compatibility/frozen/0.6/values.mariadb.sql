-- values.fill on 0.6 (bf342889), mariadb 10.11.19
-- time: "2027-01-09T01:03:39+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.6',1799456618.2098553,1799456618.2098556);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:03:38.367093');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:37.103004');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdqHyYdDXkIZpY7B0h1Dmj0c5tDiLeyxfIzkJux5hhja1VTe13q_1wV8bJxJMZ6tggRNHuwvr4tNoC_8JAmOfDeiZsus2fR_3ukoVBfIGXwj_Q="}}',0,0,5,'2027-01-09 01:03:38.311474','2027-01-09 01:03:38.311474','cancelled','it was cancelled','2027-01-09 01:03:38.323100');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:31095:92def5','2027-01-09 01:03:37.953588','2027-01-09 01:03:37.953588','2027-01-09 01:03:38.047718','2027-01-09 01:03:38.048074','2027-01-10 01:03:38.063454');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','total',1,0,0,'[[19,1]]','[[79,1]]'),
(2,'2027-01-09 01:00:00','default','resumes',0,0,2,'[[41,1],[77,1]]','[[84,1],[89,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:03:37.956879','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:37.956879','2027-01-09 02:03:38.182681',NULL,'a34461d7c01c5bdb05e7120d5a35b0f1','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:38.179083+00:00","worker":"host:31095:92def5","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:03:37.957913','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:37.957913','2027-01-09 02:03:38.193992',NULL,'c6dbc49b1e99d3c152a87a1a0dd042e4','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:38.192731+00:00","worker":"host:31095:92def5","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdpK-OYcC8SJjenoRbvzFT_FeCdFi_MlA_G8JOBfs1wc7fPCbzcbzht-bkvfYYXiX8MpCWKwwjtW5eQSa1wLEd-3D76wJYIswgLhpeH8Kpdjg4="}}',0,0,5,NULL,'2027-01-09 01:03:37.964170','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:03:37.964170','2027-01-09 02:03:38.226943','wait:sleep','b241a259bce6e45e5b451d870ceaccde',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:03:38.282704',NULL,NULL,NULL,'2027-01-09 01:03:38.282704','2027-01-09 01:03:38.282704',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:03:38.296199',NULL,NULL,NULL,'2027-01-09 01:03:38.296199','2027-01-09 01:03:38.296199',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:03:38.303496',NULL,NULL,NULL,'2027-01-09 01:03:38.303496','2027-01-09 01:03:38.303496',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdq4Dsb0u38YEROBD7W64allQ83ymR43W4PiedPs6ROc6aL_TR7uAMxnxd8MS58LSslKJ27Uzff9XHA7Y6gUBbfRBjRvLr57YSaZiAXGRT_ZEE="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:03:38.309209',NULL,NULL,NULL,'2027-01-09 01:03:38.309209','2027-01-09 01:03:38.309209',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdqOOXHjOMEi8Waj9F_cRZVDyp4he3C5y0w7HI2xGyS-sxhjpzr1d7s9gLY0bi8leAu8oP8gA8g2O8PQWgbFkHpBWCwGlsWuYX8nVCi2bR8kEI="}}',0,0,5,NULL,'2027-01-09 01:03:38.309834',NULL,NULL,NULL,'2027-01-09 01:03:38.309834','2027-01-09 01:03:38.309834',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:03:38.310449',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdqAe9zyGxe8mmZW1933rTC1bZ7WmY3BZ32QrYOEee66mcDxiwVPUG3ajioJll8unWmSyw90iHCoCq89CLA2pMwDkwqhigXg_py2f_41TgCkSo=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:03:38.310449','2027-01-09 01:03:38.310449',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdq-ZSpQrX7GsV2M-XkZCBeH9sWVzRIsfVrSHld099skNq4MMVc5pxjjfYKfXEUyY_am9piPdpeTI_k-Sx5gVnN-SddsWEk9wthGEPQ8f1Gzwg="}}',0,0,5,NULL,'2027-01-09 01:03:38.357265',NULL,NULL,NULL,'2027-01-09 01:03:38.357265','2027-01-09 01:03:38.357265',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:03:38.357725',NULL,NULL,NULL,'2027-01-09 01:03:38.357725','2027-01-09 01:03:38.357725',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:03:38.359028',NULL,NULL,NULL,'2027-01-09 01:03:38.359028','2027-01-09 01:03:38.359028',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:03:38.362843',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:03:38.362843','2027-01-09 01:03:38.362843',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:03:38.370122',NULL,NULL,1,'2027-01-09 01:03:38.370122','2027-01-09 01:03:38.370122',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:03:38.373070',NULL,NULL,NULL,'2027-01-09 01:03:38.373070','2027-01-09 01:03:38.373070',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdqaHVjAUeLfQDagcmJFVHxx98xNQ0NJwo4O01HMiuJtNvA9KGZ6cpJWA6jaulBK1V3EOeVlmjqLYf8-zcc9s5KTGIvYnTcuRqs7YVdnALWGe8="}}',0,0,5,NULL,'2027-01-09 01:03:38.406946',NULL,NULL,NULL,'2027-01-09 01:03:38.406946','2027-01-09 01:03:38.406946',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:03:38.301813'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:03:38.295888'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:03:38.280947'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"',-1000000,'2027-01-09 01:03:38.208609',NULL,'2027-01-09 01:03:38.223259'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:03:38.225023','2027-01-09 02:03:38.225023',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdqzqWPIMhcf39Sb4evs7crE-OTedpjtocWbA9acRMM8ReAEf1k-mdFOTnuWjdBSEGsQcyzKqQaAJJEOav1tOjkT3bxaXJ9RlvjBLH4ujZkCcc=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:03:38.333044');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
