-- flows.fill on 1.0 (dbd01ecd), sqlite 3.54.1
-- time: "2027-01-09T01:02:59+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','1.0',1799456577.781223,1799456577.781223),
('celery chosen, retry 0','1.0',1799456577.8240747,1799456577.824075),
('charge tried','1.0',1799456577.461537,1799456577.4615371),
('dramatiq retry 0','1.0',1799456577.9393694,1799456577.9393694),
('price looked up','1.0',1799456577.4200537,1799456577.420054),
('quote 1','1.0',1799456577.9642024,1799456577.9642024),
('quote 3','1.0',1799456578.0304964,1799456578.0304966),
('quote fails','1.0',1799456577.9930832,1799456577.9930835);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:01:56.534000',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:01:56.588000','2027-01-09 01:01:57.048000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:01:55.000');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:01:56.306000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.306000','cancelled',NULL,'it was cancelled',NULL,'702ce33fcdf707e028dc7d495ae3b502',NULL,'2027-01-09 01:02:58.247000',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:01:56.588000','{"sqlqueue-child":"1"}',2,'2027-01-09 01:01:56.588000','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','8f708ecdd87023ec28f6ca8ce096f788','host:29367:48ecb5','2027-01-09 01:01:57.010000','[{"attempt":1,"at":"2027-01-09T01:01:56.997000+00:00","worker":"host:29367:48ecb5","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:00:59.000000','celery',0,0,1),
(2,'2027-01-09 01:00:59.000000','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59.000000','celery','celery_retry',0,0,1,'[[76,1]]','[[97,1]]'),
(2,'2027-01-09 00:58:59.000000','default','dramatiq_retry',0,0,1,'[[51,1]]','[[100,1]]'),
(3,'2027-01-09 00:58:59.000000','default','quote',2,1,0,'[[43,1],[45,1],[49,1]]','[[96,1],[97,2]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:01:56.291000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.291000','2027-01-09 02:01:56.437000','wait:sleep','1f2d668fa6eec727d169b3a10c8e9b8a',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:01:56.295000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.295000','2027-01-09 02:01:56.472000','wait:sleep','122fe7bd7b4b7d2a46a961730d32842f',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:01:56.296000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.296000','2127-01-10 01:01:56.486000','wait:join','a5030e027f89354b74ab303a2c9a7761',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:01:56.296000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.296000','2027-01-09 02:01:57.078000','wait:sleep','d25545aa95c97fb08f467a25ea59857b',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:01:56.298000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.298000','2027-01-09 02:01:56.615000','wait:signal','5d1d2307fb31c2b22d94e24fa32d59ca',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:01:56.298000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.298000','2027-01-09 01:02:58.256000','wait:signal','2340782df9928ed18213c2aac050e495',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:01:56.298000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.298000','2027-01-09 02:01:56.704000','wait:signal','ea742e7776993c5d0bfc88ae864b22b8',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:01:56.301000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.301000','2027-01-09 02:01:56.741000','wait:sleep','9960d10996ce73e5ca0027839ad811ca',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:01:56.301000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:56.301000','2027-01-09 02:02:58.216000','wait:sleep','883ebabcd7f342373fd73e486aeb5297',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:02:57.827012+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen29367@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"859fac19-7153-3856-bd38-5f7df3e34a1b","priority":null,"origin":"gen29367@host"},"attempt":1}}',0,1,6,'2027-01-09 01:01:56.373000',NULL,NULL,'2027-01-09 01:01:56.373000','2027-01-09 02:01:56.903000',NULL,'dea4794c818903358dbe3a56047f4441','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:01:56.900000+00:00","worker":"host:29367:48ecb5","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"f8467c66-5a8f-4196-bbfd-426fc3e0f1d3","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799456577943},"message_id":"f8467c66-5a8f-4196-bbfd-426fc3e0f1d3","message_timestamp":1799456577375},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:01:56.376000',NULL,NULL,'2027-01-09 01:01:56.376000','2027-01-09 01:57:59.079000',NULL,'697b265af134d54a6ac48fa84b619658','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:01:56.952000+00:00","worker":"host:29367:48ecb5","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:01:56.535000','{"sqlqueue-child":"1"}',1,'2027-01-09 01:01:56.535000','2027-01-09 02:01:56.535000',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"2cdf86bf-1fdc-4f60-870b-651accacae43","links":true,"awaited":true,"revoked_by":["revoked:/2cdf86bf-1fdc-4f60-870b-651accacae43"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"fe041064-e93e-40ef-be5f-9a6861fd7fee","reply_to":"859fac19-7153-3856-bd38-5f7df3e34a1b"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"2cdf86bf-1fdc-4f60-870b-651accacae43","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"2cdf86bf-1fdc-4f60-870b-651accacae43","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen29367@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"2cdf86bf-1fdc-4f60-870b-651accacae43","reply_to":"859fac19-7153-3856-bd38-5f7df3e34a1b"}}}',0,0,5,'2027-01-09 01:02:58.267000',NULL,NULL,'2027-01-09 01:02:58.267000','2027-01-09 01:02:58.267000',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"78b3cf58-0fbd-4dbd-b36c-fc8207d7ca4c","links":false,"awaited":false,"revoked_by":["revoked:/78b3cf58-0fbd-4dbd-b36c-fc8207d7ca4c"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"78b3cf58-0fbd-4dbd-b36c-fc8207d7ca4c","shadow":null,"eta":"2027-01-09T02:02:58.270448+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"78b3cf58-0fbd-4dbd-b36c-fc8207d7ca4c","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen29367@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"78b3cf58-0fbd-4dbd-b36c-fc8207d7ca4c","reply_to":"859fac19-7153-3856-bd38-5f7df3e34a1b"}}}',0,0,5,'2027-01-09 02:02:58.275000',NULL,NULL,'2027-01-09 01:02:58.275000','2027-01-09 02:02:58.275000',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"c6e95484-ecb7-460f-92b4-d57e43e9fede","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"57c5f117-67e1-4339-8f61-3fb5d45ced4c","message_timestamp":1799456578280}},"message_id":"c6e95484-ecb7-460f-92b4-d57e43e9fede","message_timestamp":1799456578280},"max_age":null}}',0,0,5,'2027-01-09 01:02:58.281000',NULL,NULL,'2027-01-09 01:02:58.281000','2027-01-09 01:02:58.281000',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"75346160-ae45-41ed-9571-8845cbf0a260","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"75346160-ae45-41ed-9571-8845cbf0a260","message_timestamp":1799456578287},"max_age":null}}',0,0,5,'2027-01-09 02:02:58.288000',NULL,NULL,'2027-01-09 01:02:58.288000','2027-01-09 02:02:58.288000',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:01:57.630000'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:02:58.259000','2027-02-08 01:02:58.259000'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:01:57.792000'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:01:57.710000'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:02:58.213000'),
('taken','taken','taken',NULL,8,'2027-01-09 01:01:56.326000','2027-02-08 01:01:56.326000'),
('woken','woken','sent','2',6,'2027-01-09 01:02:58.253000','2027-02-08 01:02:58.253000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:01:56.419053',NULL,'2027-01-09 01:01:56.432000'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.433326','2027-01-09 02:01:56.433326',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:01:56.461013',NULL,'2027-01-09 01:01:56.470000'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.471196','2027-01-09 02:01:56.471196',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:01:56.485010',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:01:56.485010',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:01:56.485010',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:01:56.586010',NULL,'2027-01-09 01:01:57.071000'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:01:56.586010',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:01:56.586010',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.614009','2027-01-09 02:01:56.614009',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.665014','2027-01-09 02:01:56.665014',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.703013','2027-01-09 02:01:56.703013',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:01:56.732014','2027-01-09 02:01:56.732014','2027-01-09 01:01:56.737000'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.740687','2027-01-09 02:01:56.740687',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.757013','2027-01-09 01:02:56.757013','2027-01-09 01:02:58.213000'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:01:56.780011',NULL,'2027-01-09 01:01:56.783000'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:56.788089',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:57.076873','2027-01-09 02:01:57.076873',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:58.215179','2027-01-09 02:02:58.215179',NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',20);
