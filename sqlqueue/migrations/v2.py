"""
Version 2: finished jobs, statistics by job name, the errors of earlier attempts, checkpoints, and schedules made at run
time.

It only adds tables and nullable columns, so no row is rewritten and release 0.2 keeps working. Released with 0.3, and
frozen.
"""

from typing import Any

import sqlalchemy as sa

from ._locking import alter_in_use
from .v1 import BIG_ID, MOMENT, OPTIONS, TEXT, ascii_text

# Running processes recognize version 2 by the last of these.
COLUMNS = [(table, column) for table in ("failed_jobs", "jobs") for column in ("errors", "checkpoint")]


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Add version 2's columns and tables.
    """

    def create(name: str, *columns: sa.Column[Any]) -> None:
        op.create_table(f"{prefix}{name}", *columns, schema=schema, **OPTIONS)

    def index(table: str, name: str, *columns: str, is_rare: bool = False) -> None:
        partial = (
            dict.fromkeys(("postgresql_where", "sqlite_where"), sa.column(columns[0]).is_not(None)) if is_rare else {}
        )
        op.create_index(f"{prefix}{table}_{name}", f"{prefix}{table}", columns, schema=schema, **partial)

    def add_columns() -> None:
        for table, column in COLUMNS:
            op.add_column(f"{prefix}{table}", sa.Column(column, TEXT), schema=schema)

    create(
        "finished_jobs",
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=False),
        sa.Column("queue", ascii_text(80), nullable=False),
        sa.Column("name", ascii_text(190), nullable=False),
        sa.Column("payload", TEXT, nullable=False),
        sa.Column("priority", sa.Integer(), nullable=False),
        sa.Column("ordered_by", ascii_text(190)),
        sa.Column("attempts", sa.Integer(), nullable=False),
        sa.Column("max_attempts", sa.Integer(), nullable=False),
        sa.Column("headers", TEXT),
        sa.Column("batch_id", sa.BigInteger()),
        sa.Column("state", ascii_text(16), nullable=False),
        sa.Column("result", TEXT),
        sa.Column("result_error", TEXT),
        sa.Column("errors", TEXT),
        sa.Column("progress", TEXT),
        sa.Column("worker", ascii_text(190)),
        sa.Column("created_at", MOMENT, nullable=False),
        sa.Column("due_at", MOMENT, nullable=False),
        sa.Column("started_at", MOMENT),
        sa.Column("finished_at", MOMENT, nullable=False),
        sa.Column("expires_at", MOMENT, nullable=False),
    )
    index("finished_jobs", "finished_at", "finished_at", "id")
    index("finished_jobs", "expires_at", "expires_at")
    index("finished_jobs", "batch", "batch_id", "id", is_rare=True)
    create(
        "job_stats",
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=True),
        sa.Column("ended_at", MOMENT, nullable=False),
        sa.Column("queue", ascii_text(80), nullable=False),
        sa.Column("name", ascii_text(190), nullable=False),
        sa.Column("done", sa.Integer(), nullable=False),
        sa.Column("failed", sa.Integer(), nullable=False),
        sa.Column("retried", sa.Integer(), nullable=False),
        sa.Column("run_times", TEXT, nullable=False),
        sa.Column("wait_times", TEXT, nullable=False),
    )
    index("job_stats", "ended_at", "ended_at")
    create(
        "stored_schedules",
        sa.Column("name", ascii_text(190), primary_key=True, autoincrement=False),
        sa.Column("rule", sa.String(190), nullable=False),
        sa.Column("job", sa.String(190), nullable=False),
        sa.Column("payload", TEXT, nullable=False),
        sa.Column("unique_options", TEXT),
        sa.Column("catch_up", sa.Boolean(), nullable=False),
        sa.Column("overlap", sa.Boolean(), nullable=False),
        sa.Column("paused", sa.Boolean(), nullable=False),
        sa.Column("next_at", MOMENT, nullable=False),
        sa.Column("available_at", MOMENT, nullable=False),
        sa.Column("last_at", MOMENT),
        sa.Column("last_job_id", sa.BigInteger()),
        sa.Column("last_is_batch", sa.Boolean()),
        sa.Column("skipped_at", MOMENT),
        sa.Column("skip_reason", TEXT),
        sa.Column("error", TEXT),
        sa.Column("set_at", MOMENT, nullable=False),
    )
    index("stored_schedules", "due", "available_at")
    # Last, because PostgreSQL keeps the jobs locked until the commit.
    alter_in_use(op, [f"{prefix}jobs", f"{prefix}failed_jobs"], schema, add_columns)


def downgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Drop version 2's columns and tables, with their data.
    """

    def drop_columns() -> None:
        for table, column in reversed(COLUMNS):
            op.drop_column(f"{prefix}{table}", column, schema=schema)

    alter_in_use(op, [f"{prefix}jobs", f"{prefix}failed_jobs"], schema, drop_columns)
    for name in ("stored_schedules", "job_stats", "finished_jobs"):
        op.drop_table(f"{prefix}{name}", schema=schema)
