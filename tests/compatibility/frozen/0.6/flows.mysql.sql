-- flows.fill on 0.6 (bf342889), mysql 9.7.4
-- time: "2027-01-09T01:05:52+00:00"
-- tables: "0.5/tables.mysql.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.6',1799456748.1580734,1799456748.1580737),
('celery chosen, retry 0','0.6',1799456748.2710607,1799456748.271061),
('charge tried','0.6',1799456747.3064897,1799456747.30649),
('dramatiq retry 0','0.6',1799456748.450022,1799456748.4500222),
('price looked up','0.6',1799456747.1763232,1799456747.1763234),
('quote 1','0.6',1799456748.5521662,1799456748.5521662),
('quote 3','0.6',1799456748.8000872,1799456748.8000872),
('quote fails','0.6',1799456748.6751995,1799456748.6751997);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:04:46.405912',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:04:46.513002','2027-01-09 01:04:47.840487');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:44.369649');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:04:45.916468','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.916468','cancelled',NULL,'it was cancelled',NULL,'c105b225df7399792e1c19d11991d0c0',NULL,'2027-01-09 01:05:49.388470',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:04:46.514024','{"sqlqueue-child":"1"}',2,'2027-01-09 01:04:46.514024','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','6186678cbe7e47f75aab238708a637ee','host:1996:8a0e24','2027-01-09 01:04:47.724404','[{"attempt":1,"at":"2027-01-09T01:04:47.697533+00:00","worker":"host:1996:8a0e24","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:03:59','celery',0,0,1),
(2,'2027-01-09 01:03:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:03:59','celery','celery_retry',0,0,1,'[[82,1]]','[[108,1]]'),
(2,'2027-01-09 01:03:59','default','dramatiq_retry',0,0,1,'[[64,1]]','[[110,1]]'),
(3,'2027-01-09 01:03:59','default','quote',2,1,0,'[[34,1],[62,1],[65,1]]','[[108,2],[109,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:04:45.889837','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.889837','2027-01-09 02:04:46.238915','wait:sleep','c8697c823c83e66e7393bb57dd92734d',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:04:45.891668','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.891668','2027-01-09 02:04:46.346024','wait:sleep','243ce9b2fd2009ee0750626b7f80d64c',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:04:45.900105','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.900105','2127-01-10 01:04:46.386999','wait:join','35138b394f9cd725fbec3a815f1eda53',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:04:45.900660','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.900660','2027-01-09 02:04:47.928653','wait:sleep','bc8180d65a0ebc35e36bb056f7913d36',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:04:45.902668','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.902668','2027-01-09 02:04:46.586016','wait:signal','31496dcd1bf8f9396a927a32caeac4b4',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:04:45.903061','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.903061','2027-01-09 01:05:49.436515','wait:signal','3fe3cf7443c69374fba2facee31dd57f',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:04:45.903432','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.903432','2027-01-09 02:04:46.852188','wait:signal','9be7798b57a4a57bd04f85422b282910',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:04:45.908481','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.908481','2027-01-09 02:04:46.973987','wait:sleep','ddf112d491007911751315a0da7d0b03',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:04:45.908901','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:04:45.908901','2027-01-09 02:05:49.296352','wait:sleep','cce35b87ed7af287128c3002f25662a2',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:05:48.281967+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen1996@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"aebe6bfd-f169-3d8b-aaed-21cd81c76578","priority":null,"origin":"gen1996@host"},"attempt":1}}',0,1,6,'2027-01-09 01:04:46.065532',NULL,NULL,'2027-01-09 01:04:46.065532','2027-01-09 02:04:47.422092',NULL,'09c9c13bb09df03452b2d76d40773fb6','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:04:47.418252+00:00","worker":"host:1996:8a0e24","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"b6bb7742-73f9-4449-900f-6ab337e1f5f5","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456748473},"message_id":"b6bb7742-73f9-4449-900f-6ab337e1f5f5","message_timestamp":1799456747075},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:04:46.083683',NULL,NULL,'2027-01-09 01:04:46.083683','2027-01-09 01:51:43.324912',NULL,'82084e5d672098636b1a14ba77b1047c','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:04:47.489358+00:00","worker":"host:1996:8a0e24","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:04:46.407848','{"sqlqueue-child":"1"}',1,'2027-01-09 01:04:46.407848','2027-01-09 02:04:46.407848',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"1da6ae20-5c13-42e3-beca-600154cc0225","links":true,"awaited":true,"revoked_by":["revoked:/1da6ae20-5c13-42e3-beca-600154cc0225"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"9d94cb3b-df80-4cb5-9e7a-094d156798fb","reply_to":"aebe6bfd-f169-3d8b-aaed-21cd81c76578"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"1da6ae20-5c13-42e3-beca-600154cc0225","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"1da6ae20-5c13-42e3-beca-600154cc0225","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen1996@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"1da6ae20-5c13-42e3-beca-600154cc0225","reply_to":"aebe6bfd-f169-3d8b-aaed-21cd81c76578"}}}',0,0,5,'2027-01-09 01:05:49.445425',NULL,NULL,'2027-01-09 01:05:49.445425','2027-01-09 01:05:49.445425',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"bca4857f-5dc8-4902-affd-41dd183b7ea0","links":false,"awaited":false,"revoked_by":["revoked:/bca4857f-5dc8-4902-affd-41dd183b7ea0"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"bca4857f-5dc8-4902-affd-41dd183b7ea0","shadow":null,"eta":"2027-01-09T02:05:49.452372+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"bca4857f-5dc8-4902-affd-41dd183b7ea0","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen1996@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"bca4857f-5dc8-4902-affd-41dd183b7ea0","reply_to":"aebe6bfd-f169-3d8b-aaed-21cd81c76578"}}}',0,0,5,'2027-01-09 02:05:49.453747',NULL,NULL,'2027-01-09 01:05:49.454017','2027-01-09 02:05:49.453747',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"f01a3f21-989e-4517-8871-e430d52137f1","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"fdd5087d-e2ef-4141-901e-0d5107cfb605","message_timestamp":1799456749460}},"message_id":"f01a3f21-989e-4517-8871-e430d52137f1","message_timestamp":1799456749460},"max_age":null}}',0,0,5,'2027-01-09 01:05:49.460868',NULL,NULL,'2027-01-09 01:05:49.460868','2027-01-09 01:05:49.460868',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"e8c14f32-2671-4b90-a49d-45890d585f58","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"e8c14f32-2671-4b90-a49d-45890d585f58","message_timestamp":1799456749475},"max_age":null}}',0,0,5,'2027-01-09 02:05:49.475683',NULL,NULL,'2027-01-09 01:05:49.476683','2027-01-09 02:05:49.475683',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:04:47.725410'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:05:49.439911','2027-02-08 01:05:49.439911'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:04:48.209156'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:04:47.881990'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:05:49.281733'),
('taken','taken','taken',NULL,8,'2027-01-09 01:04:45.961268','2027-02-08 01:04:45.961268'),
('woken','woken','sent','2',6,'2027-01-09 01:05:49.405424','2027-02-08 01:05:49.405424');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,`member`,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 01:04:46.174217',NULL,'2027-01-09 01:04:46.215475'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:46.234466','2027-01-09 02:04:46.234466',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[]}',NULL,NULL,'2027-01-09 01:04:46.305810',NULL,'2027-01-09 01:04:46.335663'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:46.345323','2027-01-09 02:04:46.345323',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 01:04:46.386409',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:04:46.386409',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:04:46.386409',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:04:46.502822',NULL,'2027-01-09 01:04:47.927840'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:04:46.502822',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:04:46.502822',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:46.579678','2027-01-09 02:04:46.579678',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:46.772732','2027-01-09 02:04:46.772732',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:46.847691','2027-01-09 02:04:46.847691',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:04:46.939369','2027-01-09 02:04:46.939369','2027-01-09 01:04:46.971670'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:46.971993','2027-01-09 02:04:46.971993',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:04:47.059685','2027-01-09 01:05:47.059685','2027-01-09 01:05:49.283641'),
(17,10,'step','begin','done','null',NULL,NULL,-47109,'2027-01-09 01:04:47.157220',NULL,'2027-01-09 01:04:47.165070'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:47.171872',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:04:47.927316','2027-01-09 02:04:47.927316',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:05:49.295445','2027-01-09 02:05:49.295445',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
