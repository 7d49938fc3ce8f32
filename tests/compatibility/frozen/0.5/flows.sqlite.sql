-- flows.fill on 0.5 (ec02a2e6), sqlite 3.54.1
-- time: "2027-01-09T00:05:02+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.5',1799453062.4828317,1799453062.482832),
('celery chosen, retry 0','0.5',1799453063.4360468,1799453063.436047),
('charge tried','0.5',1799453057.1131775,1799453057.1131778),
('dramatiq retry 0','0.5',1799453066.2923093,1799453066.2923095),
('price looked up','0.5',1799453056.3024576,1799453056.3024578),
('quote 1','0.5',1799453066.8616822,1799453066.8616822),
('quote 3','0.5',1799453069.1317472,1799453069.1317482),
('quote fails','0.5',1799453067.8291252,1799453067.8291254);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 00:03:16.512000',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 00:03:17.604000','2027-01-09 00:03:28.327000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:02:41.000');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 00:03:12.647000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.647000','cancelled',NULL,'it was cancelled',NULL,'fd6d4ec10e48aca8baec54ae914231ed',NULL,'2027-01-09 00:04:33.000000',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 00:03:17.604000','{"sqlqueue-child":"1"}',2,'2027-01-09 00:03:17.604000','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','85cba6aa6e57b0cbc72a8fda87bf2513','host:20588:a01c01','2027-01-09 00:03:27.236000','[{"attempt":1,"at":"2027-01-09T00:03:27.014000+00:00","worker":"host:20588:a01c01","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:02:59.000000','celery',0,0,1),
(2,'2027-01-09 00:02:59.000000','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-08 23:58:59.000000','celery','celery_retry',0,0,1,'[[115,1]]','[[131,1]]'),
(2,'2027-01-08 23:58:59.000000','default','dramatiq_retry',0,0,1,'[[87,1]]','[[134,1]]'),
(3,'2027-01-08 23:58:59.000000','default','quote',2,1,0,'[[78,1],[79,1],[87,1]]','[[132,2],[133,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 00:03:12.333000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.333000','2027-01-09 01:03:15.810000','wait:sleep','a3ee6aca7a0b5c5222f3b4d73763900b',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 00:03:12.334000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.334000','2027-01-09 01:03:16.249000','wait:sleep','0e61fa19ac7b2eb268837c0d2f6f1d17',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 00:03:12.334000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.334000','2127-01-10 00:03:17.064000','wait:join','c4a436cb0ac66593991412017b38c1ef',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 00:03:12.334000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.334000','2027-01-09 01:03:28.968000','wait:sleep','7dc50df79474c85739b0ce0522d3032f',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 00:03:12.526000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.526000','2027-01-09 01:03:18.327000','wait:signal','9d933459c526b3cc52436ec862cec086',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 00:03:12.526000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.526000','2027-01-09 00:04:33.166000','wait:signal','e1dbf1dcdc0d05b5a9958603a9692452',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 00:03:12.526000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.526000','2027-01-09 01:03:19.689000','wait:signal','b50cb261d663a44473294e4f65f9996c',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 00:03:12.542000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.542000','2027-01-09 01:03:20.664000','wait:sleep','ad1ad61a6c7c1c3d1889a919666f50d4',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 00:03:12.542000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:03:12.542000','2027-01-09 01:04:32.644000','wait:sleep','52dfaa5459332fe35214fe3d9163e73a',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T01:04:23.596926+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen20588@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"c06808f2-a2de-3f51-abd3-1852099982e2","priority":null,"origin":"gen20588@host"},"attempt":1}}',0,1,6,'2027-01-09 00:03:14.046000',NULL,NULL,'2027-01-09 00:03:14.046000','2027-01-09 01:03:24.751000',NULL,'c68fb3d690dd65abf7bf57b90c3dfcc0','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T00:03:24.709000+00:00","worker":"host:20588:a01c01","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"7e2f912e-ce18-4bfc-a6fd-4eada3e87870","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799453066430},"message_id":"7e2f912e-ce18-4bfc-a6fd-4eada3e87870","message_timestamp":1799453055115},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 00:03:14.123000',NULL,NULL,'2027-01-09 00:03:14.123000','2027-01-09 00:44:11.308000',NULL,'5f058e80d74edb26dfb8fd2913698d04','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T00:03:25.676000+00:00","worker":"host:20588:a01c01","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 01:03:16.513000','{"sqlqueue-child":"1"}',1,'2027-01-09 00:03:16.513000','2027-01-09 01:03:16.513000',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"fadeb34a-6db1-46be-84b8-c7b962db8b4b","links":true,"awaited":true,"revoked_by":["revoked:/fadeb34a-6db1-46be-84b8-c7b962db8b4b"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"7eead3f0-5c97-402c-932c-e32bc1f407dd","reply_to":"c06808f2-a2de-3f51-abd3-1852099982e2"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"fadeb34a-6db1-46be-84b8-c7b962db8b4b","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"fadeb34a-6db1-46be-84b8-c7b962db8b4b","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen20588@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"fadeb34a-6db1-46be-84b8-c7b962db8b4b","reply_to":"c06808f2-a2de-3f51-abd3-1852099982e2"}}}',0,0,5,'2027-01-09 00:04:33.606000',NULL,NULL,'2027-01-09 00:04:33.606000','2027-01-09 00:04:33.606000',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"da01da6b-c73e-43db-a3dc-a59374d90903","links":false,"awaited":false,"revoked_by":["revoked:/da01da6b-c73e-43db-a3dc-a59374d90903"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"da01da6b-c73e-43db-a3dc-a59374d90903","shadow":null,"eta":"2027-01-09T01:04:33.780360+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"da01da6b-c73e-43db-a3dc-a59374d90903","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen20588@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"da01da6b-c73e-43db-a3dc-a59374d90903","reply_to":"c06808f2-a2de-3f51-abd3-1852099982e2"}}}',0,0,5,'2027-01-09 01:04:33.915000',NULL,NULL,'2027-01-09 00:04:33.915000','2027-01-09 01:04:33.915000',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"db893f26-61b7-478c-94a6-fff7a3a93754","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"ef7c7910-35c1-4e4e-9406-fb2eb1a8ebde","message_timestamp":1799453074012}},"message_id":"db893f26-61b7-478c-94a6-fff7a3a93754","message_timestamp":1799453074012},"max_age":null}}',0,0,5,'2027-01-09 00:04:34.013000',NULL,NULL,'2027-01-09 00:04:34.013000','2027-01-09 00:04:34.013000',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"7b1a9832-ae11-42b7-9eea-2ffc86a2b9b8","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"7b1a9832-ae11-42b7-9eea-2ffc86a2b9b8","message_timestamp":1799453074175},"max_age":null}}',0,0,5,'2027-01-09 01:04:34.175000',NULL,NULL,'2027-01-09 00:04:34.176000','2027-01-09 01:04:34.175000',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 00:03:18.464000'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 00:04:33.381000','2027-02-08 00:04:33.381000'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 00:03:21.965000'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 00:03:19.691000'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 00:04:32.238000'),
('taken','taken','taken',NULL,8,'2027-01-09 00:03:12.729000','2027-02-08 00:03:12.729000'),
('woken','woken','sent','2',6,'2027-01-09 00:04:33.106000','2027-02-08 00:04:33.106000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 00:03:15.307000',NULL,'2027-01-09 00:03:15.563000'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:15.735000','2027-01-09 01:03:15.735000',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"]}',NULL,NULL,'2027-01-09 00:03:16.115000',NULL,'2027-01-09 00:03:16.161000'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:16.212000','2027-01-09 01:03:16.212000',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 00:03:16.764000',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 00:03:16.764000',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 00:03:16.764000',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 00:03:17.711000',NULL,'2027-01-09 00:03:28.723000'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 00:03:17.711000',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 00:03:17.711000',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:18.232000','2027-01-09 01:03:18.232000',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:19.049000','2027-01-09 01:03:19.049000',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:19.573000','2027-01-09 01:03:19.573000',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 00:03:20.209000','2027-01-09 01:03:20.209000','2027-01-09 00:03:20.491000'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:20.576000','2027-01-09 01:03:20.576000',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 00:03:21.044000','2027-01-09 00:04:21.044000','2027-01-09 00:04:32.313000'),
(17,10,'step','begin','done','null',NULL,NULL,NULL,'2027-01-09 00:03:21.495000',NULL,'2027-01-09 00:03:21.636000'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:21.812000',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:03:28.880000','2027-01-09 01:03:28.880000',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:04:32.488000','2027-01-09 01:04:32.488000',NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',20);
