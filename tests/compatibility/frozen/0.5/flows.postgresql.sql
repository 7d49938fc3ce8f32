-- flows.fill on 0.5 (ec02a2e6), postgresql 15.20
-- time: "2027-01-09T01:04:26+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.5',1799456662.8177395,1799456662.8177397),
('celery chosen, retry 0','0.5',1799456662.883996,1799456662.8839962),
('charge tried','0.5',1799456662.216032,1799456662.2160323),
('dramatiq retry 0','0.5',1799456662.9844794,1799456662.9844797),
('price looked up','0.5',1799456662.1400232,1799456662.1400235),
('quote 1','0.5',1799456663.0280921,1799456663.0280924),
('quote 3','0.5',1799456663.1887906,1799456663.1887906),
('quote fails','0.5',1799456663.1075547,1799456663.107555);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,False,'2027-01-09 01:03:21.269921+00:00',NULL),
(2,'join: quotes',2,0,1,0,False,'2027-01-09 01:03:21.342523+00:00','2027-01-09 01:03:22.233543+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:17.535072+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:03:20.795976+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.795976+00:00','cancelled',NULL,'it was cancelled',NULL,'a1b9bf77a23f3eedce038155a775e271',NULL,'2027-01-09 01:04:23.571431+00:00',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:03:21.348061+00:00','{"sqlqueue-child":"1"}',2,'2027-01-09 01:03:21.348061+00:00','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','5ba78c6b2b5f54cd371beaa32947221b','host:32376:f038ed','2027-01-09 01:03:22.128208+00:00','[{"attempt":1,"at":"2027-01-09T01:03:22.113838+00:00","worker":"host:32376:f038ed","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:59+00:00','celery',0,0,1),
(2,'2027-01-09 01:02:59+00:00','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59+00:00','celery','celery_retry',0,0,1,'[[77,1]]','[[105,1]]'),
(2,'2027-01-09 00:58:59+00:00','default','dramatiq_retry',0,0,1,'[[51,1]]','[[106,1]]'),
(3,'2027-01-09 00:58:59+00:00','default','quote',2,1,0,'[[39,1],[49,1],[61,1]]','[[103,2],[104,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:03:20.753578+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.753578+00:00','2027-01-09 02:03:21.176954+00:00','wait:sleep','0bee354cc246cf8a1549c4eb51eb03b6',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:03:20.755544+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.755544+00:00','2027-01-09 02:03:21.241171+00:00','wait:sleep','d97b8176f9f45315888127a68ba4192c',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:03:20.769900+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.769900+00:00','2127-01-10 01:03:21.314832+00:00','wait:join','0f1edb2f8ae03c2e5ed896ffc9c6d37d',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:03:20.772313+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.772313+00:00','2027-01-09 02:03:22.352193+00:00','wait:sleep','9e0331aed0ed926346b151b1743644d1',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:03:20.780144+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.780144+00:00','2027-01-09 02:03:21.432830+00:00','wait:signal','cdedb20cd4cd99553ba31ec0a67931fd',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:03:20.781117+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.781117+00:00','2027-01-09 01:04:23.594447+00:00','wait:signal','ac70e94a20c9262fdbaef11776c1e2c9',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:03:20.781687+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.781687+00:00','2027-01-09 02:03:21.670298+00:00','wait:signal','178875b2c82803e13d6f5e5504207e7b',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:03:20.787989+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.787989+00:00','2027-01-09 02:03:21.777152+00:00','wait:sleep','90890b1123ef17970bdd32d029a17a39',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:03:20.788628+00:00','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:03:20.788628+00:00','2027-01-09 02:04:23.538127+00:00','wait:sleep','aae9f464f694336d52c82d10d0fedbd5',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:04:22.889276+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen32376@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"f269f5a9-43a8-3bbe-8028-111d89ff00e4","priority":null,"origin":"gen32376@host"},"attempt":1}}',0,1,6,'2027-01-09 01:03:20.965375+00:00',NULL,NULL,'2027-01-09 01:03:20.965375+00:00','2027-01-09 02:03:21.971994+00:00',NULL,'9e36361f848766d0cc436a0ee9c07ae3','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:03:21.965551+00:00","worker":"host:32376:f038ed","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"5d074222-879a-47a8-b77c-55b8cfb9015b","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799456662989},"message_id":"5d074222-879a-47a8-b77c-55b8cfb9015b","message_timestamp":1799456661978},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:03:20.984298+00:00',NULL,NULL,'2027-01-09 01:03:20.984298+00:00','2027-01-09 01:51:46.372067+00:00',NULL,'d323eb755c1f26f95bebc43cd5eb9ea6','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:03:21.996846+00:00","worker":"host:32376:f038ed","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:03:21.280224+00:00','{"sqlqueue-child":"1"}',1,'2027-01-09 01:03:21.280224+00:00','2027-01-09 02:03:21.280224+00:00',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"1983da6c-9679-42b1-afd7-564c96b68465","links":true,"awaited":true,"revoked_by":["revoked:/1983da6c-9679-42b1-afd7-564c96b68465"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"f23d7f64-0b41-493c-b03e-a44e3a90bf47","reply_to":"f269f5a9-43a8-3bbe-8028-111d89ff00e4"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"1983da6c-9679-42b1-afd7-564c96b68465","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"1983da6c-9679-42b1-afd7-564c96b68465","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen32376@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"1983da6c-9679-42b1-afd7-564c96b68465","reply_to":"f269f5a9-43a8-3bbe-8028-111d89ff00e4"}}}',0,0,5,'2027-01-09 01:04:23.631119+00:00',NULL,NULL,'2027-01-09 01:04:23.631119+00:00','2027-01-09 01:04:23.631119+00:00',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"9012add4-fdeb-4546-ad09-bbeb292134ef","links":false,"awaited":false,"revoked_by":["revoked:/9012add4-fdeb-4546-ad09-bbeb292134ef"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"9012add4-fdeb-4546-ad09-bbeb292134ef","shadow":null,"eta":"2027-01-09T02:04:23.632107+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"9012add4-fdeb-4546-ad09-bbeb292134ef","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen32376@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"9012add4-fdeb-4546-ad09-bbeb292134ef","reply_to":"f269f5a9-43a8-3bbe-8028-111d89ff00e4"}}}',0,0,5,'2027-01-09 02:04:23.643413+00:00',NULL,NULL,'2027-01-09 01:04:23.643755+00:00','2027-01-09 02:04:23.643413+00:00',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"3f390b0c-fde4-49e3-9514-66a8149258ad","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"d4a60cfb-1505-4647-a346-e2eac9584fe0","message_timestamp":1799456663651}},"message_id":"3f390b0c-fde4-49e3-9514-66a8149258ad","message_timestamp":1799456663651},"max_age":null}}',0,0,5,'2027-01-09 01:04:23.653670+00:00',NULL,NULL,'2027-01-09 01:04:23.653670+00:00','2027-01-09 01:04:23.653670+00:00',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"90967ea6-c0d3-4f7e-a927-52beb7028444","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"90967ea6-c0d3-4f7e-a927-52beb7028444","message_timestamp":1799456663656},"max_age":null}}',0,0,5,'2027-01-09 02:04:23.658055+00:00',NULL,NULL,'2027-01-09 01:04:23.658055+00:00','2027-01-09 02:04:23.658055+00:00',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (key,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:03:21.458403+00:00'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:04:23.614581+00:00','2027-02-08 01:04:23.614581+00:00'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:03:21.856052+00:00'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:03:21.683860+00:00'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:04:23.527542+00:00'),
('taken','taken','taken',NULL,8,'2027-01-09 01:03:20.840881+00:00','2027-02-08 01:03:20.840881+00:00'),
('woken','woken','sent','2',6,'2027-01-09 01:04:23.593086+00:00','2027-02-08 01:04:23.593086+00:00');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 01:03:21.140829+00:00',NULL,'2027-01-09 01:03:21.150670+00:00'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.166104+00:00','2027-01-09 02:03:21.166104+00:00',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"]}',NULL,NULL,'2027-01-09 01:03:21.225069+00:00',NULL,'2027-01-09 01:03:21.229217+00:00'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.240288+00:00','2027-01-09 02:03:21.240288+00:00',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 01:03:21.301610+00:00',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:03:21.301610+00:00',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:03:21.301610+00:00',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:03:21.370763+00:00',NULL,'2027-01-09 01:03:22.344023+00:00'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:03:21.370763+00:00',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:03:21.370763+00:00',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.431800+00:00','2027-01-09 02:03:21.431800+00:00',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.514813+00:00','2027-01-09 02:03:21.514813+00:00',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.669423+00:00','2027-01-09 02:03:21.669423+00:00',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:03:21.751750+00:00','2027-01-09 02:03:21.751750+00:00','2027-01-09 01:03:21.759671+00:00'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.776470+00:00','2027-01-09 02:03:21.776470+00:00',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.792954+00:00','2027-01-09 01:04:21.792954+00:00','2027-01-09 01:04:23.532672+00:00'),
(17,10,'step','begin','done','null',NULL,NULL,NULL,'2027-01-09 01:03:21.819516+00:00',NULL,'2027-01-09 01:03:21.833012+00:00'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:21.837204+00:00',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:22.348368+00:00','2027-01-09 02:03:22.348368+00:00',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:23.537216+00:00','2027-01-09 02:04:23.537216+00:00',NULL);
SELECT setval('public.sqlqueue_batch_changes_id_seq', 3);
SELECT setval('public.sqlqueue_batches_id_seq', 2);
SELECT setval('public.sqlqueue_history_id_seq', 2);
SELECT setval('public.sqlqueue_job_stats_id_seq', 3);
SELECT setval('public.sqlqueue_jobs_id_seq', 20);
SELECT setval('public.sqlqueue_steps_id_seq', 20);
