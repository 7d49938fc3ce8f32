-- What sqlqueue sends to postgresql on its hot paths. Recorded by `python -m tests.statements`; do not edit.
-- Parameters are shown as :name or ?, and lists of ids or values as (...).
-- A long statement is shown once and then referred to. BEGIN is left out where the driver sends it.
-- clamp(x) stands for a CASE that limits a timestamp to the years 1000 to 9999, so that the driver can read it.


-- Push ----------------------------------------------------------------------------------------------------------------

INSERT INTO sqlqueue_jobs (
    queue, name, payload, priority, attempts, max_attempts, due_at, deadline, created_at, available_at
)
VALUES (
    :queue::VARCHAR, :name::VARCHAR, :payload::VARCHAR, :priority::INTEGER, 0, :max_attempts::INTEGER,
    statement_timestamp(), NULL, statement_timestamp(), statement_timestamp()
)
RETURNING sqlqueue_jobs.id,
    CASE
        WHEN (
            EXISTS (
                SELECT *
                FROM sqlqueue_workers
                WHERE sqlqueue_workers.asleep
                    AND sqlqueue_workers.heartbeat > (statement_timestamp() + -60000000 * interval '1 microsecond')
                    AND (sqlqueue_workers.queues = ',' OR strpos(sqlqueue_workers.queues, concat(',', queue, ',')) > 0)
            )
        ) THEN CAST(
            pg_notify(
                :channel::VARCHAR,
                CAST(
                    CASE WHEN (available_at > statement_timestamp()) THEN queue
                    ELSE concat_ws(
                        ' ', queue,
                        CASE WHEN (coalesce(unique_key, ordered_by) IS NOT NULL) THEN '*'
                            ELSE CAST(priority AS TEXT) END,
                        (
                            SELECT sleepers.names[CAST(
                                div(
                                    mod(mod(id, 65536) * 40503, 65536) * cardinality(sleepers.names), 65536
                                ) + 1 AS INTEGER
                            )] AS anon_1
                            FROM (
                                SELECT array_agg(sqlqueue_workers.id ORDER BY sqlqueue_workers.id) AS names
                                FROM sqlqueue_workers
                                WHERE sqlqueue_workers.asleep
                                    AND sqlqueue_workers.heartbeat > (
                                        statement_timestamp() + -13000000 * interval '1 microsecond'
                                    )
                                    AND (
                                        sqlqueue_workers.queues = ','
                                        OR strpos(sqlqueue_workers.queues, concat(',', queue, ',')) > 0
                                    )
                            ) AS sleepers
                        )
                    ) END AS TEXT
                )
            ) AS TEXT
        ) END AS woken;

COMMIT;


-- Unique push: the key is free ----------------------------------------------------------------------------------------

WITH taken AS (
    INSERT INTO sqlqueue_keys (key, job_id, owner, expires_at)
    SELECT :unique_key::VARCHAR AS anon_2,
        CAST(nextval(pg_get_serial_sequence($table$sqlqueue_jobs$table$, 'id')) AS BIGINT) AS nextval_1,
        :owner::VARCHAR AS anon_3, NULL AS anon_4
    WHERE NOT (EXISTS (SELECT * FROM sqlqueue_keys WHERE sqlqueue_keys.key = :unique_key::VARCHAR))
    ON CONFLICT DO NOTHING
    RETURNING sqlqueue_keys.job_id AS id
)
INSERT INTO sqlqueue_jobs (
    id, queue, name, payload, priority, max_attempts, unique_key, headers, ordered_by, chain, batch_id, attempts,
    due_at, available_at, deadline, created_at
)
SELECT taken.id, :queue::VARCHAR AS queue, :name::VARCHAR AS name, :payload::VARCHAR AS payload,
    :priority::INTEGER AS priority, :max_attempts::INTEGER AS max_attempts, :unique_key::VARCHAR AS unique_key,
    :headers::VARCHAR AS headers, :ordered_by::VARCHAR AS ordered_by, :chain::VARCHAR AS chain,
    :batch_id::BIGINT AS batch_id, 0 AS attempts, statement_timestamp() AS due_at,
    statement_timestamp() AS available_at, NULL AS deadline, statement_timestamp() AS created_at
FROM taken
RETURNING sqlqueue_jobs.id,
    CASE
        WHEN (
            EXISTS (
                SELECT *
                FROM sqlqueue_workers
                WHERE sqlqueue_workers.asleep
                    AND sqlqueue_workers.heartbeat > (statement_timestamp() + -60000000 * interval '1 microsecond')
                    AND (sqlqueue_workers.queues = ',' OR strpos(sqlqueue_workers.queues, concat(',', queue, ',')) > 0)
            )
        ) THEN CAST(
            pg_notify(
                :channel::VARCHAR,
                CAST(
                    CASE WHEN (available_at > statement_timestamp()) THEN queue
                    ELSE concat_ws(
                        ' ', queue,
                        CASE WHEN (coalesce(unique_key, ordered_by) IS NOT NULL) THEN '*'
                            ELSE CAST(priority AS TEXT) END,
                        (
                            SELECT sleepers.names[CAST(
                                div(
                                    mod(mod(id, 65536) * 40503, 65536) * cardinality(sleepers.names), 65536
                                ) + 1 AS INTEGER
                            )] AS anon_1
                            FROM (
                                SELECT array_agg(sqlqueue_workers.id ORDER BY sqlqueue_workers.id) AS names
                                FROM sqlqueue_workers
                                WHERE sqlqueue_workers.asleep
                                    AND sqlqueue_workers.heartbeat > (
                                        statement_timestamp() + -13000000 * interval '1 microsecond'
                                    )
                                    AND (
                                        sqlqueue_workers.queues = ','
                                        OR strpos(sqlqueue_workers.queues, concat(',', queue, ',')) > 0
                                    )
                            ) AS sleepers
                        )
                    ) END AS TEXT
                )
            ) AS TEXT
        ) END AS woken;

COMMIT;


-- Unique push: the key is taken ---------------------------------------------------------------------------------------

-- as in «Unique push»: WITH taken AS (INSERT INTO sqlqueue_keys (key, job_id, owner, expires_at) SELECT ...

INSERT INTO sqlqueue_keys (key) VALUES (:key::VARCHAR) ON CONFLICT DO NOTHING;

SELECT sqlqueue_keys.job_id, sqlqueue_keys.owner,
    (
        SELECT sqlqueue_jobs.reserved_until IS NULL
            AND NOT (sqlqueue_jobs.headers IS NOT NULL AND sqlqueue_jobs.headers LIKE :headers_1::VARCHAR) AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.unique_key = sqlqueue_keys.key
    ) AS waiting,
    (
        SELECT sqlqueue_jobs.deadline IS NOT NULL AND sqlqueue_jobs.deadline <= statement_timestamp()
            AND sqlqueue_jobs.reserved_until IS NULL
            AND NOT (sqlqueue_jobs.headers IS NOT NULL AND sqlqueue_jobs.headers LIKE :headers_2::VARCHAR) AS anon_2
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.unique_key = sqlqueue_keys.key
    ) AS overdue,
    sqlqueue_keys.expires_at IS NOT NULL AND sqlqueue_keys.expires_at > statement_timestamp() AS kept
FROM sqlqueue_keys
WHERE sqlqueue_keys.key = :taken::VARCHAR
ORDER BY sqlqueue_keys.job_id DESC
LIMIT :param_1::INTEGER;

COMMIT;


-- Search for lanes: the poll of an idle worker ------------------------------------------------------------------------

WITH RECURSIVE lane (queue, priority) AS (
    SELECT *
    FROM (
        SELECT :queue_0, (SELECT priority FROM sqlqueue_jobs WHERE queue = :queue_0 ORDER BY priority DESC LIMIT 1)
    ) AS lasts
    UNION ALL
    SELECT lane.queue,
        (
            SELECT job.priority
            FROM sqlqueue_jobs AS job
            WHERE job.queue = lane.queue AND job.priority < lane.priority
            ORDER BY job.priority DESC
            LIMIT 1
        )
    FROM lane
    WHERE lane.priority IS NOT NULL
)
SELECT lane.queue, lane.priority,
    (
        SELECT clamp(first.available_at)
        FROM sqlqueue_jobs AS first
        WHERE first.queue = lane.queue AND first.priority = lane.priority
        ORDER BY first.available_at
        LIMIT 1
    ) AS next_at,
    statement_timestamp() AS now
FROM lane
WHERE lane.priority IS NOT NULL;

COMMIT;


-- Claim: a job for each free slot -------------------------------------------------------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

WITH due AS MATERIALIZED (
    SELECT id, ctid AS place, attempts, available_at, reserved_until, reserved_by, reserved_token
    FROM sqlqueue_jobs
    WHERE available_at <= statement_timestamp() AND queue = :queue AND priority = :priority
        AND (available_at, id) >= (:after, :after_id)
    ORDER BY available_at, id
    LIMIT :limit
    FOR UPDATE SKIP LOCKED
)
UPDATE sqlqueue_jobs AS job
SET attempts = CASE WHEN job.attempts < 2147483647 THEN job.attempts + 1 ELSE job.attempts END,
    reserved_until = statement_timestamp() + :lease, available_at = statement_timestamp() + :reach,
    reserved_by = :worker, reserved_token = :token
FROM due
WHERE job.id = due.id AND job.ctid = due.place AND job.available_at <= statement_timestamp()
RETURNING job.id AS id, job.name AS name, job.payload AS payload, due.attempts AS attempts,
    job.max_attempts AS max_attempts, job.headers AS headers, clamp(job.deadline) AS deadline,
    job.unique_key AS unique_key, job.last_error AS last_error, job.batch_id AS batch_id, job.ordered_by AS ordered_by,
    job.chain IS NOT NULL AS chained, clamp(due.available_at) AS due, clamp(due.reserved_until) AS reserved_until,
    due.reserved_by AS reserved_by, due.reserved_token AS reserved_token, statement_timestamp() AS now,
    CASE WHEN job.created_at <> due.available_at THEN clamp(job.created_at) END AS created,
    CAST(job.ctid AS text) AS place,
    COALESCE(
        job.fair_key,
        (SELECT '' FROM sqlqueue_jobs WHERE fair_key > :low AND fair_key < :high ORDER BY fair_key LIMIT 1)
    ) AS fair_key;

COMMIT;


-- Complete ------------------------------------------------------------------------------------------------------------

WITH ours AS MATERIALIZED (
    SELECT id, ctid AS place
    FROM sqlqueue_jobs
    WHERE id = ANY(CAST((SELECT CAST(CAST(:ids AS text) AS bigint[])) AS bigint[])) AND reserved_token = :token
        AND reserved_until IS NOT NULL
    ORDER BY id
    FOR UPDATE SKIP LOCKED
),
    deleted AS (
        DELETE FROM sqlqueue_jobs AS job USING ours WHERE job.id = ours.id AND job.ctid = ours.place RETURNING job.id
    )
SELECT array_agg(id) AS ids
FROM deleted;

COMMIT;


-- Prefetch: the jobs were short, so the next claim takes more than there are slots ------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

-- as in «Claim»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, available_at, ...

WITH due AS MATERIALIZED (
    SELECT id, ctid AS place, attempts, available_at, reserved_until, reserved_by, reserved_token
    FROM sqlqueue_jobs
    WHERE available_at <= statement_timestamp() AND queue = :queue AND priority = :priority
        AND reserved_until IS NULL AND COALESCE(reserved_token, '') <> 'abandoned' AND attempts < max_attempts - 1
        AND octet_length(payload) <= 16384 AND (available_at, id) >= (:after, :after_id)
    ORDER BY available_at, id
    LIMIT :limit
    FOR UPDATE SKIP LOCKED
)
UPDATE sqlqueue_jobs AS job
SET attempts = CASE WHEN job.attempts < 2147483647 THEN job.attempts + 1 ELSE job.attempts END,
    reserved_until = statement_timestamp() + :lease, available_at = statement_timestamp() + :reach,
    reserved_by = :worker, reserved_token = :token
FROM due
WHERE job.id = due.id AND job.ctid = due.place AND job.available_at <= statement_timestamp()
RETURNING job.id AS id, job.name AS name, job.payload AS payload, due.attempts AS attempts,
    job.max_attempts AS max_attempts, job.headers AS headers, clamp(job.deadline) AS deadline,
    job.unique_key AS unique_key, job.last_error AS last_error, job.batch_id AS batch_id, job.ordered_by AS ordered_by,
    job.chain IS NOT NULL AS chained, clamp(due.available_at) AS due, clamp(due.reserved_until) AS reserved_until,
    due.reserved_by AS reserved_by, due.reserved_token AS reserved_token, statement_timestamp() AS now,
    CASE WHEN job.created_at <> due.available_at THEN clamp(job.created_at) END AS created,
    CAST(job.ctid AS text) AS place,
    COALESCE(
        job.fair_key,
        (SELECT '' FROM sqlqueue_jobs WHERE fair_key > :low AND fair_key < :high ORDER BY fair_key LIMIT 1)
    ) AS fair_key;

COMMIT;


-- Renew ---------------------------------------------------------------------------------------------------------------

SELECT sqlqueue_jobs.id, sqlqueue_jobs.reserved_token, sqlqueue_jobs.reserved_until IS NOT NULL AS held
FROM sqlqueue_jobs
WHERE sqlqueue_jobs.id = ANY (CAST((SELECT CAST(:ids::VARCHAR AS BIGINT[]) AS anon_1) AS BIGINT[]))
ORDER BY sqlqueue_jobs.id
FOR UPDATE SKIP LOCKED;

UPDATE sqlqueue_jobs
SET available_at=CASE
    WHEN (
        sqlqueue_jobs.available_at < (statement_timestamp() + :reach::BIGINT * interval '1 microsecond')
    ) THEN (statement_timestamp() + :reach::BIGINT * interval '1 microsecond')
    ELSE sqlqueue_jobs.available_at END,
    reserved_until=(statement_timestamp() + :lease::BIGINT * interval '1 microsecond')
WHERE sqlqueue_jobs.id = ANY (CAST((SELECT CAST(:ids::VARCHAR AS BIGINT[]) AS anon_1) AS BIGINT[]))
    AND sqlqueue_jobs.reserved_until < (statement_timestamp() + :lease::BIGINT * interval '1 microsecond');

COMMIT;


-- Claim on a notification ---------------------------------------------------------------------------------------------

WITH due AS MATERIALIZED (
    SELECT id, ctid AS place, attempts, available_at, reserved_until, reserved_by, reserved_token
    FROM sqlqueue_jobs
    WHERE available_at <= statement_timestamp() AND queue = :queue AND priority = :priority
        AND reserved_until IS NULL AND COALESCE(reserved_token, '') <> 'abandoned' AND attempts < max_attempts - 1
        AND octet_length(payload) <= 16384 AND unique_key IS NULL AND batch_id IS NULL AND ordered_by IS NULL
    ORDER BY available_at, id
    LIMIT :limit
    FOR UPDATE SKIP LOCKED
)
UPDATE sqlqueue_jobs AS job
SET attempts = CASE WHEN job.attempts < 2147483647 THEN job.attempts + 1 ELSE job.attempts END,
    reserved_until = statement_timestamp() + :lease, available_at = statement_timestamp() + :reach,
    reserved_by = :worker, reserved_token = :token
FROM due
WHERE job.id = due.id AND job.ctid = due.place AND job.available_at <= statement_timestamp()
RETURNING job.id AS id, job.name AS name, job.payload AS payload, due.attempts AS attempts,
    job.max_attempts AS max_attempts, job.headers AS headers, clamp(job.deadline) AS deadline,
    job.unique_key AS unique_key, job.last_error AS last_error, job.batch_id AS batch_id, job.ordered_by AS ordered_by,
    job.chain IS NOT NULL AS chained, clamp(due.available_at) AS due, clamp(due.reserved_until) AS reserved_until,
    due.reserved_by AS reserved_by, due.reserved_token AS reserved_token, statement_timestamp() AS now,
    CASE WHEN job.created_at <> due.available_at THEN clamp(job.created_at) END AS created,
    CAST(job.ctid AS text) AS place, job.fair_key AS fair_key;


-- Fair keys: a claim finds that two keys compete, and shares its jobs between them ------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

-- as in «Claim»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, available_at, ...

WITH RECURSIVE hop (fair_key, first, number) AS (
    SELECT CAST(:after AS text) COLLATE "C", CAST(NULL AS text), 0
    UNION ALL
    SELECT found.*, number + 1
    FROM hop,
        LATERAL (
            SELECT CAST(job.fair_key AS text), CAST(available_at AS text)
            FROM sqlqueue_jobs AS job
            WHERE job.fair_key > hop.fair_key AND job.fair_key < :before AND job.available_at <= statement_timestamp()
            ORDER BY job.fair_key, job.available_at
            LIMIT 1
        ) AS found
    WHERE number < :limit
)
SELECT fair_key, first
FROM hop
WHERE number > 0;

SELECT sqlqueue_jobs.id, clamp(sqlqueue_jobs.available_at) AS available_at
FROM sqlqueue_jobs
WHERE sqlqueue_jobs.queue = :queue::VARCHAR AND sqlqueue_jobs.priority = :priority::INTEGER
    AND sqlqueue_jobs.available_at BETWEEN :after::TIMESTAMP WITH TIME ZONE AND statement_timestamp()
    AND (sqlqueue_jobs.available_at > :after::TIMESTAMP WITH TIME ZONE OR sqlqueue_jobs.id >= :after_id::BIGINT)
    AND coalesce(sqlqueue_jobs.fair_key, :coalesce_1::VARCHAR) NOT BETWEEN :low::VARCHAR AND :high::VARCHAR
    AND (sqlqueue_jobs.id NOT IN (NULL) OR (1 = 1))
ORDER BY sqlqueue_jobs.available_at, sqlqueue_jobs.id
LIMIT :count::INTEGER;

UPDATE sqlqueue_jobs
SET attempts=:attempts::INTEGER, available_at=:available_at::TIMESTAMP WITH TIME ZONE,
    reserved_until=:reserved_until::TIMESTAMP WITH TIME ZONE, reserved_by=:reserved_by::VARCHAR,
    reserved_token=:reserved_token::VARCHAR
WHERE sqlqueue_jobs.id = :row::BIGINT;

SELECT due.id, share.key
FROM json_to_recordset(CAST(:shares AS json)) AS share (key text, first timestamptz, count integer),
    LATERAL (
        SELECT id
        FROM sqlqueue_jobs
        WHERE fair_key = share.key AND available_at BETWEEN share.first AND statement_timestamp()
            AND COALESCE(queue, '') = :queue AND priority + 0 = :priority
            AND id <> ALL(CAST(CAST(:skip AS text) AS bigint[]))
        ORDER BY available_at, id
        LIMIT share.count
        FOR UPDATE SKIP LOCKED
    ) AS due;

WITH due AS MATERIALIZED (
    SELECT id, ctid AS place, attempts, available_at, reserved_until, reserved_by, reserved_token
    FROM sqlqueue_jobs
    WHERE available_at <= statement_timestamp()
        AND id = ANY(CAST((SELECT CAST(CAST(:ids AS text) AS bigint[])) AS bigint[])) AND COALESCE(queue, '') = :queue
        AND priority + 0 = :priority
    ORDER BY available_at, id
    LIMIT ALL
    FOR UPDATE SKIP LOCKED
)
UPDATE sqlqueue_jobs AS job
SET attempts = CASE WHEN job.attempts < 2147483647 THEN job.attempts + 1 ELSE job.attempts END,
    reserved_until = statement_timestamp() + :lease, available_at = statement_timestamp() + :reach,
    reserved_by = :worker, reserved_token = :token
FROM due
WHERE job.id = due.id AND job.ctid = due.place AND job.available_at <= statement_timestamp()
RETURNING job.id AS id, job.name AS name, job.payload AS payload, due.attempts AS attempts,
    job.max_attempts AS max_attempts, job.headers AS headers, clamp(job.deadline) AS deadline,
    job.unique_key AS unique_key, job.last_error AS last_error, job.batch_id AS batch_id, job.ordered_by AS ordered_by,
    job.chain IS NOT NULL AS chained, clamp(due.available_at) AS due, clamp(due.reserved_until) AS reserved_until,
    due.reserved_by AS reserved_by, due.reserved_token AS reserved_token, statement_timestamp() AS now,
    CASE WHEN job.created_at <> due.available_at THEN clamp(job.created_at) END AS created,
    CAST(job.ctid AS text) AS place, COALESCE(job.fair_key, '') AS fair_key;

COMMIT;


-- Retry ---------------------------------------------------------------------------------------------------------------

-- as in «Renew»: SELECT sqlqueue_jobs.id, sqlqueue_jobs.reserved_token, sqlqueue_jobs.reserved_until IS ...

SELECT sqlqueue_jobs.id, sqlqueue_jobs.errors, statement_timestamp() AS now
FROM sqlqueue_jobs
WHERE sqlqueue_jobs.id = ANY (CAST((SELECT CAST(:ids::VARCHAR AS BIGINT[]) AS anon_1) AS BIGINT[]));

UPDATE sqlqueue_jobs
SET attempts=CASE WHEN (sqlqueue_jobs.attempts >= :unused::INTEGER) THEN sqlqueue_jobs.attempts - :unused::INTEGER
    ELSE sqlqueue_jobs.attempts END,
    available_at=(statement_timestamp() + :delay::BIGINT * interval '1 microsecond'),
    reserved_until=:reserved_until::TIMESTAMP WITH TIME ZONE, reserved_by=:reason::VARCHAR,
    last_error=coalesce(:error::VARCHAR, sqlqueue_jobs.last_error),
    progress=CASE WHEN (:suspended::INTEGER = :param_1::INTEGER) THEN sqlqueue_jobs.progress END,
    errors=coalesce(:history::VARCHAR, sqlqueue_jobs.errors)
WHERE sqlqueue_jobs.id = :row::BIGINT;

SELECT (
    SELECT count(CAST(pg_notify(:channel::VARCHAR, CAST(queue AS TEXT)) AS TEXT)) AS count_1
    FROM (SELECT unnest(:queues::TEXT[]) AS queue) AS pushed
    WHERE EXISTS (
        SELECT *
        FROM sqlqueue_workers
        WHERE sqlqueue_workers.asleep
            AND sqlqueue_workers.heartbeat > (statement_timestamp() + -60000000 * interval '1 microsecond')
            AND (sqlqueue_workers.queues = ',' OR strpos(sqlqueue_workers.queues, concat(',', queue, ',')) > 0)
    )
) AS anon_1;

COMMIT;


-- Transactional handler: the fence, and the completion in the handler's transaction -----------------------------------

DELETE /* :period */ FROM sqlqueue_jobs WHERE id = :job AND reserved_token = :token AND reserved_until IS NOT NULL;

COMMIT;


-- Order key: a claim admits one job and parks two ---------------------------------------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

-- as in «Claim»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, available_at, ...

INSERT INTO sqlqueue_turns (key, job_id, has_waiting)
SELECT listed.key, listed.job_id, listed.has_waiting
FROM (
    SELECT CAST(value ->> 0 AS VARCHAR(190)) AS key, CAST(value ->> 1 AS BIGINT) AS job_id,
        CAST(value ->> 2 AS BOOLEAN) AS has_waiting
    FROM jsonb_array_elements(CAST(:rows::VARCHAR AS jsonb))
) AS listed
WHERE true
ON CONFLICT DO NOTHING;

SELECT sqlqueue_turns.key, sqlqueue_turns.job_id, sqlqueue_turns.has_waiting
FROM sqlqueue_turns
WHERE sqlqueue_turns.key = ANY (CAST((SELECT CAST(:ids::VARCHAR(190)[] AS VARCHAR(190)[]) AS anon_1) AS VARCHAR(190)[]))
ORDER BY sqlqueue_turns.key
FOR UPDATE;

SELECT sqlqueue_turns.key,
    (
        SELECT sqlqueue_jobs.id
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.ordered_by = sqlqueue_turns.key
            AND (
                sqlqueue_jobs.due_at <= statement_timestamp()
                OR sqlqueue_jobs.available_at > :available_at_1::TIMESTAMP WITH TIME ZONE
                OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
        ORDER BY sqlqueue_jobs.id
        LIMIT 1
    ) AS first,
    (
        SELECT CASE
            WHEN (
                sqlqueue_jobs.available_at > :available_at_2::TIMESTAMP WITH TIME ZONE
                AND sqlqueue_jobs.reserved_by IS NULL
            ) THEN :param_1::INTEGER
            ELSE :param_2::INTEGER END AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_turns.job_id AND sqlqueue_jobs.ordered_by = sqlqueue_turns.key
            AND (
                sqlqueue_jobs.due_at <= statement_timestamp()
                OR sqlqueue_jobs.available_at > :available_at_3::TIMESTAMP WITH TIME ZONE
                OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
    ) AS holder_is_parked
FROM sqlqueue_turns
WHERE sqlqueue_turns.key = ANY (CAST((SELECT CAST(:ids::VARCHAR(190)[] AS VARCHAR(190)[]) AS anon_2) AS VARCHAR(190)[]));

UPDATE sqlqueue_jobs
SET attempts=CASE WHEN (sqlqueue_jobs.reserved_until IS NULL) THEN sqlqueue_jobs.attempts
    ELSE sqlqueue_jobs.attempts - :attempts_1::INTEGER END,
    reserved_until=:reserved_until::TIMESTAMP WITH TIME ZONE, reserved_by=:limit::VARCHAR,
    available_at=:available_at::TIMESTAMP WITH TIME ZONE
WHERE sqlqueue_jobs.id = ANY (CAST((SELECT CAST(:ids::VARCHAR AS BIGINT[]) AS anon_1) AS BIGINT[]));

INSERT INTO sqlqueue_turns (key, job_id, has_waiting)
SELECT listed.key, listed.job_id, listed.has_waiting
FROM (
    SELECT CAST(value ->> 0 AS VARCHAR(190)) AS key, CAST(value ->> 1 AS BIGINT) AS job_id,
        CAST(value ->> 2 AS BOOLEAN) AS has_waiting
    FROM jsonb_array_elements(CAST(:rows::VARCHAR AS jsonb))
) AS listed
WHERE true
ON CONFLICT (key) DO UPDATE
SET job_id = excluded.job_id, has_waiting = excluded.has_waiting;

COMMIT;


-- Order key: a completion hands over to the next job ------------------------------------------------------------------

-- as in «Complete»: WITH ours AS MATERIALIZED (SELECT id, ctid AS place FROM sqlqueue_jobs WHERE id = ...

SELECT sqlqueue_turns.key, sqlqueue_turns.job_id, sqlqueue_turns.has_waiting,
    CASE
        WHEN (sqlqueue_turns.has_waiting AND sqlqueue_turns.job_id > 0) THEN (
            SELECT sqlqueue_jobs.id
            FROM sqlqueue_jobs
            WHERE sqlqueue_jobs.ordered_by = sqlqueue_turns.key
                AND (
                    sqlqueue_jobs.due_at <= statement_timestamp()
                    OR sqlqueue_jobs.available_at > :available_at_1::TIMESTAMP WITH TIME ZONE
                    OR sqlqueue_jobs.reserved_until IS NOT NULL
                )
            ORDER BY sqlqueue_jobs.id
            LIMIT 1
        ) END AS first,
    (
        SELECT CASE
            WHEN (
                sqlqueue_jobs.available_at > :available_at_2::TIMESTAMP WITH TIME ZONE
                AND sqlqueue_jobs.reserved_by IS NULL
            ) THEN :param_1::INTEGER
            ELSE :param_2::INTEGER END AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_turns.job_id AND sqlqueue_jobs.ordered_by = sqlqueue_turns.key
            AND (
                sqlqueue_jobs.due_at <= statement_timestamp()
                OR sqlqueue_jobs.available_at > :available_at_3::TIMESTAMP WITH TIME ZONE
                OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
    ) AS holder_is_parked
FROM sqlqueue_turns
WHERE sqlqueue_turns.key = ANY (CAST((SELECT CAST(:ids::VARCHAR(190)[] AS VARCHAR(190)[]) AS anon_2) AS VARCHAR(190)[]))
ORDER BY sqlqueue_turns.key
FOR UPDATE;

WITH due AS MATERIALIZED (
    SELECT id, ctid AS place, attempts, due_at, reserved_until, reserved_by, reserved_token
    FROM sqlqueue_jobs
    WHERE (available_at <= statement_timestamp() OR available_at > '9500-01-01')
        AND id = ANY(CAST((SELECT CAST(CAST(:ids AS text) AS bigint[])) AS bigint[])) AND COALESCE(queue, '') = :queue
        AND priority + 0 = :priority AND reserved_until IS NULL AND COALESCE(reserved_token, '') <> 'abandoned'
        AND attempts < max_attempts - 1 AND octet_length(payload) <= 16384
    ORDER BY available_at, id
    LIMIT ALL
    FOR UPDATE SKIP LOCKED
)
UPDATE sqlqueue_jobs AS job
SET attempts = CASE WHEN job.attempts < 2147483647 THEN job.attempts + 1 ELSE job.attempts END,
    reserved_until = statement_timestamp() + :lease, available_at = statement_timestamp() + :reach,
    reserved_by = :worker, reserved_token = :token
FROM due
WHERE job.id = due.id AND job.ctid = due.place
    AND (job.available_at <= statement_timestamp() OR job.available_at > '9500-01-01')
RETURNING job.id AS id, job.name AS name, job.payload AS payload, due.attempts AS attempts,
    job.max_attempts AS max_attempts, job.headers AS headers, clamp(job.deadline) AS deadline,
    job.unique_key AS unique_key, job.last_error AS last_error, job.batch_id AS batch_id, job.ordered_by AS ordered_by,
    job.chain IS NOT NULL AS chained, clamp(due.due_at) AS due, clamp(due.reserved_until) AS reserved_until,
    due.reserved_by AS reserved_by, due.reserved_token AS reserved_token, statement_timestamp() AS now,
    CASE WHEN job.created_at <> due.due_at THEN clamp(job.created_at) END AS created, CAST(job.ctid AS text) AS place,
    COALESCE(
        job.fair_key,
        (SELECT '' FROM sqlqueue_jobs WHERE fair_key > :low AND fair_key < :high ORDER BY fair_key LIMIT 1)
    ) AS fair_key;

-- as in «Order key»: INSERT INTO sqlqueue_turns (key, job_id, has_waiting) SELECT listed.key, ...

COMMIT;


-- Limit: a claim admits one job and parks two -------------------------------------------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

-- as in «Claim»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, available_at, ...

INSERT INTO sqlqueue_keys (key, count, expires_at)
SELECT listed.key, listed.count, listed.expires_at
FROM (
    SELECT CAST(value ->> 0 AS VARCHAR(190)) AS key, CAST(value ->> 1 AS INTEGER) AS count,
        CAST(value ->> 2 AS TIMESTAMP WITH TIME ZONE) AS expires_at
    FROM jsonb_array_elements(CAST(:rows::VARCHAR AS jsonb))
) AS listed
WHERE true
ON CONFLICT DO NOTHING;

SELECT sqlqueue_keys.key, sqlqueue_keys.count AS size, sqlqueue_keys.owner, sqlqueue_keys.job_id,
    statement_timestamp() AS now
FROM sqlqueue_keys
WHERE sqlqueue_keys.key = ANY (CAST((SELECT CAST(:ids::VARCHAR(190)[] AS VARCHAR(190)[]) AS anon_1) AS VARCHAR(190)[]))
ORDER BY sqlqueue_keys.key
FOR UPDATE;

SELECT sqlqueue_keys.key, sqlqueue_keys.job_id, sqlqueue_keys.owner,
    sqlqueue_keys.expires_at <= statement_timestamp() AS has_expired,
    (
        SELECT sqlqueue_jobs.available_at > statement_timestamp() AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.reserved_token = sqlqueue_keys.owner
            AND sqlqueue_jobs.reserved_until IS NOT NULL
    ) AS lease_runs
FROM sqlqueue_keys
WHERE sqlqueue_keys.key = ANY (CAST((SELECT CAST(:ids::VARCHAR(190)[] AS VARCHAR(190)[]) AS anon_2) AS VARCHAR(190)[]))
ORDER BY sqlqueue_keys.key
FOR UPDATE;

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts=CASE WHEN (sqlqueue_jobs.reserved_until IS NULL) ...

INSERT INTO sqlqueue_keys (key, owner, count, job_id)
SELECT listed.key, listed.owner, listed.count, listed.job_id
FROM (
    SELECT CAST(value ->> 0 AS VARCHAR(190)) AS key, CAST(value ->> 1 AS VARCHAR(64)) AS owner,
        CAST(value ->> 2 AS INTEGER) AS count, CAST(value ->> 3 AS BIGINT) AS job_id
    FROM jsonb_array_elements(CAST(:rows::VARCHAR AS jsonb))
) AS listed
WHERE true
ON CONFLICT (key) DO UPDATE
SET job_id = excluded.job_id, owner = excluded.owner, count = excluded.count;

INSERT INTO sqlqueue_keys (key, job_id, owner, expires_at)
SELECT listed.key, listed.job_id, listed.owner, listed.expires_at
FROM (
    SELECT CAST(value ->> 0 AS VARCHAR(190)) AS key, CAST(value ->> 1 AS BIGINT) AS job_id,
        CAST(value ->> 2 AS VARCHAR(64)) AS owner, CAST(value ->> 3 AS TIMESTAMP WITH TIME ZONE) AS expires_at
    FROM jsonb_array_elements(CAST(:rows::VARCHAR AS jsonb))
) AS listed
WHERE true;

INSERT INTO sqlqueue_keys (key, job_id)
SELECT listed.key, listed.job_id
FROM (
    SELECT CAST(value ->> 0 AS VARCHAR(190)) AS key, CAST(value ->> 1 AS BIGINT) AS job_id
    FROM jsonb_array_elements(CAST(:rows::VARCHAR AS jsonb))
) AS listed
WHERE true
ON CONFLICT DO NOTHING;

COMMIT;


-- Limit: a completion hands over to the next job ----------------------------------------------------------------------

-- as in «Complete»: WITH ours AS MATERIALIZED (SELECT id, ctid AS place FROM sqlqueue_jobs WHERE id = ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.count AS size, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

SELECT sqlqueue_keys.key, sqlqueue_keys.job_id,
    (
        SELECT sqlqueue_jobs.reserved_by
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id
            AND sqlqueue_jobs.available_at > :available_at_1::TIMESTAMP WITH TIME ZONE
    ) AS waits_for,
    (SELECT sqlqueue_jobs.priority FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS priority
FROM sqlqueue_keys
WHERE sqlqueue_keys.key > :after::VARCHAR AND sqlqueue_keys.key <= :last::VARCHAR
    AND substr(sqlqueue_keys.key, :substr_1::INTEGER, length(:prefix::VARCHAR)) = :prefix::VARCHAR
    AND length(sqlqueue_keys.key) = length(:prefix::VARCHAR) + :length_1::INTEGER
ORDER BY sqlqueue_keys.key
LIMIT :count::INTEGER;

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

DELETE
FROM sqlqueue_keys
WHERE sqlqueue_keys.key = ANY (CAST((SELECT CAST(:ids::VARCHAR(190)[] AS VARCHAR(190)[]) AS anon_1) AS VARCHAR(190)[]));

-- as in «Limit»: INSERT INTO sqlqueue_keys (key, job_id, owner, expires_at) SELECT listed.key, ...

COMMIT;


-- Order key: a completion begins a series -----------------------------------------------------------------------------

-- as in «Complete»: WITH ours AS MATERIALIZED (SELECT id, ctid AS place FROM sqlqueue_jobs WHERE id = ...

-- as in «Order key»: SELECT sqlqueue_turns.key, sqlqueue_turns.job_id, sqlqueue_turns.has_waiting, CASE ...

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

SELECT sqlqueue_jobs.id, sqlqueue_jobs.ordered_by, sqlqueue_jobs.name, sqlqueue_jobs.queue, sqlqueue_jobs.priority,
    length(sqlqueue_jobs.payload) AS size, sqlqueue_jobs.headers, sqlqueue_jobs.batch_id
FROM sqlqueue_jobs
WHERE (
    sqlqueue_jobs.due_at <= statement_timestamp()
    OR sqlqueue_jobs.available_at > :available_at_1::TIMESTAMP WITH TIME ZONE
    OR sqlqueue_jobs.reserved_until IS NOT NULL
)
    AND sqlqueue_jobs.ordered_by = :key::VARCHAR
ORDER BY sqlqueue_jobs.id
LIMIT :count::INTEGER;

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

INSERT INTO sqlqueue_controls (name, value, created_at)
VALUES (:name::VARCHAR, :value::VARCHAR, statement_timestamp())
ON CONFLICT DO NOTHING;

-- as in «Order key»: INSERT INTO sqlqueue_turns (key, job_id, has_waiting) SELECT listed.key, ...

COMMIT;


-- Order key: a completion within the series ---------------------------------------------------------------------------

DELETE
FROM sqlqueue_jobs
WHERE id = (
    SELECT id
    FROM sqlqueue_jobs
    WHERE id = :id AND reserved_token = :token AND reserved_until IS NOT NULL
    FOR UPDATE SKIP LOCKED
);

COMMIT;


-- Order key: the last completion ends the series ----------------------------------------------------------------------

-- as in «Complete»: WITH ours AS MATERIALIZED (SELECT id, ctid AS place FROM sqlqueue_jobs WHERE id = ...

DELETE
FROM sqlqueue_controls
WHERE sqlqueue_controls.name = ANY (
    CAST((SELECT CAST(:ids::VARCHAR(190)[] AS VARCHAR(190)[]) AS anon_1) AS VARCHAR(190)[])
);

-- as in «Order key»: SELECT sqlqueue_turns.key, sqlqueue_turns.job_id, sqlqueue_turns.has_waiting, CASE ...

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

-- as in «Order key»: SELECT sqlqueue_jobs.id, sqlqueue_jobs.ordered_by, sqlqueue_jobs.name, ...

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

-- as in «Order key»: INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name::VARCHAR, ...

-- as in «Order key»: INSERT INTO sqlqueue_turns (key, job_id, has_waiting) SELECT listed.key, ...

COMMIT;


-- Limit: a completion begins a series ---------------------------------------------------------------------------------

-- as in «Complete»: WITH ours AS MATERIALIZED (SELECT id, ctid AS place FROM sqlqueue_jobs WHERE id = ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.count AS size, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by FROM ...

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

SELECT sqlqueue_keys.key, sqlqueue_keys.job_id,
    (
        SELECT sqlqueue_jobs.reserved_by
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id
            AND sqlqueue_jobs.available_at > :available_at_1::TIMESTAMP WITH TIME ZONE
    ) AS waits_for,
    (SELECT sqlqueue_jobs.priority FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS priority,
    sqlqueue_keys.job_id AS id,
    (SELECT sqlqueue_jobs.name FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS name,
    (SELECT sqlqueue_jobs.queue FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS queue
FROM sqlqueue_keys
WHERE sqlqueue_keys.key > :after::VARCHAR AND sqlqueue_keys.key <= :last::VARCHAR
    AND substr(sqlqueue_keys.key, :substr_1::INTEGER, length(:prefix::VARCHAR)) = :prefix::VARCHAR
    AND length(sqlqueue_keys.key) = length(:prefix::VARCHAR) + :length_1::INTEGER
ORDER BY sqlqueue_keys.key
LIMIT :count::INTEGER;

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

-- as in «Order key»: INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name::VARCHAR, ...

-- as in «Limit»: DELETE FROM sqlqueue_keys WHERE sqlqueue_keys.key = ANY (CAST((SELECT ...

-- as in «Limit»: INSERT INTO sqlqueue_keys (key, job_id, owner, expires_at) SELECT listed.key, ...

COMMIT;


-- Limit: a completion within the series -------------------------------------------------------------------------------

DELETE
FROM sqlqueue_jobs
WHERE id = (
    SELECT id
    FROM sqlqueue_jobs
    WHERE id = :id AND reserved_token = :token AND reserved_until IS NOT NULL
        AND (
            SELECT 1
            FROM sqlqueue_keys AS waiter
            WHERE waiter.key > :prefix AND waiter.key < :own AND substr(waiter.key, 1, length(:prefix)) = :prefix
            ORDER BY waiter.key
            LIMIT 1
        ) IS NULL
        AND (
            SELECT 1
            FROM sqlqueue_jobs AS keyed
            WHERE keyed.fair_key > :low AND keyed.fair_key < :high
            ORDER BY keyed.fair_key
            LIMIT 1
        ) IS NULL
    FOR UPDATE SKIP LOCKED
);

COMMIT;


-- Limit: the last completion ends the series --------------------------------------------------------------------------

-- as in «Complete»: WITH ours AS MATERIALIZED (SELECT id, ctid AS place FROM sqlqueue_jobs WHERE id = ...

-- as in «Order key»: DELETE FROM sqlqueue_controls WHERE sqlqueue_controls.name = ANY (CAST((SELECT ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.count AS size, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by FROM ...

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

-- as in «Limit»: SELECT sqlqueue_keys.key, sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by FROM ...

-- as in «Order key»: WITH due AS MATERIALIZED (SELECT id, ctid AS place, attempts, due_at, reserved_until, ...

-- as in «Order key»: INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name::VARCHAR, ...

-- as in «Limit»: DELETE FROM sqlqueue_keys WHERE sqlqueue_keys.key = ANY (CAST((SELECT ...

-- as in «Limit»: INSERT INTO sqlqueue_keys (key, job_id, owner, expires_at) SELECT listed.key, ...

COMMIT;
