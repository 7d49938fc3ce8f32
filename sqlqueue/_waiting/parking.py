"""
Parking: a blocked job is due in the far future, where no claim reads it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any

import sqlalchemy as sa

from .._database import Database, database_of, in_groups, now, wake_workers
from .._database.dialects.claim_filter import ABANDONED
from .._database.schema import FAR, Query, Tables, built_once

__all__ = ["PARKED", "is_parked", "mark_abandoned", "old_position", "park", "unpark"]

PARKED = datetime(9900, 1, 1, tzinfo=UTC)
"""When parked jobs are due. No push can choose such a time."""


def is_parked(tables: Tables) -> sa.ColumnElement[bool]:
    return tables.jobs.c.available_at > FAR


def old_position(tables: Tables) -> sa.ColumnElement[datetime]:
    """
    The `available_at` of a job that returns to the queue without having run.
    """
    return sa.case((tables.jobs.c.due_at < now(), tables.jobs.c.due_at), else_=now())


def park(connection: sa.Connection, tables: Tables, blocked: Mapping[str | None, Iterable[int]]) -> None:
    """
    Park jobs that this transaction has locked.

    Args:
        blocked: their ids by the key of the limit that they wait for, which goes into `reserved_by`. None if they wait for their turn.
    """
    for limit, ids in blocked.items():
        for group in in_groups(sorted(ids)):
            connection.execute(_parking(tables, database_of(connection.dialect)), {"ids": group, "limit": limit})


def mark_abandoned(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> None:
    """
    Keep parked jobs in quarantine. One of them may have killed its worker.
    """
    for group in in_groups(sorted(ids)):
        chosen = database_of(connection.dialect).among(tables.jobs.c.id)
        connection.execute(sa.update(tables.jobs).where(chosen).values(reserved_token=ABANDONED), {"ids": group})


def unpark(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> tuple[dict[int, sa.Row[Any]], set[int]]:
    """
    Return parked jobs to their old positions in the queue. Returns their `queue`, `priority` and `due_at` by id, and the ids of rows
    that another transaction has locked.
    """
    database = database_of(connection.dialect)
    woken: dict[int, sa.Row[Any]] = {}
    skipped = set(ids)
    for group in in_groups(sorted(skipped)):
        rows = connection.execute(_locking(tables, database), {"ids": group}).all()
        skipped -= {row.id for row in rows}
        if parked := {row.id: row for row in rows if row.is_parked}:
            connection.execute(_unparking(tables, database), {"ids": list(parked)})
            woken |= parked
    wake_workers(connection, tables, [row.queue for row in woken.values()])
    return woken, skipped


@built_once
def _parking(tables: Tables, database: Database) -> sa.Update:
    jobs = tables.jobs.c
    # A claimed job has not started, so it gets its attempt back. First, because MySQL's assignments see the earlier ones.
    return (
        sa.update(tables.jobs)
        .where(database.among(jobs.id))
        .ordered_values(
            (jobs.attempts, sa.case((jobs.reserved_until.is_(None), jobs.attempts), else_=jobs.attempts - 1)),
            (jobs.reserved_until, None),
            (jobs.reserved_by, sa.bindparam("limit")),
            (jobs.available_at, PARKED),
        )
    )


@built_once
def _locking(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs.c
    query = sa.select(jobs.id, jobs.queue, jobs.priority, jobs.due_at, is_parked(tables).label("is_parked"))
    return database.lock_by_key(query, tables.jobs)


@built_once
def _unparking(tables: Tables, database: Database) -> sa.Update:
    """
    `reserved_by` stays: if the job ends without taking its slot, that limit has to wake another one.
    """
    return sa.update(tables.jobs).where(database.among(tables.jobs.c.id)).values(available_at=old_position(tables))
