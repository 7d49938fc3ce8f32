-- values.fill on 1.0 (dbd01ecd), mysql 9.7.4
-- time: "2027-01-09T01:05:37+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','1.0',1799456734.7421672,1799456734.7421675);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:05:35.145244');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:32.388877');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfft6PE0VW5qSLqjq0_YAVKK4Bp-MLC7oabpugs3ITMwixbE5vpF_aczpKlo011tnqJ4INwdk4ifK5WNiq_8bjCs8x1QwMR9nELNLS6LVNdnZ8="}}',0,0,5,'2027-01-09 01:05:35.028552','2027-01-09 01:05:35.028552','cancelled','it was cancelled','2027-01-09 01:05:35.079685');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:1753:12ab3d','2027-01-09 01:05:34.390676','2027-01-09 01:05:34.390676','2027-01-09 01:05:34.525777','2027-01-09 01:05:34.529994','2027-01-10 01:05:34.549315');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','total',1,0,0,'[[44,1]]','[[83,1]]'),
(2,'2027-01-09 01:05:00','default','resumes',0,0,2,'[[35,1],[76,1]]','[[86,1],[92,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:05:34.400436','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:34.400436','2027-01-09 02:05:34.672038',NULL,'b072d0931be25aa161ca2f2fab2f5cd6','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:34.653178+00:00","worker":"host:1753:12ab3d","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:05:34.402921','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:34.402921','2027-01-09 02:05:34.700060',NULL,'41d254a6858cc771f141dbd99bfcc932','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:34.697699+00:00","worker":"host:1753:12ab3d","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfeL5E8F8vRdHImb-FuZ5IpWjnJB6utLbbQe_cYWBBZWzflsPAdv4wmYdCh9-4e5SnIIu6s8oE3JIew9eJSH2kdLmI7z2vquplyCE8oZ86q8w0="}}',0,0,5,NULL,'2027-01-09 01:05:34.415239','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:05:34.415239','2027-01-09 02:05:34.785228','wait:sleep','97eb16532e2e46e1c28f1d614bcb10fd',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:05:34.936369',NULL,NULL,NULL,'2027-01-09 01:05:34.936369','2027-01-09 01:05:34.936369',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:05:34.959915',NULL,NULL,NULL,'2027-01-09 01:05:34.959915','2027-01-09 01:05:34.959915',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:05:34.985001',NULL,NULL,NULL,'2027-01-09 01:05:34.985001','2027-01-09 01:05:34.985001',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfeooWhxSUTS0NOZtWeI95fqs_opldofeKNC2P83DBy56U4UmFwQ0uwSrHS8DeWQe2m4nTKJ2DotF67keHEZboy-56aub-6c5d3jVZWnueO1Qo="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:05:35.011693',NULL,NULL,NULL,'2027-01-09 01:05:35.011693','2027-01-09 01:05:35.011693',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYff4Pfo3V0Hd97ca0YIDP4d0Ocxg08eO1R7n2AsjLPPEFDEeQ0mwv_B4k9mGUIohI3Uu-azsmMye7FiUnclNL7-tYICnZ6htcOkG9pSxoLtXnE="}}',0,0,5,NULL,'2027-01-09 01:05:35.013336',NULL,NULL,NULL,'2027-01-09 01:05:35.013336','2027-01-09 01:05:35.013336',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:05:35.020552',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYffhS6Cf0XwOJaKGYaOUAFhaRiEhdpYC5FEfOF5usoR2R8r1kFlkvOPDsGdJrS9zQij9hj42iXU7HqFgZxwD4nMyqIMn9cVSRnzBFRU45Lspj8=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:05:35.020552','2027-01-09 01:05:35.020552',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYff6-QDrqz7QTa1wXywYhAAs-qxOCkO_r_f4Fed-Xs2P9-bKXoV1EMhtmQkXlAzhfs3geKpUwXYZ5EsnkwE6Skf2p9NBG7kQKuFUZ_5kvQGfYI="}}',0,0,5,NULL,'2027-01-09 01:05:35.127536',NULL,NULL,NULL,'2027-01-09 01:05:35.127536','2027-01-09 01:05:35.127536',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:05:35.132101',NULL,NULL,NULL,'2027-01-09 01:05:35.132101','2027-01-09 01:05:35.132101',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:05:35.137334',NULL,NULL,NULL,'2027-01-09 01:05:35.137334','2027-01-09 01:05:35.137334',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:05:35.141335',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:05:35.141335','2027-01-09 01:05:35.141335',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:05:35.152132',NULL,NULL,1,'2027-01-09 01:05:35.152132','2027-01-09 01:05:35.152132',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:05:35.158881',NULL,NULL,NULL,'2027-01-09 01:05:35.158881','2027-01-09 01:05:35.158881',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYffsVQWRDQVCNwsUJqQQcR8NYtasiXuWQTSgSiwwsxvKK244wgUSUb8nX7wlYybYl5ekn3-DGLnYhowIvcdDRrDSRJBWBe9VK1BI0aHAQzJBSg="}}',0,0,5,NULL,'2027-01-09 01:05:35.219219',NULL,NULL,NULL,'2027-01-09 01:05:35.219219','2027-01-09 01:05:35.219219',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:05:34.977848'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:05:34.957501'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:05:34.934568'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,`member`,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:05:34.741272',NULL,'2027-01-09 01:05:34.773402'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:05:34.775573','2027-01-09 02:05:34.775573',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYffcxcFWiedVhJ9iStGgAsVyr4mYsck003-XEn4ihrBI1yQRG9B3dvKjA-LRDHT3r8n7vZ4CjcKVXIqKC3dBcRWtCQblU4hlWpYlv3W-e8fEyI=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:05:35.107266');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
