INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at) VALUES (
    'default',
    'send_receipt',
    '{"order_id":7}',
    0,
    0,
    5,
    statement_timestamp(),
    statement_timestamp(),
    statement_timestamp()
);
-- Optional: wake an idle worker at the commit.
NOTIFY "sqlqueue_jobs", 'default';

INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at, ordered_by, deadline, headers) VALUES (
    'money',
    'refund',
    E'{"text":"it''s \\\\ \\u00e9","at":"2027-01-31T14:30:00+00:00","amount":"12.50","id":"00000000-0000-0000-0000-000000000007"}',
    3,
    0,
    4,
    (statement_timestamp() + 300000000 * interval '1 microsecond'),
    (statement_timestamp() + 300000000 * interval '1 microsecond'),
    statement_timestamp(),
    'ann',
    (statement_timestamp() + 3600000000 * interval '1 microsecond'),
    '{"tenant":"shop"}'
);
-- Optional: wake an idle worker at the commit.
NOTIFY "sqlqueue_jobs", 'money';

CREATE TABLE orders (id integer PRIMARY KEY);

CREATE FUNCTION push_receipt() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at)
    VALUES ('default', 'send_receipt', json_build_object('order_id', NEW.id)::text, 0, 0, 2,
            statement_timestamp(), statement_timestamp(), statement_timestamp());
    NOTIFY "sqlqueue_jobs", 'default';
    RETURN NULL;
END $$;

CREATE TRIGGER push_receipt AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION push_receipt();

INSERT INTO orders VALUES (8);
