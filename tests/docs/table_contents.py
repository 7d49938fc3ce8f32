"""
The descriptions of the tables and their columns, which tables.py renders.
"""

INTRODUCTION = """
This page describes version {version} of the tables, with the default prefix `sqlqueue_`. [Migrations](../operations/migrations.md) explains
how to create them. Some columns hold several kinds of values, which [Stored values](../contributing/stored-values.md) lists.

The tables have no foreign keys. Times are in UTC, and JSON is stored as text. On MySQL and MariaDB the tables use InnoDB and `utf8mb4_bin`.
Your own SQL may [insert jobs](sql.md), but should write nothing else.
"""

# The page's name for each type, by its spellings on PostgreSQL, MySQL and SQLite.
TYPES = {
    ("BIGINT", "BIGINT", "INTEGER"): "id",
    ("BIGINT", "BIGINT", "BIGINT"): "bigint",
    ("INTEGER", "INTEGER", "INTEGER"): "integer",
    ("BOOLEAN", "BOOL", "BOOLEAN"): "boolean",
    ("TIMESTAMP WITH TIME ZONE", "DATETIME(6)", "DATETIME"): "timestamp",
    ("TEXT", "LONGTEXT", "TEXT"): "text",
    ("VARCHAR(n)", "VARCHAR(n)", "VARCHAR(n)"): "varchar(n)",
    ("VARCHAR(n)", "VARCHAR(n) CHARACTER SET ascii COLLATE ascii_bin", "VARCHAR(n)"): "ascii(n)",
    ('VARCHAR(n) COLLATE "C"', "VARCHAR(n) CHARACTER SET ascii COLLATE ascii_bin", "VARCHAR(n)"): "ascii_c(n)",
}


def see(section):
    return f"See [stored values](../contributing/stored-values.md#{section})."


ANY_JOB = {
    "id": "The id that the push returned. A job keeps it when it moves to another table.",
    "queue": "The name of the job's queue.",
    "name": "The name of the job, by which a worker finds its handler.",
    "payload": "The arguments, as JSON.",
    "priority": "From -100 to 100. Higher runs first.",
    "ordered_by": f"The order key. Jobs with the same key run one at a time. {see('other-columns')}",
    "attempts": "How many attempts the job has used.",
    "max_attempts": f"How many attempts the job may use. {see('jobs')}",
    "due_at": "When the job was first due. A backoff does not change it, and a retry from the failed table resets it.",
    "headers": "The headers of the application and of sqlqueue, as a JSON object.",
    "batch_id": "The batch that the job is a member of.",
    "created_at": "When the job was pushed. A retry from the failed table resets it if the job has a deadline.",
    "errors": "The errors of the failed attempts, as a JSON list.",
    "fair_key": f"The `fair_by` key. {see('other-columns')}",
}
UNFINISHED_JOB = {
    **ANY_JOB,
    "unique_key": "The job's unique key, as it is spelled in `sqlqueue_keys`.",
    "deadline": "The time after which the job is not started any more.",
    "chain": "The links that follow the job in its chain, as JSON.",
    "checkpoint": "The cursor of the last `context.checkpoint`.",
}
PROGRESS = {"progress": "What the handler last reported with `context.progress`."}
ROW_ID = {"id": "The id of the row."}
SCHEDULE = {
    "name": "The name of the schedule.",
    "rule": "A cron expression with its time zone, or an interval.",
    "next_at": "The next due time.",
    "last_at": "When the schedule last pushed its job.",
    "last_job_id": "The id of the job or batch that it last pushed.",
    "paused": "Whether the schedule is paused.",
}
RUN_COUNTS = {
    **ROW_ID,
    "ended_at": "The start of the period in which workers reported the runs.",
    "queue": "The name of the queue.",
    "done": "How many jobs were done.",
    "failed": "How many jobs failed permanently.",
    "retried": "How many attempts failed and led to a retry.",
}

# The purpose of each table, whose first sentence is also in the overview, and the meanings of its columns.
TABLES = {
    "jobs": (
        "The jobs that are waiting or running. A job's row is deleted when the job ends. No column stores its state, which follows from "
        "`available_at`, `reserved_until` and `reserved_by`.",
        {
            **UNFINISHED_JOB,
            **PROGRESS,
            "attempts": "How many attempts the job has used. A claim adds one, and a `Release` takes it back.",
            "available_at": f"When a worker can next claim the job: its due time, or the end of its backoff, wait or lease. {see('jobs')}",
            "reserved_until": "The end of the lease. It stays set after a worker has died, until the next claim.",
            "reserved_by": f"The worker that has the lease, or what the job waits for. {see('jobs')}",
            "reserved_token": f"The token of the last claim. A worker can only renew or settle the job with this token. {see('jobs')}",
            "last_error": f"The error of the last failed attempt. {see('other-columns')}",
        },
    ),
    "failed_jobs": (
        "The jobs that have failed permanently or were cancelled. They stay until they are retried or forgotten, or `keep_failed` ends.",
        {
            **UNFINISHED_JOB,
            "reason": "Why the job failed: the value of a [`Reason`](reports.md#class-reason).",
            "error_class": "The class of the exception, if there was one.",
            "error_message": "The message of the exception, or a description of the failure.",
            "traceback": "The traceback of the exception.",
            "token": f"The token of the job's last claim. {see('other-columns')}",
            "worker": "The worker that had the job when it failed.",
            "failed_at": "When the job moved to this table.",
        },
    ),
    "finished_jobs": (
        "The finished jobs that have the option `keep`, with their results.",
        {
            **ANY_JOB,
            **PROGRESS,
            "state": "`done`, `discarded` or `skipped`. `expired` marks an erased result whose batch still exists.",
            "result": "The serialized return value of the handler.",
            "result_error": "Why the return value could not be stored.",
            "worker": "The worker that ran the last attempt.",
            "started_at": "When the last attempt began.",
            "finished_at": "When the job ended.",
            "expires_at": "When workers may delete the row.",
        },
    ),
    "keys": (
        "Unique keys, the keys of `queue.once`, and the state of concurrency limits, rate limits and circuit breakers. "
        f"The meaning of each column depends on the kind of the key. {see('the-table-of-keys')}",
        {
            "key": "The key, which begins with its kind.",
            "job_id": "Usually the job that holds the key or waits for it.",
            "owner": "The token of a lease, a mark, or the settings of a rate limit or circuit breaker.",
            "count": "A number, such as the size of a limit or the exceptions that a circuit breaker has counted.",
            "expires_at": "Usually when the key expires.",
        },
    ),
    "turns": (
        "Which job has the turn of each `ordered_by` key. A job keeps the turn from its first claim through all its retries.",
        {
            "key": "The order key, as in `sqlqueue_jobs.ordered_by`.",
            "job_id": f"The job that has the turn. {see('turns')}",
            "has_waiting": "Whether other jobs may be waiting for the turn.",
        },
    ),
    "batches": (
        "The batches, with their counts and callbacks. For current counts, add the rows of `sqlqueue_batch_changes`. "
        "A callback is erased when it is pushed.",
        {
            "id": "The id that the push of the batch returned.",
            "name": f"The label of the batch, or an empty string. {see('other-columns')}",
            "total": "How many members the batch has.",
            "pending": "How many members have not ended.",
            "failed": "How many members have failed permanently.",
            "skipped": "How many members were skipped or deleted.",
            "stop_on_failure": "Whether a failure skips the members that have not started.",
            "on_success": "What to push when all members are done, as JSON.",
            "on_failure": "What to push when the first member has failed permanently, as JSON.",
            "on_finish": "What to push when no member is left to run, as JSON.",
            "chain": "The links that follow the batch in its chain, as JSON.",
            "batch_id": "The batch that this batch is a member of.",
            "created_at": "When the batch was pushed.",
            "cancelled_at": "When the batch was cancelled.",
            "stopped_at": "When the batch was stopped, as by `stop_on_failure`. Members that have not started are then skipped.",
            "finished_at": "When no member was left to run. The retry of a member clears it.",
            "succeeded_at": "When all members were done.",
        },
    ),
    "batch_changes": (
        "Changes that are not yet in the counts of their batch. Workers append them so that they need not wait for the batch's row, "
        "and later add them up and delete them.",
        {
            **ROW_ID,
            "batch_id": "The batch that has changed.",
            **{name: f"The amount to add to the batch's `{name}`." for name in ("total", "pending", "failed", "skipped")},
        },
    ),
    "steps": (
        "The steps and waits of jobs, and the outcomes of the children of their joins.",
        {
            **ROW_ID,
            "job_id": "The job that the step belongs to.",
            "kind": "`step`, `signal`, `receive`, `sleep`, `backoff`, `join` or `child`.",
            "name": f"The name of the step or child job, or the key of a signal. {see('steps')}",
            "state": "One of the states of [`StepInfo`](reports.md#class-stepinfo).",
            "result": f"The serialized value that was returned or received. {see('steps')}",
            "error": f"The error of a step, or why a child has no result. {see('steps')}",
            "batch_id": "For a join and its children, the batch of the children.",
            "member": f"The number of a child, a checksum of a step's arguments, or a mark. {see('steps')}",
            "started_at": "When the step began. It gives the order of a job's steps.",
            "due_at": "When a wait ends at the latest.",
            "ended_at": "When the step or wait ended.",
        },
    ),
    "signals": (
        f"Signals and mailboxes. The table also holds descriptions of workers. {see('signals')}",
        {
            "key": "The key in its stored form, which may be a digest.",
            "name": "The key as the application gave it, escaped to ASCII.",
            "state": "The state of the signal or mailbox, such as `waiting`, `sent` or `taken`.",
            "value": "The serialized value. A signal's value is erased when its job takes it.",
            "job_id": "The job that waits for the key, or has done so.",
            "sent_at": "When the value was sent.",
            "expires_at": "When the row expires. It stays for longer while its job is queued or failed.",
        },
    ),
    "output": (
        "The values that jobs have emitted, and their kept logs. A row holds a group of items.",
        {
            "job_id": "The job that has emitted the items.",
            "position": "The position of the row's last item in the job's output. The row at 0 has no items, and serves the sweep.",
            "content": "The items, as JSON.",
            "is_sensitive": "Whether pages and commands hide the values.",
            "check_at": "At position 0: when the sweep next checks whether the job is gone.",
            "is_orphan": "At position 0: whether the job was gone at the last check.",
        },
    ),
    "schedules": (
        "The state of the schedules that are declared in code.",
        {**SCHEDULE, "seen_at": "Roughly when a worker last confirmed that its code declares the schedule."},
    ),
    "stored_schedules": (
        "The schedules that `queue.schedules.set` has stored at run time.",
        {
            **SCHEDULE,
            "job": "The names and queues of its jobs, for reports.",
            "payload": f"The job, chain or batch to push, as JSON. {see('other-columns')}",
            "unique_options": "The unique keys of those jobs with their options, and which jobs are messages of a relay, as JSON.",
            "catch_up": "Whether the schedule runs once for the due times that it has missed.",
            "overlap": "Whether the schedule pushes while its last job is unfinished.",
            "available_at": "When workers next check the schedule: at `next_at`, or later after an error or a lock.",
            "last_is_batch": "Whether `last_job_id` is the id of a batch.",
            "skipped_at": "The latest due time that was skipped.",
            "skip_reason": "Why that time was skipped.",
            "error": "Why the schedule cannot push at present.",
            "set_at": "When the schedule was last set.",
        },
    ),
    "workers": (
        "The workers and their heartbeats. The row of a killed worker stays for ten minutes or more.",
        {
            "id": "The name of the worker: its host, its process id and a random part.",
            "queues": "Its queues between commas, as in `,high,mail,`, or `,` for all. An idle worker that polls appends another comma.",
            "version": "The version of sqlqueue that it runs.",
            "since": "When it registered.",
            "heartbeat": "When it last wrote a heartbeat.",
            "asleep": "Whether it is idle and waits for a notification. This makes pushes on PostgreSQL send one.",
            "ended": "How many of its runs had ended by the last heartbeat.",
            "running": (
                "The names of up to 100 jobs that were running at the last heartbeat, by id, as a JSON object. An id may come twice, "
                "first with the seconds that its job had run."
            ),
        },
    ),
    "controls": (
        f"Paused queues, requests to workers, the version of the tables, and other small records. {see('controls')}",
        {
            "name": "The kind of the record and its subject, as in `pause:mail`.",
            "value": "A value that depends on the kind.",
            "created_at": "When the record was written or renewed.",
        },
    ),
    "history": (
        "Counts of runs for each queue and minute. They are kept for two days. A queue can have several rows for a minute, so add them up.",
        RUN_COUNTS,
    ),
    "job_stats": (
        "Counts and durations of runs for each queue, job name and period of five minutes. They are kept and added up like the history.",
        {
            **RUN_COUNTS,
            "name": "The name of the job.",
            "run_times": "A histogram of how long the handlers ran, as JSON.",
            "wait_times": "A histogram of how long the jobs were due before they started, as JSON.",
        },
    ),
}
