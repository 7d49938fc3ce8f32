-- waiters.fill on 0.6 (bf342889), mariadb 10.11.19
-- time: "2027-01-09T01:04:02+00:00"
-- tables: "0.5/tables.mariadb.sql"
-- result: ["flight tried", "hotel tried", "rate: first"]
CREATE TABLE `runs` ( `label` varchar(40) DEFAULT NULL, `worker` varchar(10) DEFAULT NULL, `began` double DEFAULT NULL, `ended` double DEFAULT NULL ) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO runs (label,worker,began,ended) VALUES
('flight tried','0.6',1799456641.493764,1799456641.4937642),
('hotel tried','0.6',1799456641.5248654,1799456641.5248656),
('rate: first','0.6',1799456641.5718627,1799456641.5718627);
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','4','2027-01-09 01:04:00.625147');
INSERT INTO sqlqueue_history (id,ended_at,queue,done,failed,retried) VALUES
(1,'2027-01-09 01:04:00','default',1,0,0);
INSERT INTO sqlqueue_job_stats (id,ended_at,queue,name,done,failed,retried,run_times,wait_times) VALUES
(1,'2027-01-09 01:00:00','default','hourly',1,0,0,'[[59,1]]','[[92,1]]');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,attempts,max_attempts,unique_key,due_at,headers,created_at,available_at,reserved_until,reserved_by,reserved_token) VALUES
(1,'default','reader','{"key":"half read","count":2}',0,0,5,NULL,'2027-01-09 01:04:01.252606','{"sqlqueue-steps":"true"}','2027-01-09 01:04:01.252606','2027-01-09 02:04:01.370894',NULL,'wait:signal','5d33c16cb9a0d66eca975c73dab54410'),
(2,'default','reader','{"key":"woken","count":2}',0,0,5,NULL,'2027-01-09 01:04:01.253259','{"sqlqueue-steps":"true"}','2027-01-09 01:04:01.253259','2027-01-09 01:04:01.827982',NULL,'wait:signal','94c6cb94d716de027aaa373645200040'),
(3,'default','reader','{"key":"silent","count":1}',0,0,5,NULL,'2027-01-09 01:04:01.255897','{"sqlqueue-steps":"true"}','2027-01-09 01:04:01.255897','2027-01-09 02:04:01.455341',NULL,'wait:signal','91c1b4e7916ef9eb644e95315de31647'),
(4,'default','booking','{"part":"flight","failures":1}',0,0,1,NULL,'2027-01-09 01:04:01.256718','{"sqlqueue-steps":"true"}','2027-01-09 01:04:01.256718','2027-01-09 02:04:01.504392',NULL,'wait:backoff','0ef86da20865b933b0d915fdf70d7e27'),
(5,'default','booking','{"part":"hotel","failures":3}',0,0,1,NULL,'2027-01-09 01:04:01.257086','{"sqlqueue-steps":"true"}','2027-01-09 01:04:01.257086','2027-01-09 02:04:01.532489',NULL,'wait:backoff','c4b59f1119a9bbde56e85d4cff64b9c5'),
(7,'default','hourly','{"label":"ordinary"}',0,0,5,NULL,'2027-01-09 01:04:01.258126',NULL,'2027-01-09 01:04:01.258126','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','fc9297c4bb692df6b3fad874d4d6a4df'),
(8,'default','hourly','{"label":"urgent"}',5,0,5,NULL,'2027-01-09 01:04:01.660771',NULL,'2027-01-09 01:04:01.660771','9900-01-01 00:00:00',NULL,'behind:rate:hourly/','69ab9bcb082faf371f8e716401cc9f95'),
(9,'documents','document','{"version":1}',0,1,5,'unique:document/document','2027-01-09 01:04:01.683849',NULL,'2027-01-09 01:04:01.683849','2027-01-09 01:34:01.697681','2027-01-09 01:34:01.697681','host:31805','0f6d5cfcbbfe8d4dde9ff2791677df1c'),
(10,'documents','document','{"version":2}',0,0,5,'unique:document/document','2027-01-09 01:04:01.724261','{"sqlqueue-replaces":"9"}','2027-01-09 01:04:01.724261','9900-01-01 00:00:00',NULL,'behind:job:9','7012d2b5b107efb2152609a1fe1b4290');
INSERT INTO sqlqueue_keys (`key`,job_id,owner,count,expires_at) VALUES
('behind:job:9/lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:job:9/wait/10000000000000000010',10,NULL,NULL,NULL),
('behind:rate:hourly//lock',NULL,'has-waiting',1,'9900-01-01 00:00:00'),
('behind:rate:hourly//wait/09500000000000000008',8,NULL,NULL,NULL),
('behind:rate:hourly//wait/10000000000000000007',7,NULL,NULL,NULL),
('pace:hourly/',NULL,'[3600000000,1,0,0,"37a8eec1","e3b0c442"]',NULL,'9400-01-01 00:00:00'),
('rate:hourly/',NULL,NULL,0,'2027-01-09 02:04:01.560552'),
('unique:document/document',10,NULL,NULL,NULL);
INSERT INTO sqlqueue_signals (`key`,name,state,value,job_id,sent_at,expires_at) VALUES
('mailbox 5a9b9fc8e986cc2fc9439778b39f965ea4b55fa030548123d951986d386d4c70','silent','waiting',NULL,3,NULL,'2027-02-08 01:04:02.476277'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f','woken','posted','2',2,NULL,'2027-02-08 01:04:02.440412'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000001','woken','sent','"a"',2,'2027-01-09 01:04:01.800782','2027-02-08 01:04:01.800782'),
('mailbox 98636913558be0bf9f0723ead9e5a19287712b7b458aa96c60d147c089d1c64f 000000000000000002','woken','sent','"b"',2,'2027-01-09 01:04:01.831465','2027-02-08 01:04:01.831465'),
('mailbox bfd29c8b51dbc579d6076b6621c9b7ac86fd3464655261e84db7917a41afab04','half read','waiting','1',1,NULL,'2027-02-08 01:04:02.376924'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992','early','posted','2',NULL,NULL,'2027-02-08 01:04:01.842177'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000001','early','sent','typed:{"value":"1.50","$sqlqueue":{"types":{"value":"decimal"}}}',NULL,'2027-01-09 01:04:01.840793','2027-02-08 01:04:01.840793'),
('mailbox f408830bcc7fab370819172244aa32e3ba66a848835911c02629d9a4dff77992 000000000000000002','early','sent','null',NULL,'2027-01-09 01:04:01.848728','2027-02-08 01:04:01.848728');
INSERT INTO sqlqueue_steps (id,job_id,kind,name,state,result,error,started_at,due_at,ended_at) VALUES
(1,1,'receive','value 0\\thalf read','done','1',NULL,'2027-01-09 01:04:01.338577','2027-01-09 02:04:01.338577','2027-01-09 01:04:01.368353'),
(2,1,'receive','value 1\\thalf read','waiting',NULL,NULL,'2027-01-09 01:04:01.368109','2027-01-09 02:04:01.368109',NULL),
(3,2,'receive','value 0\\twoken','waiting',NULL,NULL,'2027-01-09 01:04:01.407672','2027-01-09 02:04:01.407672',NULL),
(4,3,'receive','value 0\\tsilent','waiting',NULL,NULL,'2027-01-09 01:04:01.454795','2027-01-09 02:04:01.454795',NULL),
(5,4,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 01:04:01.493214','2027-01-09 02:04:01.503898',NULL),
(6,5,'backoff','book','waiting',NULL,'{"classes":[["builtins","ConnectionError"],["builtins","OSError"],["builtins","Exception"]],"message":"no answer","attributes":{"errno":null,"strerror":null,"filename":null},"args":["no answer"],"enums":{},"typed":{},"lost":[],"failures":1}','2027-01-09 01:04:01.524345','2027-01-09 02:04:01.531985',NULL);
ALTER TABLE sqlqueue_history AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_job_stats AUTO_INCREMENT=2;
ALTER TABLE sqlqueue_jobs AUTO_INCREMENT=11;
ALTER TABLE sqlqueue_steps AUTO_INCREMENT=7;
