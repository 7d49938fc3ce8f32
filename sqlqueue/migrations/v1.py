"""
Version 1: jobs, failed jobs, unique keys, workers, controls, ordered jobs, batches, schedules and history.
"""

from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import mysql

INNODB = ("mysql", "mariadb")
OPTIONS = {
    f"{database}_{name}": value
    for database in INNODB
    for name, value in {"engine": "InnoDB", "charset": "utf8mb4", "collate": "utf8mb4_bin"}.items()
}
BIG_ID = sa.BigInteger().with_variant(sa.Integer(), "sqlite")
TEXT = sa.Text().with_variant(mysql.LONGTEXT(), *INNODB)
MOMENT = sa.DateTime(timezone=True).with_variant(mysql.DATETIME(fsp=6), *INNODB)


def ascii_text(length: int) -> sa.String:
    """
    Text that is compared byte for byte.
    """
    return sa.String(length).with_variant(mysql.VARCHAR(length, charset="ascii", collation="ascii_bin"), *INNODB)


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Create the tables.
    """

    def create(name: str, *columns: sa.Column[Any], **options: Any) -> Any:
        return op.create_table(f"{prefix}{name}", *columns, schema=schema, **OPTIONS, **options)

    def index(table: str, name: str, *columns: str, is_rare: bool = False) -> None:
        # Where an index can leave rows out, rows without a value in a column that few of them use have no entry.
        partial = (
            dict.fromkeys(("postgresql_where", "sqlite_where"), sa.column(columns[0]).is_not(None)) if is_rare else {}
        )
        op.create_index(f"{prefix}{name}", f"{prefix}{table}", columns, schema=schema, **partial)

    # <tables>
    jobs = create(
        "jobs",
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=True),
        sa.Column("queue", ascii_text(80), nullable=False),
        sa.Column("name", ascii_text(190), nullable=False),
        sa.Column("payload", TEXT, nullable=False),
        sa.Column("priority", sa.Integer(), nullable=False),
        sa.Column("ordered_by", ascii_text(190), nullable=True),
        sa.Column("attempts", sa.Integer(), nullable=False),
        sa.Column("max_attempts", sa.Integer(), nullable=False),
        sa.Column("unique_key", ascii_text(190), nullable=True),
        sa.Column("due_at", MOMENT, nullable=False),
        sa.Column("deadline", MOMENT, nullable=True),
        sa.Column("headers", TEXT, nullable=True),
        sa.Column("chain", TEXT, nullable=True),
        sa.Column("batch_id", sa.BigInteger(), nullable=True),
        sa.Column("created_at", MOMENT, nullable=False),
        sa.Column("available_at", MOMENT, nullable=False),
        sa.Column("reserved_until", MOMENT, nullable=True),
        sa.Column("reserved_by", ascii_text(190), nullable=True),
        sa.Column("reserved_token", ascii_text(64), nullable=True),
        sa.Column("last_error", TEXT, nullable=True),
        sa.Column("progress", TEXT, nullable=True),
        sqlite_autoincrement=True,
    )
    index("jobs", "jobs_ordered", "ordered_by", "id", is_rare=True)
    index("jobs", "jobs_ready", "queue", "priority", "available_at", "id")
    create(
        "failed_jobs",
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=False),
        sa.Column("queue", ascii_text(80), nullable=False),
        sa.Column("name", ascii_text(190), nullable=False),
        sa.Column("payload", TEXT, nullable=False),
        sa.Column("priority", sa.Integer(), nullable=False),
        sa.Column("ordered_by", ascii_text(190), nullable=True),
        sa.Column("attempts", sa.Integer(), nullable=False),
        sa.Column("max_attempts", sa.Integer(), nullable=False),
        sa.Column("unique_key", ascii_text(190), nullable=True),
        sa.Column("due_at", MOMENT, nullable=False),
        sa.Column("deadline", MOMENT, nullable=True),
        sa.Column("headers", TEXT, nullable=True),
        sa.Column("chain", TEXT, nullable=True),
        sa.Column("batch_id", sa.BigInteger(), nullable=True),
        sa.Column("created_at", MOMENT, nullable=False),
        sa.Column("reason", ascii_text(64), nullable=False),
        sa.Column("error_class", sa.String(255), nullable=True),
        sa.Column("error_message", TEXT, nullable=True),
        sa.Column("traceback", TEXT, nullable=True),
        sa.Column("token", ascii_text(64), nullable=True),
        sa.Column("worker", ascii_text(190), nullable=True),
        sa.Column("failed_at", MOMENT, nullable=False),
    )
    index("failed_jobs", "failed_jobs_batch", "batch_id", is_rare=True)
    index("failed_jobs", "failed_jobs_failed_at", "failed_at")
    index("failed_jobs", "failed_jobs_queue", "queue", "failed_at")
    create(
        "keys",
        sa.Column("key", ascii_text(190), primary_key=True, autoincrement=False),
        sa.Column("job_id", sa.BigInteger(), nullable=True),
        sa.Column("owner", ascii_text(64), nullable=True),
        sa.Column("count", sa.Integer(), nullable=True),
        sa.Column("expires_at", MOMENT, nullable=True),
    )
    index("keys", "keys_expires_at", "expires_at", is_rare=True)
    create(
        "workers",
        sa.Column("id", ascii_text(190), primary_key=True, autoincrement=False),
        sa.Column("queues", TEXT, nullable=False),
        sa.Column("version", ascii_text(64), nullable=False),
        sa.Column("since", MOMENT, nullable=False),
        sa.Column("heartbeat", MOMENT, nullable=False),
        sa.Column("asleep", sa.Boolean(), nullable=False),
        sa.Column("ended", sa.BigInteger(), nullable=False),
        sa.Column("running", TEXT, nullable=True),
    )
    create(
        "controls",
        sa.Column("name", ascii_text(190), primary_key=True, autoincrement=False),
        sa.Column("value", TEXT, nullable=True),
        sa.Column("created_at", MOMENT, nullable=False),
    )
    create(
        "turns",
        sa.Column("key", ascii_text(190), primary_key=True, autoincrement=False),
        sa.Column("job_id", sa.BigInteger(), nullable=False),
        sa.Column("has_waiting", sa.Boolean(), nullable=False),
    )
    create(
        "batches",
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=True),
        sa.Column("name", sa.String(190), nullable=False),
        sa.Column("total", sa.Integer(), nullable=False),
        sa.Column("pending", sa.Integer(), nullable=False),
        sa.Column("failed", sa.Integer(), nullable=False),
        sa.Column("skipped", sa.Integer(), nullable=False),
        sa.Column("stop_on_failure", sa.Boolean(), nullable=False),
        sa.Column("on_success", TEXT, nullable=True),
        sa.Column("on_failure", TEXT, nullable=True),
        sa.Column("on_finish", TEXT, nullable=True),
        sa.Column("chain", TEXT, nullable=True),
        sa.Column("batch_id", sa.BigInteger(), nullable=True),
        sa.Column("created_at", MOMENT, nullable=False),
        sa.Column("cancelled_at", MOMENT, nullable=True),
        sa.Column("stopped_at", MOMENT, nullable=True),
        sa.Column("finished_at", MOMENT, nullable=True),
        sa.Column("succeeded_at", MOMENT, nullable=True),
    )
    index("batches", "batches_batch", "batch_id", is_rare=True)
    create(
        "batch_changes",
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=True),
        sa.Column("batch_id", sa.BigInteger(), nullable=False),
        sa.Column("total", sa.Integer(), nullable=False),
        sa.Column("pending", sa.Integer(), nullable=False),
        sa.Column("failed", sa.Integer(), nullable=False),
        sa.Column("skipped", sa.Integer(), nullable=False),
    )
    index("batch_changes", "batch_changes_batch", "batch_id")
    create(
        "schedules",
        sa.Column("name", ascii_text(190), primary_key=True, autoincrement=False),
        sa.Column("rule", sa.String(190), nullable=False),
        sa.Column("next_at", MOMENT, nullable=False),
        sa.Column("last_at", MOMENT, nullable=True),
        sa.Column("last_job_id", sa.BigInteger(), nullable=True),
        sa.Column("paused", sa.Boolean(), nullable=False),
        sa.Column("seen_at", MOMENT, nullable=False),
    )
    create(
        "history",
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=True),
        sa.Column("ended_at", MOMENT, nullable=False),
        sa.Column("queue", ascii_text(80), nullable=False),
        sa.Column("done", sa.Integer(), nullable=False),
        sa.Column("failed", sa.Integer(), nullable=False),
        sa.Column("retried", sa.Integer(), nullable=False),
    )
    index("history", "history_ended_at", "ended_at")
    # </tables>

    if op.get_context().dialect.name == "postgresql":
        # Every claim rewrites its row: this leaves room for that on the page, and lets vacuum come early.
        quote = op.get_context().dialect.identifier_preparer
        op.execute(
            f"ALTER TABLE {quote.format_table(jobs)} SET (fillfactor = 50, autovacuum_vacuum_scale_factor = 0.02,"
            " autovacuum_vacuum_threshold = 500, autovacuum_analyze_scale_factor = 0.05,"
            " autovacuum_vacuum_cost_delay = 0)"
        )
        place = "" if schema is None else f"{quote.quote_schema(schema)}."
        op.execute(f"ALTER INDEX IF EXISTS {place}{quote.quote(f'{prefix}jobs_pkey')} SET (fillfactor = 50)")


def downgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Drop the tables and all jobs in them.
    """
    for name in (
        "history",
        "schedules",
        "batch_changes",
        "batches",
        "turns",
        "controls",
        "workers",
        "keys",
        "failed_jobs",
        "jobs",
    ):
        op.drop_table(f"{prefix}{name}", schema=schema)
