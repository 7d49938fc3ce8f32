-- values.fill on 0.5 (ec02a2e6), mariadb 10.11.19
-- time: "2027-01-09T01:03:36+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','0.5',1799456614.561106,1799456614.5611062);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:03:34.769397');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:33.505583');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdm7pvlWeyxu9QG8FujslgUY73NhgmjQfcbf-dbTjrj828KEzlMIgAw7r63T4W7YApF7pf-mNq6Yf2Mj7wlfV5aKvSYRwzLra2xn4-Z5AZrX7s="}}',0,0,5,'2027-01-09 01:03:34.682080','2027-01-09 01:03:34.682080','cancelled','it was cancelled','2027-01-09 01:03:34.713260');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:30935:c47ffd','2027-01-09 01:03:34.318907','2027-01-09 01:03:34.318907','2027-01-09 01:03:34.409705','2027-01-09 01:03:34.409940','2027-01-10 01:03:34.421791');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','total',1,0,0,'[[16,1]]','[[77,1]]'),
(2,'2027-01-09 01:00:00','default','resumes',0,0,2,'[[52,1],[71,1]]','[[81,1],[88,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:03:34.322182','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:34.322182','2027-01-09 02:03:34.495019',NULL,'058f0284846295478218ef7f55d95c9d','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:34.484947+00:00","worker":"host:30935:c47ffd","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:03:34.325133','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:34.325133','2027-01-09 02:03:34.537476',NULL,'470a9046102853036d13b50962c567f0','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:34.536296+00:00","worker":"host:30935:c47ffd","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdmXv-XrV6CURHAUphmkOwuR7vA9B23wKOMc9XBqOIkkEtQiBoG2nRr_m3Bm3PI5adYwREEAdL1V7eA_iXUq-JhxPf0-oGDGVnR3i43lnRBtMs="}}',0,0,5,NULL,'2027-01-09 01:03:34.328547','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:03:34.328547','2027-01-09 02:03:34.586525','wait:sleep','21b625de9ef49e87b4d8223c75ad644e',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:03:34.649204',NULL,NULL,NULL,'2027-01-09 01:03:34.649204','2027-01-09 01:03:34.649204',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:03:34.663173',NULL,NULL,NULL,'2027-01-09 01:03:34.663173','2027-01-09 01:03:34.663173',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:03:34.672754',NULL,NULL,NULL,'2027-01-09 01:03:34.672754','2027-01-09 01:03:34.672754',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdmDoIddDAlnjqZUyX5mGmqjbsF8QrYU6Pb3iVHWSt6bzWJrtuWnsCn6HMCIHa2xXF7-mB4ZHAHOyQvsIrbZe0oUWA_VB8eL43fk50SwB4VRvE="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:03:34.676189',NULL,NULL,NULL,'2027-01-09 01:03:34.676189','2027-01-09 01:03:34.676189',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdmU17Dn-vyysGYIwX6P8kCxv_CuuD1OmSucgm-yrlefLcXFd8krMeiCF1opI4rSpUocdwIV8_doLcFjrkbiOxx2tr_IBPXo8I8FwhUhvAGNhY="}}',0,0,5,NULL,'2027-01-09 01:03:34.677874',NULL,NULL,NULL,'2027-01-09 01:03:34.677874','2027-01-09 01:03:34.677874',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:03:34.678666',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdmn0P8OE8J4DiQQa_LWydeFYA67oulafA3jNREa-9mPSL6ZfJx0rV2SiVEQ1o-qtbkyCSnND_Hnnc4Ma9QRYgq7Wd7w16pcylok_EbNb3T1Ws=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:03:34.678666','2027-01-09 01:03:34.678666',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdmJowS9H-JpNK35-SxTeLfNd_1DFKc1iNrRbn1Kh_cQuBEaUbJ9U3mgpz6uP8L0OmELmRu4RDSR-tdun1yRDb2EQ86EtMn1JOYZ4zg6ynAt6M="}}',0,0,5,NULL,'2027-01-09 01:03:34.748766',NULL,NULL,NULL,'2027-01-09 01:03:34.748766','2027-01-09 01:03:34.748766',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:03:34.749417',NULL,NULL,NULL,'2027-01-09 01:03:34.749417','2027-01-09 01:03:34.749417',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:03:34.755669',NULL,NULL,NULL,'2027-01-09 01:03:34.755669','2027-01-09 01:03:34.755669',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:03:34.766969',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:03:34.766969','2027-01-09 01:03:34.766969',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:03:34.774140',NULL,NULL,1,'2027-01-09 01:03:34.774140','2027-01-09 01:03:34.774140',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:03:34.777380',NULL,NULL,NULL,'2027-01-09 01:03:34.777380','2027-01-09 01:03:34.777380',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdm7U0xhhlHvQ4MQXFio7QrOXP6oQ9yzHtTevG3baSYDry4RmKFI4tbOH_3Wckb3mpid6pV0icQHyZhHuW_mFawBQfjDfneuP9swLIHF6FHp-o="}}',0,0,5,NULL,'2027-01-09 01:03:34.830742',NULL,NULL,NULL,'2027-01-09 01:03:34.830742','2027-01-09 01:03:34.830742',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:03:34.672354'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:03:34.661023'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:03:34.645121'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','"secret session"','2027-01-09 01:03:34.568210',NULL,'2027-01-09 01:03:34.573045'),
(2,4,'sleep','nap','waiting',NULL,'2027-01-09 01:03:34.582320','2027-01-09 02:03:34.582320',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdmlZl5yGq7oLYLqGc6Zt6wbK-H8hc8K5zHbMxc9XSILRxYUM6iqe7zutSvSVeZ4VgCWT8JRh94JAPovQE8TeH3qxumDxTTC0kfv12-ZfN0bw4=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:03:34.727703');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
