-- leftovers.fill_with_prefix on 0.1 (88afb48), postgresql 15.20
-- time: "2027-01-09T00:36:52+00:00"
-- tables: "0.1/prefix-tables.postgresql.sql"
-- result: null
INSERT INTO work.shop_jobs (id,queue,name,payload,priority,fair_by,attempts,max_attempts,due_at,created_at,available_at) VALUES
(1,'default','job','{}',0,'',0,5,'2027-01-09 00:36:36.277927+00:00','2027-01-09 00:36:36.277927+00:00','2027-01-09 00:36:36.277927+00:00');
INSERT INTO work.shop_keys (key) VALUES
('once:welcome');
SELECT setval('work.shop_jobs_id_seq', 1);
