-- values.fill on 0.4 (20f3caf), mysql 9.7.4
-- time: "2027-01-09T01:05:10+00:00"
-- tables: "0.4/tables.mysql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2, "fair": 16}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',1,1,0,0,0,'{"job":"tenant","payload":"{\\"who\\":\\"callback\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}','2027-01-09 01:05:08.634614');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','3','2027-01-09 01:05:05.784246');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(10,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfEMvB4kuqNePLn0Q6vJvNYngGDZfh0ZcSSZDwoY0kF7OpgPoQin1h2f_shz-5WBGm8mrZH0aNEi4L5WaPHTZBjxAkYLFVmaQlOLsog0kSoRvY="}}',0,0,5,'2027-01-09 01:05:08.524444','2027-01-09 01:05:08.524444','cancelled','it was cancelled','2027-01-09 01:05:08.546538');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:1222:48119e','2027-01-09 01:05:08.113784','2027-01-09 01:05:08.113784','2027-01-09 01:05:08.228403','2027-01-09 01:05:08.228459','2027-01-10 01:05:08.244510');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:05:00','default',1,0,2);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:05:00','default','total',1,0,0,'[[17,1]]','[[80,1]]'),
(2,'2027-01-09 01:05:00','default','resumes',0,0,2,'[[46,1],[77,1]]','[[85,1],[92,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_token,last_error,errors,checkpoint,fair_key) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:05:08.116491','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:08.116491','2027-01-09 02:05:08.382610','192e8e6a3553bef270a316193d1c7ff4','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:08.370297+00:00","worker":"host:1222:48119e","error":"ConnectionError: halfway"}]','{"page":2}',NULL),
(3,'default','resumes','{"is_typed":true}',0,1,5,NULL,'2027-01-09 01:05:08.123857','{"sqlqueue-checkpoint":"true"}',NULL,NULL,'2027-01-09 01:05:08.123857','2027-01-09 02:05:08.424183','d88cc3cf1fa80ce8cb6141fc24fa289b','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:05:08.419202+00:00","worker":"host:1222:48119e","error":"ConnectionError: halfway"}]','typed:{"value":["1","00000000-0000-0000-0000-000000000007"],"$sqlqueue":{"types":{"value":["tuple","decimal","uuid"]}}}',NULL),
(4,'default','plain','{"a":{"z":[1.0,"\\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:05:08.490450',NULL,NULL,NULL,'2027-01-09 01:05:08.490450','2027-01-09 01:05:08.490450',NULL,NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:05:08.503571',NULL,NULL,NULL,'2027-01-09 01:05:08.503571','2027-01-09 01:05:08.503571',NULL,NULL,NULL,NULL,NULL),
(6,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:05:08.507990',NULL,NULL,NULL,'2027-01-09 01:05:08.507990','2027-01-09 01:05:08.507990',NULL,NULL,NULL,NULL,NULL),
(7,'default','send','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfEFkDbOQfKt4CJ_fEF0J7F4-4c4gUK75rkEZ5hOa18QxCvfKCGthjmojNMEmgNEVKXZAQ6AKJn0CLj2IBfrn3_Qs0ILR13L0F4hk5yVwYf9L0="}}',0,0,5,'unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2','2027-01-09 01:05:08.515927',NULL,NULL,NULL,'2027-01-09 01:05:08.515927','2027-01-09 01:05:08.515927',NULL,NULL,NULL,NULL,NULL),
(8,'default','many','{"item":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfEz07_wFymApxIZo5NHH3hLmvw2e_oN_HSv66-rUdujfN4Lu-LZIw3En2_pwHdqxQLLo8xJHwda3c5EVnFGqdj2K3zgp0axbcPTUBYxYvH5VM="}}',0,0,5,NULL,'2027-01-09 01:05:08.516910',NULL,NULL,NULL,'2027-01-09 01:05:08.516910','2027-01-09 01:05:08.516910',NULL,NULL,NULL,NULL,NULL),
(9,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:05:08.520341',NULL,'{"chain":[{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfEV92k1YurI1KuASQwvNNVUgGUZzpwTbYT6QTY89kMHFVDJCTqMPwUIjs7_0cCg-9ocPSDiGkQdrMRZWDFjPd22fFsekcOyHTt8rhRMWfY73I=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}]}',NULL,'2027-01-09 01:05:08.520341','2027-01-09 01:05:08.520341',NULL,NULL,NULL,NULL,NULL),
(11,'default','open','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfEDPYDmP1tQ5gThKpNBYMDh7GHqBUhGqvdmlr-QqJh_NYXNILlRFbArqF2jYIHuADDq63LYK74bLzuzwcW087jQOUUqdCnZ9cgqBF2JzWA5oA="}}',0,0,5,NULL,'2027-01-09 01:05:08.608149',NULL,NULL,NULL,'2027-01-09 01:05:08.608149','2027-01-09 01:05:08.608149',NULL,NULL,NULL,NULL,NULL),
(12,'default','untyped','{"*args":["00000000-0000-0000-0000-000000000007","1.50",[1,2]],"$sqlqueue":{"types":{"*args":["list","uuid","decimal",["set",null]]}}}',0,0,5,NULL,'2027-01-09 01:05:08.612127',NULL,NULL,NULL,'2027-01-09 01:05:08.612127','2027-01-09 01:05:08.612127',NULL,NULL,NULL,NULL,NULL),
(13,'default','doomed','{"who":"apology"}',0,0,5,NULL,'2027-01-09 01:05:08.613635',NULL,NULL,NULL,'2027-01-09 01:05:08.613635','2027-01-09 01:05:08.613635',NULL,NULL,NULL,NULL,NULL),
(14,'default','tenant','{"who":"link 1"}',0,0,5,NULL,'2027-01-09 01:05:08.631698',NULL,'{"chain":[{"job":"tenant","payload":"{\\"who\\":\\"link 2\\"}","options":{"queue":"default","priority":0,"max_attempts":5,"fair_by":"acme"}}]}',NULL,'2027-01-09 01:05:08.631698','2027-01-09 01:05:08.631698',NULL,NULL,NULL,NULL,'default/0/acme'),
(15,'default','tenant','{"who":"member"}',0,0,5,NULL,'2027-01-09 01:05:08.643529',NULL,NULL,1,'2027-01-09 01:05:08.643529','2027-01-09 01:05:08.643529',NULL,NULL,NULL,NULL,'default/0/acme'),
(16,'default','tenant','{"who":"queued"}',0,0,5,NULL,'2027-01-09 01:05:08.649214',NULL,NULL,NULL,'2027-01-09 01:05:08.649214','2027-01-09 01:05:08.649214',NULL,NULL,NULL,NULL,'default/0/acme'),
(17,'default','by_name','{"token":"(sensitive)","$sqlqueue":{"encrypted":"e09ccb1cb186aaba:gAAAAABrQYfEGHrlhBm9l3L96EpatvBQ3XOuZPUU0H4slZ_OjYtJssOVLxsJo64JKLeoV1vNt5ZEj1yBde11fmd1sH2-2ClwvojW9eL4Hd86kgRZiqyCvak="}}',0,0,5,NULL,'2027-01-09 01:05:08.751326',NULL,NULL,NULL,'2027-01-09 01:05:08.751326','2027-01-09 01:05:08.751326',NULL,NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (`key`,job_id) VALUES
('unique-hmac:e09ccb1cb186aaba:872e22ec20ecccca606cdb16c7c431183b7fdbb715b6a6b210b54c6d687383a2',7),
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',5),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',6),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',4);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\\"token\\":\\"(sensitive)\\",\\"$sqlqueue\\":{\\"encrypted\\":\\"e09ccb1cb186aaba:gAAAAABrQYfEv0B-P1QLDW5JoyilB_8OREP1HrqmjbjR659BneFFxHCG-mhkks80ZsQBVkn9tUjvb4r7bTq9phjAlUINVbvbqvfs_DnOwQ_wyHtxvSfX8Kg=\\"}}","options":{"queue":"default","priority":0,"max_attempts":5}}',0,1,0,'2027-01-10 00:00:00','2027-01-10 00:00:00','2027-01-09 01:05:08.572864');
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=18;
