-- flows.fill on 1.0 (dbd01ecd), mariadb 10.11.19
-- time: "2027-01-09T01:03:59+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','1.0',1799456636.3337562,1799456636.3337562),
('celery chosen, retry 0','1.0',1799456636.362324,1799456636.362324),
('charge tried','1.0',1799456636.0922496,1799456636.0922499),
('dramatiq retry 0','1.0',1799456636.4371288,1799456636.4371288),
('price looked up','1.0',1799456636.0462728,1799456636.046273),
('quote 1','1.0',1799456636.4649956,1799456636.4649959),
('quote 3','1.0',1799456636.5261366,1799456636.5261369),
('quote fails','1.0',1799456636.4915056,1799456636.4915059);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:02:55.153036',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:02:55.190308','2027-01-09 01:02:55.536185');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:02:53.627196');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:02:54.928440','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.928440','cancelled',NULL,'it was cancelled',NULL,'dc6035b0fdd96426e7a48377bd6de806',NULL,'2027-01-09 01:03:56.752271',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:02:55.190704','{"sqlqueue-child":"1"}',2,'2027-01-09 01:02:55.190704','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','f6ca60206c3426ba6664c47f99bd8be8','host:31710:8b0b42','2027-01-09 01:02:55.502746','[{"attempt":1,"at":"2027-01-09T01:02:55.496194+00:00","worker":"host:31710:8b0b42","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:01:59','celery',0,0,1),
(2,'2027-01-09 01:01:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59','celery','celery_retry',0,0,1,'[[72,1]]','[[94,1]]'),
(2,'2027-01-09 00:58:59','default','dramatiq_retry',0,0,1,'[[47,1]]','[[97,1]]'),
(3,'2027-01-09 00:58:59','default','quote',2,1,0,'[[31,2],[45,1]]','[[92,1],[93,1],[94,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:02:54.917760','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.917760','2027-01-09 02:02:55.060306','wait:sleep','65938ad3eb03c47c59b9e3ba66b67b0e',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:02:54.924356','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.924356','2027-01-09 02:02:55.096459','wait:sleep','20e660693b8a1cd61d92098a70d7806d',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:02:54.924826','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.924826','2127-01-10 01:02:55.112583','wait:join','3d570db3f60652cc4a911de4d0d69ba3',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:02:54.925121','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.925121','2027-01-09 02:02:55.571225','wait:sleep','78b06cb6bf51659e03df890b1438b82e',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:02:54.926118','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.926118','2027-01-09 02:02:55.215955','wait:signal','594f6048da0584cd9562812994d965b5',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:02:54.926419','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.926419','2027-01-09 01:03:56.774098','wait:signal','9050d5b2951d4e65e4d601a3d0519b4a',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:02:54.926662','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.926662','2027-01-09 02:02:55.267276','wait:signal','40ea2a9075a23e5cd458e419ff6e2af7',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:02:54.927308','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.927308','2027-01-09 02:02:55.297309','wait:sleep','0000cfd7c4e993823bcbb0c52b4fb901',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:02:54.927592','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:54.927592','2027-01-09 02:03:56.724563','wait:sleep','26679ed76f4d36c735e7cdb458348b38',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:03:56.367284+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen31710@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"9fabf86e-e047-3cd1-8ced-fb0ac5f3effd","priority":null,"origin":"gen31710@host"},"attempt":1}}',0,1,6,'2027-01-09 01:02:55.002540',NULL,NULL,'2027-01-09 01:02:55.002540','2027-01-09 02:02:55.420508',NULL,'967cb1774f72b9bd837d987caaef984e','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:02:55.418740+00:00","worker":"host:31710:8b0b42","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"5622e3a9-d48b-41f1-8aa2-f7ffb4a671e7","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456636441},"message_id":"5622e3a9-d48b-41f1-8aa2-f7ffb4a671e7","message_timestamp":1799456636003},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:02:55.004012',NULL,NULL,'2027-01-09 01:02:55.004012','2027-01-09 01:55:10.435242',NULL,'d5806b1b3137105518b37b95e265788d','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:02:55.448629+00:00","worker":"host:31710:8b0b42","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:02:55.154171','{"sqlqueue-child":"1"}',1,'2027-01-09 01:02:55.154171','2027-01-09 02:02:55.154171',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"eb0919f1-cd87-4018-aa2a-f6dacdab4a96","links":true,"awaited":true,"revoked_by":["revoked:/eb0919f1-cd87-4018-aa2a-f6dacdab4a96"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"f0bfc301-7f63-493c-9e8a-b90ae72e1eb7","reply_to":"9fabf86e-e047-3cd1-8ced-fb0ac5f3effd"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"eb0919f1-cd87-4018-aa2a-f6dacdab4a96","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"eb0919f1-cd87-4018-aa2a-f6dacdab4a96","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen31710@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"eb0919f1-cd87-4018-aa2a-f6dacdab4a96","reply_to":"9fabf86e-e047-3cd1-8ced-fb0ac5f3effd"}}}',0,0,5,'2027-01-09 01:03:56.781234',NULL,NULL,'2027-01-09 01:03:56.781234','2027-01-09 01:03:56.781234',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"d8700e28-fb19-4dc2-ad2a-474b3c8e0a2a","links":false,"awaited":false,"revoked_by":["revoked:/d8700e28-fb19-4dc2-ad2a-474b3c8e0a2a"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"d8700e28-fb19-4dc2-ad2a-474b3c8e0a2a","shadow":null,"eta":"2027-01-09T02:03:56.781899+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"d8700e28-fb19-4dc2-ad2a-474b3c8e0a2a","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen31710@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"d8700e28-fb19-4dc2-ad2a-474b3c8e0a2a","reply_to":"9fabf86e-e047-3cd1-8ced-fb0ac5f3effd"}}}',0,0,5,'2027-01-09 02:03:56.783138',NULL,NULL,'2027-01-09 01:03:56.783398','2027-01-09 02:03:56.783138',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"d3b3a421-d287-4fd7-baca-27980ee6458e","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"f85429a2-e2e9-4d74-9abf-c170572e8d74","message_timestamp":1799456636788}},"message_id":"d3b3a421-d287-4fd7-baca-27980ee6458e","message_timestamp":1799456636788},"max_age":null}}',0,0,5,'2027-01-09 01:03:56.788656',NULL,NULL,'2027-01-09 01:03:56.788656','2027-01-09 01:03:56.788656',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"82cfb2a3-a589-4a95-9a8d-a9449162c637","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"82cfb2a3-a589-4a95-9a8d-a9449162c637","message_timestamp":1799456636789},"max_age":null}}',0,0,5,'2027-01-09 02:03:56.789622',NULL,NULL,'2027-01-09 01:03:56.789622','2027-01-09 02:03:56.789622',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:02:56.232867'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:03:56.776861','2027-02-08 01:03:56.776861'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:02:56.349321'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:02:56.278129'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:03:56.718703'),
('taken','taken','taken',NULL,8,'2027-01-09 01:02:54.948871','2027-02-08 01:02:54.948871'),
('woken','woken','sent','2',6,'2027-01-09 01:03:56.764743','2027-02-08 01:03:56.764743');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:02:55.042839',NULL,'2027-01-09 01:02:55.054688'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.052885','2027-01-09 02:02:55.052885',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:02:55.089004',NULL,'2027-01-09 01:02:55.095756'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.093243','2027-01-09 02:02:55.093243',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:02:55.111879',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:02:55.111879',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:02:55.111879',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:02:55.188223',NULL,'2027-01-09 01:02:55.567855'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:02:55.188223',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:02:55.188223',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.215438','2027-01-09 02:02:55.215438',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.244649','2027-01-09 02:02:55.244649',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.266741','2027-01-09 02:02:55.266741',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:02:55.288155','2027-01-09 02:02:55.288155','2027-01-09 01:02:55.296626'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.296765','2027-01-09 02:02:55.296765',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.309752','2027-01-09 01:03:55.309752','2027-01-09 01:03:56.723891'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:02:55.333126',NULL,'2027-01-09 01:02:55.339093'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.339302',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:55.568734','2027-01-09 02:02:55.568734',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:56.723875','2027-01-09 02:03:56.723875',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
