-- flows.fill on 0.7 (382f8f35), mariadb 10.11.19
-- time: "2027-01-09T01:03:54+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.7',1799456632.1979425,1799456632.1979427),
('celery chosen, retry 0','0.7',1799456632.236221,1799456632.2362216),
('charge tried','0.7',1799456631.8579528,1799456631.857953),
('dramatiq retry 0','0.7',1799456632.3102436,1799456632.3102438),
('price looked up','0.7',1799456631.7764115,1799456631.776412),
('quote 1','0.7',1799456632.343009,1799456632.343009),
('quote 3','0.7',1799456632.4337728,1799456632.4337728),
('quote fails','0.7',1799456632.3875284,1799456632.3875287);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:02:50.946466',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:02:50.986981','2027-01-09 01:02:51.444912');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:02:49.845397');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:02:50.569098','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.569098','cancelled',NULL,'it was cancelled',NULL,'38efc7f93f21caeacf76bbf3219a4c45',NULL,'2027-01-09 01:03:52.699569',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:02:50.988316','{"sqlqueue-child":"1"}',2,'2027-01-09 01:02:50.988316','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','bbf19f7606a8edd09425bed154ca9db1','host:31578:e1f10f','2027-01-09 01:02:51.402735','[{"attempt":1,"at":"2027-01-09T01:02:51.389818+00:00","worker":"host:31578:e1f10f","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:01:59','celery',0,0,1),
(2,'2027-01-09 01:01:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59','celery','celery_retry',0,0,1,'[[73,1]]','[[99,1]]'),
(2,'2027-01-09 00:58:59','default','dramatiq_retry',0,0,1,'[[50,1]]','[[101,1]]'),
(3,'2027-01-09 00:58:59','default','quote',2,1,0,'[[32,1],[38,1],[46,1]]','[[96,2],[97,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:02:50.559894','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.559894','2027-01-09 02:02:50.814782','wait:sleep','6b98c909f66e593cc94d1a2d2f7af2d6',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:02:50.561618','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.561618','2027-01-09 02:02:50.868189','wait:sleep','0ed501e0c6f54265eec5ea6a78e0a0b8',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:02:50.562008','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.562008','2127-01-10 01:02:50.885501','wait:join','485d5ccf04ef6862a1a0dbd44136ef76',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:02:50.562464','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.562464','2027-01-09 02:02:51.497825','wait:sleep','31fc4dd3fb1c457de32a2e82d639a67a',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:02:50.563651','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.563651','2027-01-09 02:02:51.012606','wait:signal','9b0c3499935d4feb9114a02164393952',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:02:50.564090','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.564090','2027-01-09 01:03:52.722833','wait:signal','8977ef315d0a8aa29378d85ef2184a9a',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:02:50.565387','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.565387','2027-01-09 02:02:51.089385','wait:signal','f252bc38d3a4ebf134a82d0535db9959',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:02:50.567738','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.567738','2027-01-09 02:02:51.152046','wait:sleep','b936d1b0f13f7ca4ba636ee485f781cf',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:02:50.568129','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:50.568129','2027-01-09 02:03:52.678131','wait:sleep','e004ca266c3c3916653fb30734bd7c91',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:03:52.241263+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen31578@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"631e9179-a8c6-3905-bab9-f25cb94eb78e","priority":null,"origin":"gen31578@host"},"attempt":1}}',0,1,6,'2027-01-09 01:02:50.699468',NULL,NULL,'2027-01-09 01:02:50.699468','2027-01-09 02:02:51.294648',NULL,'a7a373914f7f36fd5dc43f2edc2361c9','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:02:51.292732+00:00","worker":"host:31578:e1f10f","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"5d5984d5-68c7-42c7-9720-de89adb25ea2","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456632316},"message_id":"5d5984d5-68c7-42c7-9720-de89adb25ea2","message_timestamp":1799456631700},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:02:50.701315',NULL,NULL,'2027-01-09 01:02:50.701315','2027-01-09 01:56:46.072998',NULL,'bca8ff258d0c683f94a3db80b6388b52','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:02:51.324004+00:00","worker":"host:31578:e1f10f","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:02:50.949716','{"sqlqueue-child":"1"}',1,'2027-01-09 01:02:50.949716','2027-01-09 02:02:50.949716',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"005582f9-0386-45a0-b719-7a113b06cf16","links":true,"awaited":true,"revoked_by":["revoked:/005582f9-0386-45a0-b719-7a113b06cf16"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"166007bb-0114-4337-b3f7-d940bc78a4f3","reply_to":"631e9179-a8c6-3905-bab9-f25cb94eb78e"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"005582f9-0386-45a0-b719-7a113b06cf16","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"005582f9-0386-45a0-b719-7a113b06cf16","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen31578@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"005582f9-0386-45a0-b719-7a113b06cf16","reply_to":"631e9179-a8c6-3905-bab9-f25cb94eb78e"}}}',0,0,5,'2027-01-09 01:03:52.735147',NULL,NULL,'2027-01-09 01:03:52.735147','2027-01-09 01:03:52.735147',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"e3b929f2-677a-4dc1-ac16-a973523206ad","links":false,"awaited":false,"revoked_by":["revoked:/e3b929f2-677a-4dc1-ac16-a973523206ad"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"e3b929f2-677a-4dc1-ac16-a973523206ad","shadow":null,"eta":"2027-01-09T02:03:52.764084+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"e3b929f2-677a-4dc1-ac16-a973523206ad","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen31578@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"e3b929f2-677a-4dc1-ac16-a973523206ad","reply_to":"631e9179-a8c6-3905-bab9-f25cb94eb78e"}}}',0,0,5,'2027-01-09 02:03:52.765634',NULL,NULL,'2027-01-09 01:03:52.765921','2027-01-09 02:03:52.765634',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"651710a1-576f-4625-8ee2-072f3b6de73f","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"52f784d0-fa18-459c-aa12-9a28479f1472","message_timestamp":1799456632772}},"message_id":"651710a1-576f-4625-8ee2-072f3b6de73f","message_timestamp":1799456632772},"max_age":null}}',0,0,5,'2027-01-09 01:03:52.773114',NULL,NULL,'2027-01-09 01:03:52.773114','2027-01-09 01:03:52.773114',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"b5884b3c-7b4d-4b9a-8b1f-6d6ccd2d393e","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"b5884b3c-7b4d-4b9a-8b1f-6d6ccd2d393e","message_timestamp":1799456632773},"max_age":null}}',0,0,5,'2027-01-09 02:03:52.774354',NULL,NULL,'2027-01-09 01:03:52.774354','2027-01-09 02:03:52.774354',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:02:52.026763'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:03:52.733376','2027-02-08 01:03:52.733376'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:02:52.214728'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:02:52.105890'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:03:52.676267'),
('taken','taken','taken',NULL,8,'2027-01-09 01:02:50.597611','2027-02-08 01:02:50.597611'),
('woken','woken','sent','2',6,'2027-01-09 01:03:52.712288','2027-02-08 01:03:52.712288');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:02:50.772751',NULL,'2027-01-09 01:02:50.802629'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:50.800305','2027-01-09 02:02:50.800305',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:02:50.857273',NULL,'2027-01-09 01:02:50.861252'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:50.867461','2027-01-09 02:02:50.867461',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:02:50.884842',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:02:50.884842',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:02:50.884842',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:02:50.984864',NULL,'2027-01-09 01:02:51.495833'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:02:50.984864',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:02:50.984864',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:51.011923','2027-01-09 02:02:51.011923',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:51.044377','2027-01-09 02:02:51.044377',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:51.088678','2027-01-09 02:02:51.088678',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:02:51.130563','2027-01-09 02:02:51.130563','2027-01-09 01:02:51.144755'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:51.151469','2027-01-09 02:02:51.151469',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:02:51.166236','2027-01-09 01:03:51.166236','2027-01-09 01:03:52.677085'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:02:51.197156',NULL,'2027-01-09 01:02:51.201257'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:51.203426',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:51.494505','2027-01-09 02:02:51.494505',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:52.677517','2027-01-09 02:03:52.677517',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
