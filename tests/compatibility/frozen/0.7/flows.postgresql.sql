-- flows.fill on 0.7 (382f8f35), postgresql 15.20
-- time: "2027-01-09T01:04:54+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.7',1799456688.5739186,1799456688.5739188),
('celery chosen, retry 0','0.7',1799456688.7392476,1799456688.739248),
('charge tried','0.7',1799456687.4245882,1799456687.424589),
('dramatiq retry 0','0.7',1799456689.144833,1799456689.1448333),
('price looked up','0.7',1799456687.042316,1799456687.0423162),
('quote 1','0.7',1799456689.272547,1799456689.2725472),
('quote 3','0.7',1799456689.5881479,1799456689.588148),
('quote fails','0.7',1799456689.4403791,1799456689.4403796);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,False,'2027-01-09 01:03:46.635011+00:00',NULL),
(2,'join: quotes',2,0,1,0,False,'2027-01-09 01:03:46.861905+00:00','2027-01-09 01:03:48.630190+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:39.633524+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:03:45.336230+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.336230+00:00','cancelled',NULL,'it was cancelled',NULL,'f7bd6ad1a2c889d82183fd965487a1d1',NULL,'2027-01-09 01:04:50.325452+00:00',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:03:46.865804+00:00','{"sqlqueue-child":"1"}',2,'2027-01-09 01:03:46.865804+00:00','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','7a5b5304894992713dd2ce0ca9281acd','host:814:7241c1','2027-01-09 01:03:48.520609+00:00','[{"attempt":1,"at":"2027-01-09T01:03:48.468629+00:00","worker":"host:814:7241c1","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:02:59+00:00','celery',0,0,1),
(2,'2027-01-09 01:02:59+00:00','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59+00:00','celery','celery_retry',0,0,1,'[[92,1]]','[[114,1]]'),
(2,'2027-01-09 00:58:59+00:00','default','dramatiq_retry',0,0,1,'[[67,1]]','[[116,1]]'),
(3,'2027-01-09 00:58:59+00:00','default','quote',2,1,0,'[[46,1],[62,1],[65,1]]','[[112,2],[113,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:03:45.242122+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.242122+00:00','2027-01-09 02:03:46.284614+00:00','wait:sleep','f09e65c4ae881411c1119e120e3ae2a9',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:03:45.245397+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.245397+00:00','2027-01-09 02:03:46.497053+00:00','wait:sleep','37a7df50efa9fb5a82be4a2d0103e76a',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:03:45.255216+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.255216+00:00','2127-01-10 01:03:46.591105+00:00','wait:join','a5366d7e866637b5cdb68c20f7ca41d8',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:03:45.260979+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.260979+00:00','2027-01-09 02:03:48.768562+00:00','wait:sleep','b2908e735ed2385735c9c31e49d91317',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:03:45.280483+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.280483+00:00','2027-01-09 02:03:47.019422+00:00','wait:signal','74ba9fd344885171da09590e19206a48',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:03:45.298342+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.298342+00:00','2027-01-09 01:04:50.370092+00:00','wait:signal','8bc9af5a0c3a7faea5d34c9579a99379',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:03:45.299398+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.299398+00:00','2027-01-09 02:03:47.284134+00:00','wait:signal','50ca6361093fd3cef406aaf4b2965dec',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:03:45.320372+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.320372+00:00','2027-01-09 02:03:47.405521+00:00','wait:sleep','4aad4c2de262cd3583617d1e4d35aa25',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:03:45.324753+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:45.324753+00:00','2027-01-09 02:04:50.250754+00:00','wait:sleep','a12d76c1cd30f697a46071586db81f98',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:04:48.759513+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen814@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"24273412-ee65-3da3-990f-f73ec740422d","priority":null,"origin":"gen814@host"},"attempt":1}}',0,1,6,'2027-01-09 01:03:45.806877+00:00',NULL,NULL,'2027-01-09 01:03:45.806877+00:00','2027-01-09 02:03:48.063245+00:00',NULL,'2c53d1cb39f8a8d301b283e36f6df53d','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:03:48.064087+00:00","worker":"host:814:7241c1","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"92a73045-5fd0-4eec-9838-ca95e5060a1d","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799456689170},"message_id":"92a73045-5fd0-4eec-9838-ca95e5060a1d","message_timestamp":1799456686816},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:03:45.832447+00:00',NULL,NULL,'2027-01-09 01:03:45.832447+00:00','2027-01-09 01:58:01.856375+00:00',NULL,'3497eb970630d3900e25464848da9435','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:03:48.192721+00:00","worker":"host:814:7241c1","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:03:46.675103+00:00','{"sqlqueue-child":"1"}',1,'2027-01-09 01:03:46.675103+00:00','2027-01-09 02:03:46.675103+00:00',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"0efe39d3-ae4b-41ea-8ec3-a06ab5032077","links":true,"awaited":true,"revoked_by":["revoked:/0efe39d3-ae4b-41ea-8ec3-a06ab5032077"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"adbf92b7-2093-4529-8044-71db30355626","reply_to":"24273412-ee65-3da3-990f-f73ec740422d"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"0efe39d3-ae4b-41ea-8ec3-a06ab5032077","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"0efe39d3-ae4b-41ea-8ec3-a06ab5032077","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen814@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"0efe39d3-ae4b-41ea-8ec3-a06ab5032077","reply_to":"24273412-ee65-3da3-990f-f73ec740422d"}}}',0,0,5,'2027-01-09 01:04:50.415753+00:00',NULL,NULL,'2027-01-09 01:04:50.415753+00:00','2027-01-09 01:04:50.415753+00:00',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"410a5004-e9c7-4ebf-8eeb-7030fda57e07","links":false,"awaited":false,"revoked_by":["revoked:/410a5004-e9c7-4ebf-8eeb-7030fda57e07"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"410a5004-e9c7-4ebf-8eeb-7030fda57e07","shadow":null,"eta":"2027-01-09T02:04:50.420075+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"410a5004-e9c7-4ebf-8eeb-7030fda57e07","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen814@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"410a5004-e9c7-4ebf-8eeb-7030fda57e07","reply_to":"24273412-ee65-3da3-990f-f73ec740422d"}}}',0,0,5,'2027-01-09 02:04:50.456202+00:00',NULL,NULL,'2027-01-09 01:04:50.456544+00:00','2027-01-09 02:04:50.456202+00:00',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"9e78755f-c755-441b-bca4-ab5b35a358cf","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"8140531d-b4f7-4da4-885d-58d7d90bc2ae","message_timestamp":1799456690458}},"message_id":"9e78755f-c755-441b-bca4-ab5b35a358cf","message_timestamp":1799456690458},"max_age":null}}',0,0,5,'2027-01-09 01:04:50.472406+00:00',NULL,NULL,'2027-01-09 01:04:50.472406+00:00','2027-01-09 01:04:50.472406+00:00',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"9b58dce9-fb67-431e-b216-f2c2ca2f3315","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"9b58dce9-fb67-431e-b216-f2c2ca2f3315","message_timestamp":1799456690475},"max_age":null}}',0,0,5,'2027-01-09 02:04:50.478902+00:00',NULL,NULL,'2027-01-09 01:04:50.478902+00:00','2027-01-09 02:04:50.478902+00:00',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (key,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:03:48.106650+00:00'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:04:50.405032+00:00','2027-02-08 01:04:50.405032+00:00'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:03:48.648955+00:00'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:03:48.321639+00:00'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:04:50.243948+00:00'),
('taken','taken','taken',NULL,8,'2027-01-09 01:03:45.439346+00:00','2027-02-08 01:03:45.439346+00:00'),
('woken','woken','sent','2',6,'2027-01-09 01:04:50.364068+00:00','2027-02-08 01:04:50.364068+00:00');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:03:46.032964+00:00',NULL,'2027-01-09 01:03:46.077651+00:00'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:46.075863+00:00','2027-01-09 02:03:46.075863+00:00',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:03:46.398954+00:00',NULL,'2027-01-09 01:03:46.494974+00:00'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:46.471188+00:00','2027-01-09 02:03:46.471188+00:00',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:03:46.586689+00:00',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:03:46.586689+00:00',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:03:46.586689+00:00',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:03:46.836129+00:00',NULL,'2027-01-09 01:03:48.765266+00:00'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:03:46.836129+00:00',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:03:46.836129+00:00',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:47.013258+00:00','2027-01-09 02:03:47.013258+00:00',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:47.196534+00:00','2027-01-09 02:03:47.196534+00:00',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:47.278233+00:00','2027-01-09 02:03:47.278233+00:00',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:03:47.368660+00:00','2027-01-09 02:03:47.368660+00:00','2027-01-09 01:03:47.395660+00:00'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:47.403169+00:00','2027-01-09 02:03:47.403169+00:00',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:03:47.449817+00:00','2027-01-09 01:04:47.449817+00:00','2027-01-09 01:04:50.248319+00:00'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:03:47.570081+00:00',NULL,'2027-01-09 01:03:47.593111+00:00'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:47.591422+00:00',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:48.767462+00:00','2027-01-09 02:03:48.767462+00:00',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:50.247657+00:00','2027-01-09 02:04:50.247657+00:00',NULL);
SELECT setval('public.sqlqueue_batch_changes_id_seq', 3);
SELECT setval('public.sqlqueue_batches_id_seq', 2);
SELECT setval('public.sqlqueue_history_id_seq', 2);
SELECT setval('public.sqlqueue_job_stats_id_seq', 3);
SELECT setval('public.sqlqueue_jobs_id_seq', 20);
SELECT setval('public.sqlqueue_steps_id_seq', 20);
