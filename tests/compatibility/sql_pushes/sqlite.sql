INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at) VALUES (
    'default',
    'send_receipt',
    '{"order_id":7}',
    0,
    0,
    5,
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'),
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'),
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
);

INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at, ordered_by, deadline, headers) VALUES (
    'money',
    'refund',
    '{"text":"it''s \\ \u00e9","at":"2027-01-31T14:30:00+00:00","amount":"12.50","id":"00000000-0000-0000-0000-000000000007"}',
    3,
    0,
    4,
    (strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (300000000 + 999) / 1000 / 1000.0)) || '000'),
    (strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (300000000 + 999) / 1000 / 1000.0)) || '000'),
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'),
    'ann',
    (strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (3600000000 + 999) / 1000 / 1000.0)) || '000'),
    '{"tenant":"shop"}'
);

CREATE TABLE orders (id integer PRIMARY KEY);

CREATE TRIGGER push_receipt AFTER INSERT ON orders BEGIN
    INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at)
    SELECT 'default', 'send_receipt', json_object('order_id', NEW.id), 0, 0, 2, now, now, now
    FROM (SELECT strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AS now);
END;

INSERT INTO orders VALUES (8);
