-- What sqlqueue sends to sqlite on its hot paths. Recorded by `python -m tests.statements`; do not edit.
-- Parameters are shown as :name or ?, and lists of ids or values as (...).
-- A long statement is shown once and then referred to. BEGIN is left out where the driver sends it.


-- Push ----------------------------------------------------------------------------------------------------------------

INSERT INTO sqlqueue_jobs (
    queue, name, payload, priority, attempts, max_attempts, due_at, deadline, created_at, available_at
)
VALUES (
    :queue, :name, :payload, :priority, 0, :max_attempts, (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'), NULL,
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'), (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
);

COMMIT;


-- Unique push: the key is free ----------------------------------------------------------------------------------------

INSERT INTO sqlqueue_keys ("key") VALUES (:key) ON CONFLICT DO NOTHING;

INSERT INTO sqlqueue_jobs (
    queue, name, payload, priority, ordered_by, attempts, max_attempts, unique_key, due_at, deadline, headers,
    chain, batch_id, created_at, available_at
)
VALUES (
    :queue, :name, :payload, :priority, :ordered_by, 0, :max_attempts, :unique_key,
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'), NULL, :headers, :chain, :batch_id,
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'), (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
);

UPDATE sqlqueue_keys
SET job_id=:id, owner=:owner, expires_at=NULL
WHERE sqlqueue_keys."key" = :taken AND sqlqueue_keys.job_id IS NULL;

COMMIT;


-- Unique push: the key is taken ---------------------------------------------------------------------------------------

INSERT INTO sqlqueue_keys ("key") VALUES (:key) ON CONFLICT DO NOTHING;

SELECT sqlqueue_keys.job_id, sqlqueue_keys.owner,
    (
        SELECT sqlqueue_jobs.reserved_until IS NULL
            AND NOT (sqlqueue_jobs.headers IS NOT NULL AND sqlqueue_jobs.headers LIKE :headers_1) AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.unique_key = sqlqueue_keys."key"
    ) AS waiting,
    (
        SELECT sqlqueue_jobs.deadline IS NOT NULL
            AND sqlqueue_jobs.deadline <= (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
            AND sqlqueue_jobs.reserved_until IS NULL
            AND NOT (sqlqueue_jobs.headers IS NOT NULL AND sqlqueue_jobs.headers LIKE :headers_2) AS anon_2
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.unique_key = sqlqueue_keys."key"
    ) AS overdue,
    sqlqueue_keys.expires_at IS NOT NULL
        AND sqlqueue_keys.expires_at > (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000') AS kept
FROM sqlqueue_keys
WHERE sqlqueue_keys."key" = :taken
ORDER BY sqlqueue_keys.job_id DESC
LIMIT :param_1 OFFSET :param_2;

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
        SELECT CAST(first.available_at AS TEXT)
        FROM sqlqueue_jobs AS first
        WHERE first.queue = lane.queue AND first.priority = lane.priority
        ORDER BY first.available_at
        LIMIT 1
    ) AS next_at,
    strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AS now
FROM lane
WHERE lane.priority IS NOT NULL;

COMMIT;


-- Claim: a job for each free slot -------------------------------------------------------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

COMMIT;

BEGIN IMMEDIATE;

SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, last_error, batch_id, ordered_by,
    chain IS NOT NULL AS chained, CAST(available_at AS TEXT) AS due, reserved_until, reserved_by, reserved_token,
    strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AS now, CAST(NULLIF(created_at, available_at) AS TEXT) AS created,
    NULL AS place,
    COALESCE(
        CAST(fair_key AS TEXT),
        (SELECT '' FROM sqlqueue_jobs WHERE fair_key > :low AND fair_key < :high ORDER BY fair_key LIMIT 1)
    ) AS fair_key
FROM sqlqueue_jobs
WHERE available_at <= strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AND queue = :queue AND priority = :priority
    AND (available_at, id) >= (:after, :after_id)
ORDER BY available_at, id
LIMIT :limit;

UPDATE sqlqueue_jobs
SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ELSE attempts END,
    reserved_until = strftime(
        '%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:lease + 999) / 1000 / 1000.0)
    ) || '000',
    available_at = strftime(
        '%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:reach + 999) / 1000 / 1000.0)
    ) || '000',
    reserved_by = :worker, reserved_token = :token
WHERE id IN (...) AND available_at <= :selected_at;

COMMIT;


-- Complete ------------------------------------------------------------------------------------------------------------

BEGIN IMMEDIATE;

SELECT count(sqlqueue_jobs.id) AS count_1
FROM sqlqueue_jobs
WHERE sqlqueue_jobs.reserved_token = :token AND sqlqueue_jobs.reserved_until IS NOT NULL AND sqlqueue_jobs.id IN (...)
ORDER BY sqlqueue_jobs.id;

DELETE FROM sqlqueue_jobs WHERE sqlqueue_jobs.id IN (...);

COMMIT;


-- Prefetch: the jobs were short, so the next claim takes more than there are slots ------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

COMMIT;

BEGIN IMMEDIATE;

-- as in «Claim»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, last_error, batch_id, ordered_by,
    chain IS NOT NULL AS chained, CAST(available_at AS TEXT) AS due, reserved_until, reserved_by, reserved_token,
    strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AS now, CAST(NULLIF(created_at, available_at) AS TEXT) AS created,
    NULL AS place,
    COALESCE(
        CAST(fair_key AS TEXT),
        (SELECT '' FROM sqlqueue_jobs WHERE fair_key > :low AND fair_key < :high ORDER BY fair_key LIMIT 1)
    ) AS fair_key
FROM sqlqueue_jobs
WHERE available_at <= strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AND queue = :queue AND priority = :priority
    AND reserved_until IS NULL AND COALESCE(reserved_token, '') <> 'abandoned' AND attempts < max_attempts - 1
    AND length(payload) <= 16384 AND (available_at, id) >= (:after, :after_id)
ORDER BY available_at, id
LIMIT :limit;

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

COMMIT;


-- Renew ---------------------------------------------------------------------------------------------------------------

BEGIN IMMEDIATE;

SELECT sqlqueue_jobs.id, sqlqueue_jobs.reserved_token, sqlqueue_jobs.reserved_until IS NOT NULL AS held
FROM sqlqueue_jobs
WHERE sqlqueue_jobs.id IN (...)
ORDER BY sqlqueue_jobs.id;

UPDATE sqlqueue_jobs
SET available_at=CASE
    WHEN (
        sqlqueue_jobs.available_at < (
            strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:reach + 999) / 1000 / 1000.0)) || '000'
        )
    ) THEN (strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:reach + 999) / 1000 / 1000.0)) || '000')
    ELSE sqlqueue_jobs.available_at END,
    reserved_until=(
        strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:lease + 999) / 1000 / 1000.0)) || '000'
    )
WHERE sqlqueue_jobs.id IN (...)
    AND sqlqueue_jobs.reserved_until < (
        strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:lease + 999) / 1000 / 1000.0)) || '000'
    );

COMMIT;


-- Fair keys: a claim finds that two keys compete, and shares its jobs between them ------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

COMMIT;

BEGIN IMMEDIATE;

-- as in «Claim»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

WITH RECURSIVE hop (fair_key, first) AS (
    SELECT :after, NULL
    UNION ALL
    SELECT found.fair_key, CAST(found.available_at AS TEXT)
    FROM hop
    CROSS JOIN sqlqueue_jobs AS found ON found.id = (
        SELECT id
        FROM sqlqueue_jobs AS job
        WHERE job.fair_key > hop.fair_key AND job.fair_key < :before
            AND job.available_at <= strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'
        ORDER BY job.fair_key, job.available_at
        LIMIT 1
    )
    LIMIT :limit + 1
)
SELECT fair_key, first
FROM hop
WHERE first IS NOT NULL;

SELECT sqlqueue_jobs.id, sqlqueue_jobs.available_at AS available_at
FROM sqlqueue_jobs
WHERE sqlqueue_jobs.queue = :queue AND sqlqueue_jobs.priority = :priority
    AND sqlqueue_jobs.available_at BETWEEN :after AND (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
    AND (sqlqueue_jobs.available_at > :after OR sqlqueue_jobs.id >= :after_id)
    AND coalesce(sqlqueue_jobs.fair_key, :coalesce_1) NOT BETWEEN :low AND :high
    AND (sqlqueue_jobs.id NOT IN (SELECT 1 FROM (SELECT 1) WHERE 1!=1))
ORDER BY sqlqueue_jobs.available_at, sqlqueue_jobs.id
LIMIT :count OFFSET :param_1;

UPDATE sqlqueue_jobs
SET attempts=:attempts, available_at=:available_at, reserved_until=:reserved_until, reserved_by=:reserved_by,
    reserved_token=:reserved_token
WHERE sqlqueue_jobs.id = :row;

SELECT *
FROM (
    SELECT id, fair_key
    FROM sqlqueue_jobs
    WHERE fair_key = ? AND available_at BETWEEN ? AND strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AND +queue = ?
        AND +priority = ?
    ORDER BY available_at, id
    LIMIT ?
)
UNION ALL
SELECT *
FROM (
    SELECT id, fair_key
    FROM sqlqueue_jobs
    WHERE fair_key = ? AND available_at BETWEEN ? AND strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AND +queue = ?
        AND +priority = ?
    ORDER BY available_at, id
    LIMIT ?
);

SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, last_error, batch_id, ordered_by,
    chain IS NOT NULL AS chained, CAST(available_at AS TEXT) AS due, reserved_until, reserved_by, reserved_token,
    strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AS now, CAST(NULLIF(created_at, available_at) AS TEXT) AS created,
    NULL AS place, COALESCE(CAST(fair_key AS TEXT), '') AS fair_key
FROM sqlqueue_jobs
WHERE available_at <= strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AND id IN (...) AND COALESCE(queue, '') = :queue
    AND priority + 0 = :priority
ORDER BY available_at, id
LIMIT :limit;

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

COMMIT;


-- Retry ---------------------------------------------------------------------------------------------------------------

BEGIN IMMEDIATE;

-- as in «Renew»: SELECT sqlqueue_jobs.id, sqlqueue_jobs.reserved_token, sqlqueue_jobs.reserved_until IS ...

SELECT sqlqueue_jobs.id, sqlqueue_jobs.errors, (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000') AS now
FROM sqlqueue_jobs
WHERE sqlqueue_jobs.id IN (...);

UPDATE sqlqueue_jobs
SET attempts=CASE WHEN (sqlqueue_jobs.attempts >= :unused) THEN sqlqueue_jobs.attempts - :unused
    ELSE sqlqueue_jobs.attempts END,
    available_at=(
        strftime('%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:delay + 999) / 1000 / 1000.0)) || '000'
    ),
    reserved_until=:reserved_until, reserved_by=:reason, last_error=coalesce(:error, sqlqueue_jobs.last_error),
    progress=CASE WHEN (:suspended = :param_1) THEN sqlqueue_jobs.progress END,
    errors=coalesce(:history, sqlqueue_jobs.errors)
WHERE sqlqueue_jobs.id = :row;

COMMIT;


-- Transactional handler: the fence, and the completion in the handler's transaction -----------------------------------

UPDATE sqlqueue_jobs SET reserved_token = ? WHERE id = ? AND reserved_token = ? AND reserved_until IS NOT NULL;

DELETE FROM sqlqueue_jobs WHERE id = ? AND reserved_token = ? AND reserved_until IS NOT NULL;

COMMIT;


-- Order key: a claim admits one job and parks two ---------------------------------------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

COMMIT;

BEGIN IMMEDIATE;

-- as in «Claim»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_turns ("key", job_id, has_waiting)
SELECT listed."key", listed.job_id, listed.has_waiting
FROM (
    SELECT json_extract(value, '$[0]') AS "key", json_extract(value, '$[1]') AS job_id,
        json_extract(value, '$[2]') AS has_waiting
    FROM json_each(:rows)
) AS listed
WHERE 1 = 1
ON CONFLICT DO NOTHING;

SELECT sqlqueue_turns."key", sqlqueue_turns.job_id, sqlqueue_turns.has_waiting
FROM sqlqueue_turns
WHERE sqlqueue_turns."key" IN (...)
ORDER BY sqlqueue_turns."key";

SELECT sqlqueue_turns."key",
    (
        SELECT sqlqueue_jobs.id
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.ordered_by = sqlqueue_turns."key"
            AND (
                sqlqueue_jobs.due_at <= (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
                OR sqlqueue_jobs.available_at > ? OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
        ORDER BY sqlqueue_jobs.id
        LIMIT 1 OFFSET ?
    ) AS first,
    (
        SELECT CASE WHEN (sqlqueue_jobs.available_at > ? AND sqlqueue_jobs.reserved_by IS NULL) THEN ?
            ELSE ? END AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_turns.job_id AND sqlqueue_jobs.ordered_by = sqlqueue_turns."key"
            AND (
                sqlqueue_jobs.due_at <= (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
                OR sqlqueue_jobs.available_at > ? OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
    ) AS holder_is_parked
FROM sqlqueue_turns
WHERE sqlqueue_turns."key" IN (...);

UPDATE sqlqueue_jobs
SET attempts=CASE WHEN (sqlqueue_jobs.reserved_until IS NULL) THEN sqlqueue_jobs.attempts
    ELSE sqlqueue_jobs.attempts - :attempts_1 END,
    reserved_until=:reserved_until, reserved_by=:limit, available_at=:available_at
WHERE sqlqueue_jobs.id IN (...);

INSERT INTO sqlqueue_turns ("key", job_id, has_waiting)
SELECT listed."key", listed.job_id, listed.has_waiting
FROM (
    SELECT json_extract(value, '$[0]') AS "key", json_extract(value, '$[1]') AS job_id,
        json_extract(value, '$[2]') AS has_waiting
    FROM json_each(:rows)
) AS listed
WHERE 1 = 1
ON CONFLICT ("key") DO UPDATE
SET job_id = excluded.job_id, has_waiting = excluded.has_waiting;

COMMIT;


-- Order key: a completion hands over to the next job ------------------------------------------------------------------

BEGIN IMMEDIATE;

-- as in «Complete»: SELECT count(sqlqueue_jobs.id) AS count_1 FROM sqlqueue_jobs WHERE ...

DELETE FROM sqlqueue_jobs WHERE sqlqueue_jobs.id IN (...);

SELECT sqlqueue_turns."key", sqlqueue_turns.job_id, sqlqueue_turns.has_waiting,
    CASE
        WHEN (sqlqueue_turns.has_waiting = 1 AND sqlqueue_turns.job_id > 0) THEN (
            SELECT sqlqueue_jobs.id
            FROM sqlqueue_jobs
            WHERE sqlqueue_jobs.ordered_by = sqlqueue_turns."key"
                AND (
                    sqlqueue_jobs.due_at <= (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
                    OR sqlqueue_jobs.available_at > ? OR sqlqueue_jobs.reserved_until IS NOT NULL
                )
            ORDER BY sqlqueue_jobs.id
            LIMIT 1 OFFSET ?
        ) END AS first,
    (
        SELECT CASE WHEN (sqlqueue_jobs.available_at > ? AND sqlqueue_jobs.reserved_by IS NULL) THEN ?
            ELSE ? END AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_turns.job_id AND sqlqueue_jobs.ordered_by = sqlqueue_turns."key"
            AND (
                sqlqueue_jobs.due_at <= (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
                OR sqlqueue_jobs.available_at > ? OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
    ) AS holder_is_parked
FROM sqlqueue_turns
WHERE sqlqueue_turns."key" IN (...)
ORDER BY sqlqueue_turns."key";

SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, last_error, batch_id, ordered_by,
    chain IS NOT NULL AS chained, CAST(due_at AS TEXT) AS due, reserved_until, reserved_by, reserved_token,
    strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' AS now, CAST(NULLIF(created_at, due_at) AS TEXT) AS created,
    NULL AS place,
    COALESCE(
        CAST(fair_key AS TEXT),
        (SELECT '' FROM sqlqueue_jobs WHERE fair_key > :low AND fair_key < :high ORDER BY fair_key LIMIT 1)
    ) AS fair_key
FROM sqlqueue_jobs
WHERE (available_at <= strftime('%Y-%m-%d %H:%M:%f', 'now') || '000' OR available_at > '9500-01-01') AND id IN (...)
    AND COALESCE(queue, '') = :queue AND priority + 0 = :priority AND reserved_until IS NULL
    AND COALESCE(reserved_token, '') <> 'abandoned' AND attempts < max_attempts - 1 AND length(payload) <= 16384
ORDER BY available_at, id
LIMIT :limit;

UPDATE sqlqueue_jobs
SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ELSE attempts END,
    reserved_until = strftime(
        '%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:lease + 999) / 1000 / 1000.0)
    ) || '000',
    available_at = strftime(
        '%Y-%m-%d %H:%M:%f', 'now', printf('%.3f seconds', (:reach + 999) / 1000 / 1000.0)
    ) || '000',
    reserved_by = :worker, reserved_token = :token
WHERE id IN (...) AND (available_at <= :selected_at OR available_at > '9500-01-01');

-- as in «Order key»: INSERT INTO sqlqueue_turns ("key", job_id, has_waiting) SELECT listed."key", ...

COMMIT;


-- Limit: a claim admits one job and parks two -------------------------------------------------------------------------

-- as in «Search for lanes»: WITH RECURSIVE lane (queue, priority) AS (SELECT * FROM (SELECT :queue_0, (SELECT ...

COMMIT;

BEGIN IMMEDIATE;

-- as in «Claim»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_keys ("key", count, expires_at)
SELECT listed."key", listed.count, listed.expires_at
FROM (
    SELECT json_extract(value, '$[0]') AS "key", json_extract(value, '$[1]') AS count,
        json_extract(value, '$[2]') AS expires_at
    FROM json_each(:rows)
) AS listed
WHERE 1 = 1
ON CONFLICT DO NOTHING;

SELECT sqlqueue_keys."key", sqlqueue_keys.count AS size, sqlqueue_keys.owner, sqlqueue_keys.job_id,
    (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000') AS now
FROM sqlqueue_keys
WHERE sqlqueue_keys."key" IN (...)
ORDER BY sqlqueue_keys."key";

SELECT sqlqueue_keys."key", sqlqueue_keys.job_id, sqlqueue_keys.owner,
    sqlqueue_keys.expires_at <= (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000') AS has_expired,
    (
        SELECT sqlqueue_jobs.available_at > (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000') AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.reserved_token = sqlqueue_keys.owner
            AND sqlqueue_jobs.reserved_until IS NOT NULL
    ) AS lease_runs
FROM sqlqueue_keys
WHERE sqlqueue_keys."key" IN (...)
ORDER BY sqlqueue_keys."key";

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts=CASE WHEN (sqlqueue_jobs.reserved_until IS NULL) ...

INSERT INTO sqlqueue_keys ("key", owner, count, job_id)
SELECT listed."key", listed.owner, listed.count, listed.job_id
FROM (
    SELECT json_extract(value, '$[0]') AS "key", json_extract(value, '$[1]') AS owner,
        json_extract(value, '$[2]') AS count, json_extract(value, '$[3]') AS job_id
    FROM json_each(:rows)
) AS listed
WHERE 1 = 1
ON CONFLICT ("key") DO UPDATE
SET job_id = excluded.job_id, owner = excluded.owner, count = excluded.count;

INSERT INTO sqlqueue_keys ("key", job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

INSERT INTO sqlqueue_keys ("key", job_id)
SELECT listed."key", listed.job_id
FROM (
    SELECT json_extract(value, '$[0]') AS "key", json_extract(value, '$[1]') AS job_id FROM json_each(:rows)
) AS listed
WHERE 1 = 1
ON CONFLICT DO NOTHING;

COMMIT;


-- Limit: a completion hands over to the next job ----------------------------------------------------------------------

BEGIN IMMEDIATE;

-- as in «Complete»: SELECT count(sqlqueue_jobs.id) AS count_1 FROM sqlqueue_jobs WHERE ...

DELETE FROM sqlqueue_jobs WHERE sqlqueue_jobs.id IN (...);

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.count AS size, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

SELECT sqlqueue_keys."key", sqlqueue_keys.job_id,
    (
        SELECT sqlqueue_jobs.reserved_by
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.available_at > :available_at_1
    ) AS waits_for,
    (SELECT sqlqueue_jobs.priority FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS priority
FROM sqlqueue_keys
WHERE sqlqueue_keys."key" > :after AND sqlqueue_keys."key" <= :last
    AND substr(sqlqueue_keys."key", :substr_1, length(:prefix)) = :prefix
    AND length(sqlqueue_keys."key") = length(:prefix) + :length_1
ORDER BY sqlqueue_keys."key"
LIMIT :count OFFSET :param_1;

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

DELETE FROM sqlqueue_keys WHERE sqlqueue_keys."key" IN (...);

INSERT INTO sqlqueue_keys ("key", job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

COMMIT;


-- Order key: a completion begins a series -----------------------------------------------------------------------------

BEGIN IMMEDIATE;

-- as in «Complete»: SELECT count(sqlqueue_jobs.id) AS count_1 FROM sqlqueue_jobs WHERE ...

DELETE FROM sqlqueue_jobs WHERE sqlqueue_jobs.id IN (...);

-- as in «Order key»: SELECT sqlqueue_turns."key", sqlqueue_turns.job_id, sqlqueue_turns.has_waiting, CASE ...

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

SELECT sqlqueue_jobs.id, sqlqueue_jobs.ordered_by, sqlqueue_jobs.name, sqlqueue_jobs.queue, sqlqueue_jobs.priority,
    length(sqlqueue_jobs.payload) AS size, sqlqueue_jobs.headers, sqlqueue_jobs.batch_id
FROM sqlqueue_jobs
WHERE (
    sqlqueue_jobs.due_at <= (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')
    OR sqlqueue_jobs.available_at > :available_at_1 OR sqlqueue_jobs.reserved_until IS NOT NULL
)
    AND sqlqueue_jobs.ordered_by = :key
ORDER BY sqlqueue_jobs.id
LIMIT :count OFFSET :param_1;

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_controls (name, value, created_at)
VALUES (:name, :value, (strftime('%Y-%m-%d %H:%M:%f', 'now') || '000'))
ON CONFLICT DO NOTHING;

-- as in «Order key»: INSERT INTO sqlqueue_turns ("key", job_id, has_waiting) SELECT listed."key", ...

COMMIT;


-- Order key: a completion within the series ---------------------------------------------------------------------------

DELETE
FROM sqlqueue_jobs
WHERE id = (SELECT id FROM sqlqueue_jobs WHERE id = ? AND reserved_token = ? AND reserved_until IS NOT NULL);

COMMIT;


-- Order key: the last completion ends the series ----------------------------------------------------------------------

BEGIN IMMEDIATE;

-- as in «Complete»: SELECT count(sqlqueue_jobs.id) AS count_1 FROM sqlqueue_jobs WHERE ...

DELETE FROM sqlqueue_jobs WHERE sqlqueue_jobs.id IN (...);

DELETE FROM sqlqueue_controls WHERE sqlqueue_controls.name IN (...);

-- as in «Order key»: SELECT sqlqueue_turns."key", sqlqueue_turns.job_id, sqlqueue_turns.has_waiting, CASE ...

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

-- as in «Order key»: SELECT sqlqueue_jobs.id, sqlqueue_jobs.ordered_by, sqlqueue_jobs.name, ...

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

-- as in «Order key»: INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name, :value, ...

-- as in «Order key»: INSERT INTO sqlqueue_turns ("key", job_id, has_waiting) SELECT listed."key", ...

COMMIT;


-- Limit: a completion begins a series ---------------------------------------------------------------------------------

BEGIN IMMEDIATE;

-- as in «Complete»: SELECT count(sqlqueue_jobs.id) AS count_1 FROM sqlqueue_jobs WHERE ...

DELETE FROM sqlqueue_jobs WHERE sqlqueue_jobs.id IN (...);

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.count AS size, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by ...

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

SELECT sqlqueue_keys."key", sqlqueue_keys.job_id,
    (
        SELECT sqlqueue_jobs.reserved_by
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.available_at > :available_at_1
    ) AS waits_for,
    (SELECT sqlqueue_jobs.priority FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS priority,
    sqlqueue_keys.job_id AS id,
    (SELECT sqlqueue_jobs.name FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS name,
    (SELECT sqlqueue_jobs.queue FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS queue
FROM sqlqueue_keys
WHERE sqlqueue_keys."key" > :after AND sqlqueue_keys."key" <= :last
    AND substr(sqlqueue_keys."key", :substr_1, length(:prefix)) = :prefix
    AND length(sqlqueue_keys."key") = length(:prefix) + :length_1
ORDER BY sqlqueue_keys."key"
LIMIT :count OFFSET :param_1;

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

-- as in «Order key»: INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name, :value, ...

DELETE FROM sqlqueue_keys WHERE sqlqueue_keys."key" IN (...);

INSERT INTO sqlqueue_keys ("key", job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

COMMIT;


-- Limit: a completion within the series -------------------------------------------------------------------------------

DELETE
FROM sqlqueue_jobs
WHERE id = (
    SELECT id
    FROM sqlqueue_jobs
    WHERE id = ? AND reserved_token = ? AND reserved_until IS NOT NULL
        AND (
            SELECT 1
            FROM sqlqueue_keys AS waiter
            WHERE waiter.key > ? AND waiter.key < ? AND substr(waiter.key, 1, length(?)) = ?
            ORDER BY waiter.key
            LIMIT 1
        ) IS NULL
        AND (
            SELECT 1
            FROM sqlqueue_jobs AS keyed
            WHERE keyed.fair_key > ? AND keyed.fair_key < ?
            ORDER BY keyed.fair_key
            LIMIT 1
        ) IS NULL
);

COMMIT;


-- Limit: the last completion ends the series --------------------------------------------------------------------------

BEGIN IMMEDIATE;

-- as in «Complete»: SELECT count(sqlqueue_jobs.id) AS count_1 FROM sqlqueue_jobs WHERE ...

DELETE FROM sqlqueue_jobs WHERE sqlqueue_jobs.id IN (...);

DELETE FROM sqlqueue_controls WHERE sqlqueue_controls.name IN (...);

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.count AS size, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by ...

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

-- as in «Limit»: SELECT sqlqueue_keys."key", sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by ...

-- as in «Order key»: SELECT id, name, payload, attempts, max_attempts, headers, deadline, unique_key, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

-- as in «Order key»: INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name, :value, ...

DELETE FROM sqlqueue_keys WHERE sqlqueue_keys."key" IN (...);

INSERT INTO sqlqueue_keys ("key", job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

COMMIT;
