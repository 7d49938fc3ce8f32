-- flows.fill on 0.6 (bf342889), postgresql 15.20
-- time: "2027-01-09T01:04:37+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.6',1799456672.0605805,1799456672.060581),
('celery chosen, retry 0','0.6',1799456672.19643,1799456672.19643),
('charge tried','0.6',1799456670.601104,1799456670.601104),
('dramatiq retry 0','0.6',1799456672.4237378,1799456672.423738),
('price looked up','0.6',1799456670.5103245,1799456670.5103247),
('quote 1','0.6',1799456672.5451908,1799456672.545191),
('quote 3','0.6',1799456672.7960565,1799456672.7960565),
('quote fails','0.6',1799456672.664205,1799456672.6642053);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,False,'2027-01-09 01:03:29.734244+00:00',NULL),
(2,'join: quotes',2,0,1,0,False,'2027-01-09 01:03:30.176321+00:00','2027-01-09 01:03:31.854792+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:26.458071+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:03:29.207972+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.207972+00:00','cancelled',NULL,'it was cancelled',NULL,'b60ea358cf678c247b877344df227429',NULL,'2027-01-09 01:04:33.636893+00:00',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:03:30.178899+00:00','{"sqlqueue-child":"1"}',2,'2027-01-09 01:03:30.178899+00:00','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','0d98cc3844c5b0bae5b87401ceabd848','host:343:56db49','2027-01-09 01:03:31.716560+00:00','[{"attempt":1,"at":"2027-01-09T01:03:31.674540+00:00","worker":"host:343:56db49","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:59+00:00','celery',0,0,1),
(2,'2027-01-09 01:02:59+00:00','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59+00:00','celery','celery_retry',0,0,1,'[[83,1]]','[[113,1]]'),
(2,'2027-01-09 00:58:59+00:00','default','dramatiq_retry',0,0,1,'[[67,1]]','[[114,1]]'),
(3,'2027-01-09 00:58:59+00:00','default','quote',2,1,0,'[[46,1],[59,1],[64,1]]','[[111,1],[112,2]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:03:29.173667+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.173667+00:00','2027-01-09 02:03:29.535714+00:00','wait:sleep','f5656babb1c7ccf39f20fdda412e7d7c',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:03:29.175368+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.175368+00:00','2027-01-09 02:03:29.666366+00:00','wait:sleep','4109f46e2e7bc86fc1f48b995cc16d0a',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:03:29.180595+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.180595+00:00','2127-01-10 01:03:29.727622+00:00','wait:join','5e778cfe91cf4de4ff9aed66220e2539',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:03:29.181283+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.181283+00:00','2027-01-09 02:03:31.998425+00:00','wait:sleep','aa55af6f36396d5f213b8f4bae0a297f',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:03:29.188210+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.188210+00:00','2027-01-09 02:03:30.285219+00:00','wait:signal','b3b1c94674f363ba9ec2c02ee170a398',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:03:29.191959+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.191959+00:00','2027-01-09 01:04:33.693609+00:00','wait:signal','e6e2432e55ece7ef6fc7b5df636d0e29',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:03:29.192594+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.192594+00:00','2027-01-09 02:03:30.600738+00:00','wait:signal','431b4d87863d81405181546b524ed822',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:03:29.199976+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.199976+00:00','2027-01-09 02:03:30.804311+00:00','wait:sleep','2090eca9df458c62ebda9de91eb75bf9',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:03:29.200621+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:29.200621+00:00','2027-01-09 02:04:33.524734+00:00','wait:sleep','0f60cc3662d93b162bfaed94425b9fee',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:04:32.198569+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen343@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"f7d28e6e-0645-37af-b5a3-053bd9e7b3f2","priority":null,"origin":"gen343@host"},"attempt":1}}',0,1,6,'2027-01-09 01:03:29.435177+00:00',NULL,NULL,'2027-01-09 01:03:29.435177+00:00','2027-01-09 02:03:31.372004+00:00',NULL,'b388d618874450259769c7a85e424079','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:03:31.351219+00:00","worker":"host:343:56db49","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"a6453fb9-cd8c-4a12-a0f0-1e55c9a0cc49","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799456672452},"message_id":"a6453fb9-cd8c-4a12-a0f0-1e55c9a0cc49","message_timestamp":1799456670445},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:03:29.446692+00:00',NULL,NULL,'2027-01-09 01:03:29.446692+00:00','2027-01-09 01:47:57.444028+00:00',NULL,'eb68993174624d45d14ecedf4c8559e7','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:03:31.480611+00:00","worker":"host:343:56db49","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:03:29.915737+00:00','{"sqlqueue-child":"1"}',1,'2027-01-09 01:03:29.915737+00:00','2027-01-09 02:03:29.915737+00:00',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"dff61035-2aef-4b9d-8caa-0359f3a50e39","links":true,"awaited":true,"revoked_by":["revoked:/dff61035-2aef-4b9d-8caa-0359f3a50e39"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"ae6d6793-04f3-4293-b73e-2d30770fdfdd","reply_to":"f7d28e6e-0645-37af-b5a3-053bd9e7b3f2"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"dff61035-2aef-4b9d-8caa-0359f3a50e39","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"dff61035-2aef-4b9d-8caa-0359f3a50e39","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen343@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"dff61035-2aef-4b9d-8caa-0359f3a50e39","reply_to":"f7d28e6e-0645-37af-b5a3-053bd9e7b3f2"}}}',0,0,5,'2027-01-09 01:04:33.792331+00:00',NULL,NULL,'2027-01-09 01:04:33.792331+00:00','2027-01-09 01:04:33.792331+00:00',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"cb6b6d48-2b69-4ddd-9a3a-1adbe21c1a4f","links":false,"awaited":false,"revoked_by":["revoked:/cb6b6d48-2b69-4ddd-9a3a-1adbe21c1a4f"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"cb6b6d48-2b69-4ddd-9a3a-1adbe21c1a4f","shadow":null,"eta":"2027-01-09T02:04:33.804322+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"cb6b6d48-2b69-4ddd-9a3a-1adbe21c1a4f","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen343@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"cb6b6d48-2b69-4ddd-9a3a-1adbe21c1a4f","reply_to":"f7d28e6e-0645-37af-b5a3-053bd9e7b3f2"}}}',0,0,5,'2027-01-09 02:04:33.872253+00:00',NULL,NULL,'2027-01-09 01:04:33.872712+00:00','2027-01-09 02:04:33.872253+00:00',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"cd305483-56ce-478d-bb07-f2a0bd2f39d6","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"3b736710-35a8-4cc0-8d55-d5a6a20ea5bb","message_timestamp":1799456673888}},"message_id":"cd305483-56ce-478d-bb07-f2a0bd2f39d6","message_timestamp":1799456673888},"max_age":null}}',0,0,5,'2027-01-09 01:04:33.904681+00:00',NULL,NULL,'2027-01-09 01:04:33.904681+00:00','2027-01-09 01:04:33.904681+00:00',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"3d6a0765-76ec-4b71-be31-43c4b418c9d2","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"3d6a0765-76ec-4b71-be31-43c4b418c9d2","message_timestamp":1799456673905},"max_age":null}}',0,0,5,'2027-01-09 02:04:33.916571+00:00',NULL,NULL,'2027-01-09 01:04:33.916571+00:00','2027-01-09 02:04:33.916571+00:00',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (key,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:03:31.363851+00:00'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:04:33.760349+00:00','2027-02-08 01:04:33.760349+00:00'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:03:32.124630+00:00'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:03:31.646947+00:00'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:04:33.512620+00:00'),
('taken','taken','taken',NULL,8,'2027-01-09 01:03:29.277482+00:00','2027-02-08 01:03:29.277482+00:00'),
('woken','woken','sent','2',6,'2027-01-09 01:04:33.692282+00:00','2027-02-08 01:04:33.692282+00:00');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 01:03:29.509811+00:00',NULL,'2027-01-09 01:03:29.523958+00:00'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:29.528666+00:00','2027-01-09 02:03:29.528666+00:00',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[]}',NULL,NULL,'2027-01-09 01:03:29.600551+00:00',NULL,'2027-01-09 01:03:29.645501+00:00'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:29.665548+00:00','2027-01-09 02:03:29.665548+00:00',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 01:03:29.721332+00:00',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:03:29.721332+00:00',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:03:29.721332+00:00',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:03:30.152821+00:00',NULL,'2027-01-09 01:03:31.997629+00:00'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:03:30.152821+00:00',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:03:30.152821+00:00',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:30.283120+00:00','2027-01-09 02:03:30.283120+00:00',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:30.476019+00:00','2027-01-09 02:03:30.476019+00:00',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:30.593686+00:00','2027-01-09 02:03:30.593686+00:00',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:03:30.713400+00:00','2027-01-09 02:03:30.713400+00:00','2027-01-09 01:03:30.769199+00:00'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:30.796764+00:00','2027-01-09 02:03:30.796764+00:00',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:03:30.867895+00:00','2027-01-09 01:04:30.867895+00:00','2027-01-09 01:04:33.520453+00:00'),
(17,10,'step','begin','done','null',NULL,NULL,-47109,'2027-01-09 01:03:31.060035+00:00',NULL,'2027-01-09 01:03:31.081129+00:00'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:31.082281+00:00',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:31.993424+00:00','2027-01-09 02:03:31.993424+00:00',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:33.521816+00:00','2027-01-09 02:04:33.521816+00:00',NULL);
SELECT setval('public.sqlqueue_batch_changes_id_seq', 3);
SELECT setval('public.sqlqueue_batches_id_seq', 2);
SELECT setval('public.sqlqueue_history_id_seq', 2);
SELECT setval('public.sqlqueue_job_stats_id_seq', 3);
SELECT setval('public.sqlqueue_jobs_id_seq', 20);
SELECT setval('public.sqlqueue_steps_id_seq', 20);
