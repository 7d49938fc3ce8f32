-- leftovers.fill_with_prefix on 0.1 (88afb48), sqlite 3.54.1
-- time: "2027-01-09T00:25:05+00:00"
-- tables: "0.1/prefix-tables.sqlite.sql"
-- result: null
INSERT INTO shop_jobs (id,queue,name,payload,priority,fair_by,attempts,max_attempts,due_at,created_at,available_at) VALUES
(1,'default','job','{}',0,'',0,5,'2027-01-09 00:24:43.098000','2027-01-09 00:24:43.098000','2027-01-09 00:24:43.098000');
INSERT INTO shop_keys ("key") VALUES
('once:welcome');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence (name,seq) VALUES
('shop_jobs',1);
