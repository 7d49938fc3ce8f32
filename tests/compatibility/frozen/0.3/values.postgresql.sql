-- values.fill on 0.3 (99a8463), postgresql 15.20
-- time: "2027-01-09T01:03:52+00:00"
-- tables: "0.3/tables.postgresql.sql"
-- result: {"ids": {"kept": 1, "retrying": 2}, "plain": [["{\"a\":{\"z\":[1.0,\"\\u00e9\"],\"a\":null}}", "unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a"], ["{\"a\":{\"$sqlqueue\":1},\"b\":1}", "unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f"], ["{\"a\":[],\"b\":2,\"c\":{}}", "unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1"]]}
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','2','2027-01-09 01:03:50.094757+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_message,failed_at) VALUES
(9,'default','send','{"token":"secret cancelled"}',0,0,5,'2027-01-09 01:03:51.668112+00:00','2027-01-09 01:03:51.668112+00:00','cancelled','it was cancelled','2027-01-09 01:03:51.694870+00:00');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,state,result,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(1,'default','total','{"price":"1.25"}',0,1,5,'done','"2.50"','host:31576','2027-01-09 01:03:51.385982+00:00','2027-01-09 01:03:51.385982+00:00','2027-01-09 01:03:51.507878+00:00','2027-01-09 01:03:51.518406+00:00','2027-01-10 01:03:51.518406+00:00');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,chain,created_at,available_at,reserved_token,last_error,errors,checkpoint) VALUES
(2,'default','resumes','{"is_typed":false}',0,1,5,NULL,'2027-01-09 01:03:51.389785+00:00','{"sqlqueue-checkpoint":"true"}',NULL,'2027-01-09 01:03:51.389785+00:00','2027-01-09 02:03:51.599090+00:00','31c496305b369c8401d1a90519bf5e05','ConnectionError: halfway','[{"attempt":1,"at":"2027-01-09T01:03:51.590373+00:00","worker":"host:31576","error":"ConnectionError: halfway"}]','{"page":2}'),
(3,'default','plain','{"a":{"z":[1.0,"\u00e9"],"a":null}}',0,0,5,'unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a','2027-01-09 01:03:51.635926+00:00',NULL,NULL,'2027-01-09 01:03:51.635926+00:00','2027-01-09 01:03:51.635926+00:00',NULL,NULL,NULL,NULL),
(4,'default','plain','{"a":{"$sqlqueue":1},"b":1}',0,0,5,'unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f','2027-01-09 01:03:51.647517+00:00',NULL,NULL,'2027-01-09 01:03:51.647517+00:00','2027-01-09 01:03:51.647517+00:00',NULL,NULL,NULL,NULL),
(5,'default','plain','{"a":[],"b":2,"c":{}}',0,0,5,'unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1','2027-01-09 01:03:51.648721+00:00',NULL,NULL,'2027-01-09 01:03:51.648721+00:00','2027-01-09 01:03:51.648721+00:00',NULL,NULL,NULL,NULL),
(6,'default','send','{"token":"secret unique"}',0,0,5,'unique:send/arguments:ab31f3af58c947cd0ebe1eb2f2ebece7c69f2558cacbf3f2b4eef5ef219aed3f','2027-01-09 01:03:51.649659+00:00',NULL,NULL,'2027-01-09 01:03:51.649659+00:00','2027-01-09 01:03:51.649659+00:00',NULL,NULL,NULL,NULL),
(7,'default','many','{"item":"secret item"}',0,0,5,NULL,'2027-01-09 01:03:51.650324+00:00',NULL,NULL,'2027-01-09 01:03:51.650324+00:00','2027-01-09 01:03:51.650324+00:00',NULL,NULL,NULL,NULL),
(8,'default','tenant','{"who":"first"}',0,0,5,NULL,'2027-01-09 01:03:51.654007+00:00',NULL,'{"chain":[{"job":"send","payload":"{\"token\":\"secret link\"}","options":{"queue":"default","priority":0,"max_attempts":5}}]}','2027-01-09 01:03:51.654007+00:00','2027-01-09 01:03:51.654007+00:00',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_keys (key,job_id) VALUES
('unique:plain/arguments:2351d2e15ff4893c68ed734aa93c2a015328bb130d6ee5da6bb0c2f0af57459f',4),
('unique:plain/arguments:60085b763c5a6cdb6d1ed7807e4699a645b18039e95d9c453679cc51fdf098a1',5),
('unique:plain/arguments:7522e11fc7fcb92326236885f369f1dba45f935f7737a467d58198aabed4141a',3),
('unique:send/arguments:ab31f3af58c947cd0ebe1eb2f2ebece7c69f2558cacbf3f2b4eef5ef219aed3f',6);
INSERT INTO sqlqueue_stored_schedules (name,rule,job,payload,catch_up,overlap,paused,next_at,available_at,set_at) VALUES
('daily','every 86400 s','send on default','{"job":"send","payload":"{\"token\":\"secret schedule\"}","options":{"queue":"default","priority":0,"max_attempts":5}}',False,True,False,'2027-01-10 00:00:00+00:00','2027-01-10 00:00:00+00:00','2027-01-09 01:03:51.708465+00:00');
SELECT setval('public.sqlqueue_jobs_id_seq', 9);
