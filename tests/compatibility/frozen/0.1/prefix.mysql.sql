-- leftovers.fill_with_prefix on 0.1 (88afb48), mysql 9.7.4
-- time: "2027-01-09T01:06:22+00:00"
-- tables: "0.1/prefix-tables.mysql.sql"
-- result: null
INSERT INTO shop_jobs (id,queue,name,payload,priority,fair_by,attempts,max_attempts,due_at,created_at,available_at) VALUES
(1,'default','job','{}',0,'',0,5,'2027-01-09 01:06:20.806944','2027-01-09 01:06:20.806944','2027-01-09 01:06:20.806944');
INSERT INTO shop_keys (`key`) VALUES
('once:welcome');
ALTER TABLE shop_jobs AUTO_INCREMENT=2;
