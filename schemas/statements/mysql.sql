-- What sqlqueue sends to mysql on its hot paths. Recorded by `python -m tests.statements`; do not edit.
-- Parameters are shown as :name or ?, and lists of ids or values as (...).
-- A long statement is shown once and then referred to. BEGIN is left out where the driver sends it.


-- Push ----------------------------------------------------------------------------------------------------------------

INSERT INTO sqlqueue_jobs (
    queue, name, payload, priority, attempts, max_attempts, due_at, deadline, created_at, available_at
)
VALUES (
    :queue, :name, :payload, :priority, 0, :max_attempts, UTC_TIMESTAMP(6), NULL, UTC_TIMESTAMP(6), UTC_TIMESTAMP(6)
);

COMMIT;


-- Unique push: the key is free ----------------------------------------------------------------------------------------

INSERT INTO sqlqueue_keys (`key`)
VALUES (
    IF(
        CONCAT_WS(
            '',
            GET_LOCK(
                CONCAT('sqlqueue', SHA2(CONCAT_WS(' ', COALESCE(:in_schema, DATABASE()), :in_table, :entering), 224)),
                LEAST(:max_wait, @@innodb_lock_wait_timeout)
            )
        ) = '',
        :entering, :entering
    )
);

SELECT RELEASE_LOCK(
    CONCAT('sqlqueue', SHA2(CONCAT_WS(' ', COALESCE(:in_schema, DATABASE()), :in_table, :leaving), 224))
);

INSERT INTO sqlqueue_jobs (
    queue, name, payload, priority, ordered_by, attempts, max_attempts, unique_key, due_at, deadline, headers,
    chain, batch_id, created_at, available_at
)
VALUES (
    :queue, :name, :payload, :priority, :ordered_by, 0, :max_attempts, :unique_key, UTC_TIMESTAMP(6), NULL,
    :headers, :chain, :batch_id, UTC_TIMESTAMP(6), UTC_TIMESTAMP(6)
);

UPDATE sqlqueue_keys
SET job_id=:id, owner=:owner, expires_at=NULL
WHERE sqlqueue_keys.`key` = :taken AND sqlqueue_keys.job_id IS NULL;

COMMIT;


-- Unique push: the key is taken ---------------------------------------------------------------------------------------

-- as in «Unique push»: INSERT INTO sqlqueue_keys (`key`) VALUES (IF(CONCAT_WS('', GET_LOCK(CONCAT('sqlqueue', ...

SELECT sqlqueue_keys.job_id, sqlqueue_keys.owner,
    sqlqueue_keys.expires_at IS NOT NULL AND sqlqueue_keys.expires_at > UTC_TIMESTAMP(6) AS kept
FROM sqlqueue_keys
WHERE sqlqueue_keys.`key` = :taken
FOR SHARE;

SELECT sqlqueue_keys.job_id, sqlqueue_keys.owner,
    (
        SELECT sqlqueue_jobs.reserved_until IS NULL
            AND NOT (sqlqueue_jobs.headers IS NOT NULL AND sqlqueue_jobs.headers LIKE :headers_1) AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.unique_key = sqlqueue_keys.`key`
    ) AS waiting,
    (
        SELECT sqlqueue_jobs.deadline IS NOT NULL AND sqlqueue_jobs.deadline <= UTC_TIMESTAMP(6)
            AND sqlqueue_jobs.reserved_until IS NULL
            AND NOT (sqlqueue_jobs.headers IS NOT NULL AND sqlqueue_jobs.headers LIKE :headers_2) AS anon_2
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.unique_key = sqlqueue_keys.`key`
    ) AS overdue,
    sqlqueue_keys.expires_at IS NOT NULL AND sqlqueue_keys.expires_at > UTC_TIMESTAMP(6) AS kept
FROM sqlqueue_keys
WHERE sqlqueue_keys.`key` = :taken
ORDER BY sqlqueue_keys.job_id DESC
LIMIT :param_1;

-- as in «Unique push»: SELECT RELEASE_LOCK(CONCAT('sqlqueue', SHA2(CONCAT_WS(' ', COALESCE(:in_schema, ...

COMMIT;


-- Search for lanes: the poll of an idle worker ------------------------------------------------------------------------

SET autocommit = 1;

(
    SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS next_at,
        CAST(UTC_TIMESTAMP(6) AS CHAR) AS now
    FROM sqlqueue_jobs AS job FORCE INDEX (`sqlqueue_jobs_ready`)
    WHERE job.queue = :queue_0
    ORDER BY job.priority, job.available_at
    LIMIT 1
);

COMMIT;


-- Claim: a job for each free slot -------------------------------------------------------------------------------------

SET autocommit = 0;

-- as in «Search for lanes»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

(
    SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS next_at,
        CAST(UTC_TIMESTAMP(6) AS CHAR) AS now
    FROM sqlqueue_jobs AS job FORCE INDEX (`sqlqueue_jobs_ready`)
    WHERE job.queue = :queue AND job.priority > :priority
    ORDER BY job.priority, job.available_at
    LIMIT 1
);

SELECT payload,
    JSON_ARRAY(
        id, name, NULL, attempts, max_attempts, headers, CAST(deadline AS CHAR), unique_key, last_error, batch_id,
        ordered_by, chain IS NOT NULL, CAST(available_at AS CHAR), CAST(reserved_until AS CHAR), reserved_by,
        reserved_token, CAST(UTC_TIMESTAMP(6) AS CHAR),
        CASE WHEN created_at <> available_at THEN CAST(created_at AS CHAR) END, NULL,
        COALESCE(
            fair_key,
            (
                SELECT LEFT(MIN(fair_key), 0)
                FROM sqlqueue_jobs AS keyed FORCE INDEX (`sqlqueue_jobs_fair`)
                WHERE fair_key > :low AND fair_key < :high
            )
        )
    ) AS others
FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_ready`)
WHERE available_at <= UTC_TIMESTAMP(6) AND queue = :queue AND priority = :priority
    AND (available_at > :after OR (available_at = :after AND id >= :after_id))
ORDER BY available_at, id
LIMIT :limit
FOR UPDATE SKIP LOCKED;

UPDATE sqlqueue_jobs
SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ELSE attempts END,
    reserved_until = UTC_TIMESTAMP(6) + INTERVAL :lease MICROSECOND,
    available_at = UTC_TIMESTAMP(6) + INTERVAL :reach MICROSECOND, reserved_by = :worker, reserved_token = :token
WHERE id IN (...) AND available_at <= :selected_at;

COMMIT;


-- Complete ------------------------------------------------------------------------------------------------------------

SELECT STRAIGHT_JOIN count(sqlqueue_jobs.id) AS count_1
FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted, sqlqueue_jobs FORCE INDEX (PRIMARY)
WHERE sqlqueue_jobs.reserved_token = :token AND sqlqueue_jobs.reserved_until IS NOT NULL
    AND sqlqueue_jobs.id = wanted.id
FOR UPDATE OF sqlqueue_jobs SKIP LOCKED;

DELETE t
FROM JSON_TABLE(
    :ids, '$[*]' COLUMNS (id BIGINT PATH '$')
) AS wanted STRAIGHT_JOIN sqlqueue_jobs AS t FORCE INDEX (PRIMARY) ON t.id = wanted.id;

COMMIT;


-- Prefetch: the jobs were short, so the next claim takes more than there are slots ------------------------------------

-- as in «Search for lanes»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

SELECT payload,
    JSON_ARRAY(
        id, name, NULL, attempts, max_attempts, headers, CAST(deadline AS CHAR), unique_key, last_error, batch_id,
        ordered_by, chain IS NOT NULL, CAST(available_at AS CHAR), CAST(reserved_until AS CHAR), reserved_by,
        reserved_token, CAST(UTC_TIMESTAMP(6) AS CHAR),
        CASE WHEN created_at <> available_at THEN CAST(created_at AS CHAR) END, NULL,
        COALESCE(
            fair_key,
            (
                SELECT LEFT(MIN(fair_key), 0)
                FROM sqlqueue_jobs AS keyed FORCE INDEX (`sqlqueue_jobs_fair`)
                WHERE fair_key > :low AND fair_key < :high
            )
        )
    ) AS others
FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_ready`)
WHERE available_at <= UTC_TIMESTAMP(6) AND queue = :queue AND priority = :priority AND reserved_until IS NULL
    AND COALESCE(reserved_token, '') <> 'abandoned' AND attempts < max_attempts - 1 AND length(payload) <= 16384
    AND (available_at > :after OR (available_at = :after AND id >= :after_id))
ORDER BY available_at, id
LIMIT :limit
FOR UPDATE SKIP LOCKED;

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

COMMIT;


-- Renew ---------------------------------------------------------------------------------------------------------------

SELECT STRAIGHT_JOIN sqlqueue_jobs.id, sqlqueue_jobs.reserved_token, sqlqueue_jobs.reserved_until IS NOT NULL AS held
FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted, sqlqueue_jobs FORCE INDEX (PRIMARY)
WHERE sqlqueue_jobs.id = wanted.id
FOR UPDATE OF sqlqueue_jobs SKIP LOCKED;

UPDATE sqlqueue_jobs
SET available_at=CASE
    WHEN (
        sqlqueue_jobs.available_at < (UTC_TIMESTAMP(6) + INTERVAL :reach MICROSECOND)
    ) THEN (UTC_TIMESTAMP(6) + INTERVAL :reach MICROSECOND)
    ELSE sqlqueue_jobs.available_at END,
    reserved_until=(UTC_TIMESTAMP(6) + INTERVAL :lease MICROSECOND)
WHERE sqlqueue_jobs.id IN (...) AND sqlqueue_jobs.reserved_until < (UTC_TIMESTAMP(6) + INTERVAL :lease MICROSECOND);

COMMIT;


-- Fair keys: a claim finds that two keys compete, and shares its jobs between them ------------------------------------

-- as in «Search for lanes»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

SELECT fair_key, CAST(MIN(available_at) AS CHAR)
FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_fair`)
WHERE fair_key > :after AND fair_key < :before AND available_at <= UTC_TIMESTAMP(6)
GROUP BY fair_key
ORDER BY fair_key
LIMIT :limit;

SELECT sqlqueue_jobs.id, sqlqueue_jobs.available_at AS available_at
FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_ready`)
WHERE sqlqueue_jobs.queue = :queue AND sqlqueue_jobs.priority = :priority
    AND sqlqueue_jobs.available_at BETWEEN :after AND UTC_TIMESTAMP(6)
    AND (sqlqueue_jobs.available_at > :after OR sqlqueue_jobs.id >= :after_id)
    AND coalesce(sqlqueue_jobs.fair_key, :coalesce_1) NOT BETWEEN :low AND :high
    AND (sqlqueue_jobs.id NOT IN (NULL) OR (1 = 1))
ORDER BY sqlqueue_jobs.available_at, sqlqueue_jobs.id
LIMIT :count;

UPDATE sqlqueue_jobs
SET attempts=:attempts, available_at=:available_at, reserved_until=:reserved_until, reserved_by=:reserved_by,
    reserved_token=:reserved_token
WHERE sqlqueue_jobs.id = :row;

(
    SELECT id, ?
    FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_fair`)
    WHERE fair_key = ? AND available_at BETWEEN ? AND UTC_TIMESTAMP(6) AND queue = ? AND priority = ?
    ORDER BY available_at, id
    LIMIT ?
    FOR UPDATE SKIP LOCKED
)
UNION ALL (
    SELECT id, ?
    FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_fair`)
    WHERE fair_key = ? AND available_at BETWEEN ? AND UTC_TIMESTAMP(6) AND queue = ? AND priority = ?
    ORDER BY available_at, id
    LIMIT ?
    FOR UPDATE SKIP LOCKED
);

SELECT payload,
    JSON_ARRAY(
        id, name, NULL, attempts, max_attempts, headers, CAST(deadline AS CHAR), unique_key, last_error, batch_id,
        ordered_by, chain IS NOT NULL, CAST(available_at AS CHAR), CAST(reserved_until AS CHAR), reserved_by,
        reserved_token, CAST(UTC_TIMESTAMP(6) AS CHAR),
        CASE WHEN created_at <> available_at THEN CAST(created_at AS CHAR) END, NULL, COALESCE(fair_key, '')
    ) AS others
FROM sqlqueue_jobs FORCE INDEX (`PRIMARY`)
WHERE available_at <= UTC_TIMESTAMP(6) AND id IN (...) AND COALESCE(queue, '') = :queue AND priority + 0 = :priority
ORDER BY available_at, id
LIMIT :limit
FOR UPDATE SKIP LOCKED;

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

COMMIT;


-- Retry ---------------------------------------------------------------------------------------------------------------

-- as in «Renew»: SELECT STRAIGHT_JOIN sqlqueue_jobs.id, sqlqueue_jobs.reserved_token, ...

SELECT sqlqueue_jobs.id, sqlqueue_jobs.errors, UTC_TIMESTAMP(6) AS now
FROM sqlqueue_jobs FORCE INDEX (PRIMARY)
WHERE sqlqueue_jobs.id IN (...);

UPDATE sqlqueue_jobs
SET attempts=CASE WHEN (sqlqueue_jobs.attempts >= :unused) THEN sqlqueue_jobs.attempts - :unused
    ELSE sqlqueue_jobs.attempts END,
    available_at=(UTC_TIMESTAMP(6) + INTERVAL :delay MICROSECOND), reserved_until=:reserved_until, reserved_by=:reason,
    last_error=coalesce(:error, sqlqueue_jobs.last_error),
    progress=CASE WHEN (:suspended = :param_1) THEN sqlqueue_jobs.progress END,
    errors=coalesce(:history, sqlqueue_jobs.errors)
WHERE sqlqueue_jobs.id = :row;

COMMIT;


-- Transactional handler: the fence, and the completion in the handler's transaction -----------------------------------

DELETE FROM sqlqueue_jobs WHERE id = :job AND reserved_token = :token AND reserved_until IS NOT NULL;

COMMIT;


-- Order key: a claim admits one job and parks two ---------------------------------------------------------------------

-- as in «Search for lanes»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_turns (`key`, job_id, has_waiting)
VALUES (:key, :job_id, :has_waiting) AS new
ON DUPLICATE KEY UPDATE `key` = sqlqueue_turns.`key`;

SELECT STRAIGHT_JOIN sqlqueue_turns.`key`, sqlqueue_turns.job_id, sqlqueue_turns.has_waiting
FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin PATH '$')) AS wanted,
    sqlqueue_turns FORCE INDEX (PRIMARY)
WHERE sqlqueue_turns.`key` = wanted.id
FOR UPDATE OF sqlqueue_turns;

SELECT sqlqueue_turns.`key`,
    (
        SELECT sqlqueue_jobs.id
        FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_ordered`)
        WHERE sqlqueue_jobs.ordered_by = sqlqueue_turns.`key`
            AND (
                sqlqueue_jobs.due_at <= UTC_TIMESTAMP(6) OR sqlqueue_jobs.available_at > :available_at_1
                OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
        ORDER BY sqlqueue_jobs.id
        LIMIT 1
    ) AS first,
    (
        SELECT CASE
            WHEN (sqlqueue_jobs.available_at > :available_at_2 AND sqlqueue_jobs.reserved_by IS NULL) THEN :param_1
            ELSE :param_2 END AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_turns.job_id AND sqlqueue_jobs.ordered_by = sqlqueue_turns.`key`
            AND (
                sqlqueue_jobs.due_at <= UTC_TIMESTAMP(6) OR sqlqueue_jobs.available_at > :available_at_3
                OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
    ) AS holder_is_parked
FROM sqlqueue_turns
WHERE sqlqueue_turns.`key` IN (...);

UPDATE sqlqueue_jobs
SET attempts=CASE WHEN (sqlqueue_jobs.reserved_until IS NULL) THEN sqlqueue_jobs.attempts
    ELSE sqlqueue_jobs.attempts - :attempts_1 END,
    reserved_until=:reserved_until, reserved_by=:limit, available_at=:available_at
WHERE sqlqueue_jobs.id IN (...);

SHOW VARIABLES LIKE 'wsrep_on';

INSERT INTO sqlqueue_turns (`key`, job_id, has_waiting)
VALUES (:key, :job_id, :has_waiting) AS new
ON DUPLICATE KEY UPDATE job_id = new.job_id, has_waiting = new.has_waiting;

COMMIT;


-- Order key: a completion hands over to the next job ------------------------------------------------------------------

-- as in «Complete»: SELECT STRAIGHT_JOIN count(sqlqueue_jobs.id) AS count_1 FROM JSON_TABLE(:ids, '$[*]' ...

-- as in «Complete»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted ...

SELECT STRAIGHT_JOIN sqlqueue_turns.`key`, sqlqueue_turns.job_id, sqlqueue_turns.has_waiting,
    CASE
        WHEN (sqlqueue_turns.has_waiting = 1 AND sqlqueue_turns.job_id > 0) THEN (
            SELECT sqlqueue_jobs.id
            FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_ordered`)
            WHERE sqlqueue_jobs.ordered_by = sqlqueue_turns.`key`
                AND (
                    sqlqueue_jobs.due_at <= UTC_TIMESTAMP(6) OR sqlqueue_jobs.available_at > :available_at_1
                    OR sqlqueue_jobs.reserved_until IS NOT NULL
                )
            ORDER BY sqlqueue_jobs.id
            LIMIT 1
        ) END AS first,
    (
        SELECT CASE
            WHEN (sqlqueue_jobs.available_at > :available_at_2 AND sqlqueue_jobs.reserved_by IS NULL) THEN :param_1
            ELSE :param_2 END AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_turns.job_id AND sqlqueue_jobs.ordered_by = sqlqueue_turns.`key`
            AND (
                sqlqueue_jobs.due_at <= UTC_TIMESTAMP(6) OR sqlqueue_jobs.available_at > :available_at_3
                OR sqlqueue_jobs.reserved_until IS NOT NULL
            )
    ) AS holder_is_parked
FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin PATH '$')) AS wanted,
    sqlqueue_turns FORCE INDEX (PRIMARY)
WHERE sqlqueue_turns.`key` = wanted.id
FOR UPDATE OF sqlqueue_turns;

SELECT payload,
    JSON_ARRAY(
        id, name, NULL, attempts, max_attempts, headers, CAST(deadline AS CHAR), unique_key, last_error, batch_id,
        ordered_by, chain IS NOT NULL, CAST(due_at AS CHAR), CAST(reserved_until AS CHAR), reserved_by,
        reserved_token, CAST(UTC_TIMESTAMP(6) AS CHAR),
        CASE WHEN created_at <> due_at THEN CAST(created_at AS CHAR) END, NULL,
        COALESCE(
            fair_key,
            (
                SELECT LEFT(MIN(fair_key), 0)
                FROM sqlqueue_jobs AS keyed FORCE INDEX (`sqlqueue_jobs_fair`)
                WHERE fair_key > :low AND fair_key < :high
            )
        )
    ) AS others
FROM sqlqueue_jobs FORCE INDEX (`PRIMARY`)
WHERE (available_at <= UTC_TIMESTAMP(6) OR available_at > '9500-01-01') AND id IN (...)
    AND COALESCE(queue, '') = :queue AND priority + 0 = :priority AND reserved_until IS NULL
    AND COALESCE(reserved_token, '') <> 'abandoned' AND attempts < max_attempts - 1 AND length(payload) <= 16384
ORDER BY available_at, id
LIMIT :limit
FOR UPDATE SKIP LOCKED;

UPDATE sqlqueue_jobs
SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ELSE attempts END,
    reserved_until = UTC_TIMESTAMP(6) + INTERVAL :lease MICROSECOND,
    available_at = UTC_TIMESTAMP(6) + INTERVAL :reach MICROSECOND, reserved_by = :worker, reserved_token = :token
WHERE id IN (...) AND (available_at <= :selected_at OR available_at > '9500-01-01');

-- as in «Order key»: INSERT INTO sqlqueue_turns (`key`, job_id, has_waiting) VALUES (:key, :job_id, ...

COMMIT;


-- Limit: a claim admits one job and parks two -------------------------------------------------------------------------

-- as in «Search for lanes»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: (SELECT RTRIM(job.queue) AS queue, job.priority, CAST(job.available_at AS CHAR) AS ...

-- as in «Claim»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Claim»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_keys (`key`, count, expires_at)
VALUES (:key, :count, :expires_at) AS new
ON DUPLICATE KEY UPDATE `key` = sqlqueue_keys.`key`;

SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.count AS size, sqlqueue_keys.owner, sqlqueue_keys.job_id,
    UTC_TIMESTAMP(6) AS now
FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin PATH '$')) AS wanted,
    sqlqueue_keys FORCE INDEX (PRIMARY)
WHERE sqlqueue_keys.`key` = wanted.id
FOR UPDATE OF sqlqueue_keys;

SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.job_id, sqlqueue_keys.owner,
    sqlqueue_keys.expires_at <= UTC_TIMESTAMP(6) AS has_expired,
    (
        SELECT sqlqueue_jobs.available_at > UTC_TIMESTAMP(6) AS anon_1
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.reserved_token = sqlqueue_keys.owner
            AND sqlqueue_jobs.reserved_until IS NOT NULL
    ) AS lease_runs
FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin PATH '$')) AS wanted,
    sqlqueue_keys FORCE INDEX (PRIMARY)
WHERE sqlqueue_keys.`key` = wanted.id
FOR UPDATE OF sqlqueue_keys;

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts=CASE WHEN (sqlqueue_jobs.reserved_until IS NULL) ...

SHOW VARIABLES LIKE 'wsrep_on';

INSERT INTO sqlqueue_keys (`key`, job_id, owner, count)
VALUES (:key, :job_id, :owner, :count) AS new
ON DUPLICATE KEY UPDATE job_id = new.job_id, owner = new.owner, count = new.count;

INSERT INTO sqlqueue_keys (`key`, job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

INSERT INTO sqlqueue_keys (`key`, job_id)
VALUES (:key, :job_id) AS new
ON DUPLICATE KEY UPDATE `key` = sqlqueue_keys.`key`;

COMMIT;


-- Limit: a completion hands over to the next job ----------------------------------------------------------------------

-- as in «Complete»: SELECT STRAIGHT_JOIN count(sqlqueue_jobs.id) AS count_1 FROM JSON_TABLE(:ids, '$[*]' ...

-- as in «Complete»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted ...

-- as in «Limit»: SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.count AS size, ...

-- as in «Limit»: SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

SELECT sqlqueue_keys.`key`, sqlqueue_keys.job_id,
    (
        SELECT sqlqueue_jobs.reserved_by
        FROM sqlqueue_jobs
        WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id AND sqlqueue_jobs.available_at > :available_at_1
    ) AS waits_for,
    (SELECT sqlqueue_jobs.priority FROM sqlqueue_jobs WHERE sqlqueue_jobs.id = sqlqueue_keys.job_id) AS priority
FROM sqlqueue_keys
WHERE sqlqueue_keys.`key` > :after AND sqlqueue_keys.`key` <= :last
    AND substr(sqlqueue_keys.`key`, :substr_1, length(:prefix)) = :prefix
    AND length(sqlqueue_keys.`key`) = length(:prefix) + :length_1
ORDER BY sqlqueue_keys.`key`
LIMIT :count;

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

DELETE t
FROM JSON_TABLE(
    :ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin PATH '$')
) AS wanted STRAIGHT_JOIN sqlqueue_keys AS t FORCE INDEX (PRIMARY) ON t.`key` = wanted.id;

INSERT INTO sqlqueue_keys (`key`, job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

COMMIT;


-- Order key: a completion begins a series -----------------------------------------------------------------------------

-- as in «Complete»: SELECT STRAIGHT_JOIN count(sqlqueue_jobs.id) AS count_1 FROM JSON_TABLE(:ids, '$[*]' ...

-- as in «Complete»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted ...

-- as in «Order key»: SELECT STRAIGHT_JOIN sqlqueue_turns.`key`, sqlqueue_turns.job_id, ...

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

SELECT sqlqueue_jobs.id, sqlqueue_jobs.ordered_by, sqlqueue_jobs.name, sqlqueue_jobs.queue, sqlqueue_jobs.priority,
    length(sqlqueue_jobs.payload) AS size, sqlqueue_jobs.headers, sqlqueue_jobs.batch_id
FROM sqlqueue_jobs FORCE INDEX (`sqlqueue_jobs_ordered`)
WHERE (
    sqlqueue_jobs.due_at <= UTC_TIMESTAMP(6) OR sqlqueue_jobs.available_at > :available_at_1
    OR sqlqueue_jobs.reserved_until IS NOT NULL
)
    AND sqlqueue_jobs.ordered_by = :key
ORDER BY sqlqueue_jobs.id
LIMIT :count;

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name, :value, UTC_TIMESTAMP(6));

-- as in «Order key»: INSERT INTO sqlqueue_turns (`key`, job_id, has_waiting) VALUES (:key, :job_id, ...

COMMIT;


-- Order key: a completion within the series ---------------------------------------------------------------------------

SET autocommit = 1;

DELETE job
FROM (
    SELECT id
    FROM sqlqueue_jobs FORCE INDEX (PRIMARY)
    WHERE id = :id AND reserved_token = :token AND reserved_until IS NOT NULL
    LIMIT 1
    FOR UPDATE SKIP LOCKED
) AS ours STRAIGHT_JOIN sqlqueue_jobs AS job FORCE INDEX (PRIMARY) ON job.id = ours.id;

COMMIT;


-- Order key: the last completion ends the series ----------------------------------------------------------------------

SET autocommit = 0;

-- as in «Complete»: SELECT STRAIGHT_JOIN count(sqlqueue_jobs.id) AS count_1 FROM JSON_TABLE(:ids, '$[*]' ...

-- as in «Complete»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted ...

DELETE t
FROM JSON_TABLE(
    :ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin PATH '$')
) AS wanted STRAIGHT_JOIN sqlqueue_controls AS t FORCE INDEX (PRIMARY) ON t.name = wanted.id;

-- as in «Order key»: SELECT STRAIGHT_JOIN sqlqueue_turns.`key`, sqlqueue_turns.job_id, ...

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

-- as in «Order key»: SELECT sqlqueue_jobs.id, sqlqueue_jobs.ordered_by, sqlqueue_jobs.name, ...

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name, :value, UTC_TIMESTAMP(6));

-- as in «Order key»: INSERT INTO sqlqueue_turns (`key`, job_id, has_waiting) VALUES (:key, :job_id, ...

COMMIT;


-- Limit: a completion begins a series ---------------------------------------------------------------------------------

-- as in «Complete»: SELECT STRAIGHT_JOIN count(sqlqueue_jobs.id) AS count_1 FROM JSON_TABLE(:ids, '$[*]' ...

-- as in «Complete»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted ...

-- as in «Limit»: SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.count AS size, ...

-- as in «Limit»: SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys.`key`, sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by ...

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

SELECT sqlqueue_keys.`key`, sqlqueue_keys.job_id,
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
WHERE sqlqueue_keys.`key` > :after AND sqlqueue_keys.`key` <= :last
    AND substr(sqlqueue_keys.`key`, :substr_1, length(:prefix)) = :prefix
    AND length(sqlqueue_keys.`key`) = length(:prefix) + :length_1
ORDER BY sqlqueue_keys.`key`
LIMIT :count;

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name, :value, UTC_TIMESTAMP(6));

-- as in «Limit»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii ...

INSERT INTO sqlqueue_keys (`key`, job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

COMMIT;


-- Limit: a completion within the series -------------------------------------------------------------------------------

SET autocommit = 1;

DELETE job
FROM (
    SELECT id
    FROM sqlqueue_jobs FORCE INDEX (PRIMARY)
    WHERE id = :id AND reserved_token = :token AND reserved_until IS NOT NULL
        AND (
            SELECT 1
            FROM sqlqueue_keys AS waiter FORCE INDEX (`PRIMARY`)
            WHERE waiter.key > :prefix AND waiter.key < :own AND substr(waiter.key, 1, length(:prefix)) = :prefix
            ORDER BY waiter.key
            LIMIT 1
            FOR UPDATE SKIP LOCKED
        ) IS NULL
        AND (
            SELECT 1
            FROM sqlqueue_jobs AS keyed FORCE INDEX (`sqlqueue_jobs_fair`)
            WHERE keyed.fair_key > :low AND keyed.fair_key < :high
            ORDER BY keyed.fair_key
            LIMIT 1
            FOR UPDATE SKIP LOCKED
        ) IS NULL
    LIMIT 1
    FOR UPDATE SKIP LOCKED
) AS ours STRAIGHT_JOIN sqlqueue_jobs AS job FORCE INDEX (PRIMARY) ON job.id = ours.id;

COMMIT;


-- Limit: the last completion ends the series --------------------------------------------------------------------------

SET autocommit = 0;

-- as in «Complete»: SELECT STRAIGHT_JOIN count(sqlqueue_jobs.id) AS count_1 FROM JSON_TABLE(:ids, '$[*]' ...

-- as in «Complete»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted ...

-- as in «Order key»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii ...

-- as in «Limit»: SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.count AS size, ...

-- as in «Limit»: SELECT STRAIGHT_JOIN sqlqueue_keys.`key`, sqlqueue_keys.job_id, sqlqueue_keys.owner, ...

-- as in «Limit»: SELECT sqlqueue_keys.`key`, sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by ...

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

-- as in «Limit»: SELECT sqlqueue_keys.`key`, sqlqueue_keys.job_id, (SELECT sqlqueue_jobs.reserved_by ...

-- as in «Order key»: SELECT payload, JSON_ARRAY(id, name, NULL, attempts, max_attempts, headers, ...

-- as in «Order key»: UPDATE sqlqueue_jobs SET attempts = CASE WHEN attempts < 2147483647 THEN attempts + 1 ...

INSERT INTO sqlqueue_controls (name, value, created_at) VALUES (:name, :value, UTC_TIMESTAMP(6));

-- as in «Limit»: DELETE t FROM JSON_TABLE(:ids, '$[*]' COLUMNS (id VARCHAR(190) CHARACTER SET ascii ...

INSERT INTO sqlqueue_keys (`key`, job_id, owner, expires_at) VALUES (:key, :job_id, :owner, :expires_at);

COMMIT;
