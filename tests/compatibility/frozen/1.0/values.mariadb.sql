-- values.fill on 1.0 (dbd01ecd), mariadb 10.11.19
-- time: "2027-01-09T01:03:43+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 17}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('logged in','1.0',1799456623.243704,1799456623.2437043);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:03:43.336258');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:42.756300');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(11,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdvGTU7SP5lkn6oG6lelttNpJ-0cNQ6U8nXbykGDFfRifNtg94G30J81NBCE911bPuISDasb61bWEeraAOD-o-SuGM-A28xD338nB_WdliEllo="}}',0,0,5,'2027-01-09 01:03:43.297982','2027-01-09 01:03:43.297982','cancelled','it was cancelled','2027-01-09 01:03:43.312592');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:31278:38a874','2027-01-09 01:03:43.146000','2027-01-09 01:03:43.146000','2027-01-09 01:03:43.190503','2027-01-09 01:03:43.190727','2027-01-10 01:03:43.195529');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','total',1,0,0,'[[15,1]]','[[70,1]]'),
(2,'2027-01-09 01:00:00','default','resumes',0,0,2,'[[35,1],[61,1]]','[[73,1],[78,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:03:43.147433','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:43.147433','2027-01-09 02:03:43.225284',NULL,'ebf6279aa0261510b599fa22f66dd06a','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:43.222578+00:00","worker":"host:31278:38a874","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:03:43.148429','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:03:43.148429','2027-01-09 02:03:43.234510',NULL,'ff1168f412d6f251769a7408614b01dc','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:43.234060+00:00","worker":"host:31278:38a874","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','visit','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdv0T3f_DAmCs5PvJi1rHrMIupkZQQkT5WHDSrkOnVMa0_dQxseyjqWjtGGXIdDmhpS9Vb7S1ovbqxFMI7yXMFqAqQFZxrXD0w7OxFFr9nobDc="}}',0,0,5,NULL,'2027-01-09 01:03:43.149456','{"sqlqueue-steps":"true"}',NULL,NULL,'2027-01-09 01:03:43.149456','2027-01-09 02:03:43.250370','wait:sleep','c4a13b1e9041c7d006bf0a1627c7dfbf',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:03:43.281535',NULL,NULL,NULL,'2027-01-09 01:03:43.281535','2027-01-09 01:03:43.281535',NULL,NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:03:43.286293',NULL,NULL,NULL,'2027-01-09 01:03:43.286293','2027-01-09 01:03:43.286293',NULL,NULL,NULL,NULL,NULL,NULL),
(7,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:03:43.290696',NULL,NULL,NULL,'2027-01-09 01:03:43.290696','2027-01-09 01:03:43.290696',NULL,NULL,NULL,NULL,NULL,NULL),
(8,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdvn_lESabGDSBe3L7xtVqVrkcbV4PniYXptpv2VlGjJfxLj5Rx8-GJRzdf9h5A2WYM8--lkAVxi4s-8p4vP4kI7jCUXPBWltVJf2ETn6w56Bo="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:03:43.294396',NULL,NULL,NULL,'2027-01-09 01:03:43.294396','2027-01-09 01:03:43.294396',NULL,NULL,NULL,NULL,NULL,NULL),
(9,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdvix0knWTRtbu6leYroEDQqtJjjSplGbSUWlq3pVndqb7bIgEc8sysx79POLNUubXulgbB2ZCrEfPn6pa4aGV_B_fAOwcvuwFJZn68X2S-J9g="}}',0,0,5,NULL,'2027-01-09 01:03:43.295427',NULL,NULL,NULL,'2027-01-09 01:03:43.295427','2027-01-09 01:03:43.295427',NULL,NULL,NULL,NULL,NULL,NULL),
(10,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:03:43.296924',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdv-PXYlHgLTnzXPcLQBnfAdW8GfleaRqrqTM8O4dU0VkV6aPZ7AyY3524awxT5MVnLn5TFDKIkjHXv_IscVm9WguRgz20uOcCkqrq1rrEQgbs=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:03:43.296924','2027-01-09 01:03:43.296924',NULL,NULL,NULL,NULL,NULL,NULL),
(12,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdv9VrOqbwi40QM3-VZNnT-tyG8LknaNNu-ZMZOEY23Mos9A107YPCkt_rzYkYsBvn73Win-eWx0FDAgow_JIshts1fBbDbjehq3IZ9Mzvvrgc="}}',0,0,5,NULL,'2027-01-09 01:03:43.329803',NULL,NULL,NULL,'2027-01-09 01:03:43.329803','2027-01-09 01:03:43.329803',NULL,NULL,NULL,NULL,NULL,NULL),
(13,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:03:43.330156',NULL,NULL,NULL,'2027-01-09 01:03:43.330156','2027-01-09 01:03:43.330156',NULL,NULL,NULL,NULL,NULL,NULL),
(14,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:03:43.330849',NULL,NULL,NULL,'2027-01-09 01:03:43.330849','2027-01-09 01:03:43.330849',NULL,NULL,NULL,NULL,NULL,NULL),
(15,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:03:43.334636',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:03:43.334636','2027-01-09 01:03:43.334636',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:03:43.336985',NULL,NULL,1,'2027-01-09 01:03:43.336985','2027-01-09 01:03:43.336985',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:03:43.343601',NULL,NULL,NULL,'2027-01-09 01:03:43.343601','2027-01-09 01:03:43.343601',NULL,NULL,NULL,NULL,NULL,'default/0/acme'),
(18,'default','by_name','{"token":"(encrypted)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYdvYh07cSwsuvAl9tHzKIY0wEn9Yeg79TONOxaPdkez9_J3qmMKfd9iMsFp_7gVxodX4XH5iAIaw0oE2855coBDb7vLU8Nhg4kyiTTqgigiuFk="}}',0,0,5,NULL,'2027-01-09 01:03:43.369899',NULL,NULL,NULL,'2027-01-09 01:03:43.369899','2027-01-09 01:03:43.369899',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id,expires_at) VALUES
('unique-hmac:e09ccb1cb186aaba:231616eceeeb01e69bab3b953c1c9a740eb0f3e50756609abecb19a646dfc9db',NULL,'2027-01-08 01:03:43.290406'),
('unique-hmac:e09ccb1cb186aaba:56cec09f6dfce134bb0981654e913675a999976f2d7bdfd73f82dc89d3e8e428',NULL,'2027-01-08 01:03:43.285933'),
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',8,NULL),
('unique-hmac:e09ccb1cb186aaba:e0446ffe99ce69f3c90901855106f3b3ddeabbd98cf737859286e9d0a5ed716c',NULL,'2027-01-08 01:03:43.280035'),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',6,NULL),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',7,NULL),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',5,NULL);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,member,started_at,due_at,ended_at) VALUES
(1,4,'step','log in','done','typed:{"called":46233,"value":"secret session"}',-1000000,'2027-01-09 01:03:43.242803',NULL,'2027-01-09 01:03:43.248230'),
(2,4,'sleep','nap','waiting',NULL,NULL,'2027-01-09 01:03:43.248430','2027-01-09 02:03:43.248430',NULL);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYdvEHscfzq_KvPN0iOQWFgJFxdZ_IOYVkU0hpgLnxsYnLWFMrOjckPY_Gip3paEA5tcMXPQbqw0lId_chxFhVymm6vyUb-Q3k5Dja_dFbZ3XeI=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:03:43.323974');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=19;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=3;
