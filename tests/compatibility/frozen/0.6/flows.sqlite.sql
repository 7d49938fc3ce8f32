-- flows.fill on 0.6 (bf342889), sqlite 3.54.1
-- time: "2027-01-09T01:02:51+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.6',1799456569.8815663,1799456569.8815665),
('celery chosen, retry 0','0.6',1799456569.9256017,1799456569.925602),
('charge tried','0.6',1799456569.5961788,1799456569.596179),
('dramatiq retry 0','0.6',1799456570.0134017,1799456570.0134022),
('price looked up','0.6',1799456569.531335,1799456569.5313356),
('quote 1','0.6',1799456570.045635,1799456570.0456352),
('quote 3','0.6',1799456570.1371243,1799456570.1371245),
('quote fails','0.6',1799456570.0819736,1799456570.0819738);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:01:48.638000',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:01:48.681000','2027-01-09 01:01:49.151000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:01:46.000');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:01:48.357000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.357000','cancelled',NULL,'it was cancelled',NULL,'2b12a3d4ad9516e108b52b4ce41a528e',NULL,'2027-01-09 01:02:50.320000',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:01:48.682000','{"sqlqueue-child":"1"}',2,'2027-01-09 01:01:48.682000','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','16b905b6baefee654abaf083e34128fb','host:28631:c07d51','2027-01-09 01:01:49.094000','[{"attempt":1,"at":"2027-01-09T01:01:49.085000+00:00","worker":"host:28631:c07d51","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:00:59.000000','celery',0,0,1),
(2,'2027-01-09 01:00:59.000000','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59.000000','celery','celery_retry',0,0,1,'[[75,1]]','[[98,1]]'),
(2,'2027-01-09 00:58:59.000000','default','dramatiq_retry',0,0,1,'[[53,1]]','[[100,1]]'),
(3,'2027-01-09 00:58:59.000000','default','quote',2,1,0,'[[37,1],[41,1],[43,1]]','[[96,2],[97,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:01:48.341000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.341000','2027-01-09 02:01:48.559000','wait:sleep','7c7b72bf7cfb617b0787cb6945ef114e',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:01:48.342000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.342000','2027-01-09 02:01:48.609000','wait:sleep','b8b209b371ba11c4bf9fcacf1ed55d80',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:01:48.342000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.342000','2127-01-10 01:01:48.630000','wait:join','9e30cba7503fff176a0904e8968c6f93',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:01:48.342000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.342000','2027-01-09 02:01:49.182000','wait:sleep','ccc6fd15a6e6c9c79177e4693f1ba112',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:01:48.353000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.353000','2027-01-09 02:01:48.714000','wait:signal','8e0a1d1c6870d05411cb95b6afa228fb',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:01:48.354000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.354000','2027-01-09 01:02:50.328000','wait:signal','bd9474ef983714f07c0b1843174c5856',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:01:48.354000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.354000','2027-01-09 02:01:48.813000','wait:signal','06a1be492ad9d7931297dbd212d5f401',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:01:48.356000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.356000','2027-01-09 02:01:48.848000','wait:sleep','10629cebf6748991fd5c3c7a00f74054',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:01:48.356000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:48.356000','2027-01-09 02:02:50.293000','wait:sleep','384da864bd25bc730404add4f38fd573',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:02:49.929699+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen28631@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"0e0106be-c7d6-3281-8da0-fe162fa618e0","priority":null,"origin":"gen28631@host"},"attempt":1}}',0,1,6,'2027-01-09 01:01:48.450000',NULL,NULL,'2027-01-09 01:01:48.450000','2027-01-09 02:01:48.994000',NULL,'3b1e9a217f0d90865c5a52cad07307de','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:01:48.993000+00:00","worker":"host:28631:c07d51","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"4c085d6e-cd93-475a-8816-d4a85e513562","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799456570021},"message_id":"4c085d6e-cd93-475a-8816-d4a85e513562","message_timestamp":1799456569455},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:01:48.457000',NULL,NULL,'2027-01-09 01:01:48.457000','2027-01-09 01:55:37.709000',NULL,'1ef024dd863610a5dec86cc74f78bb9a','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:01:49.032000+00:00","worker":"host:28631:c07d51","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:01:48.638000','{"sqlqueue-child":"1"}',1,'2027-01-09 01:01:48.638000','2027-01-09 02:01:48.638000',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"f066f1d5-5df5-403c-8920-2c55ff726e38","links":true,"awaited":true,"revoked_by":["revoked:/f066f1d5-5df5-403c-8920-2c55ff726e38"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"d893bf43-0bac-4fa7-bfa0-98c608b2114b","reply_to":"0e0106be-c7d6-3281-8da0-fe162fa618e0"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"f066f1d5-5df5-403c-8920-2c55ff726e38","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"f066f1d5-5df5-403c-8920-2c55ff726e38","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen28631@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"f066f1d5-5df5-403c-8920-2c55ff726e38","reply_to":"0e0106be-c7d6-3281-8da0-fe162fa618e0"}}}',0,0,5,'2027-01-09 01:02:50.337000',NULL,NULL,'2027-01-09 01:02:50.337000','2027-01-09 01:02:50.337000',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"024321d5-c93a-477a-9323-a720a5c740ed","links":false,"awaited":false,"revoked_by":["revoked:/024321d5-c93a-477a-9323-a720a5c740ed"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"024321d5-c93a-477a-9323-a720a5c740ed","shadow":null,"eta":"2027-01-09T02:02:50.340895+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"024321d5-c93a-477a-9323-a720a5c740ed","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen28631@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"024321d5-c93a-477a-9323-a720a5c740ed","reply_to":"0e0106be-c7d6-3281-8da0-fe162fa618e0"}}}',0,0,5,'2027-01-09 02:02:50.342000',NULL,NULL,'2027-01-09 01:02:50.342000','2027-01-09 02:02:50.342000',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"c032d66e-2919-42fe-b719-d764a83d765e","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"2a340c93-6aa1-419d-9b23-5cc32b4b8bdb","message_timestamp":1799456570347}},"message_id":"c032d66e-2919-42fe-b719-d764a83d765e","message_timestamp":1799456570347},"max_age":null}}',0,0,5,'2027-01-09 01:02:50.347000',NULL,NULL,'2027-01-09 01:02:50.347000','2027-01-09 01:02:50.347000',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"eeb5d957-02f5-45ed-8a71-4e28993740db","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"eeb5d957-02f5-45ed-8a71-4e28993740db","message_timestamp":1799456570349},"max_age":null}}',0,0,5,'2027-01-09 02:02:50.349000',NULL,NULL,'2027-01-09 01:02:50.349000','2027-01-09 02:02:50.349000',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:01:49.767000'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:02:50.332000','2027-02-08 01:02:50.332000'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:01:49.899000'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:01:49.818000'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:02:50.290000'),
('taken','taken','taken',NULL,8,'2027-01-09 01:01:48.400000','2027-02-08 01:01:48.400000'),
('woken','woken','sent','2',6,'2027-01-09 01:02:50.327000','2027-02-08 01:02:50.327000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 01:01:48.527081',NULL,'2027-01-09 01:01:48.554000'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.556171','2027-01-09 02:01:48.556171',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[]}',NULL,NULL,'2027-01-09 01:01:48.595011',NULL,'2027-01-09 01:01:48.605000'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.608390','2027-01-09 02:01:48.608390',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 01:01:48.628009',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:01:48.628009',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:01:48.628009',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:01:48.677011',NULL,'2027-01-09 01:01:49.172000'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:01:48.677011',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:01:48.677011',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.713012','2027-01-09 02:01:48.713012',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.789012','2027-01-09 02:01:48.789012',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.813012','2027-01-09 02:01:48.813012',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:01:48.837011','2027-01-09 02:01:48.837011','2027-01-09 01:01:48.841000'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.847466','2027-01-09 02:01:48.847466',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.861010','2027-01-09 01:02:48.861010','2027-01-09 01:02:50.290000'),
(17,10,'step','begin','done','null',NULL,NULL,-47109,'2027-01-09 01:01:48.881010',NULL,'2027-01-09 01:01:48.890000'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:48.891223',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:49.180897','2027-01-09 02:01:49.180897',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:50.292119','2027-01-09 02:02:50.292119',NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',20);
