-- shop.fill on 0.2 (e4b0055), postgresql 15.20
-- time: "2027-01-09T01:01:59+00:00"
-- tables: "0.2/tables.postgresql.sql"
-- result: {"labels": ["callback", "dataclass", "date", "decimal", "delayed", "duration", "enum", "failed", "float", "holds limit", "instant", "kept", "leased", "limited 1", "limited 2", "link 1", "link 2", "link 3", "member", "model", "negative", "ordered 0", "ordered 1", "ordered 2", "retrying", "scheduled", "text", "unique 0", "unique 1", "unique 2", "uuid", "waiting"], "last_id": 31}
CREATE TABLE public.runs ( label character varying(40), worker character varying(10), began double precision, ended double precision );
INSERT INTO runs (label,worker,began,ended) VALUES
('holds limit','0.2',1799456517.1724036,1799456517.1776252),
('kept','0.2',1799456517.264142,1799456517.2641423),
('link 1','0.2',1799456516.892303,1799456516.892304),
('member','0.2',1799456516.952592,1799456516.9525921);
INSERT INTO sqlqueue_batches (id,name,total,pending,failed,skipped,stop_on_failure,on_success,created_at) VALUES
(1,'',2,1,0,0,False,'{"job":"record","payload":"{\"label\":\"callback\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}','2027-01-09 01:01:56.784837+00:00');
INSERT INTO sqlqueue_controls (name,value,created_at) VALUES
('schema_version','1','2027-01-09 01:01:52.563339+00:00');
INSERT INTO sqlqueue_failed_jobs (id,queue,name,payload,priority,attempts,max_attempts,due_at,created_at,reason,error_class,error_message,traceback,token,worker,failed_at) VALUES
(11,'early','breaker','{}',0,1,1,'2027-01-09 01:01:57.243653+00:00','2027-01-09 01:01:57.243653+00:00','exception','ConnectionError','','Traceback (most recent call last):
  File "/app/shop.py", line 99, in breaker
    raise ConnectionError
ConnectionError
','2f7cf3187e98153e00655ce82667ed3e','host:24179','2027-01-09 01:01:57.403968+00:00'),
(31,'by-hand','record','{"label":"failed"}',0,1,5,'2027-01-09 01:01:57.502511+00:00','2027-01-09 01:01:57.502511+00:00','exception','ValueError','for good','ValueError: for good
','7e414d5ec1e7a61c2e7d66ca8ec4406d','host:24179','2027-01-09 01:01:57.526918+00:00');
INSERT INTO sqlqueue_jobs (id,queue,name,payload,priority,ordered_by,attempts,max_attempts,unique_key,due_at,headers,chain,batch_id,created_at,available_at,reserved_until,reserved_by,reserved_token,last_error) VALUES
(3,'flow','record','{"label":"link 2"}',0,NULL,0,5,NULL,'2027-01-09 01:01:56.923179+00:00',NULL,'{"chain":[{"job":"record","payload":"{\"label\":\"link 3\"}","options":{"queue":"flow","priority":0,"max_attempts":5}}]}',1,'2027-01-09 01:01:56.923179+00:00','2027-01-09 01:01:56.923179+00:00',NULL,NULL,NULL,NULL),
(4,'ordered','record','{"label":"ordered 0"}',0,'key',1,5,NULL,'2027-01-09 01:01:56.980921+00:00',NULL,NULL,NULL,'2027-01-09 01:01:56.980921+00:00','2027-01-09 02:01:56.997962+00:00','2027-01-09 02:01:56.997962+00:00','host:24179','4a2c8740353cf6a6079b95d967182e27',NULL),
(5,'ordered','record','{"label":"ordered 1"}',0,'key',0,5,NULL,'2027-01-09 01:01:56.981802+00:00',NULL,NULL,NULL,'2027-01-09 01:01:56.981802+00:00','9900-01-01 00:00:00+00:00',NULL,NULL,NULL,NULL),
(6,'ordered','record','{"label":"ordered 2"}',0,'key',0,5,NULL,'2027-01-09 01:01:56.985802+00:00',NULL,NULL,NULL,'2027-01-09 01:01:56.985802+00:00','9900-01-01 00:00:00+00:00',NULL,NULL,NULL,NULL),
(8,'limited','limited','{"label":"limited 1"}',0,NULL,0,5,NULL,'2027-01-09 01:01:57.037256+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.037256+00:00','2027-01-09 01:01:57.208864+00:00',NULL,NULL,'6409ad2169590d4e68f4f1a87dbcfd53',NULL),
(9,'limited','limited','{"label":"limited 2"}',0,NULL,0,5,NULL,'2027-01-09 01:01:57.037916+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.037916+00:00','2027-01-09 01:01:57.201179+00:00',NULL,NULL,'890b3eb9253ab0c18da8a47687ceb844',NULL),
(13,'default','duration','{"value":90.5,"copy":false}',0,NULL,0,1,'unique:duration/arguments:6e93560ae45f1d464bd7ed07f18dba228a9794cc866def4afa24a3301726cac7','2027-01-09 01:01:57.458058+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.458058+00:00','2027-01-09 01:01:57.458058+00:00',NULL,NULL,NULL,NULL),
(14,'default','negative','{"value":-1e-06,"copy":false}',0,NULL,0,1,'unique:negative/arguments:45fce9f53dd0db332bf1bba8119e6934d66b77051cbb6bfea79f2833395c66d4','2027-01-09 01:01:57.459234+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.459234+00:00','2027-01-09 01:01:57.459234+00:00',NULL,NULL,NULL,NULL),
(15,'default','decimal','{"value":"1.50","copy":false}',0,NULL,0,1,'unique:decimal/arguments:a0ddf11766e2fce22a1b17c61789f241fa6b9b0862744fc2194b55d9bc10314d','2027-01-09 01:01:57.460123+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.460123+00:00','2027-01-09 01:01:57.460123+00:00',NULL,NULL,NULL,NULL),
(16,'default','instant','{"value":"2026-01-01T12:00:00+02:00","copy":false}',0,NULL,0,1,'unique:instant/arguments:8b508dd0ea310786efe4d017193ad30041833441898a9f5960275189c519a459','2027-01-09 01:01:57.463349+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.463349+00:00','2027-01-09 01:01:57.463349+00:00',NULL,NULL,NULL,NULL),
(17,'default','date','{"value":"2026-01-01","copy":false}',0,NULL,0,1,'unique:date/arguments:c169da170d981c604fda56826db9ff5a1470e0129f18620ef992bb27868343cb','2027-01-09 01:01:57.466668+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.466668+00:00','2027-01-09 01:01:57.466668+00:00',NULL,NULL,NULL,NULL),
(18,'default','uuid','{"value":"00000000-0000-0000-0000-000000000007","copy":false}',0,NULL,0,1,'unique:uuid/arguments:a08dcdd7c2777b5894cc9a6b147188c7fa7b50df41e29142de2eee414c4731ce','2027-01-09 01:01:57.467820+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.467820+00:00','2027-01-09 01:01:57.467820+00:00',NULL,NULL,NULL,NULL),
(19,'default','enum','{"value":"red","copy":false}',0,NULL,0,1,'unique:enum/arguments:9e515430fa14cf08752521623db84cce6d85163be9bb0efca54326401a2e57e2','2027-01-09 01:01:57.468526+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.468526+00:00','2027-01-09 01:01:57.468526+00:00',NULL,NULL,NULL,NULL),
(20,'default','float','{"value":[1.0,2.5],"copy":false}',0,NULL,0,1,'unique:float/arguments:52d24ac10b198e6615937ea7c894784e58a020b3b1af3ec104ae922af6f0da8f','2027-01-09 01:01:57.472085+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.472085+00:00','2027-01-09 01:01:57.472085+00:00',NULL,NULL,NULL,NULL),
(21,'default','text','{"value":{"text":"gr\u00fc\u00dfe \ud83d\ude42"},"copy":false}',0,NULL,0,1,'unique:text/arguments:0c84695edee09183855ee88415bf01547d5ee44c7872f2d1adcf2f544b506c3f','2027-01-09 01:01:57.480382+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.480382+00:00','2027-01-09 01:01:57.480382+00:00',NULL,NULL,NULL,NULL),
(22,'default','dataclass','{"value":{"amount":"10.0","valid_for":86400.0},"copy":false}',0,NULL,0,1,'unique:dataclass/arguments:7d98b335a5779ef1d87d0d4c20714575199ecd03f608589c7bdff17dcacedad8','2027-01-09 01:01:57.481355+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.481355+00:00','2027-01-09 01:01:57.481355+00:00',NULL,NULL,NULL,NULL),
(23,'default','model','{"value":{"amount":"2.50","until":"2026-01-01T12:00:00+02:00","pause":"PT1H","tags":[9,10]},"copy":false}',0,NULL,0,1,'unique:model/arguments:66c1eb809942b7a4f35d85b78be52a6ea25d2c076a0bd43aaafce6788e9fe5e3','2027-01-09 01:01:57.481974+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.481974+00:00','2027-01-09 01:01:57.481974+00:00',NULL,NULL,NULL,NULL),
(24,'default','record','{"label":"unique 0"}',0,NULL,0,5,'unique:record/plain','2027-01-09 01:01:57.482362+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.482362+00:00','2027-01-09 01:01:57.482362+00:00',NULL,NULL,NULL,NULL),
(25,'default','record','{"label":"unique 1"}',0,NULL,0,5,'unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544','2027-01-09 01:01:57.482746+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.482746+00:00','2027-01-09 01:01:57.482746+00:00',NULL,NULL,NULL,NULL),
(26,'default','record','{"label":"unique 2"}',0,NULL,0,5,'unique:/shared','2027-01-09 01:01:57.483087+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.483087+00:00','2027-01-09 01:01:57.483087+00:00',NULL,NULL,NULL,NULL),
(27,'default','record','{"label":"waiting"}',0,NULL,0,5,NULL,'2027-01-09 01:01:57.483840+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.483840+00:00','2027-01-09 01:01:57.483840+00:00',NULL,NULL,NULL,NULL),
(28,'default','record','{"label":"delayed"}',0,NULL,0,5,NULL,'2027-01-09 02:01:57.496380+00:00','{"a":"b"}',NULL,NULL,'2027-01-09 01:01:57.496380+00:00','2027-01-09 02:01:57.496380+00:00',NULL,NULL,NULL,NULL),
(29,'by-hand','record','{"label":"leased"}',0,NULL,1,5,NULL,'2027-01-09 01:01:57.499952+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.499952+00:00','2027-01-09 02:01:57.513521+00:00','2027-01-09 02:01:57.513521+00:00','host:24179','7e414d5ec1e7a61c2e7d66ca8ec4406d',NULL),
(30,'by-hand','record','{"label":"retrying"}',0,NULL,1,5,NULL,'2027-01-09 01:01:57.502031+00:00',NULL,NULL,NULL,'2027-01-09 01:01:57.502031+00:00','2027-01-09 02:01:57.524355+00:00',NULL,NULL,'7e414d5ec1e7a61c2e7d66ca8ec4406d','later');
INSERT INTO sqlqueue_keys (key,job_id,owner,count,expires_at) VALUES
('exceptions:breaker/',NULL,'closed',0,'2027-01-09 02:01:57.291876+00:00'),
('limit:limited//line',NULL,NULL,NULL,'2027-01-09 01:01:57.209934+00:00'),
('limit:limited//wait/00000000000000000009',9,NULL,NULL,'2027-01-09 02:01:57.182880+00:00'),
('once://only-slash',NULL,NULL,NULL,NULL),
('once://welcome',NULL,NULL,NULL,NULL),
('once:/sha256:24be49465db81d8608f056bf7b7405a0083932d6f1d3850749da3166bc555761',NULL,NULL,NULL,NULL),
('once:/sha256:387762a7344032948d98fa79f2b179dadf42c9a71943961b12f606551bab8e96',NULL,NULL,NULL,NULL),
('once:/sha256:3e298b9fe0591baca5ef80a473882f713a80f29a3b002f72db95749d3b32df90',NULL,NULL,NULL,NULL),
('once:/sha256:85bd40dc5d73febef399c095a9b117b31761bab88addf007bb3a7e876efb0c9c',NULL,NULL,NULL,NULL),
('once:/sha256:8b10445fd23412fd76a69bc38366ce0ea3e7fb742cc45dcbe98409c2d5d260d3',NULL,NULL,NULL,NULL),
('once:/welcome',NULL,NULL,NULL,NULL),
('once:/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx',NULL,NULL,NULL,NULL),
('rate:rated/',NULL,NULL,0,'2027-01-09 02:01:57.422857+00:00'),
('unique:/sha256:cbb89078879096db6818fc9260926d622f279a653921efc3cc4ec61b79c2b544',25,NULL,NULL,NULL),
('unique:/shared',26,NULL,NULL,NULL),
('unique:dataclass/arguments:7d98b335a5779ef1d87d0d4c20714575199ecd03f608589c7bdff17dcacedad8',22,NULL,NULL,NULL),
('unique:date/arguments:c169da170d981c604fda56826db9ff5a1470e0129f18620ef992bb27868343cb',17,NULL,NULL,NULL),
('unique:decimal/arguments:a0ddf11766e2fce22a1b17c61789f241fa6b9b0862744fc2194b55d9bc10314d',15,NULL,NULL,NULL),
('unique:duration/arguments:6e93560ae45f1d464bd7ed07f18dba228a9794cc866def4afa24a3301726cac7',13,NULL,NULL,NULL),
('unique:enum/arguments:9e515430fa14cf08752521623db84cce6d85163be9bb0efca54326401a2e57e2',19,NULL,NULL,NULL),
('unique:float/arguments:52d24ac10b198e6615937ea7c894784e58a020b3b1af3ec104ae922af6f0da8f',20,NULL,NULL,NULL),
('unique:instant/arguments:8b508dd0ea310786efe4d017193ad30041833441898a9f5960275189c519a459',16,NULL,NULL,NULL),
('unique:model/arguments:66c1eb809942b7a4f35d85b78be52a6ea25d2c076a0bd43aaafce6788e9fe5e3',23,NULL,NULL,NULL),
('unique:negative/arguments:45fce9f53dd0db332bf1bba8119e6934d66b77051cbb6bfea79f2833395c66d4',14,NULL,NULL,NULL),
('unique:record/kept',10,'let-go',NULL,'2027-01-09 02:01:57.242548+00:00'),
('unique:record/plain',24,NULL,NULL,NULL),
('unique:text/arguments:0c84695edee09183855ee88415bf01547d5ee44c7872f2d1adcf2f544b506c3f',21,NULL,NULL,NULL),
('unique:uuid/arguments:a08dcdd7c2777b5894cc9a6b147188c7fa7b50df41e29142de2eee414c4731ce',18,NULL,NULL,NULL);
INSERT INTO sqlqueue_schedules (name,rule,next_at,paused,seen_at) VALUES
('hourly','every 3600 s','2027-01-09 02:00:00+00:00',False,'2027-01-09 01:01:56.708034+00:00');
INSERT INTO sqlqueue_turns (key,job_id,has_waiting) VALUES
('key',4,True);
SELECT setval('public.sqlqueue_batch_changes_id_seq', 1);
SELECT setval('public.sqlqueue_batches_id_seq', 1);
SELECT setval('public.sqlqueue_jobs_id_seq', 31);
