CREATE TABLE sqlqueue_jobs (
    id BIGSERIAL NOT NULL,
    queue VARCHAR(80) NOT NULL,
    name VARCHAR(190) NOT NULL,
    payload TEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190),
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    unique_key VARCHAR(190),
    due_at TIMESTAMP WITH TIME ZONE NOT NULL,
    deadline TIMESTAMP WITH TIME ZONE,
    headers TEXT,
    chain TEXT,
    batch_id BIGINT,
    created_at TIMESTAMP WITH TIME ZONE NOT NULL,
    available_at TIMESTAMP WITH TIME ZONE NOT NULL,
    reserved_until TIMESTAMP WITH TIME ZONE,
    reserved_by VARCHAR(190),
    reserved_token VARCHAR(64),
    last_error TEXT,
    progress TEXT,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_jobs_ordered ON sqlqueue_jobs (ordered_by, id) WHERE ordered_by IS NOT NULL;

CREATE INDEX sqlqueue_jobs_ready ON sqlqueue_jobs (queue, priority, available_at, id);

CREATE TABLE sqlqueue_failed_jobs (
    id BIGINT NOT NULL,
    queue VARCHAR(80) NOT NULL,
    name VARCHAR(190) NOT NULL,
    payload TEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190),
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    unique_key VARCHAR(190),
    due_at TIMESTAMP WITH TIME ZONE NOT NULL,
    deadline TIMESTAMP WITH TIME ZONE,
    headers TEXT,
    chain TEXT,
    batch_id BIGINT,
    created_at TIMESTAMP WITH TIME ZONE NOT NULL,
    reason VARCHAR(64) NOT NULL,
    error_class VARCHAR(255),
    error_message TEXT,
    traceback TEXT,
    token VARCHAR(64),
    worker VARCHAR(190),
    failed_at TIMESTAMP WITH TIME ZONE NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_failed_jobs_batch ON sqlqueue_failed_jobs (batch_id) WHERE batch_id IS NOT NULL;

CREATE INDEX sqlqueue_failed_jobs_failed_at ON sqlqueue_failed_jobs (failed_at);

CREATE INDEX sqlqueue_failed_jobs_queue ON sqlqueue_failed_jobs (queue, failed_at);

CREATE TABLE sqlqueue_keys (
    key VARCHAR(190) NOT NULL,
    job_id BIGINT,
    owner VARCHAR(64),
    count INTEGER,
    expires_at TIMESTAMP WITH TIME ZONE,
    PRIMARY KEY (key)
);

CREATE INDEX sqlqueue_keys_expires_at ON sqlqueue_keys (expires_at) WHERE expires_at IS NOT NULL;

CREATE TABLE sqlqueue_workers (
    id VARCHAR(190) NOT NULL,
    queues TEXT NOT NULL,
    version VARCHAR(64) NOT NULL,
    since TIMESTAMP WITH TIME ZONE NOT NULL,
    heartbeat TIMESTAMP WITH TIME ZONE NOT NULL,
    asleep BOOLEAN NOT NULL,
    ended BIGINT NOT NULL,
    running TEXT,
    PRIMARY KEY (id)
);

CREATE TABLE sqlqueue_controls (
    name VARCHAR(190) NOT NULL,
    value TEXT,
    created_at TIMESTAMP WITH TIME ZONE NOT NULL,
    PRIMARY KEY (name)
);

CREATE TABLE sqlqueue_turns (
    key VARCHAR(190) NOT NULL,
    job_id BIGINT NOT NULL,
    has_waiting BOOLEAN NOT NULL,
    PRIMARY KEY (key)
);

CREATE TABLE sqlqueue_batches (
    id BIGSERIAL NOT NULL,
    name VARCHAR(190) NOT NULL,
    total INTEGER NOT NULL,
    pending INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    skipped INTEGER NOT NULL,
    stop_on_failure BOOLEAN NOT NULL,
    on_success TEXT,
    on_failure TEXT,
    on_finish TEXT,
    chain TEXT,
    batch_id BIGINT,
    created_at TIMESTAMP WITH TIME ZONE NOT NULL,
    cancelled_at TIMESTAMP WITH TIME ZONE,
    stopped_at TIMESTAMP WITH TIME ZONE,
    finished_at TIMESTAMP WITH TIME ZONE,
    succeeded_at TIMESTAMP WITH TIME ZONE,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_batches_batch ON sqlqueue_batches (batch_id) WHERE batch_id IS NOT NULL;

CREATE TABLE sqlqueue_batch_changes (
    id BIGSERIAL NOT NULL,
    batch_id BIGINT NOT NULL,
    total INTEGER NOT NULL,
    pending INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    skipped INTEGER NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_batch_changes_batch ON sqlqueue_batch_changes (batch_id);

CREATE TABLE sqlqueue_schedules (
    name VARCHAR(190) NOT NULL,
    rule VARCHAR(190) NOT NULL,
    next_at TIMESTAMP WITH TIME ZONE NOT NULL,
    last_at TIMESTAMP WITH TIME ZONE,
    last_job_id BIGINT,
    paused BOOLEAN NOT NULL,
    seen_at TIMESTAMP WITH TIME ZONE NOT NULL,
    PRIMARY KEY (name)
);

CREATE TABLE sqlqueue_history (
    id BIGSERIAL NOT NULL,
    ended_at TIMESTAMP WITH TIME ZONE NOT NULL,
    queue VARCHAR(80) NOT NULL,
    done INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    retried INTEGER NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_history_ended_at ON sqlqueue_history (ended_at);

ALTER TABLE sqlqueue_jobs SET (fillfactor = 50, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 500, autovacuum_analyze_scale_factor = 0.05, autovacuum_vacuum_cost_delay = 0);

ALTER INDEX IF EXISTS sqlqueue_jobs_pkey SET (fillfactor = 50);

INSERT INTO sqlqueue_controls (name, value, created_at) VALUES ('schema_version', '1', CURRENT_TIMESTAMP);

CREATE TABLE sqlqueue_finished_jobs (
    id BIGINT NOT NULL,
    queue VARCHAR(80) NOT NULL,
    name VARCHAR(190) NOT NULL,
    payload TEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190),
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    headers TEXT,
    batch_id BIGINT,
    state VARCHAR(16) NOT NULL,
    result TEXT,
    result_error TEXT,
    errors TEXT,
    progress TEXT,
    worker VARCHAR(190),
    created_at TIMESTAMP WITH TIME ZONE NOT NULL,
    due_at TIMESTAMP WITH TIME ZONE NOT NULL,
    started_at TIMESTAMP WITH TIME ZONE,
    finished_at TIMESTAMP WITH TIME ZONE NOT NULL,
    expires_at TIMESTAMP WITH TIME ZONE NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_finished_jobs_finished_at ON sqlqueue_finished_jobs (finished_at, id);

CREATE INDEX sqlqueue_finished_jobs_expires_at ON sqlqueue_finished_jobs (expires_at);

CREATE INDEX sqlqueue_finished_jobs_batch ON sqlqueue_finished_jobs (batch_id, id) WHERE batch_id IS NOT NULL;

CREATE TABLE sqlqueue_job_stats (
    id BIGSERIAL NOT NULL,
    ended_at TIMESTAMP WITH TIME ZONE NOT NULL,
    queue VARCHAR(80) NOT NULL,
    name VARCHAR(190) NOT NULL,
    done INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    retried INTEGER NOT NULL,
    run_times TEXT NOT NULL,
    wait_times TEXT NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_job_stats_ended_at ON sqlqueue_job_stats (ended_at);

CREATE TABLE sqlqueue_stored_schedules (
    name VARCHAR(190) NOT NULL,
    rule VARCHAR(190) NOT NULL,
    job VARCHAR(190) NOT NULL,
    payload TEXT NOT NULL,
    unique_options TEXT,
    catch_up BOOLEAN NOT NULL,
    overlap BOOLEAN NOT NULL,
    paused BOOLEAN NOT NULL,
    next_at TIMESTAMP WITH TIME ZONE NOT NULL,
    available_at TIMESTAMP WITH TIME ZONE NOT NULL,
    last_at TIMESTAMP WITH TIME ZONE,
    last_job_id BIGINT,
    last_is_batch BOOLEAN,
    skipped_at TIMESTAMP WITH TIME ZONE,
    skip_reason TEXT,
    error TEXT,
    set_at TIMESTAMP WITH TIME ZONE NOT NULL,
    PRIMARY KEY (name)
);

CREATE INDEX sqlqueue_stored_schedules_due ON sqlqueue_stored_schedules (available_at);

SET lock_timeout = '250ms';

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN errors TEXT;

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN checkpoint TEXT;

ALTER TABLE sqlqueue_jobs ADD COLUMN errors TEXT;

ALTER TABLE sqlqueue_jobs ADD COLUMN checkpoint TEXT;

SET lock_timeout = DEFAULT;

UPDATE sqlqueue_controls SET value='2' WHERE sqlqueue_controls.name = 'schema_version';

SET lock_timeout = '250ms';

ALTER TABLE sqlqueue_jobs ADD COLUMN fair_key VARCHAR(276) COLLATE "C";

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN fair_key VARCHAR(276) COLLATE "C";

ALTER TABLE sqlqueue_finished_jobs ADD COLUMN fair_key VARCHAR(276) COLLATE "C";

SET lock_timeout = DEFAULT;

CREATE INDEX sqlqueue_jobs_fair ON sqlqueue_jobs (fair_key, available_at, id) WHERE fair_key IS NOT NULL;

CREATE INDEX sqlqueue_jobs_ready_new ON sqlqueue_jobs (queue, priority, available_at, id) WHERE queue IS NOT NULL;

DROP INDEX IF EXISTS sqlqueue_jobs_ready;

ALTER INDEX sqlqueue_jobs_ready_new RENAME TO sqlqueue_jobs_ready;

UPDATE sqlqueue_controls SET value='3' WHERE sqlqueue_controls.name = 'schema_version';

CREATE TABLE sqlqueue_steps (
    id BIGSERIAL NOT NULL,
    job_id BIGINT NOT NULL,
    kind VARCHAR(16) NOT NULL,
    name TEXT NOT NULL,
    state VARCHAR(16) NOT NULL,
    result TEXT,
    error TEXT,
    batch_id BIGINT,
    member INTEGER,
    started_at TIMESTAMP WITH TIME ZONE NOT NULL,
    due_at TIMESTAMP WITH TIME ZONE,
    ended_at TIMESTAMP WITH TIME ZONE,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_steps_job ON sqlqueue_steps (job_id);

CREATE INDEX sqlqueue_steps_member ON sqlqueue_steps (member, batch_id) WHERE member IS NOT NULL;

CREATE TABLE sqlqueue_signals (
    key VARCHAR(190) NOT NULL,
    name TEXT NOT NULL,
    state VARCHAR(16) NOT NULL,
    value TEXT,
    job_id BIGINT,
    sent_at TIMESTAMP WITH TIME ZONE,
    expires_at TIMESTAMP WITH TIME ZONE NOT NULL,
    PRIMARY KEY (key)
);

CREATE INDEX sqlqueue_signals_state ON sqlqueue_signals (state, sent_at);

CREATE INDEX sqlqueue_signals_expires_at ON sqlqueue_signals (expires_at);

UPDATE sqlqueue_controls SET value='4' WHERE sqlqueue_controls.name = 'schema_version';

CREATE INDEX sqlqueue_jobs_task ON sqlqueue_jobs ((split_part(substr(payload, 1, 300), '"', 12) COLLATE "C")) WHERE substr(payload, 1, 21) = '{"$sqlqueue":{"task":';

CREATE INDEX sqlqueue_failed_jobs_task ON sqlqueue_failed_jobs ((split_part(substr(payload, 1, 300), '"', 12) COLLATE "C")) WHERE substr(payload, 1, 21) = '{"$sqlqueue":{"task":';

CREATE INDEX sqlqueue_finished_jobs_task ON sqlqueue_finished_jobs ((split_part(substr(payload, 1, 300), '"', 12) COLLATE "C")) WHERE substr(payload, 1, 21) = '{"$sqlqueue":{"task":';

CREATE TABLE sqlqueue_output (
    job_id BIGINT NOT NULL,
    position BIGINT NOT NULL,
    content TEXT NOT NULL,
    is_sensitive BOOLEAN NOT NULL,
    check_at TIMESTAMP WITH TIME ZONE,
    is_orphan BOOLEAN,
    PRIMARY KEY (job_id, position)
);

CREATE INDEX sqlqueue_output_check_at ON sqlqueue_output (check_at) WHERE check_at IS NOT NULL;

UPDATE sqlqueue_controls SET value='5' WHERE sqlqueue_controls.name = 'schema_version';

DO $$ DECLARE held record; revoked text; BEGIN FOR held IN
    WITH api AS (SELECT oid, rolname FROM pg_roles WHERE rolname = ANY(ARRAY['anon', 'authenticated', 'anonymous', 'web_anon'])),
    tables AS (SELECT oid FROM pg_class, unnest(ARRAY['sqlqueue_jobs', 'sqlqueue_failed_jobs', 'sqlqueue_keys', 'sqlqueue_workers', 'sqlqueue_controls', 'sqlqueue_turns', 'sqlqueue_batches', 'sqlqueue_batch_changes', 'sqlqueue_schedules', 'sqlqueue_history', 'sqlqueue_two_phase_commit', 'sqlqueue_finished_jobs', 'sqlqueue_job_stats', 'sqlqueue_stored_schedules', 'sqlqueue_steps', 'sqlqueue_signals', 'sqlqueue_output']) AS name
        WHERE oid = to_regclass(quote_ident(name)) AND NOT relrowsecurity),
    relations AS (SELECT oid AS id, oid AS table_id FROM tables
        UNION SELECT objid, refobjid FROM tables JOIN pg_depend ON refobjid = tables.oid
            JOIN pg_sequence ON seqrelid = objid WHERE classid = CAST('pg_class' AS regclass)),
    grants AS (SELECT id, table_id, rolname, bool_and(privilege_type = 'INSERT') AS only_inserts,
            bool_and(pg_has_role(relowner, 'USAGE') AND (grantor = relowner OR grantor IN (SELECT oid FROM api)))
                AS is_revocable,
            bool_and(has_schema_privilege(grantee, relnamespace, 'USAGE')) AS is_usable
        FROM relations JOIN pg_class ON pg_class.oid = id,
            LATERAL (SELECT relacl UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = id AND NOT attisdropped)
                AS lists (acl), aclexplode(acl), api
        WHERE grantee = api.oid AND grantee <> relowner AND rolname <> current_user GROUP BY id, table_id, rolname)
    SELECT quote_ident(rolname) AS role, CAST(CAST(id AS regclass) AS text) AS relation, is_revocable, is_usable
    FROM grants WHERE (is_revocable OR is_usable)
        AND (table_id, rolname) NOT IN (SELECT id, rolname FROM grants WHERE only_inserts) ORDER BY 1, 2
LOOP IF NOT held.is_revocable THEN RAISE USING MESSAGE =
    'callers of the database''s HTTP API have privileges on the queue''s tables that this user cannot revoke: run this as the tables'' owner, or revoke them as the role that has granted them'; END IF; EXECUTE
    'REVOKE ALL ON ' || held.relation || ' FROM ' || held.role || ' CASCADE'; revoked =
    concat_ws(', ', revoked, held.relation || ' from ' || held.role); END LOOP; IF revoked IS NOT NULL THEN
RAISE WARNING USING MESSAGE = 'revoked the privileges on ' || revoked,
    HINT = 'if a trigger or function pushes jobs as such a role, make it SECURITY DEFINER'; END IF; END $$;
