-- values.fill on 0.4 (20f3caf), mariadb 10.11.19
-- time: "2027-01-09T01:03:32+00:00"
-- tables: "0.4/tables.mariadb.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 16}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:03:30.764296');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','3','2027-01-09 01:03:28.640414');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(10,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdiBeifnVSEelYUnNowI4CIyxV4CUKE_6lfeWhksiuVhyU3LulQKqR_O-tmJAnUorwO2meaFQ5ZFM08Lah4sGuH45icKoXSRtjCLMMzSrBxfBI="}}',0,0,5,'2027-01-09 01:03:30.690993','2027-01-09 01:03:30.690993','cancelled','it was cancelled','2027-01-09 01:03:30.706600');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:30842:a34389','2027-01-09 01:03:30.355735','2027-01-09 01:03:30.355735','2027-01-09 01:03:30.468479','2027-01-09 01:03:30.468534','2027-01-10 01:03:30.475657');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','total',1,0,0,'[[17,1]]','[[80,1]]'),
(2,'2027-01-09 01:00:00','default','resumes',0,0,2,'[[38,1],[71,1]]','[[83,1],[89,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:03:30.361924','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:30.361924','2027-01-09 02:03:30.558044','48d392336f8f39914f333edc17b5a535','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:30.552674+00:00","worker":"host:30842:a34389","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:03:30.366396','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:30.366396','2027-01-09 02:03:30.594696','127da7ba8ae72e74977a43a8c97aaed9','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:30.592021+00:00","worker":"host:30842:a34389","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:03:30.645324',NULL,NULL,NULL,'2027-01-09 01:03:30.645324','2027-01-09 01:03:30.645324',NULL,NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:03:30.656185',NULL,NULL,NULL,'2027-01-09 01:03:30.656185','2027-01-09 01:03:30.656185',NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:03:30.660719',NULL,NULL,NULL,'2027-01-09 01:03:30.660719','2027-01-09 01:03:30.660719',NULL,NULL,NULL,NULL,NULL),
(7,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdiSfYxct1D0RIcCp4WH6Gz-bhEj5NOj7gKPZgwB1ruMtX3aricWWZxhAok2boBJeJYMAv57sPVLG0xbrAIpfQnmJ7ua4VeGXKCIrAbK83S67g="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:03:30.675864',NULL,NULL,NULL,'2027-01-09 01:03:30.675864','2027-01-09 01:03:30.675864',NULL,NULL,NULL,NULL,NULL),
(8,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdi5IFWni0htsfQRcRMTVxPEnFR0Ou-kLnY6MTG7zNlWOToyxii4JYQF9vk0RUnkrBFactW3hDwa-5Wu9PASwn_WpchOGSj7FFI6zGg6vmyRqs="}}',0,0,5,NULL,'2027-01-09 01:03:30.677684',NULL,NULL,NULL,'2027-01-09 01:03:30.677684','2027-01-09 01:03:30.677684',NULL,NULL,NULL,NULL,NULL),
(9,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:03:30.681696',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdiyl3xvCt5Au5n9PuTjMWzwrcD7rBz6HvZBE0GegYzTwR7uKOFu5KJX9p8VszV2gh82IMitIAsRBBtL0Tyr1tScgo3Tv4tPyCx5QZ3dB3ERY0=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:03:30.681696','2027-01-09 01:03:30.681696',NULL,NULL,NULL,NULL,NULL),
(11,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdi6zoMYQQSn3B-z_SIOdn10IC4GvDVrze7476Na9MyZdY8pbntAF-3X9nOpZvaPPnLk3KImMFYI8tKq-giWOUkS3H1nnKMnMKu2Axi-T1S1Ow="}}',0,0,5,NULL,'2027-01-09 01:03:30.741419',NULL,NULL,NULL,'2027-01-09 01:03:30.741419','2027-01-09 01:03:30.741419',NULL,NULL,NULL,NULL,NULL),
(12,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:03:30.743780',NULL,NULL,NULL,'2027-01-09 01:03:30.743780','2027-01-09 01:03:30.743780',NULL,NULL,NULL,NULL,NULL),
(13,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:03:30.746336',NULL,NULL,NULL,'2027-01-09 01:03:30.746336','2027-01-09 01:03:30.746336',NULL,NULL,NULL,NULL,NULL),
(14,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:03:30.762125',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:03:30.762125','2027-01-09 01:03:30.762125',NULL,NULL,NULL,NULL,'default/0/acme'),
(15,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:03:30.768043',NULL,NULL,1,'2027-01-09 01:03:30.768043','2027-01-09 01:03:30.768043',NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:03:30.770037',NULL,NULL,NULL,'2027-01-09 01:03:30.770037','2027-01-09 01:03:30.770037',NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','by_name','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdinLqUGRpKM3Oye8eLCOHjRTx9Dau8_7cEFE2gkPz_ScEssr39dHue3BbY4WDv0rooMK5CL0VRQAkzwkGi9MCMvXW0EVRapWALuwpmBMpiH5A="}}',0,0,5,NULL,'2027-01-09 01:03:30.830084',NULL,NULL,NULL,'2027-01-09 01:03:30.830084','2027-01-09 01:03:30.830084',NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id) VALUES
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',7),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',5),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',6),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',4);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdimJJ_pFXEzjcNRyMkqX704eEX4SSnHdX488vH0fTssFZe4-YUGzBhQU22Gn9n2Amjo9spY8y_F_vXwzZRCd3kajbOsUE-BB0kJhnOYhGBVX8=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:03:30.723232');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=18;
