-- flows.fill on 0.5 (ec02a2e6), mysql 9.7.4
-- time: "2027-01-09T01:05:43+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.5',1799456741.3999405,1799456741.399941),
('celery chosen, retry 0','0.5',1799456741.4620223,1799456741.4620225),
('charge tried','0.5',1799456740.9473011,1799456740.9473014),
('dramatiq retry 0','0.5',1799456741.6310685,1799456741.6310685),
('price looked up','0.5',1799456740.850144,1799456740.850144),
('quote 1','0.5',1799456741.6795728,1799456741.679573),
('quote 3','0.5',1799456741.7715669,1799456741.7715669),
('quote fails','0.5',1799456741.7240345,1799456741.7240348);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:04:40.010047',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:04:40.084613','2027-01-09 01:04:40.792170');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:37.471194');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:04:39.583312','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.583312','cancelled',NULL,'it was cancelled',NULL,'923f0efe6db87a079a63d87a9570317b',NULL,'2027-01-09 01:05:41.984966',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:04:40.091201','{"sqlqueue-child":"1"}',2,'2027-01-09 01:04:40.091201','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','ede719e50a615d2a472d1ad3c8a04baa','host:1886:df8a76','2027-01-09 01:04:40.745131','[{"attempt":1,"at":"2027-01-09T01:04:40.732144+00:00","worker":"host:1886:df8a76","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:59','celery',0,0,1),
(2,'2027-01-09 01:03:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:03:59','celery','celery_retry',0,0,1,'[[83,1]]','[[103,1]]'),
(2,'2027-01-09 01:03:59','default','dramatiq_retry',0,0,1,'[[62,1]]','[[105,1]]'),
(3,'2027-01-09 01:03:59','default','quote',2,1,0,'[[50,1],[52,1],[53,1]]','[[101,1],[102,2]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:04:39.569357','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.569357','2027-01-09 02:04:39.896341','wait:sleep','b46aefe2e6f441e4fbd3fc8dd76e2f79',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:04:39.570522','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.570522','2027-01-09 02:04:39.964294','wait:sleep','46bcba71234887a08fd7ab77ffecc315',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:04:39.570956','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.570956','2127-01-10 01:04:40.040339','wait:join','687e71bdefd0ee538623e06d34f9e023',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:04:39.571249','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.571249','2027-01-09 02:04:40.840568','wait:sleep','78265010bc9f3f64e2c3466175f97282',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:04:39.572311','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.572311','2027-01-09 02:04:40.140383','wait:signal','3ed971d8db3d9d5fa814585659ec78ce',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:04:39.577683','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.577683','2027-01-09 01:05:42.010354','wait:signal','4c3cec54c6b6066ad1b6908a4d58ed22',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:04:39.581001','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.581001','2027-01-09 02:04:40.270491','wait:signal','9ab651eb8e7ab8fa6229b86dfff2856d',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:04:39.582080','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.582080','2027-01-09 02:04:40.325529','wait:sleep','364b1385a0477fa40b5e3b0883062e62',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:04:39.582442','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 01:04:39.582442','2027-01-09 02:05:41.967888','wait:sleep','d6ae277aebe6462402a360c6748405ff',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:05:41.518335+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen1886@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"fbcea4d6-a40f-397a-8a14-d95e435b4f78","priority":null,"origin":"gen1886@host"},"attempt":1}}',0,1,6,'2027-01-09 01:04:39.739598',NULL,NULL,'2027-01-09 01:04:39.739598','2027-01-09 02:04:40.609126',NULL,'5f5124cdb22d08e49f1a6da53d71ea76','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:04:40.606767+00:00","worker":"host:1886:df8a76","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"2d59c468-b5c6-4dfa-b04e-f20f6052101c","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456741649},"message_id":"2d59c468-b5c6-4dfa-b04e-f20f6052101c","message_timestamp":1799456740756},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:04:39.756872',NULL,NULL,'2027-01-09 01:04:39.756872','2027-01-09 01:54:06.076150',NULL,'fac579cbee50eec42d05066d505fa7c5','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:04:40.653458+00:00","worker":"host:1886:df8a76","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:04:40.011130','{"sqlqueue-child":"1"}',1,'2027-01-09 01:04:40.011130','2027-01-09 02:04:40.011130',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"797dcb4a-3812-4b17-9fd4-d72bde3903c2","links":true,"awaited":true,"revoked_by":["revoked:/797dcb4a-3812-4b17-9fd4-d72bde3903c2"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"e220b52c-da13-4dd6-90e7-bcb6f70040b6","reply_to":"fbcea4d6-a40f-397a-8a14-d95e435b4f78"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"797dcb4a-3812-4b17-9fd4-d72bde3903c2","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"797dcb4a-3812-4b17-9fd4-d72bde3903c2","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen1886@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"797dcb4a-3812-4b17-9fd4-d72bde3903c2","reply_to":"fbcea4d6-a40f-397a-8a14-d95e435b4f78"}}}',0,0,5,'2027-01-09 01:05:42.035050',NULL,NULL,'2027-01-09 01:05:42.035050','2027-01-09 01:05:42.035050',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"49c256af-dc20-4fb4-8462-86e81bfbe7ad","links":false,"awaited":false,"revoked_by":["revoked:/49c256af-dc20-4fb4-8462-86e81bfbe7ad"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"49c256af-dc20-4fb4-8462-86e81bfbe7ad","shadow":null,"eta":"2027-01-09T02:05:42.048133+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"49c256af-dc20-4fb4-8462-86e81bfbe7ad","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen1886@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"49c256af-dc20-4fb4-8462-86e81bfbe7ad","reply_to":"fbcea4d6-a40f-397a-8a14-d95e435b4f78"}}}',0,0,5,'2027-01-09 02:05:42.049729',NULL,NULL,'2027-01-09 01:05:42.050026','2027-01-09 02:05:42.049729',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"1a2066c2-7054-4196-b865-059d0c9ce998","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"2f4a1f8f-659a-4e6d-a397-20b4b5d949d6","message_timestamp":1799456742056}},"message_id":"1a2066c2-7054-4196-b865-059d0c9ce998","message_timestamp":1799456742056},"max_age":null}}',0,0,5,'2027-01-09 01:05:42.057135',NULL,NULL,'2027-01-09 01:05:42.057135','2027-01-09 01:05:42.057135',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"effa833e-f9cc-43d5-a995-b0c545e0bc8f","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"effa833e-f9cc-43d5-a995-b0c545e0bc8f","message_timestamp":1799456742057},"max_age":null}}',0,0,5,'2027-01-09 02:05:42.058200',NULL,NULL,'2027-01-09 01:05:42.058200','2027-01-09 02:05:42.058200',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:04:40.161219'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:05:42.031687','2027-02-08 01:05:42.031687'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:04:40.424258'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:04:40.281216'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:05:41.958298'),
('taken','taken','taken',NULL,8,'2027-01-09 01:04:39.627689','2027-02-08 01:04:39.627689'),
('woken','woken','sent','2',6,'2027-01-09 01:05:41.997128','2027-02-08 01:05:41.997128');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,`member`,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 01:04:39.858788',NULL,'2027-01-09 01:04:39.872720'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:39.876457','2027-01-09 02:04:39.876457',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"]}',NULL,NULL,'2027-01-09 01:04:39.949354',NULL,'2027-01-09 01:04:39.958162'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:39.959551','2027-01-09 02:04:39.959551',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 01:04:40.024663',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:04:40.024663',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:04:40.024663',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:04:40.101311',NULL,'2027-01-09 01:04:40.830606'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:04:40.101311',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:04:40.101311',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:40.132185','2027-01-09 02:04:40.132185',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:40.205134','2027-01-09 02:04:40.205134',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:40.269728','2027-01-09 02:04:40.269728',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:04:40.303947','2027-01-09 02:04:40.303947','2027-01-09 01:04:40.310853'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:40.324875','2027-01-09 02:04:40.324875',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:04:40.348651','2027-01-09 01:05:40.348651','2027-01-09 01:05:41.961979'),
(17,10,'step','begin','done','null',NULL,NULL,NULL,'2027-01-09 01:04:40.401980',NULL,'2027-01-09 01:04:40.403385'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:40.405130',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:40.839870','2027-01-09 02:04:40.839870',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:41.963204','2027-01-09 02:05:41.963204',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
