-- flows.fill on 0.6 (bf342889), mariadb 10.11.19
-- time: "2027-01-09T01:03:50+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('begun','0.6',1799456628.5875661,1799456628.5875661),
('celery chosen, retry 0','0.6',1799456628.6040661,1799456628.6040664),
('charge tried','0.6',1799456628.295573,1799456628.2955732),
('dramatiq retry 0','0.6',1799456628.6394918,1799456628.639492),
('price looked up','0.6',1799456628.2679448,1799456628.267945),
('quote 1','0.6',1799456628.6531615,1799456628.6531615),
('quote 3','0.6',1799456628.7244577,1799456628.724458),
('quote fails','0.6',1799456628.6794956,1799456628.679496);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at) VALUES
(1,'join: quotes',2,1,0,0,0,'2027-01-09 01:02:47.313410',NULL),
(2,'join: quotes',2,0,1,0,0,'2027-01-09 01:02:47.343542','2027-01-09 01:02:47.737727');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:02:46.283798');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,reason,error_class,error_message,traceback,token,worker,failed_at,errors) VALUES
(10,'default','cancelled','{}',0,0,5,'2027-01-09 01:02:47.117583','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.117583','cancelled',NULL,'it was cancelled',NULL,'bcc8b48511424e20412e2914e66a3c9b',NULL,'2027-01-09 01:03:48.876220',NULL),
(16,'default','quote','{"price":"fails"}',0,1,5,'2027-01-09 01:02:47.350854','{"sqlqueue-child":"1"}',2,'2027-01-09 01:02:47.350854','failed_by_job','sqlqueue._outcomes.Fail','no route','Traceback (most recent call last):
  File "/app/flows.py", line 87, in quote
    raise Fail("no route")
sqlqueue._jobs.outcomes.Fail: no route
','e6677c831cb1ce89047cef0ea918402d','host:31435:971816','2027-01-09 01:02:47.693569','[{"attempt":1,"at":"2027-01-09T01:02:47.682167+00:00","worker":"host:31435:971816","error":"sqlqueue._outcomes.Fail: no route"}]');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:01:59','celery',0,0,1),
(2,'2027-01-09 01:01:59','default',2,1,1);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 00:58:59','celery','celery_retry',0,0,1,'[[64,1]]','[[96,1]]'),
(2,'2027-01-09 00:58:59','default','dramatiq_retry',0,0,1,'[[44,1]]','[[97,1]]'),
(3,'2027-01-09 00:58:59','default','quote',2,1,0,'[[29,1],[32,1],[34,1]]','[[93,1],[94,1],[95,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token,last_error,errors) VALUES
(1,'default','sleeper','{}',0,0,5,'2027-01-09 01:02:47.109990','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.109990','2027-01-09 02:02:47.280045','wait:sleep','844c8c5592209f101ecc0fe2c2175849',NULL,NULL),
(2,'default','compensated','{}',0,0,5,'2027-01-09 01:02:47.111254','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.111254','2027-01-09 02:02:47.299596','wait:sleep','029a4d1667a210de10f177466b9ec289',NULL,NULL),
(3,'default','parent','{}',0,0,5,'2027-01-09 01:02:47.111672','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.111672','2127-01-10 01:02:47.308518','wait:join','3517dcb7574ebafe4cd1b2c0684d27a2',NULL,NULL),
(4,'default','forgiving_parent','{}',0,0,5,'2027-01-09 01:02:47.111966','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.111966','2027-01-09 02:02:47.775932','wait:sleep','0ebfc25ae2afe67939a1cce3ae574352',NULL,NULL),
(5,'default','receiver','{"key":"awaited"}',0,0,5,'2027-01-09 01:02:47.113146','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.113146','2027-01-09 02:02:47.408610','wait:signal','c085821ab90b191aa4ce4b022c1e118e',NULL,NULL),
(6,'default','receiver','{"key":"woken"}',0,0,5,'2027-01-09 01:02:47.113464','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.113464','2027-01-09 01:03:48.893039','wait:signal','73856626debfdf866356c5f7750d1551',NULL,NULL),
(7,'default','receiver','{"key":"never sent"}',0,0,5,'2027-01-09 01:02:47.113711','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.113711','2027-01-09 02:02:47.481299','wait:signal','114bcb8ca6746b24604bf51ac200d2c5',NULL,NULL),
(8,'default','receiver','{"key":"taken","nap":true}',0,0,5,'2027-01-09 01:02:47.115062','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.115062','2027-01-09 02:02:47.540337','wait:sleep','bc3821d06510e062a073ccdace1ee432',NULL,NULL),
(9,'default','receiver','{"key":"timed out","timeout":60,"nap":true}',0,0,5,'2027-01-09 01:02:47.116310','{"sqlqueue-steps":"true","sqlqueue-clock-offset":"61.000000"}',NULL,'2027-01-09 01:02:47.116310','2027-01-09 02:03:48.863479','wait:sleep','2c8003a745989e91ffd65efdd8eff66e',NULL,NULL),
(11,'celery','celery_retry','{"$sqlqueue":{"task":{"library":"celery","id":"chosen","links":false,"awaited":false,"revoked_by":["revoked:/chosen"],"version":1,"positional":["when"]}},"when":{"__type__":"datetime","__value__":"2026-01-01T12:00:00+02:00"},"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_retry","id":"chosen","shadow":null,"eta":"2027-01-09T02:03:48.605625+00:00","expires":null,"group":null,"group_index":null,"retries":1,"timelimit":[null,null],"root_id":"chosen","parent_id":"chosen","argsrepr":"(datetime.datetime(2026, 1, 1, 12, 0, tzinfo=datetime.timezone(datetime.timedelta(seconds=7200))),)","kwargsrepr":"{}","origin":"gen31435@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"chosen","reply_to":"a6ddd362-e9c5-3dc7-a7b3-07adfc29a8f0","priority":null,"origin":"gen31435@host"},"attempt":1}}',0,1,6,'2027-01-09 01:02:47.193423',NULL,NULL,'2027-01-09 01:02:47.193423','2027-01-09 02:02:47.631759',NULL,'c27140b458574edacba743a7bf49b6b7','celery.exceptions.Retry: Retry in 3600s','[{"attempt":1,"at":"2027-01-09T01:02:47.630913+00:00","worker":"host:31435:971816","error":"celery.exceptions.Retry: Retry in 3600s"}]'),
(12,'default','dramatiq_retry','{"$sqlqueue":{"task":{"library":"dramatiq","id":"21118404-b86e-4072-a928-61df0344f92c","links":false,"awaited":false,"version":1,"positional":[]}},"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_retry","options":{"retries":1,"traceback":"Traceback (most recent call last):\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/worker.py\\", line 560, in process_message\\n    res = actor(*message.args, **message.kwargs)\\n  File \\"/app/lib/python3.15/site-packages/dramatiq/actor.py\\", line 194, in __call__\\n    return self.fn(*args, **kwargs)\\n           ~~~~~~~^^^^^^^^^^^^^^^^^\\n  File \\"/app/flows.py\\", line 132, in dramatiq_retry\\n    raise ConnectionError\\nConnectionError\\n","requeue_timestamp":1799456628642},"message_id":"21118404-b86e-4072-a928-61df0344f92c","message_timestamp":1799456628196},"max_age":null,"attempt":1}}',0,1,6,'2027-01-09 01:02:47.197686',NULL,NULL,'2027-01-09 01:02:47.197686','2027-01-09 01:59:10.032567',NULL,'270e95002bb89b2b005fa3d1129af7ca','ConnectionError: ','[{"attempt":1,"at":"2027-01-09T01:02:47.644737+00:00","worker":"host:31435:971816","error":"ConnectionError: "}]'),
(13,'default','quote','{"price":"2.50"}',0,0,5,'2027-01-09 02:02:47.314292','{"sqlqueue-child":"1"}',1,'2027-01-09 01:02:47.314292','2027-01-09 02:02:47.314292',NULL,NULL,NULL,NULL),
(19,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"ae8eaf57-4244-4e19-8aaf-6581ee1de0c0","links":true,"awaited":true,"revoked_by":["revoked:/ae8eaf57-4244-4e19-8aaf-6581ee1de0c0"],"version":1,"positional":["a"]}},"a":{"__type__":"decimal","__value__":"1.10"},"b":2,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":[{"task":"celery_add","args":[4],"kwargs":{},"options":{"task_id":"70c48de0-badd-4161-abdb-98c594211fd2","reply_to":"a6ddd362-e9c5-3dc7-a7b3-07adfc29a8f0"},"subtask_type":null,"immutable":false}],"chord":null},"headers":{"lang":"py","task":"celery_add","id":"ae8eaf57-4244-4e19-8aaf-6581ee1de0c0","shadow":null,"eta":null,"expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"ae8eaf57-4244-4e19-8aaf-6581ee1de0c0","parent_id":null,"argsrepr":"(Decimal(''1.10''),)","kwargsrepr":"{''b'': 2}","origin":"gen31435@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"ae8eaf57-4244-4e19-8aaf-6581ee1de0c0","reply_to":"a6ddd362-e9c5-3dc7-a7b3-07adfc29a8f0"}}}',0,0,5,'2027-01-09 01:03:48.907358',NULL,NULL,'2027-01-09 01:03:48.907358','2027-01-09 01:03:48.907358',NULL,NULL,NULL,NULL),
(20,'celery','celery_add','{"$sqlqueue":{"task":{"library":"celery","id":"91178538-e665-4c99-8738-9a80b8303273","links":false,"awaited":false,"revoked_by":["revoked:/91178538-e665-4c99-8738-9a80b8303273"],"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"content_type":"application/json","encoding":"utf-8","embed":{"callbacks":null,"errbacks":null,"chain":null,"chord":null},"headers":{"lang":"py","task":"celery_add","id":"91178538-e665-4c99-8738-9a80b8303273","shadow":null,"eta":"2027-01-09T02:03:48.909440+00:00","expires":null,"group":null,"group_index":null,"retries":0,"timelimit":[null,null],"root_id":"91178538-e665-4c99-8738-9a80b8303273","parent_id":null,"argsrepr":"(5, 6)","kwargsrepr":"{}","origin":"gen31435@host","ignore_result":false,"replaced_task_nesting":0,"stamped_headers":null,"stamps":{}},"properties":{"delivery_mode":2,"correlation_id":"91178538-e665-4c99-8738-9a80b8303273","reply_to":"a6ddd362-e9c5-3dc7-a7b3-07adfc29a8f0"}}}',0,0,5,'2027-01-09 02:03:48.910823',NULL,NULL,'2027-01-09 01:03:48.911070','2027-01-09 02:03:48.910823',NULL,NULL,NULL,NULL),
(21,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"f795beb6-3531-4f05-b4ec-44e1998bd0b2","links":true,"awaited":false,"version":1,"positional":["a"]}},"a":1,"b":2,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{"pipe_target":{"queue_name":"default","actor_name":"dramatiq_add","args":[4],"kwargs":{},"options":{},"message_id":"778329c7-0f6b-448d-ae7b-301b3d59354c","message_timestamp":1799456628915}},"message_id":"f795beb6-3531-4f05-b4ec-44e1998bd0b2","message_timestamp":1799456628915},"max_age":null}}',0,0,5,'2027-01-09 01:03:48.916758',NULL,NULL,'2027-01-09 01:03:48.916758','2027-01-09 01:03:48.916758',NULL,NULL,NULL,NULL),
(22,'default','dramatiq_add','{"$sqlqueue":{"task":{"library":"dramatiq","id":"a80881af-25fc-4df4-ae37-6f013f1333d5","links":false,"awaited":false,"version":1,"positional":["a","b"]}},"a":5,"b":6,"$message":{"fields":{"queue_name":"default","actor_name":"dramatiq_add","options":{},"message_id":"a80881af-25fc-4df4-ae37-6f013f1333d5","message_timestamp":1799456628918},"max_age":null}}',0,0,5,'2027-01-09 02:03:48.918508',NULL,NULL,'2027-01-09 01:03:48.918508','2027-01-09 02:03:48.918508',NULL,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('awaited','awaited','waiting',NULL,5,NULL,'2027-02-08 01:02:48.457278'),
('early','early','sent','{"paid":[3]}',NULL,'2027-01-09 01:03:48.901132','2027-02-08 01:03:48.901132'),
('resume','resume','waiting',NULL,10,NULL,'2027-02-08 01:02:48.594750'),
('sha256:23efd0ab117e71dc3accb6d524b7c4f41ded0107d594aef8d4caadb3052d7ada','never sent','waiting',NULL,7,NULL,'2027-02-08 01:02:48.496993'),
('sha256:3dcd80f1b15f796ea71ac645184ae5302b91734495fc21892c694d46add5adc0','timed out','timed_out',NULL,9,NULL,'2027-02-08 01:03:48.862358'),
('taken','taken','taken',NULL,8,'2027-01-09 01:02:47.144296','2027-02-08 01:02:47.144296'),
('woken','woken','sent','2',6,'2027-01-09 01:03:48.881828','2027-02-08 01:03:48.881828');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','price','done','{"amount":"1.50","valid_for":null}',NULL,NULL,NULL,'2027-01-09 01:02:47.265360',NULL,'2027-01-09 01:02:47.276554'),
(2,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.275637','2027-01-09 02:02:47.275637',NULL),
(3,2,'step','charge','failed',NULL,'{"classes":[["flows","Declined"],["builtins","Exception"]],"message":"code 51","attributes":{"code":51},"args":["code 51"],"enums":{},"typed":{},"lost":[]}',NULL,NULL,'2027-01-09 01:02:47.295049',NULL,'2027-01-09 01:02:47.298732'),
(4,2,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.299036','2027-01-09 02:02:47.299036',NULL),
(5,3,'join','quotes','waiting',NULL,NULL,1,0,'2027-01-09 01:02:47.307464',NULL,NULL),
(6,3,'child','quote','waiting',NULL,NULL,1,1,'2027-01-09 01:02:47.307464',NULL,NULL),
(7,3,'child','quote','done','"1"',NULL,1,2,'2027-01-09 01:02:47.307464',NULL,NULL),
(8,4,'join','quotes','failed',NULL,'{"0": "job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route"}',2,NULL,'2027-01-09 01:02:47.337432',NULL,'2027-01-09 01:02:47.774877'),
(9,4,'child','quote','failed',NULL,'job 16 (quote) has failed: sqlqueue._outcomes.Fail: no route',2,1,'2027-01-09 01:02:47.337432',NULL,NULL),
(10,4,'child','quote','done','"3"',NULL,2,2,'2027-01-09 01:02:47.337432',NULL,NULL),
(11,5,'signal','awaited','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.407615','2027-01-09 02:02:47.407615',NULL),
(12,6,'signal','woken','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.465494','2027-01-09 02:02:47.465494',NULL),
(13,7,'signal','never sent','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.480732','2027-01-09 02:02:47.480732',NULL),
(14,8,'signal','taken','done','1',NULL,NULL,NULL,'2027-01-09 01:02:47.522669','2027-01-09 02:02:47.522669','2027-01-09 01:02:47.536334'),
(15,8,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.539300','2027-01-09 02:02:47.539300',NULL),
(16,9,'signal','timed out','timed_out',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.563290','2027-01-09 01:03:47.563290','2027-01-09 01:03:48.862716'),
(17,10,'step','begin','done','null',NULL,NULL,-47109,'2027-01-09 01:02:47.587004',NULL,'2027-01-09 01:02:47.589991'),
(18,10,'signal','resume','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.590105',NULL,NULL),
(19,4,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:02:47.773256','2027-01-09 02:02:47.773256',NULL),
(20,9,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 01:03:48.862552','2027-01-09 02:03:48.862552',NULL);
ALTER TABLE sqlqueue_batch_changes AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_batches AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_history AUTO_INCREMENT=3;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=4;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=23;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=21;
