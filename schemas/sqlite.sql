CREATE TABLE sqlqueue_jobs (
    id INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT,
    queue VARCHAR(80) NOT NULL,
    name VARCHAR(190) NOT NULL,
    payload TEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190),
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    unique_key VARCHAR(190),
    due_at DATETIME NOT NULL,
    deadline DATETIME,
    headers TEXT,
    chain TEXT,
    batch_id BIGINT,
    created_at DATETIME NOT NULL,
    available_at DATETIME NOT NULL,
    reserved_until DATETIME,
    reserved_by VARCHAR(190),
    reserved_token VARCHAR(64),
    last_error TEXT,
    progress TEXT
);

CREATE INDEX sqlqueue_jobs_ordered ON sqlqueue_jobs (ordered_by, id) WHERE ordered_by IS NOT NULL;

CREATE INDEX sqlqueue_jobs_ready ON sqlqueue_jobs (queue, priority, available_at, id);

CREATE TABLE sqlqueue_failed_jobs (
    id INTEGER NOT NULL,
    queue VARCHAR(80) NOT NULL,
    name VARCHAR(190) NOT NULL,
    payload TEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190),
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    unique_key VARCHAR(190),
    due_at DATETIME NOT NULL,
    deadline DATETIME,
    headers TEXT,
    chain TEXT,
    batch_id BIGINT,
    created_at DATETIME NOT NULL,
    reason VARCHAR(64) NOT NULL,
    error_class VARCHAR(255),
    error_message TEXT,
    traceback TEXT,
    token VARCHAR(64),
    worker VARCHAR(190),
    failed_at DATETIME NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_failed_jobs_batch ON sqlqueue_failed_jobs (batch_id) WHERE batch_id IS NOT NULL;

CREATE INDEX sqlqueue_failed_jobs_failed_at ON sqlqueue_failed_jobs (failed_at);

CREATE INDEX sqlqueue_failed_jobs_queue ON sqlqueue_failed_jobs (queue, failed_at);

CREATE TABLE sqlqueue_keys (
    "key" VARCHAR(190) NOT NULL,
    job_id BIGINT,
    owner VARCHAR(64),
    count INTEGER,
    expires_at DATETIME,
    PRIMARY KEY ("key")
);

CREATE INDEX sqlqueue_keys_expires_at ON sqlqueue_keys (expires_at) WHERE expires_at IS NOT NULL;

CREATE TABLE sqlqueue_workers (
    id VARCHAR(190) NOT NULL,
    queues TEXT NOT NULL,
    version VARCHAR(64) NOT NULL,
    since DATETIME NOT NULL,
    heartbeat DATETIME NOT NULL,
    asleep BOOLEAN NOT NULL,
    ended BIGINT NOT NULL,
    running TEXT,
    PRIMARY KEY (id)
);

CREATE TABLE sqlqueue_controls (
    name VARCHAR(190) NOT NULL,
    value TEXT,
    created_at DATETIME NOT NULL,
    PRIMARY KEY (name)
);

CREATE TABLE sqlqueue_turns (
    "key" VARCHAR(190) NOT NULL,
    job_id BIGINT NOT NULL,
    has_waiting BOOLEAN NOT NULL,
    PRIMARY KEY ("key")
);

CREATE TABLE sqlqueue_batches (
    id INTEGER NOT NULL,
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
    created_at DATETIME NOT NULL,
    cancelled_at DATETIME,
    stopped_at DATETIME,
    finished_at DATETIME,
    succeeded_at DATETIME,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_batches_batch ON sqlqueue_batches (batch_id) WHERE batch_id IS NOT NULL;

CREATE TABLE sqlqueue_batch_changes (
    id INTEGER NOT NULL,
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
    next_at DATETIME NOT NULL,
    last_at DATETIME,
    last_job_id BIGINT,
    paused BOOLEAN NOT NULL,
    seen_at DATETIME NOT NULL,
    PRIMARY KEY (name)
);

CREATE TABLE sqlqueue_history (
    id INTEGER NOT NULL,
    ended_at DATETIME NOT NULL,
    queue VARCHAR(80) NOT NULL,
    done INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    retried INTEGER NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_history_ended_at ON sqlqueue_history (ended_at);

INSERT INTO sqlqueue_controls (name, value, created_at) VALUES ('schema_version', '1', CURRENT_TIMESTAMP);

CREATE TABLE sqlqueue_finished_jobs (
    id INTEGER NOT NULL,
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
    created_at DATETIME NOT NULL,
    due_at DATETIME NOT NULL,
    started_at DATETIME,
    finished_at DATETIME NOT NULL,
    expires_at DATETIME NOT NULL,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_finished_jobs_finished_at ON sqlqueue_finished_jobs (finished_at, id);

CREATE INDEX sqlqueue_finished_jobs_expires_at ON sqlqueue_finished_jobs (expires_at);

CREATE INDEX sqlqueue_finished_jobs_batch ON sqlqueue_finished_jobs (batch_id, id) WHERE batch_id IS NOT NULL;

CREATE TABLE sqlqueue_job_stats (
    id INTEGER NOT NULL,
    ended_at DATETIME NOT NULL,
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
    next_at DATETIME NOT NULL,
    available_at DATETIME NOT NULL,
    last_at DATETIME,
    last_job_id BIGINT,
    last_is_batch BOOLEAN,
    skipped_at DATETIME,
    skip_reason TEXT,
    error TEXT,
    set_at DATETIME NOT NULL,
    PRIMARY KEY (name)
);

CREATE INDEX sqlqueue_stored_schedules_due ON sqlqueue_stored_schedules (available_at);

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN errors TEXT;

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN checkpoint TEXT;

ALTER TABLE sqlqueue_jobs ADD COLUMN errors TEXT;

ALTER TABLE sqlqueue_jobs ADD COLUMN checkpoint TEXT;

UPDATE sqlqueue_controls SET value='2' WHERE sqlqueue_controls.name = 'schema_version';

ALTER TABLE sqlqueue_jobs ADD COLUMN fair_key VARCHAR(276);

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN fair_key VARCHAR(276);

ALTER TABLE sqlqueue_finished_jobs ADD COLUMN fair_key VARCHAR(276);

CREATE INDEX sqlqueue_jobs_fair ON sqlqueue_jobs (fair_key, available_at, id) WHERE fair_key IS NOT NULL;

UPDATE sqlqueue_controls SET value='3' WHERE sqlqueue_controls.name = 'schema_version';

CREATE TABLE sqlqueue_steps (
    id INTEGER NOT NULL,
    job_id BIGINT NOT NULL,
    kind VARCHAR(16) NOT NULL,
    name TEXT NOT NULL,
    state VARCHAR(16) NOT NULL,
    result TEXT,
    error TEXT,
    batch_id BIGINT,
    member INTEGER,
    started_at DATETIME NOT NULL,
    due_at DATETIME,
    ended_at DATETIME,
    PRIMARY KEY (id)
);

CREATE INDEX sqlqueue_steps_job ON sqlqueue_steps (job_id);

CREATE INDEX sqlqueue_steps_member ON sqlqueue_steps (member, batch_id) WHERE member IS NOT NULL;

CREATE TABLE sqlqueue_signals (
    "key" VARCHAR(190) NOT NULL,
    name TEXT NOT NULL,
    state VARCHAR(16) NOT NULL,
    value TEXT,
    job_id BIGINT,
    sent_at DATETIME,
    expires_at DATETIME NOT NULL,
    PRIMARY KEY ("key")
);

CREATE INDEX sqlqueue_signals_state ON sqlqueue_signals (state, sent_at);

CREATE INDEX sqlqueue_signals_expires_at ON sqlqueue_signals (expires_at);

UPDATE sqlqueue_controls SET value='4' WHERE sqlqueue_controls.name = 'schema_version';

CREATE INDEX IF NOT EXISTS sqlqueue_jobs_task ON sqlqueue_jobs (payload) WHERE substr(payload, 1, 21) = '{"$sqlqueue":{"task":';

CREATE INDEX IF NOT EXISTS sqlqueue_failed_jobs_task ON sqlqueue_failed_jobs (payload) WHERE substr(payload, 1, 21) = '{"$sqlqueue":{"task":';

CREATE INDEX IF NOT EXISTS sqlqueue_finished_jobs_task ON sqlqueue_finished_jobs (payload) WHERE substr(payload, 1, 21) = '{"$sqlqueue":{"task":';

CREATE TABLE sqlqueue_output (
    job_id BIGINT NOT NULL,
    position BIGINT NOT NULL,
    content TEXT NOT NULL,
    is_sensitive BOOLEAN NOT NULL,
    check_at DATETIME,
    is_orphan BOOLEAN,
    PRIMARY KEY (job_id, position)
);

CREATE INDEX sqlqueue_output_check_at ON sqlqueue_output (check_at) WHERE check_at IS NOT NULL;

UPDATE sqlqueue_controls SET value='5' WHERE sqlqueue_controls.name = 'schema_version';
