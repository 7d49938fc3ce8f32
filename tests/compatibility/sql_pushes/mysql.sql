INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at) VALUES (
    'default',
    'send_receipt',
    '{"order_id":7}',
    0,
    0,
    5,
    UTC_TIMESTAMP(6),
    UTC_TIMESTAMP(6),
    UTC_TIMESTAMP(6)
);

INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at, ordered_by, deadline, headers) VALUES (
    'money',
    'refund',
    CONCAT('{"text":"it''s ', CHAR(92 USING ascii), CHAR(92 USING ascii), ' ', CHAR(92 USING ascii), 'u00e9","at":"2027-01-31T14:30:00+00:00","amount":"12.50","id":"00000000-0000-0000-0000-000000000007"}'),
    3,
    0,
    4,
    (UTC_TIMESTAMP(6) + INTERVAL 300000000 MICROSECOND),
    (UTC_TIMESTAMP(6) + INTERVAL 300000000 MICROSECOND),
    UTC_TIMESTAMP(6),
    'ann',
    (UTC_TIMESTAMP(6) + INTERVAL 3600000000 MICROSECOND),
    '{"tenant":"shop"}'
);

CREATE TABLE orders (id integer PRIMARY KEY);

CREATE TRIGGER push_receipt AFTER INSERT ON orders FOR EACH ROW
INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at)
VALUES ('default', 'send_receipt', JSON_OBJECT('order_id', NEW.id), 0, 0, 2, UTC_TIMESTAMP(6), UTC_TIMESTAMP(6), UTC_TIMESTAMP(6));

INSERT INTO orders VALUES (8);
