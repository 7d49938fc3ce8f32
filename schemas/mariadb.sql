CREATE TABLE sqlqueue_jobs (
    id BIGINT NOT NULL AUTO_INCREMENT,
    queue VARCHAR(80) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    name VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    payload LONGTEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    unique_key VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    due_at DATETIME(6) NOT NULL,
    deadline DATETIME(6),
    headers LONGTEXT,
    chain LONGTEXT,
    batch_id BIGINT,
    created_at DATETIME(6) NOT NULL,
    available_at DATETIME(6) NOT NULL,
    reserved_until DATETIME(6),
    reserved_by VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    reserved_token VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin,
    last_error LONGTEXT,
    progress LONGTEXT,
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_jobs_ordered ON sqlqueue_jobs (ordered_by, id);

CREATE INDEX sqlqueue_jobs_ready ON sqlqueue_jobs (queue, priority, available_at, id);

CREATE TABLE sqlqueue_failed_jobs (
    id BIGINT NOT NULL,
    queue VARCHAR(80) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    name VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    payload LONGTEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    unique_key VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    due_at DATETIME(6) NOT NULL,
    deadline DATETIME(6),
    headers LONGTEXT,
    chain LONGTEXT,
    batch_id BIGINT,
    created_at DATETIME(6) NOT NULL,
    reason VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    error_class VARCHAR(255),
    error_message LONGTEXT,
    traceback LONGTEXT,
    token VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin,
    worker VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    failed_at DATETIME(6) NOT NULL,
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_failed_jobs_batch ON sqlqueue_failed_jobs (batch_id);

CREATE INDEX sqlqueue_failed_jobs_failed_at ON sqlqueue_failed_jobs (failed_at);

CREATE INDEX sqlqueue_failed_jobs_queue ON sqlqueue_failed_jobs (queue, failed_at);

CREATE TABLE sqlqueue_keys (
    `key` VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    job_id BIGINT,
    owner VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin,
    count INTEGER,
    expires_at DATETIME(6),
    PRIMARY KEY (`key`)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_keys_expires_at ON sqlqueue_keys (expires_at);

CREATE TABLE sqlqueue_workers (
    id VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    queues LONGTEXT NOT NULL,
    version VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    since DATETIME(6) NOT NULL,
    heartbeat DATETIME(6) NOT NULL,
    asleep BOOL NOT NULL,
    ended BIGINT NOT NULL,
    running LONGTEXT,
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE sqlqueue_controls (
    name VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    value LONGTEXT,
    created_at DATETIME(6) NOT NULL,
    PRIMARY KEY (name)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE sqlqueue_turns (
    `key` VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    job_id BIGINT NOT NULL,
    has_waiting BOOL NOT NULL,
    PRIMARY KEY (`key`)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE sqlqueue_batches (
    id BIGINT NOT NULL AUTO_INCREMENT,
    name VARCHAR(190) NOT NULL,
    total INTEGER NOT NULL,
    pending INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    skipped INTEGER NOT NULL,
    stop_on_failure BOOL NOT NULL,
    on_success LONGTEXT,
    on_failure LONGTEXT,
    on_finish LONGTEXT,
    chain LONGTEXT,
    batch_id BIGINT,
    created_at DATETIME(6) NOT NULL,
    cancelled_at DATETIME(6),
    stopped_at DATETIME(6),
    finished_at DATETIME(6),
    succeeded_at DATETIME(6),
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_batches_batch ON sqlqueue_batches (batch_id);

CREATE TABLE sqlqueue_batch_changes (
    id BIGINT NOT NULL AUTO_INCREMENT,
    batch_id BIGINT NOT NULL,
    total INTEGER NOT NULL,
    pending INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    skipped INTEGER NOT NULL,
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_batch_changes_batch ON sqlqueue_batch_changes (batch_id);

CREATE TABLE sqlqueue_schedules (
    name VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    rule VARCHAR(190) NOT NULL,
    next_at DATETIME(6) NOT NULL,
    last_at DATETIME(6),
    last_job_id BIGINT,
    paused BOOL NOT NULL,
    seen_at DATETIME(6) NOT NULL,
    PRIMARY KEY (name)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE sqlqueue_history (
    id BIGINT NOT NULL AUTO_INCREMENT,
    ended_at DATETIME(6) NOT NULL,
    queue VARCHAR(80) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    done INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    retried INTEGER NOT NULL,
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_history_ended_at ON sqlqueue_history (ended_at);

INSERT INTO sqlqueue_controls (name, value, created_at) VALUES ('schema_version', '1', UTC_TIMESTAMP(6));

CREATE TABLE sqlqueue_finished_jobs (
    id BIGINT NOT NULL,
    queue VARCHAR(80) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    name VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    payload LONGTEXT NOT NULL,
    priority INTEGER NOT NULL,
    ordered_by VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    attempts INTEGER NOT NULL,
    max_attempts INTEGER NOT NULL,
    headers LONGTEXT,
    batch_id BIGINT,
    state VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    result LONGTEXT,
    result_error LONGTEXT,
    errors LONGTEXT,
    progress LONGTEXT,
    worker VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin,
    created_at DATETIME(6) NOT NULL,
    due_at DATETIME(6) NOT NULL,
    started_at DATETIME(6),
    finished_at DATETIME(6) NOT NULL,
    expires_at DATETIME(6) NOT NULL,
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_finished_jobs_finished_at ON sqlqueue_finished_jobs (finished_at, id);

CREATE INDEX sqlqueue_finished_jobs_expires_at ON sqlqueue_finished_jobs (expires_at);

CREATE INDEX sqlqueue_finished_jobs_batch ON sqlqueue_finished_jobs (batch_id, id);

CREATE TABLE sqlqueue_job_stats (
    id BIGINT NOT NULL AUTO_INCREMENT,
    ended_at DATETIME(6) NOT NULL,
    queue VARCHAR(80) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    name VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    done INTEGER NOT NULL,
    failed INTEGER NOT NULL,
    retried INTEGER NOT NULL,
    run_times LONGTEXT NOT NULL,
    wait_times LONGTEXT NOT NULL,
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_job_stats_ended_at ON sqlqueue_job_stats (ended_at);

CREATE TABLE sqlqueue_stored_schedules (
    name VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    rule VARCHAR(190) NOT NULL,
    job VARCHAR(190) NOT NULL,
    payload LONGTEXT NOT NULL,
    unique_options LONGTEXT,
    catch_up BOOL NOT NULL,
    overlap BOOL NOT NULL,
    paused BOOL NOT NULL,
    next_at DATETIME(6) NOT NULL,
    available_at DATETIME(6) NOT NULL,
    last_at DATETIME(6),
    last_job_id BIGINT,
    last_is_batch BOOL,
    skipped_at DATETIME(6),
    skip_reason LONGTEXT,
    error LONGTEXT,
    set_at DATETIME(6) NOT NULL,
    PRIMARY KEY (name)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_stored_schedules_due ON sqlqueue_stored_schedules (available_at);

SET lock_wait_timeout = 1;

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN errors LONGTEXT;

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN checkpoint LONGTEXT;

ALTER TABLE sqlqueue_jobs ADD COLUMN errors LONGTEXT;

ALTER TABLE sqlqueue_jobs ADD COLUMN checkpoint LONGTEXT;

SET lock_wait_timeout = DEFAULT;

UPDATE sqlqueue_controls SET value='2' WHERE sqlqueue_controls.name = 'schema_version';

SET lock_wait_timeout = 1;

ALTER TABLE sqlqueue_jobs ADD COLUMN fair_key VARCHAR(276) CHARACTER SET ascii COLLATE ascii_bin;

ALTER TABLE sqlqueue_failed_jobs ADD COLUMN fair_key VARCHAR(276) CHARACTER SET ascii COLLATE ascii_bin;

ALTER TABLE sqlqueue_finished_jobs ADD COLUMN fair_key VARCHAR(276) CHARACTER SET ascii COLLATE ascii_bin;

SET lock_wait_timeout = DEFAULT;

SET lock_wait_timeout = 1;

CREATE INDEX sqlqueue_jobs_fair ON sqlqueue_jobs (fair_key, available_at, id);

SET lock_wait_timeout = DEFAULT;

UPDATE sqlqueue_controls SET value='3' WHERE sqlqueue_controls.name = 'schema_version';

CREATE TABLE sqlqueue_steps (
    id BIGINT NOT NULL AUTO_INCREMENT,
    job_id BIGINT NOT NULL,
    kind VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    name LONGTEXT NOT NULL,
    state VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    result LONGTEXT,
    error LONGTEXT,
    batch_id BIGINT,
    member INTEGER,
    started_at DATETIME(6) NOT NULL,
    due_at DATETIME(6),
    ended_at DATETIME(6),
    PRIMARY KEY (id)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_steps_job ON sqlqueue_steps (job_id);

CREATE INDEX sqlqueue_steps_member ON sqlqueue_steps (member, batch_id);

CREATE TABLE sqlqueue_signals (
    `key` VARCHAR(190) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    name LONGTEXT NOT NULL,
    state VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    value LONGTEXT,
    job_id BIGINT,
    sent_at DATETIME(6),
    expires_at DATETIME(6) NOT NULL,
    PRIMARY KEY (`key`)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_signals_state ON sqlqueue_signals (state, sent_at);

CREATE INDEX sqlqueue_signals_expires_at ON sqlqueue_signals (expires_at);

UPDATE sqlqueue_controls SET value='4' WHERE sqlqueue_controls.name = 'schema_version';

CREATE TABLE sqlqueue_output (
    job_id BIGINT NOT NULL,
    `position` BIGINT NOT NULL,
    content LONGTEXT NOT NULL,
    is_sensitive BOOL NOT NULL,
    check_at DATETIME(6),
    is_orphan BOOL,
    PRIMARY KEY (job_id, `position`)
)ENGINE=InnoDB CHARSET=utf8mb4 COLLATE utf8mb4_bin;

CREATE INDEX sqlqueue_output_check_at ON sqlqueue_output (check_at);

UPDATE sqlqueue_controls SET value='5' WHERE sqlqueue_controls.name = 'schema_version';
