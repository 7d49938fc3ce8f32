-- flows.fill on 1.0 (dbd01ecd), mysql 9.7.4
-- time: "2027-01-09T01:06:09+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','1.0',1799456766.5001318,1799456766.500132),
('celery chosen, retry 0','1.0',1799456766.5473728,1799456766.547373),
('charge tried','1.0',1799456766.146442,1799456766.1464422),
('dramatiq retry 0','1.0',1799456766.640397,1799456766.640397),
('price looked up','1.0',1799456766.105401,1799456766.1054013),
('quote 1','1.0',1799456766.6815722,1799456766.6815724),
('quote 3','1.0',1799456766.8521264,1799456766.8521268),
('quote fails','1.0',1799456766.7510576,1799456766.7510579);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:05:05.205570',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:05:05.247135','2027-01-09 01:05:05.897220');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:05:03.355505');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:05:04.978427','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.978427','cancelled',NULL,'it was cancelled',NULL,'c469961da9a3abb1f2624069a808f65e',NULL,'2027-01-09 01:06:07.363743',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:05:05.247539','{"sqlqueue-child":"1"}',2,'2027-01-09 01:05:05.247539','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','23fccddd69f32cf32b22ae6450917f88','host:2357:963627','2027-01-09 01:05:05.773862','[{"attempt":1,"at":"2027-01-09T01:05:05.756206+00:00","worker":"host:2357:963627","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:59','celery',0,0,1),
(2,'2027-01-09 01:04:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:03:59','celery','celery_retry',0,0,1,'[[74,1]]','[[98,1]]'),
(2,'2027-01-09 01:03:59','default','dramatiq_retry',0,0,1,'[[52,1]]','[[100,1]]'),
(3,'2027-01-09 01:03:59','default','quote',2,1,0,'[[36,1],[37,1],[51,1]]','[[98,2],[100,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:05:04.971687','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.971687','2027-01-09 02:05:05.126861','wait:sleep','dfaa3b10e91575800337df0daab5f470',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:05:04.973213','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.973213','2027-01-09 02:05:05.160096','wait:sleep','52ca9e1ef46db95d18747aa42f33b234',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:05:04.973798','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.973798','2127-01-10 01:05:05.175866','wait:join','7bd9d9dfdad7dae268b4380d09c025c2',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:05:04.974265','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.974265','2027-01-09 02:05:05.983651','wait:sleep','381ebe5c2fa52f0b0d63df4afc75eced',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:05:04.975422','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.975422','2027-01-09 02:05:05.275772','wait:signal','4e07de7afa0c0c0e15d728a661a39936',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:05:04.975808','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.975808','2027-01-09 01:06:07.403013','wait:signal','db6cac645054e969fcd6fd10a84bb08f',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:05:04.976157','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.976157','2027-01-09 02:05:05.363721','wait:signal','eb9554cf3070172dacebf3a5848d3e8d',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:05:04.977213','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.977213','2027-01-09 02:05:05.425583','wait:sleep','3d64351daa673a1ec26ecea07a336e65',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:05:04.977532','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:05:04.977532','2027-01-09 02:06:07.317298','wait:sleep','cc48ab06e370ba6b68f2cea1388fe074',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:06:06.549567+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen2357@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"1e117b15-1097-3af8-8e89-6c337607d562","priority":null,"origin":"gen2357@host"},"attempt":1}}',0,1,6,'2027-01-09 01:05:05.055389',NULL,NULL,'2027-01-09 01:05:05.055389','2027-01-09 02:05:05.610128',NULL,'3c0e4a9fe45406c8fc0443bb4c2bd5ee','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:05:05.608231+00:00","worker":"host:2357:963627","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"a957e20a-a6dd-4f6b-b3b2-457a5b8f2cfe","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456766648},"message_id":"a957e20a-a6dd-4f6b-b3b2-457a5b8f2cfe","message_timestamp":1799456766056},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:05:05.057147',NULL,NULL,'2027-01-09 01:05:05.057147','2027-01-09 01:49:21.921281',NULL,'36d80fe415a0f0ef86e297334a70a029','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:05:05.652599+00:00","worker":"host:2357:963627","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:05:05.206779','{"sqlqueue-child":"1"}',1,'2027-01-09 01:05:05.206779','2027-01-09 02:05:05.206779',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"285431b7-1609-4787-a973-435600041396","links":true,"awaited":true,"revoked_by":["revoked:/285431b7-1609-4787-a973-435600041396"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"2e51c392-d167-424e-a277-df6205a0c0b5","reply_to":"1e117b15-1097-3af8-8e89-6c337607d562"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"285431b7-1609-4787-a973-435600041396","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"285431b7-1609-4787-a973-435600041396","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen2357@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"285431b7-1609-4787-a973-435600041396","reply_to":"1e117b15-1097-3af8-8e89-6c337607d562"}}}',0,0,5,'2027-01-09 01:06:07.421022',NULL,NULL,'2027-01-09 01:06:07.421022','2027-01-09 01:06:07.421022',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"dd4cf1eb-8436-482b-83a5-5786c1d6608c","links":false,"awaited":false,"revoked_by":["revoked:/dd4cf1eb-8436-482b-83a5-5786c1d6608c"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"dd4cf1eb-8436-482b-83a5-5786c1d6608c","shadow":null,"eta":"2027-01-09T02:06:07.428903+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"dd4cf1eb-8436-482b-83a5-5786c1d6608c","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen2357@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"dd4cf1eb-8436-482b-83a5-5786c1d6608c","reply_to":"1e117b15-1097-3af8-8e89-6c337607d562"}}}',0,0,5,'2027-01-09 02:06:07.432933',NULL,NULL,'2027-01-09 01:06:07.433265','2027-01-09 02:06:07.432933',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"f1b4eb7d-1418-4c27-9296-38f13c403490","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"5286f206-a9e2-44ec-b551-d139a224da6d","message_timestamp":1799456767439}},"message_id":"f1b4eb7d-1418-4c27-9296-38f13c403490","message_timestamp":1799456767439},"max_age":null}}',0,0,5,'2027-01-09 01:06:07.440251',NULL,NULL,'2027-01-09 01:06:07.440251','2027-01-09 01:06:07.440251',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"3300cbbc-db4c-480a-ae40-985506f540e3","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"3300cbbc-db4c-480a-ae40-985506f540e3","message_timestamp":1799456767448},"max_age":null}}',0,0,5,'2027-01-09 02:06:07.449218',NULL,NULL,'2027-01-09 01:06:07.449218','2027-01-09 02:06:07.449218',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:05:06.295361'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:06:07.418571','2027-02-08 01:06:07.418571'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:05:06.524223'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:05:06.378493'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:06:07.310845'),
('taken','taken','taken',NULL,8,'2027-01-09 01:05:04.999064','2027-02-08 01:05:04.999064'),
('woken','woken','sent','2',6,'2027-01-09 01:06:07.384071','2027-02-08 01:06:07.384071');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,`member`,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:05:05.104635',NULL,'2027-01-09 01:05:05.117015'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.117355','2027-01-09 02:05:05.117355',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:05:05.145919',NULL,'2027-01-09 01:05:05.152980'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.159549','2027-01-09 02:05:05.159549',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:05:05.175296',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:05:05.175296',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:05:05.175296',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:05:05.244767',NULL,'2027-01-09 01:05:05.977422'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:05:05.244767',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:05:05.244767',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.275213','2027-01-09 02:05:05.275213',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.331486','2027-01-09 02:05:05.331486',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.363200','2027-01-09 02:05:05.363200',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:05:05.412881','2027-01-09 02:05:05.412881','2027-01-09 01:05:05.424615'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.424946','2027-01-09 02:05:05.424946',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.448093','2027-01-09 01:06:05.448093','2027-01-09 01:06:07.315720'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:05:05.495679',NULL,'2027-01-09 01:05:05.506714'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.503196',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:05.972131','2027-01-09 02:05:05.972131',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:06:07.316274','2027-01-09 02:06:07.316274',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
