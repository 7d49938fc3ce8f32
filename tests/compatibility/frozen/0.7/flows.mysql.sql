-- flows.fill on 0.7 (382f8f35), mysql 9.7.4
-- time: "2027-01-09T01:06:02+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.7',1799456758.5123122,1799456758.5123122),
('celery chosen, retry 0','0.7',1799456758.62443,1799456758.62443),
('charge tried','0.7',1799456757.6061952,1799456757.6061954),
('dramatiq retry 0','0.7',1799456758.8085742,1799456758.8085744),
('price looked up','0.7',1799456757.472382,1799456757.4723823),
('quote 1','0.7',1799456758.8783844,1799456758.8783844),
('quote 3','0.7',1799456759.0963051,1799456759.0963054),
('quote fails','0.7',1799456758.9769585,1799456758.9769588);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:04:56.755499',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:04:56.879468','2027-01-09 01:04:58.132237');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:53.629583');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:04:56.137449','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.137449','cancelled',NULL,'it was cancelled',NULL,'bc935c8d0b20170be24a2927b7a45161',NULL,'2027-01-09 01:05:59.666873',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:04:56.885331','{"sqlqueue-child":"1"}',2,'2027-01-09 01:04:56.885331','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','881e3517cbfaf7a85709d9094da10052','host:2199:832c65','2027-01-09 01:04:58.013550','[{"attempt":1,"at":"2027-01-09T01:04:57.993514+00:00","worker":"host:2199:832c65","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:59','celery',0,0,1),
(2,'2027-01-09 01:03:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:03:59','celery','celery_retry',0,0,1,'[[80,1]]','[[109,1]]'),
(2,'2027-01-09 01:03:59','default','dramatiq_retry',0,0,1,'[[60,1]]','[[111,1]]'),
(3,'2027-01-09 01:03:59','default','quote',2,1,0,'[[32,1],[48,1],[49,1]]','[[107,2],[109,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:04:56.091085','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.091085','2027-01-09 02:04:56.522576','wait:sleep','814535c86205d2adbd42468d65a7c1e8',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:04:56.101205','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.101205','2027-01-09 02:04:56.626861','wait:sleep','6b6400bdedbf662f811946055b00760f',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:04:56.111910','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.111910','2127-01-10 01:04:56.659638','wait:join','5a3b2507c9fd44fb90f001ac4869c301',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:04:56.112463','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.112463','2027-01-09 02:04:58.242171','wait:sleep','1fb4d9e18bd7cd4337ab661a3eb70f00',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:04:56.119284','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.119284','2027-01-09 02:04:56.984335','wait:signal','66aafae2437c00bd5828febb43c132f9',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:04:56.119928','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.119928','2027-01-09 01:05:59.707106','wait:signal','12e97d4fdf3d032b34edd0e01f46b1c2',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:04:56.120265','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.120265','2027-01-09 02:04:57.242195','wait:signal','7e31b5bc99645d74210a6e6bdbd177b1',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:04:56.121807','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.121807','2027-01-09 02:04:57.362739','wait:sleep','86fc08ca79edca140e525d1bac40d75e',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:04:56.135675','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:56.135675','2027-01-09 02:05:59.604209','wait:sleep','7d592ccfa912eefce1221255b5a63f35',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:05:58.643823+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen2199@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"99ae9821-350c-371e-a797-41cf74d352f5","priority":null,"origin":"gen2199@host"},"attempt":1}}',0,1,6,'2027-01-09 01:04:56.337434',NULL,NULL,'2027-01-09 01:04:56.337434','2027-01-09 02:04:57.753504',NULL,'01130f9c024732595ad6a9dab2c81690','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:04:57.745492+00:00","worker":"host:2199:832c65","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"9c7f1033-e2ec-41b4-8fc1-6b7097bc363f","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456758824},"message_id":"9c7f1033-e2ec-41b4-8fc1-6b7097bc363f","message_timestamp":1799456757352},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:04:56.352965',NULL,NULL,'2027-01-09 01:04:56.352965','2027-01-09 01:53:45.160862',NULL,'93f579ef27160a3989b5257dbf821c7f','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:04:57.839676+00:00","worker":"host:2199:832c65","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:04:56.775679','{"sqlqueue-child":"1"}',1,'2027-01-09 01:04:56.775679','2027-01-09 02:04:56.775679',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"2a9a9c4b-ae94-4725-9b0c-22040733f2b7","links":true,"awaited":true,"revoked_by":["revoked:/2a9a9c4b-ae94-4725-9b0c-22040733f2b7"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"8693e352-a8f0-45ab-b901-cef862ba04e3","reply_to":"99ae9821-350c-371e-a797-41cf74d352f5"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"2a9a9c4b-ae94-4725-9b0c-22040733f2b7","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"2a9a9c4b-ae94-4725-9b0c-22040733f2b7","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen2199@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"2a9a9c4b-ae94-4725-9b0c-22040733f2b7","reply_to":"99ae9821-350c-371e-a797-41cf74d352f5"}}}',0,0,5,'2027-01-09 01:05:59.741578',NULL,NULL,'2027-01-09 01:05:59.741578','2027-01-09 01:05:59.741578',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"575af93c-e978-4306-9727-ec8d1ab6750c","links":false,"awaited":false,"revoked_by":["revoked:/575af93c-e978-4306-9727-ec8d1ab6750c"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"575af93c-e978-4306-9727-ec8d1ab6750c","shadow":null,"eta":"2027-01-09T02:05:59.745743+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"575af93c-e978-4306-9727-ec8d1ab6750c","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen2199@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"575af93c-e978-4306-9727-ec8d1ab6750c","reply_to":"99ae9821-350c-371e-a797-41cf74d352f5"}}}',0,0,5,'2027-01-09 02:05:59.764783',NULL,NULL,'2027-01-09 01:05:59.765129','2027-01-09 02:05:59.764783',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"cc9b2650-69f9-4b77-8ea2-6a2da0b2ed30","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"6deffe20-600b-4b5b-9200-b1aa1c0193fe","message_timestamp":1799456759767}},"message_id":"cc9b2650-69f9-4b77-8ea2-6a2da0b2ed30","message_timestamp":1799456759767},"max_age":null}}',0,0,5,'2027-01-09 01:05:59.767920',NULL,NULL,'2027-01-09 01:05:59.767920','2027-01-09 01:05:59.767920',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"60ba8a30-aa67-46b5-b760-daa171608cf7","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"60ba8a30-aa67-46b5-b760-daa171608cf7","message_timestamp":1799456759768},"max_age":null}}',0,0,5,'2027-01-09 02:05:59.769125',NULL,NULL,'2027-01-09 01:05:59.769125','2027-01-09 02:05:59.769125',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:04:58.048510'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:05:59.726357','2027-02-08 01:05:59.726357'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:04:58.557416'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:04:58.283047'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:05:59.589662'),
('taken','taken','taken',NULL,8,'2027-01-09 01:04:56.215309','2027-02-08 01:04:56.215309'),
('woken','woken','sent','2',6,'2027-01-09 01:05:59.689834','2027-02-08 01:05:59.689834');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,`member`,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:04:56.469257',NULL,'2027-01-09 01:04:56.495655'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:56.507314','2027-01-09 02:04:56.507314',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:04:56.605405',NULL,'2027-01-09 01:04:56.626005'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:56.626130','2027-01-09 02:04:56.626130',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:04:56.655835',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:04:56.655835',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:04:56.655835',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:04:56.876846',NULL,'2027-01-09 01:04:58.241310'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:04:56.876846',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:04:56.876846',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:56.979669','2027-01-09 02:04:56.979669',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:57.155711','2027-01-09 02:04:57.155711',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:57.241427','2027-01-09 02:04:57.241427',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:04:57.319671','2027-01-09 02:04:57.319671','2027-01-09 01:04:57.354013'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:57.360593','2027-01-09 02:04:57.360593',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:04:57.416766','2027-01-09 01:05:57.416766','2027-01-09 01:05:59.590094'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:04:57.509552',NULL,'2027-01-09 01:04:57.530310'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:57.532739',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:58.238929','2027-01-09 02:04:58.238929',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:59.603145','2027-01-09 02:05:59.603145',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
