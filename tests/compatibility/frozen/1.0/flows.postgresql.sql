-- flows.fill on 1.0 (dbd01ecd), postgresql 15.20
-- time: "2027-01-09T01:05:04+00:00"
-- tables: "0.5/tables.postgresql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','1.0',1799456701.5693526,1799456701.5693529),
('celery chosen, retry 0','1.0',1799456701.6561375,1799456701.6561377),
('charge tried','1.0',1799456700.920271,1799456700.9202712),
('dramatiq retry 0','1.0',1799456701.7957003,1799456701.7957006),
('price looked up','1.0',1799456700.6927428,1799456700.692743),
('quote 1','1.0',1799456701.8361871,1799456701.8361874),
('quote 3','1.0',1799456701.9973052,1799456701.9973052),
('quote fails','1.0',1799456701.8978279,1799456701.897828);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,False,'2027-01-09 01:04:00.063897+00:00',NULL),
(2,'join: quotes',2,0,1,0,False,'2027-01-09 01:04:00.206214+00:00','2027-01-09 01:04:01.021645+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:03:56.280892+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:03:59.237576+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.237576+00:00','cancelled',NULL,'it was cancelled',NULL,'0a59d76bc9b6dfefd853a4240b89c61b',NULL,'2027-01-09 01:05:02.338374+00:00',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:04:00.207569+00:00','{"sqlqueue-child":"1"}',2,'2027-01-09 01:04:00.207569+00:00','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','25abef13a05ae1e7c0bd7e57e7bca287','host:1053:1561e5','2027-01-09 01:04:00.936570+00:00','[{"attempt":1,"at":"2027-01-09T01:04:00.904678+00:00","worker":"host:1053:1561e5","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:59+00:00','celery',0,0,1),
(2,'2027-01-09 01:03:59+00:00','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:03:59+00:00','celery','celery_retry',0,0,1,'[[80,1]]','[[108,1]]'),
(2,'2027-01-09 01:03:59+00:00','default','dramatiq_retry',0,0,1,'[[53,1]]','[[109,1]]'),
(3,'2027-01-09 01:03:59+00:00','default','quote',2,1,0,'[[31,1],[43,1],[51,1]]','[[102,1],[103,1],[104,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:03:59.172107+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.172107+00:00','2027-01-09 02:03:59.822680+00:00','wait:sleep','238c1f979fa38261b18093b54388b4da',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:03:59.180363+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.180363+00:00','2027-01-09 02:03:59.978437+00:00','wait:sleep','177471a3ae9e7854a79d656dfbf98fce',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:03:59.188309+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.188309+00:00','2127-01-10 01:04:00.044353+00:00','wait:join','cdb4a076dc3c1140b139263ab263e72b',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:03:59.194640+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.194640+00:00','2027-01-09 02:04:01.094322+00:00','wait:sleep','f413f9bd442e2f5970f19903c1936967',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:03:59.209373+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.209373+00:00','2027-01-09 02:04:00.289803+00:00','wait:signal','1676289ecfb30eeb800a88c7a77ae2b0',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:03:59.212903+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.212903+00:00','2027-01-09 01:05:02.371046+00:00','wait:signal','db92a70567803b083f2e89198e073b71',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:03:59.213612+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.213612+00:00','2027-01-09 02:04:00.420283+00:00','wait:signal','1d29ad04a579d472e2f708b3c86a4e85',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:03:59.223992+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.223992+00:00','2027-01-09 02:04:00.502828+00:00','wait:sleep','d94eb27c560dc12a4154a3c12161e50e',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:03:59.236007+00:00','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:03:59.236007+00:00','2027-01-09 02:05:02.300277+00:00','wait:sleep','46bcf6306d714fc147d46e3ed6481ba3',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:05:01.664204+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen1053@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"3bb8ce09-3204-36f5-962e-4130b3fe49a5","priority":null,"origin":"gen1053@host"},"attempt":1}}',0,1,6,'2027-01-09 01:03:59.498359+00:00',NULL,NULL,'2027-01-09 01:03:59.498359+00:00','2027-01-09 02:04:00.771364+00:00',NULL,'18cf1b01a87e3c02f7481a0e4592531e','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:04:00.752814+00:00","worker":"host:1053:1561e5","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"65142597-2810-4d31-8bbd-28a9a0858fa4","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799456701803},"message_id":"65142597-2810-4d31-8bbd-28a9a0858fa4","message_timestamp":1799456700524},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:03:59.532631+00:00',NULL,NULL,'2027-01-09 01:03:59.532631+00:00','2027-01-09 01:54:44.398239+00:00',NULL,'2a13f1f99bcd71d90673a133f12b560b','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:04:00.812632+00:00","worker":"host:1053:1561e5","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:04:00.102349+00:00','{"sqlqueue-child":"1"}',1,'2027-01-09 01:04:00.102349+00:00','2027-01-09 02:04:00.102349+00:00',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"cf119fe3-303e-41f5-a8be-95a640414fb8","links":true,"awaited":true,"revoked_by":["revoked:/cf119fe3-303e-41f5-a8be-95a640414fb8"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"08db5b4e-5145-48e9-aa78-cfb8e0814a60","reply_to":"3bb8ce09-3204-36f5-962e-4130b3fe49a5"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"cf119fe3-303e-41f5-a8be-95a640414fb8","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"cf119fe3-303e-41f5-a8be-95a640414fb8","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen1053@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"cf119fe3-303e-41f5-a8be-95a640414fb8","reply_to":"3bb8ce09-3204-36f5-962e-4130b3fe49a5"}}}',0,0,5,'2027-01-09 01:05:02.421701+00:00',NULL,NULL,'2027-01-09 01:05:02.421701+00:00','2027-01-09 01:05:02.421701+00:00',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"84801b22-95be-4969-bfc7-9e910e5ef75d","links":false,"awaited":false,"revoked_by":["revoked:/84801b22-95be-4969-bfc7-9e910e5ef75d"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"84801b22-95be-4969-bfc7-9e910e5ef75d","shadow":null,"eta":"2027-01-09T02:05:02.422709+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"84801b22-95be-4969-bfc7-9e910e5ef75d","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen1053@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"84801b22-95be-4969-bfc7-9e910e5ef75d","reply_to":"3bb8ce09-3204-36f5-962e-4130b3fe49a5"}}}',0,0,5,'2027-01-09 02:05:02.448284+00:00',NULL,NULL,'2027-01-09 01:05:02.448587+00:00','2027-01-09 02:05:02.448284+00:00',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"92d13a6a-3cc0-4c00-8636-6cb674781052","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"e92b4072-6c91-42a8-b993-aabb00e86d32","message_timestamp":1799456702449}},"message_id":"92d13a6a-3cc0-4c00-8636-6cb674781052","message_timestamp":1799456702449},"max_age":null}}',0,0,5,'2027-01-09 01:05:02.452059+00:00',NULL,NULL,'2027-01-09 01:05:02.452059+00:00','2027-01-09 01:05:02.452059+00:00',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"a6b9d23f-bd15-47ae-a06d-80cb939fe17c","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"a6b9d23f-bd15-47ae-a06d-80cb939fe17c","message_timestamp":1799456702463},"max_age":null}}',0,0,5,'2027-01-09 02:05:02.464544+00:00',NULL,NULL,'2027-01-09 01:05:02.465544+00:00','2027-01-09 02:05:02.464544+00:00',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (key,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:04:01.325793+00:00'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:05:02.404874+00:00','2027-02-08 01:05:02.404874+00:00'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:04:01.605212+00:00'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:04:01.449788+00:00'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:05:02.295813+00:00'),
('taken','taken','taken',NULL,8,'2027-01-09 01:03:59.285587+00:00','2027-02-08 01:03:59.285587+00:00'),
('woken','woken','sent','2',6,'2027-01-09 01:05:02.369917+00:00','2027-02-08 01:05:02.369917+00:00');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:03:59.682431+00:00',NULL,'2027-01-09 01:03:59.725380+00:00'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:59.726783+00:00','2027-01-09 02:03:59.726783+00:00',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:03:59.914207+00:00',NULL,'2027-01-09 01:03:59.967905+00:00'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:59.969330+00:00','2027-01-09 02:03:59.969330+00:00',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:04:00.040375+00:00',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:04:00.040375+00:00',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:04:00.040375+00:00',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:04:00.178185+00:00',NULL,'2027-01-09 01:04:01.092441+00:00'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:04:00.178185+00:00',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:04:00.178185+00:00',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:00.288990+00:00','2027-01-09 02:04:00.288990+00:00',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:00.363909+00:00','2027-01-09 02:04:00.363909+00:00',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:00.410782+00:00','2027-01-09 02:04:00.410782+00:00',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:04:00.474532+00:00','2027-01-09 02:04:00.474532+00:00','2027-01-09 01:04:00.501847+00:00'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:00.501175+00:00','2027-01-09 02:04:00.501175+00:00',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:04:00.525801+00:00','2027-01-09 01:05:00.525801+00:00','2027-01-09 01:05:02.297527+00:00'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:04:00.568953+00:00',NULL,'2027-01-09 01:04:00.581333+00:00'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:00.583863+00:00',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:01.090832+00:00','2027-01-09 02:04:01.090832+00:00',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:02.298155+00:00','2027-01-09 02:05:02.298155+00:00',NULL);
SELECT setval('public.sqlqueue_batch_changes_id_seq', 3);
SELECT setval('public.sqlqueue_batches_id_seq', 2);
SELECT setval('public.sqlqueue_history_id_seq', 2);
SELECT setval('public.sqlqueue_job_stats_id_seq', 3);
SELECT setval('public.sqlqueue_jobs_id_seq', 20);
SELECT setval('public.sqlqueue_steps_id_seq', 20);
