"""
The start of a task that must not be repeated after a death.

Just before it starts, its attempt is made its last one. Until then it can wait in a worker's memory like any job, and comes back if that
worker dies, as a message does that Celery has not acknowledged. A settlement takes the mark back.

Like Celery's acknowledgement, a mark does not wait for the disk. If the database loses it in a crash, and the task's lease ends
without a settlement, the task runs again.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

import sqlalchemy as sa

from .._database import database_of, table_name
from .._database.cursors import count_changed, for_driver
from .._database.schema import Tables, built_once
from .._jobs.delivery import Delivery
from .revoking import find_revoked, revocation_keys

__all__ = ["mark_all", "mark_each", "set_marks"]


def mark_all(connection: sa.Connection, tables: Tables, jobs: Sequence[Delivery]) -> bool:
    """
    One statement for tasks of one claim. Returns False if one of them may be stale or revoked. Then `mark_each` has to find out.
    """
    return _mark(connection, tables, jobs, [key for job in jobs for key in revocation_keys(job)]) == len(jobs)


def mark_each(connection: sa.Connection, tables: Tables, jobs: Sequence[Delivery]) -> set[int]:
    """
    Returns the ids of those that may start: they are still ours, and were not revoked since their claim.
    """
    revoked = find_revoked(connection, tables, jobs)
    return {job.id for job in sorted(jobs, key=attrgetter("id")) if job.id not in revoked and _mark(connection, tables, [job], ())}


def _mark(connection: sa.Connection, tables: Tables, jobs: Sequence[Delivery], unless_keys: Sequence[str]) -> int:
    # As text for the driver, because a slot waits for it.
    ids = {f"id{n}": job.id for n, job in enumerate(jobs)}
    keys = {f"key{n}": key for n, key in enumerate(unless_keys)}
    database = database_of(connection.dialect)
    statement = (
        f"UPDATE {database.plan_comment()}{table_name(connection, tables.jobs)} SET max_attempts = attempts "
        f"WHERE id IN (:{', :'.join(ids)}) AND reserved_token = :token AND reserved_until IS NOT NULL AND {database.commit_without_flush()}"
    )
    if keys:
        column = connection.dialect.identifier_preparer.quote("key")
        statement += f" AND NOT EXISTS (SELECT 1 FROM {table_name(connection, tables.keys)} WHERE {column} IN (:{', :'.join(keys)}))"
    return count_changed(connection, *for_driver(connection, tables, statement, {**ids, **keys, "token": jobs[0].token}))


def set_marks(connection: sa.Connection, tables: Tables, jobs: Sequence[Delivery], *, marked: bool) -> None:
    """
    For a settlement, which has locked these rows.
    """
    if jobs:
        values = [{"row": job.id, "max_attempts": job.attempt if marked else job.max_attempts} for job in jobs]
        connection.execute(_setting(tables), values)


@built_once
def _setting(tables: Tables) -> sa.Update:
    return sa.update(tables.jobs).where(tables.jobs.c.id == sa.bindparam("row"))
