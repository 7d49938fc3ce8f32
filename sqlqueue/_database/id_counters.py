"""
Reads and raises the counters behind the ids of a table, which also remember deleted rows.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import sqlalchemy as sa

from .dialects.urls import database_of
from .schema import Tables
from .versions import has_v2, has_v4

__all__ = ["find_low_counters", "highest", "highest_references", "last_id"]


def last_id(connection: sa.Connection, table: sa.Table) -> int:
    """
    The highest id that the table has handed out. On SQLite without AUTOINCREMENT, the highest that is left.
    """
    return max(database_of(connection.dialect).id_counter(connection, table), highest(connection, table.c.id))


def highest_references(connection: sa.Connection, tables: Tables) -> dict[sa.Table, int]:
    """
    The highest id of a job and of a batch that queued and ended jobs have or refer to. Steps may outlast their job.
    """
    ended = [tables.failed, *([tables.finished] if has_v2(connection, tables) else [])]
    steps = [tables.steps.c.job_id] if has_v4(connection, tables) else []
    references = {
        tables.jobs: [tables.jobs.c.id, *(table.c.id for table in ended), *steps],
        tables.batches: [tables.batches.c.id, *(table.c.batch_id for table in ended)],
    }
    with database_of(connection.dialect).avoiding_sorts(connection):
        return {table: max(highest(connection, column) for column in columns) for table, columns in references.items()}


def find_low_counters(connection: sa.Connection, tables: Tables) -> Iterator[tuple[str, str]]:
    """
    Yield a problem and its fix for each counter that would hand out ids that were used before.

    Logical replication copies no sequences, and the highest id in the jobs table is far below those of ended jobs.
    """
    database = database_of(connection.dialect)
    for table, used in highest_references(connection, tables).items():  # first, as counters only grow
        if not used or (database.reuses_ids and table is tables.batches):
            continue
        if database.id_counter(connection, table) >= used:
            continue
        what = "jobs" if table is tables.jobs else "batches"
        problem = (
            f"new {what} get ids that were used before, "
            f"so they overwrite kept results or are mistaken for earlier {what}"
        )
        if fix := database.id_counter_fix(connection, table, used):
            yield problem, f"run: {fix}"


def highest(connection: sa.Connection, column: sa.Column[Any]) -> int:
    # For max(), PostgreSQL may read a whole index.
    value = connection.scalar(sa.select(column).where(column.is_not(None)).order_by(column.desc()).limit(1))
    return value if isinstance(value, int) else 0  # on SQLite a damaged row can hold anything
