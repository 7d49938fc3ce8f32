"""
Version 3: the fair key of a job, and on PostgreSQL an index of ready jobs that no statement by id can use.

After an ANALYZE of the empty table all indexes look equally cheap, and the planner read all of `jobs_ready` for one id.
Now that index is partial. Its condition is true for every row, but only statements that name the queue imply it.
"""

from typing import Any

import sqlalchemy as sa

from ._indexes import changing_indexes
from ._locking import alter_in_use
from .v1 import ascii_text

TABLES = ("jobs", "failed_jobs", "finished_jobs")
FAIR_KEY = ascii_text(276).with_variant(sa.String(276, collation="C"), "postgresql")
FAIR = ("fair_key", "available_at", "id")
HAS_KEY = "fair_key IS NOT NULL"
READY = "(queue, priority, available_at, id)"
# Release 0.3 searches for lanes without a WHERE, so it needs a full index. The expressions hide the other columns from
# the planner. They give the tree the height of `jobs_ready`: claims would prefer a shallower one, and sort a whole
# lane.
LANES = "(queue, priority, GREATEST(available_at), (id + 0)) WITH (fillfactor = 80)"


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Add `fair_key` and its index. On PostgreSQL, make the index of ready jobs partial.
    """
    jobs = f"{prefix}jobs"
    tables = [f"{prefix}{name}" for name in TABLES]

    def add_columns() -> None:
        for table in tables:
            op.add_column(table, sa.Column("fair_key", FAIR_KEY), schema=schema)

    def add_index() -> None:  # InnoDB builds it beside reads and writes
        op.create_index(f"{jobs}_fair", jobs, FAIR, schema=schema, sqlite_where=sa.text(HAS_KEY))

    if not op.has_columns(tables, "fair_key"):  # a second run need not wait for the lock
        alter_in_use(op, tables, schema, add_columns)
    # Running processes recognize version 3 by the last index. On PostgreSQL this commits what came before.
    if op.get_context().dialect.name != "postgresql":
        alter_in_use(op, [jobs], schema, add_index)
        return
    with changing_indexes(op, jobs, schema) as indexes:
        indexes.create(f"{jobs}_fair", f"({', '.join(FAIR)}) WHERE {HAS_KEY}")
        if not op.is_unused:  # older workers may be running
            indexes.create(f"{jobs}_lanes", LANES)
        indexes.replace(f"{jobs}_ready", READY, where="queue IS NOT NULL")


def downgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Restore the full index of ready jobs, and drop `fair_key`.
    """
    jobs = f"{prefix}jobs"
    tables = [f"{prefix}{name}" for name in TABLES]

    def drop_columns() -> None:
        if op.get_context().dialect.name != "postgresql":  # there the index goes with its column
            op.drop_index(f"{jobs}_fair", jobs, schema=schema)
        for table in tables:
            op.drop_column(table, "fair_key", schema=schema)

    if op.get_context().dialect.name == "postgresql":
        with changing_indexes(op, jobs, schema) as indexes:
            indexes.replace(f"{jobs}_ready", READY)
            indexes.drop(f"{jobs}_lanes")
    alter_in_use(op, tables, schema, drop_columns)
