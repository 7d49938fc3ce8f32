-- values.fill on 0.6 (bf342889), mysql 9.7.4
-- time: "2027-01-09T01:05:23+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.6',1799456721.2641845,1799456721.2641847);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:05:21.503262');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:18.890059');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfRzMvFIc4d_XcbXiCC3C1WbwDoBtq3WaEhOvGbl5lq102cmcuc1MXnU0xWlFKR3c586Px1Tuqw6bKI1LxfqC4gZcSUzL9gV_4pThNcrPOTceU="}}',0,0,5,'2027-01-09 01:05:21.430812','2027-01-09 01:05:21.430812','cancelled','it was cancelled','2027-01-09 01:05:21.452497');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:1502:444739','2027-01-09 01:05:20.785005','2027-01-09 01:05:20.785005','2027-01-09 01:05:20.940756','2027-01-09 01:05:20.941004','2027-01-10 01:05:20.965175');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','total',1,0,0,'[[17,1]]','[[83,1]]'),
(2,'2027-01-09 01:05:00','default','resumes',0,0,2,'[[57,1],[83,1]]','[[88,1],[96,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:05:20.788318','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:20.788318','2027-01-09 02:05:21.168774',NULL,'0f470a9b02b87bb96a4483ac044a9a1c','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:21.135369+00:00","worker":"host:1502:444739","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:05:20.800861','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:20.800861','2027-01-09 02:05:21.221127',NULL,'8cc3b18235a0a32575c52f89c916d23d','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:21.217461+00:00","worker":"host:1502:444739","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfQ9FnOyerGqefQp7B-RM1opf67rs06ajHS06w59bsL5r4pmdGNTtMQq7PhlS4zNSwbsBnjpt7GuBL9edG6e0t7fRJ92_x1-toP5_0xRPkO9sE="}}',0,0,5,NULL,'2027-01-09 01:05:20.802159','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:05:20.802159','2027-01-09 02:05:21.300359','wait:sleep','4f33ca1571035ee027927203d12d8eb2',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:05:21.395866',NULL,NULL,NULL,'2027-01-09 01:05:21.395866','2027-01-09 01:05:21.395866',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:05:21.407415',NULL,NULL,NULL,'2027-01-09 01:05:21.407415','2027-01-09 01:05:21.407415',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:05:21.414115',NULL,NULL,NULL,'2027-01-09 01:05:21.414115','2027-01-09 01:05:21.414115',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfRDbv471TKeB8rcNMrWOkDW-w5K-FTwpELIXxgdbVJpwQlGB8XHs6kHOzmJJ6p61G7fjp8cvEGiCPIv-qv9NorbPrJUnFz6dn_ogEnlgQIfa8="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:05:21.427319',NULL,NULL,NULL,'2027-01-09 01:05:21.427319','2027-01-09 01:05:21.427319',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfRPngieOaLmLf2Blva8w3-iYPN5Hu-3lWoPK6khMNQHUB71m6DkMTvWwVyQxXvAntYSAM6kv0v-YQ9hzWKv8czqjytJu4kZGpApW0aIuaa0V0="}}',0,0,5,NULL,'2027-01-09 01:05:21.428697',NULL,NULL,NULL,'2027-01-09 01:05:21.428697','2027-01-09 01:05:21.428697',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:05:21.429577',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfRZBKn0RSuEKL7HfxyFRQhAfnhXCmtseFC8BZpiQ8F5nm2lLT2w25rbWHTe26N_AIFyfu2NPt5FG6wz-Ix9KUpToUr6rlYCymH56RIpf-Iv2Y=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:05:21.429577','2027-01-09 01:05:21.429577',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfRacuiOWCGIPZWfYAuXq3M_G-V-xi2iskHaGWFHZtzTXdpF9JsnKuYyv3GiMMfr7lHT_bRNkE2V7K-rROM2UmFwHYNGqa-i4rDYzOVB1_5Cfg="}}',0,0,5,NULL,'2027-01-09 01:05:21.477076',NULL,NULL,NULL,'2027-01-09 01:05:21.477076','2027-01-09 01:05:21.477076',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:05:21.478041',NULL,NULL,NULL,'2027-01-09 01:05:21.478041','2027-01-09 01:05:21.478041',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:05:21.478811',NULL,NULL,NULL,'2027-01-09 01:05:21.478811','2027-01-09 01:05:21.478811',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:05:21.491202',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:05:21.491202','2027-01-09 01:05:21.491202',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:05:21.509851',NULL,NULL,1,'2027-01-09 01:05:21.509851','2027-01-09 01:05:21.509851',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:05:21.513250',NULL,NULL,NULL,'2027-01-09 01:05:21.513250','2027-01-09 01:05:21.513250',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfRnJwphcAbaHXXDaQL4i1gJSpTGaGtpL25VSrl5EF34kv6VydX_wNUmcPb34u-LwHej1DaGhvOdD5jl6FaS9kT8ZuJHqhW-uwuojTruR3xrNQ="}}',0,0,5,NULL,'2027-01-09 01:05:21.571742',NULL,NULL,NULL,'2027-01-09 01:05:21.571742','2027-01-09 01:05:21.571742',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:05:21.413713'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:05:21.406961'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:05:21.390397'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,`member`,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"',-1000000,'2027-01-09 01:05:21.261785',NULL,'2027-01-09 01:05:21.295466'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:05:21.298049','2027-01-09 02:05:21.298049',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfR-VTvWM0Iao_hDygPmgadXxNPIYA8lnuY5ZbkgXNuXn8b4KMRRrltrESrod5WSfpDD0T_LUxLmwkpyekdVOecfh7l3nBWoSXVFNJUrN9zktE=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:05:21.457109');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
