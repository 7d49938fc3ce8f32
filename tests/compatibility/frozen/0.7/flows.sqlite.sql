-- flows.fill on 0.7 (382f8f35), sqlite 3.54.1
-- time: "2027-01-09T01:02:55+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE runs ( label VARCHAR(40), worker VARCHAR(10), began DOUBLE, ended DOUBLE );
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.7',1799456574.1938453,1799456574.1938455),
('celery chosen, retry 0','0.7',1799456574.256218,1799456574.2562182),
('charge tried','0.7',1799456573.7743652,1799456573.7743654),
('dramatiq retry 0','0.7',1799456574.354084,1799456574.3540843),
('price looked up','0.7',1799456573.72074,1799456573.7207406),
('quote 1','0.7',1799456574.3846078,1799456574.384608),
('quote 3','0.7',1799456574.4724927,1799456574.4724932),
('quote fails','0.7',1799456574.4225504,1799456574.4225507);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:01:52.867000',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:01:52.944000','2027-01-09 01:01:53.492000');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:01:51.000');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:01:52.555000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.555000','cancelled',NULL,'it was cancelled',NULL,'81831dad976a9dcd08393c40235135d0',NULL,'2027-01-09 01:02:54.674000',NULL),
(15,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:01:52.945000','{"sqlqueue-child":"1"}',2,'2027-01-09 01:01:52.945000','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._model.deliveries.outcomes.Fail: no route
','4ebcec3ec12a95fbb89589bfb160b311','host:29074:b0427e','2027-01-09 01:01:53.447000','[{"attempt":1,"at":"2027-01-09T01:01:53.430000+00:00","worker":"host:29074:b0427e","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:00:59.000000','celery',0,0,1),
(2,'2027-01-09 01:00:59.000000','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59.000000','celery','celery_retry',0,0,1,'[[77,1]]','[[100,1]]'),
(2,'2027-01-09 00:58:59.000000','default','dramatiq_retry',0,0,1,'[[51,1]]','[[102,1]]'),
(3,'2027-01-09 00:58:59.000000','default','quote',2,1,0,'[[37,1],[49,1],[51,1]]','[[98,2],[99,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:01:52.544000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.544000','2027-01-09 02:01:52.747000','wait:sleep','4b2f4d83d1ca63e13bf8df8497c91aac',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:01:52.545000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.545000','2027-01-09 02:01:52.785000','wait:sleep','0393bba54994b3aea03ed8eebb86b94b',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:01:52.545000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.545000','2127-01-10 01:01:52.799000','wait:join','756e5a597b437b4dbc48c7592610aacd',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:01:52.545000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.545000','2027-01-09 02:01:53.529000','wait:sleep','272b51f7f20f8eed1e0b0031ff8a330d',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:01:52.549000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.549000','2027-01-09 02:01:53.010000','wait:signal','e74e324b4b7454986ecca4bde03c4e9a',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:01:52.549000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.549000','2027-01-09 01:02:54.688000','wait:signal','5ef253eca717c497c9a2296ee13a53f1',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:01:52.549000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.549000','2027-01-09 02:01:53.090000','wait:signal','80ffe00c7318198aa85f6f78d1615d6e',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:01:52.551000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.551000','2027-01-09 02:01:53.145000','wait:sleep','1ce1d0d1ed56b3ad267cc610f5dd4405',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:01:52.551000','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:01:52.551000','2027-01-09 02:02:54.659000','wait:sleep','60483fac615cab86e97d874d432a4b6a',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:02:54.259425+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen29074@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"e5ad8437-4fd7-36e2-bf11-7b722be1cbce","priority":null,"origin":"gen29074@host"},"attempt":1}}',0,1,6,'2027-01-09 01:01:52.664000',NULL,NULL,'2027-01-09 01:01:52.664000','2027-01-09 02:01:53.328000',NULL,'0978f17c4015671ffb43515c01b3081b','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:01:53.330000+00:00","worker":"host:29074:b0427e","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"3cf60aab-9054-49da-826c-176881f1829d","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\n  File \"/app/lib/python3.15/site-packages/dramatiq/worker.py\", line 560, in process_message\n    res = actor(*message.args, **message.kwargs)\n  File \"/app/lib/python3.15/site-packages/dramatiq/actor.py\", line 194, in __call__\n    return self.fn(*args, **kwargs)\n           ~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"/app/flows.py\", line 132, in dramatiq_retry\n    raise ConnectionError\nConnectionError\n","requeue_timestamp":1799456574360},"message_id":"3cf60aab-9054-49da-826c-176881f1829d","message_timestamp":1799456573667},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:01:52.668000',NULL,NULL,'2027-01-09 01:01:52.668000','2027-01-09 01:38:44.759000',NULL,'29477a535559a70de1e3d4485f8ab1ac','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:01:53.362000+00:00","worker":"host:29074:b0427e","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:01:52.879000','{"sqlqueue-child":"1"}',1,'2027-01-09 01:01:52.879000','2027-01-09 02:01:52.879000',NULL,NULL,NULL,NULL),
(17,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"91157738-c1fe-4866-96c9-1f6aeac88f6c","links":true,"awaited":true,"revoked_by":["revoked:/91157738-c1fe-4866-96c9-1f6aeac88f6c"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"de3425ba-6f76-42a2-9eee-f84baefdcabf","reply_to":"e5ad8437-4fd7-36e2-bf11-7b722be1cbce"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"91157738-c1fe-4866-96c9-1f6aeac88f6c","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"91157738-c1fe-4866-96c9-1f6aeac88f6c","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen29074@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"91157738-c1fe-4866-96c9-1f6aeac88f6c","reply_to":"e5ad8437-4fd7-36e2-bf11-7b722be1cbce"}}}',0,0,5,'2027-01-09 01:02:54.701000',NULL,NULL,'2027-01-09 01:02:54.701000','2027-01-09 01:02:54.701000',NULL,NULL,NULL,NULL),
(18,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"6b579df7-5166-4861-984c-b2096c03d042","links":false,"awaited":false,"revoked_by":["revoked:/6b579df7-5166-4861-984c-b2096c03d042"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"6b579df7-5166-4861-984c-b2096c03d042","shadow":null,"eta":"2027-01-09T02:02:54.706659+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"6b579df7-5166-4861-984c-b2096c03d042","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen29074@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"6b579df7-5166-4861-984c-b2096c03d042","reply_to":"e5ad8437-4fd7-36e2-bf11-7b722be1cbce"}}}',0,0,5,'2027-01-09 02:02:54.712000',NULL,NULL,'2027-01-09 01:02:54.712000','2027-01-09 02:02:54.712000',NULL,NULL,NULL,NULL),
(19,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"8184eaea-7e43-4d75-8507-d24c521d0c9d","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"13afbdcc-d73b-423f-86a8-c12bc13c26c7","message_timestamp":1799456574718}},"message_id":"8184eaea-7e43-4d75-8507-d24c521d0c9d","message_timestamp":1799456574718},"max_age":null}}',0,0,5,'2027-01-09 01:02:54.718000',NULL,NULL,'2027-01-09 01:02:54.718000','2027-01-09 01:02:54.718000',NULL,NULL,NULL,NULL),
(20,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"b522e8e3-4ebc-4e8a-a173-ed8ceff25adf","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"b522e8e3-4ebc-4e8a-a173-ed8ceff25adf","message_timestamp":1799456574721},"max_age":null}}',0,0,5,'2027-01-09 02:02:54.723000',NULL,NULL,'2027-01-09 01:02:54.723000','2027-01-09 02:02:54.723000',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals ("key",name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:01:54.025000'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:02:54.695000','2027-02-08 01:02:54.695000'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:01:54.219000'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:01:54.107000'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:02:54.650000'),
('taken','taken','taken',NULL,8,'2027-01-09 01:01:52.583000','2027-02-08 01:01:52.583000'),
('woken','woken','sent','2',6,'2027-01-09 01:02:54.687000','2027-02-08 01:02:54.687000');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','typed:{"called":58810,"value":{"amount":"1.50","valid_for":null}}',NULL,NULL,NULL,'2027-01-09 01:01:52.720070',NULL,'2027-01-09 01:01:52.731000'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:52.736907','2027-01-09 02:01:52.736907',NULL),
(3,2,'step','charge','failed','typed:{"called":42037,"value":null}','{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[],"repr":"Declined(''code 51'')"}',NULL,NULL,'2027-01-09 01:01:52.774013',NULL,'2027-01-09 01:01:52.780000'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:52.784732','2027-01-09 02:01:52.784732',NULL),
(5,3,'join','quotes','waiting','typed:{"called":4382,"value":null}',NULL,1,0,'2027-01-09 01:01:52.798013',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:01:52.798013',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:01:52.798013',NULL,NULL),
(8,4,'join','quotes','failed','typed:{"called":37526,"value":null}','{"0": "job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:01:52.941012',NULL,'2027-01-09 01:01:53.522000'),
(9,4,'child','quote','failed',NULL,'job 15 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:01:52.941012',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:01:52.941012',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:53.009011','2027-01-09 02:01:53.009011',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:53.049012','2027-01-09 02:01:53.049012',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:53.089013','2027-01-09 02:01:53.089013',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:01:53.128012','2027-01-09 02:01:53.128012','2027-01-09 01:01:53.143000'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:53.143839','2027-01-09 02:01:53.143839',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:01:53.164011','2027-01-09 01:02:53.164011','2027-01-09 01:02:54.650000'),
(17,10,'step','begin','done','typed:{"called":64021,"value":null}',NULL,NULL,-47109,'2027-01-09 01:01:53.193011',NULL,'2027-01-09 01:01:53.214000'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:53.214828',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:01:53.526951','2027-01-09 02:01:53.526951',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:54.658540','2027-01-09 02:02:54.658540',NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',20);
