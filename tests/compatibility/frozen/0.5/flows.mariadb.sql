-- flows.fill on 0.5 (ec02a2e6), mariadb 10.11.19
-- time: "2027-01-09T01:03:46+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.5',1799456625.1907146,1799456625.1907148),
('celery chosen, retry 0','0.5',1799456625.2239506,1799456625.2239509),
('charge tried','0.5',1799456624.9900975,1799456624.9900978),
('dramatiq retry 0','0.5',1799456625.305336,1799456625.3053362),
('price looked up','0.5',1799456624.9450574,1799456624.9450576),
('quote 1','0.5',1799456625.333221,1799456625.333221),
('quote 3','0.5',1799456625.4268482,1799456625.4268486),
('quote fails','0.5',1799456625.3744512,1799456625.3744514);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:02:44.020080',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:02:44.059251','2027-01-09 01:02:44.445717');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:02:43.253201');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:02:43.868965','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.868965','cancelled',NULL,'it was cancelled',NULL,'a204d6ba2a22a4e81e790c49626284c4',NULL,'2027-01-09 01:03:45.616394',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:02:44.063856','{"sqlqueue-child":"1"}',2,'2027-01-09 01:02:44.063856','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','cf2cfd94212637d8d2088e649c55a21c','host:31370:c44c27','2027-01-09 01:02:44.396445','[{"attempt":1,"at":"2027-01-09T01:02:44.385740+00:00","worker":"host:31370:c44c27","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:01:59','celery',0,0,1),
(2,'2027-01-09 01:01:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59','celery','celery_retry',0,0,1,'[[74,1]]','[[93,1]]'),
(2,'2027-01-09 00:58:59','default','dramatiq_retry',0,0,1,'[[50,1]]','[[96,1]]'),
(3,'2027-01-09 00:58:59','default','quote',2,1,0,'[[32,1],[41,1],[54,1]]','[[93,2],[95,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:02:43.863392','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.863392','2027-01-09 02:02:43.969014','wait:sleep','e498bea7adb19c46187cbec6c0c250bc',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:02:43.864600','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.864600','2027-01-09 02:02:43.998295','wait:sleep','7b95b6ba18b2423ae3ea1ab642bd9adb',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:02:43.864956','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.864956','2127-01-10 01:02:44.037479','wait:join','38cca79d90866628f51fe8bb9d09b1f8',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:02:43.865257','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.865257','2027-01-09 02:02:44.484240','wait:sleep','f1f29ea177e986ed7c46180ba3e53202',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:02:43.866270','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.866270','2027-01-09 02:02:44.089446','wait:signal','df0dcc5ead598f60c6f26f303afe0265',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:02:43.866638','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.866638','2027-01-09 01:03:45.640463','wait:signal','0613300545e50c9975c3e3ccedeb9ba0',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:02:43.866945','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.866945','2027-01-09 02:02:44.149213','wait:signal','db68060250bedd4dc156dbc04a65d1a3',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:02:43.867877','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.867877','2027-01-09 02:02:44.170569','wait:sleep','8f14a251e45c359315ab92d0586e9a51',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:02:43.868278','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:02:43.868278','2027-01-09 02:03:45.594238','wait:sleep','7b62f38ca43b076392ce739e3c041472',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:03:45.251135+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen31370@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"f9715c63-29ad-35a9-bef9-f4e6d245b17d","priority":null,"origin":"gen31370@host"},"attempt":1}}',0,1,6,'2027-01-09 01:02:43.905424',NULL,NULL,'2027-01-09 01:02:43.905424','2027-01-09 02:02:44.289490',NULL,'8473302793e927a1bf98879dd0d58dfc','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:02:44.286049+00:00","worker":"host:31370:c44c27","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"a3a6363a-bb9d-48ae-b3b7-ac59780dbdc4","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456625310},"message_id":"a3a6363a-bb9d-48ae-b3b7-ac59780dbdc4","message_timestamp":1799456624906},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:02:43.906742',NULL,NULL,'2027-01-09 01:02:43.906742','2027-01-09 01:41:15.067575',NULL,'9ed91d1d46eff53e82f53af1a1daa143','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:02:44.314601+00:00","worker":"host:31370:c44c27","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:02:44.021138','{"sqlqueue-child":"1"}',1,'2027-01-09 01:02:44.021138','2027-01-09 02:02:44.021138',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"076ce8b0-307c-4c04-a3ab-399922bfda3a","links":true,"awaited":true,"revoked_by":["revoked:/076ce8b0-307c-4c04-a3ab-399922bfda3a"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"0c2ffdd0-8e42-48bc-988f-2fa8d8db8b96","reply_to":"f9715c63-29ad-35a9-bef9-f4e6d245b17d"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"076ce8b0-307c-4c04-a3ab-399922bfda3a","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"076ce8b0-307c-4c04-a3ab-399922bfda3a","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen31370@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"076ce8b0-307c-4c04-a3ab-399922bfda3a","reply_to":"f9715c63-29ad-35a9-bef9-f4e6d245b17d"}}}',0,0,5,'2027-01-09 01:03:45.645215',NULL,NULL,'2027-01-09 01:03:45.645215','2027-01-09 01:03:45.645215',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"773ca9ed-5211-4309-b0ab-20958ef8c0db","links":false,"awaited":false,"revoked_by":["revoked:/773ca9ed-5211-4309-b0ab-20958ef8c0db"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"773ca9ed-5211-4309-b0ab-20958ef8c0db","shadow":null,"eta":"2027-01-09T02:03:45.652472+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"773ca9ed-5211-4309-b0ab-20958ef8c0db","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen31370@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"773ca9ed-5211-4309-b0ab-20958ef8c0db","reply_to":"f9715c63-29ad-35a9-bef9-f4e6d245b17d"}}}',0,0,5,'2027-01-09 02:03:45.654038',NULL,NULL,'2027-01-09 01:03:45.654301','2027-01-09 02:03:45.654038',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"9f903966-d54f-4565-8904-4fd36c0a3a34","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"23ee1fb6-5228-4426-919c-b0004323dbcf","message_timestamp":1799456625660}},"message_id":"9f903966-d54f-4565-8904-4fd36c0a3a34","message_timestamp":1799456625660},"max_age":null}}',0,0,5,'2027-01-09 01:03:45.660766',NULL,NULL,'2027-01-09 01:03:45.660766','2027-01-09 01:03:45.660766',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"06601388-232a-4c09-8bf7-2483a13af5e9","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"06601388-232a-4c09-8bf7-2483a13af5e9","message_timestamp":1799456625662},"max_age":null}}',0,0,5,'2027-01-09 02:03:45.663153',NULL,NULL,'2027-01-09 01:03:45.663153','2027-01-09 02:03:45.663153',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:02:44.105526'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:03:45.643213','2027-02-08 01:03:45.643213'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:02:44.204461'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:02:44.156330'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:03:45.589019'),
('taken','taken','taken',NULL,8,'2027-01-09 01:02:43.878826','2027-02-08 01:02:43.878826'),
('woken','woken','sent','2',6,'2027-01-09 01:03:45.623768','2027-02-08 01:03:45.623768');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 01:02:43.951098',NULL,'2027-01-09 01:02:43.958293'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:43.966215','2027-01-09 02:02:43.966215',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"]}',NULL,NULL,'2027-01-09 01:02:43.991375',NULL,'2027-01-09 01:02:43.996721'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:43.997735','2027-01-09 02:02:43.997735',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 01:02:44.030597',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:02:44.030597',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:02:44.030597',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:02:44.067158',NULL,'2027-01-09 01:02:44.477989'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:02:44.067158',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:02:44.067158',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:44.088785','2027-01-09 02:02:44.088785',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:44.128620','2027-01-09 02:02:44.128620',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:44.148429','2027-01-09 02:02:44.148429',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:02:44.165615','2027-01-09 02:02:44.165615','2027-01-09 01:02:44.168907'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:44.169979','2027-01-09 02:02:44.169979',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:02:44.178181','2027-01-09 01:03:44.178181','2027-01-09 01:03:45.589474'),
(17,10,'step','begin','done','null',NULL,NULL,NULL,'2027-01-09 01:02:44.192941',NULL,'2027-01-09 01:02:44.195391'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:44.200448',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:44.479161','2027-01-09 02:02:44.479161',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:45.590597','2027-01-09 02:03:45.590597',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
