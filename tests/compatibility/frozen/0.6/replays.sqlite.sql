-- replays.fill on 0.6 (bf342889), sqlite 3.54.1
-- time: "2027-01-09T00:23:49+00:00"
-- tables: "0.5/tables.sqlite.sql"
-- result: {"steps": [["stage 0", "done", "None", null], ["stage 1", "done", "7", null], ["stage 2", "done", "{'checksum': '1'}", null], ["refuse", "failed", "None", "KeyError: 'no'"], ["none", "done", "[]", null], ["all", "done", "[1, 2]", null], ["nap", "waiting", "None", null], ["log in", "done", "'(sensitive)'", null], ["stage 0", "done", "None", null], ["stage 1", "done", "7", null], ["stage 2", "done", "{'checksum': '1'}", null], ["refuse", "failed", "None", "KeyError: 'no'"], ["none", "done", "[]", null], ["all", "waiting", "None", null], ["log in", "done", "'(sensitive)'", null]], "models": [["unique:apply/arguments:4edd2984bfdd828ea1a16ba39fbf6e16f7cbc3b97d684fba1b88a26173e6d526", 9], ["unique:apply/arguments:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a", 10], ["unique:apply/arguments:29cbe2c3c9982485f128f0abb71de42761f960d98b296639de0392762608926a", 11], ["unique:apply/arguments:a1a6621a17f9f0628046a276a9ce33b615582f8938a503ae668992d9cba4b517", 12], ["unique:apply/arguments:cbc147629d3be91ff28ab0e93e77544f601bd51b4a11dbf613f6f364e2a1a082", 13], 14], "classes": ["sqlqueue._arguments.annotations.UnsupportedAnnotation", "sqlqueue._arguments.encryption.MissingKey", "sqlqueue._arguments.encryption.TamperedValue", "sqlqueue._arguments.json_codecs.Misfit", "sqlqueue._arguments.json_codecs.WrongType", "sqlqueue._database.connections.reporting.OutOfTime", "sqlqueue._database.dialects.base.CannotListen", "sqlqueue._database.dialects.base.ListenerLost", "sqlqueue._database.dialects.base.Untranslatable", "sqlqueue._execution.steps.history.StepFailed", "sqlqueue._execution.steps.suspending.StillWaiting", "sqlqueue._jobs.backoff.InvalidDelay", "sqlqueue._jobs.signature.UnresolvedAnnotations", "sqlqueue._jobs.tasks.Interrupted", "sqlqueue._outcomes.Discard", "sqlqueue._outcomes.Fail", "sqlqueue._outcomes.NotStarted", "sqlqueue._outcomes.Release", "sqlqueue._outcomes.Resent", "sqlqueue._outcomes.Retry", "sqlqueue._outcomes.Suspended", "sqlqueue._outcomes.Throttled", "sqlqueue._producer.late_pushes.TransactionEnded", "sqlqueue._runs.halting.Halted", "sqlqueue._steps.signals.KeyIsLocked", "sqlqueue.cli.errors.Failure", "sqlqueue.cli.errors.NotHere", "sqlqueue.cli.errors.WrongUsage", "sqlqueue.cli.shards.HasShards", "sqlqueue.errors.ArgumentError", "sqlqueue.errors.JobHasFailed", "sqlqueue.errors.JobNotFinished", "sqlqueue.errors.JobNotFound", "sqlqueue.errors.JobTimeout", "sqlqueue.errors.JoinFailed", "sqlqueue.errors.JoinTimeout", "sqlqueue.errors.LockTimeout", "sqlqueue.errors.NoResult", "sqlqueue.errors.NotConfigured", "sqlqueue.errors.NotTransactional", "sqlqueue.errors.OptionError", "sqlqueue.errors.RegistrationError", "sqlqueue.errors.ResultNotKept", "sqlqueue.errors.SignalTimeout", "sqlqueue.errors.SqlQueueError", "sqlqueue.errors.StaleDelivery", "sqlqueue.errors.StepError", "sqlqueue.errors.UnknownJob", "sqlqueue.errors.UnusableDatabase", "sqlqueue.install.AlreadyInstalled", "sqlqueue.install.InstallError", "sqlqueue.relay._amqp_frames.TooLarge", "sqlqueue.relay._pool.Blocked", "sqlqueue.testing._deaths.WorkerDied"]}
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,created_at,finished_at,succeeded_at) VALUES
(1,'join: all',2,0,0,0,0,'2027-01-09 00:22:57.171000','2027-01-09 00:22:58.854000','2027-01-09 00:22:58.854000'),
(2,'join: all',2,2,0,0,0,'2027-01-09 00:22:59.891000',NULL,NULL);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 00:22:46');
INSERT INTO sqlqueue_finished_jobs (id,queue,name,payload,priority,attempts,max_attempts,headers,state,worker,created_at,due_at,started_at,finished_at,expires_at) VALUES
(2,'default','secret','{}',0,1,5,'{"sqlqueue-steps":"true"}','done','host:20857:24876c','2027-01-09 00:22:55.021000','2027-01-09 00:22:55.021000','2027-01-09 00:22:57.956000','2027-01-09 00:22:58.129000','2027-01-09 01:22:58.134000'),
(6,'default','secret','{}',0,1,5,'{"sqlqueue-steps":"true"}','done','host:20857:5c3141','2027-01-09 00:22:59.651000','2027-01-09 00:22:59.651000','2027-01-09 00:23:00.041000','2027-01-09 00:23:00.068000','2027-01-09 01:23:00.068000');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 00:22:00.000000','default',1,0,0),
(2,'2027-01-09 00:22:00.000000','children',2,0,0),
(3,'2027-01-09 00:23:00.000000','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(2,'2027-01-09 00:20:00.000000','children','bill',2,0,0,'[[10,1],[16,1]]','[[109,1],[112,1]]'),
(3,'2027-01-09 00:20:00.000000','default','secret',2,0,0,'[[65,1],[86,1]]','[[95,1],[119,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,batch_id,created_at,available_at,reserved_by,reserved_token) VALUES
(1,'default','flow','{}',0,0,5,NULL,'2027-01-09 00:22:54.877000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:22:54.877000','2027-01-09 00:23:59.024000','wait:sleep','33c95b37d7240c7aedb488bb9b6541b2'),
(5,'default','flow','{}',0,0,5,NULL,'2027-01-09 00:22:59.557000','{"sqlqueue-steps":"true"}',NULL,'2027-01-09 00:22:59.557000','2127-01-10 00:22:59.706000','wait:join','c3cb1d1b35f609af80f0bfdb026a5ce3'),
(7,'children','bill','{"customer":1,"tags":["a","c","f","b","e","d"]}',0,0,5,NULL,'2027-01-09 00:22:59.894000','{"sqlqueue-child":"1"}',2,'2027-01-09 00:22:59.894000','2027-01-09 00:22:59.894000',NULL,NULL),
(8,'children','bill','{"customer":2,"tags":["a","c","f","b","e","d"]}',0,0,5,NULL,'2027-01-09 00:22:59.894000','{"sqlqueue-child":"2"}',2,'2027-01-09 00:22:59.894000','2027-01-09 00:22:59.894000',NULL,NULL),
(9,'models','apply','{"change":{"email":"anna@example.com","fee":"1.50","name":null,"tags":["b","a","c"]}}',0,0,5,'unique:apply/arguments:4edd2984bfdd828ea1a16ba39fbf6e16f7cbc3b97d684fba1b88a26173e6d526','2027-01-09 00:23:01.442000',NULL,NULL,'2027-01-09 00:23:01.442000','2027-01-09 00:23:01.442000',NULL,NULL),
(10,'models','apply','{"change":{"email":null,"fee":"1.50","name":null,"tags":[]}}',0,0,5,'unique:apply/arguments:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a','2027-01-09 00:23:01.468000',NULL,NULL,'2027-01-09 00:23:01.468000','2027-01-09 00:23:01.468000',NULL,NULL),
(11,'models','apply','{"box":{"changes":[[1,[{"email":"anna@example.com","fee":"1.50","name":null,"tags":["b","a","c"]}]]]},"$sqlqueue":{"types":{"box":{"changes":["dict",null]}}}}',0,0,5,'unique:apply/arguments:29cbe2c3c9982485f128f0abb71de42761f960d98b296639de0392762608926a','2027-01-09 00:23:01.470000',NULL,NULL,'2027-01-09 00:23:01.470000','2027-01-09 00:23:01.470000',NULL,NULL),
(12,'models','apply','{"ids":[]}',0,0,5,'unique:apply/arguments:a1a6621a17f9f0628046a276a9ce33b615582f8938a503ae668992d9cba4b517','2027-01-09 00:23:01.470000',NULL,NULL,'2027-01-09 00:23:01.470000','2027-01-09 00:23:01.470000',NULL,NULL),
(13,'models','apply','{"other":{"email":"anna@example.com","fee":"1.50","name":null,"tags":["b","a","c"]}}',0,0,5,'unique:apply/arguments:cbc147629d3be91ff28ab0e93e77544f601bd51b4a11dbf613f6f364e2a1a082','2027-01-09 00:23:01.480000',NULL,NULL,'2027-01-09 00:23:01.480000','2027-01-09 00:23:01.480000',NULL,NULL),
(14,'models','apply','{"change":{"fee":"2.50"}}',0,0,5,'unique:apply/arguments:c0d5b583373ce3779cad3ff698e1338a5f21845d2aa5af2ec81b7c259734e089','2027-01-09 00:23:01.481000',NULL,NULL,'2027-01-09 00:23:01.481000','2027-01-09 00:23:01.481000',NULL,NULL);
INSERT INTO sqlqueue_keys ("key",job_id) VALUES
('unique:apply/arguments:29cbe2c3c9982485f128f0abb71de42761f960d98b296639de0392762608926a',11),
('unique:apply/arguments:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a',10),
('unique:apply/arguments:4edd2984bfdd828ea1a16ba39fbf6e16f7cbc3b97d684fba1b88a26173e6d526',9),
('unique:apply/arguments:a1a6621a17f9f0628046a276a9ce33b615582f8938a503ae668992d9cba4b517',12),
('unique:apply/arguments:c0d5b583373ce3779cad3ff698e1338a5f21845d2aa5af2ec81b7c259734e089',14),
('unique:apply/arguments:cbc147629d3be91ff28ab0e93e77544f601bd51b4a11dbf613f6f364e2a1a082',13);
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,batch_id,member,started_at,due_at,ended_at) VALUES
(1,1,'step','stage 0','done','null',NULL,NULL,-58188,'2027-01-09 00:22:56.125098',NULL,'2027-01-09 00:22:56.316000'),
(2,1,'step','stage 1','done','7',NULL,NULL,-56873,'2027-01-09 00:22:56.536994',NULL,'2027-01-09 00:22:56.539000'),
(3,1,'step','stage 2','done','typed:{"value":{"checksum":"1"},"$sqlqueue":{"types":{"value":{"checksum":"decimal"}}}}',NULL,NULL,-11990,'2027-01-09 00:22:56.567691',NULL,'2027-01-09 00:22:56.569000'),
(4,1,'step','refuse','failed',NULL,'{"classes":[["builtins","KeyError"],["builtins","LookupError"],["builtins","Exception"]],"message":"''no''","cause":{"classes":[["sqlqueue._jobs.outcomes","Fail"],["builtins","Exception"]],"message":"failed by its handler","attributes":{},"args":["failed by its handler"],"enums":{},"typed":{},"lost":[]},"attributes":{},"args":["no"],"enums":{"reason":["sqlqueue._jobs.failure","Reason","timed_out"]},"typed":{},"lost":[]}',NULL,NULL,'2027-01-09 00:22:56.636411',NULL,'2027-01-09 00:22:56.670000'),
(5,1,'join','none','done',NULL,NULL,NULL,NULL,'2027-01-09 00:22:56.845452',NULL,'2027-01-09 00:22:56.846000'),
(6,1,'join','all','done',NULL,'{}',1,NULL,'2027-01-09 00:22:56.978078',NULL,'2027-01-09 00:22:58.995000'),
(7,1,'child','bill','done','1',NULL,1,1,'2027-01-09 00:22:56.978078',NULL,NULL),
(8,1,'child','bill','done','2',NULL,1,2,'2027-01-09 00:22:56.978078',NULL,NULL),
(9,2,'step','log in','done','"session"',NULL,NULL,-1000000,'2027-01-09 00:22:57.929013',NULL,'2027-01-09 00:22:57.930000'),
(10,1,'sleep','nap','waiting',NULL,NULL,NULL,NULL,'2027-01-09 00:22:59.022721','2027-01-09 00:23:59.022721',NULL),
(11,5,'step','stage 0','done','null',NULL,NULL,-58188,'2027-01-09 00:22:59.706012',NULL,'2027-01-09 00:22:59.707000'),
(12,5,'step','stage 1','done','7',NULL,NULL,-56873,'2027-01-09 00:22:59.726115',NULL,'2027-01-09 00:22:59.727000'),
(13,5,'step','stage 2','done','typed:{"value":{"checksum":"1"},"$sqlqueue":{"types":{"value":{"checksum":"decimal"}}}}',NULL,NULL,-11990,'2027-01-09 00:22:59.739708',NULL,'2027-01-09 00:22:59.740000'),
(14,5,'step','refuse','failed',NULL,'{"classes":[["builtins","KeyError"],["builtins","LookupError"],["builtins","Exception"]],"message":"''no''","cause":{"classes":[["sqlqueue._jobs.outcomes","Fail"],["builtins","Exception"]],"message":"failed by its handler","attributes":{},"args":["failed by its handler"],"enums":{},"typed":{},"lost":[]},"attributes":{},"args":["no"],"enums":{"reason":["sqlqueue._jobs.failure","Reason","timed_out"]},"typed":{},"lost":[]}',NULL,NULL,'2027-01-09 00:22:59.771994',NULL,'2027-01-09 00:22:59.773000'),
(15,5,'join','none','done',NULL,NULL,NULL,NULL,'2027-01-09 00:22:59.793468',NULL,'2027-01-09 00:22:59.794000'),
(16,5,'join','all','waiting',NULL,NULL,2,0,'2027-01-09 00:22:59.843168',NULL,NULL),
(17,5,'child','bill','waiting',NULL,NULL,2,1,'2027-01-09 00:22:59.843168',NULL,NULL),
(18,5,'child','bill','waiting',NULL,NULL,2,2,'2027-01-09 00:22:59.843168',NULL,NULL),
(19,6,'step','log in','done','"session"',NULL,NULL,-1000000,'2027-01-09 00:23:00.040014',NULL,'2027-01-09 00:23:00.044000');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('sqlqueue_jobs',83);
