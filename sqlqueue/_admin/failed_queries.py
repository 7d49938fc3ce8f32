"""
The failed table: reading it, putting jobs back, forgetting them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, TypeAlias

import sqlalchemy as sa

from .._database import database_of, now, wake_row_of
from .._database.schema import EARLIEST, LATEST, Query, Tables, built_once
from .._jobs.failure import Reason
from .._unique.taking import take_key
from .._workflows.batches import rejoin_batch

__all__ = [
    "FailedGroup",
    "FailedJob",
    "count_failed",
    "forget_failed",
    "get_failed",
    "group_failed",
    "list_failed",
    "matching",
    "newest_since",
    "retry_failed",
    "select_failed",
]

GROUP = 500
LOOKED_AT = 10_000

Conditions: TypeAlias = Sequence[sa.ColumnElement[bool]]


@dataclass(frozen=True, slots=True)
class FailedJob:
    """
    A job in the failed table. `id` is the id that it had on the queue.
    """

    id: int
    queue: str
    name: str
    payload: str = field(repr=False)
    """The JSON text as it was pushed; damaged rows keep whatever was there."""
    priority: int
    attempts: int
    max_attempts: int
    unique_key: str | None
    due_at: datetime
    deadline: datetime | None
    headers: str | None = field(repr=False)
    created_at: datetime
    reason: Reason | str
    error_class: str | None
    error_message: str | None
    traceback: str | None = field(repr=False)
    worker: str | None
    failed_at: datetime


@dataclass(frozen=True, slots=True)
class FailedGroup:
    """
    How many failed jobs have the same name, reason and error.
    """

    name: str
    reason: str
    error_class: str | None
    count: int
    last_failed_at: datetime


_SUMMARY = tuple(FailedJob.__dataclass_fields__)


def matching(
    tables: Tables,
    *,
    queue: str | None = None,
    name: str | None = None,
    reason: str | None = None,
    since: datetime | None = None,
    before: datetime | None = None,
    error: str | None = None,
    error_class: str | None = None,
) -> Conditions:
    """
    The conditions of the jobs for which all of these are true, as far as they are given.

    Args:
        error: a part of the error's class or message.
        error_class: exactly this class, or an empty text for jobs without one.
    """
    failed = tables.failed.c
    where: list[sa.ColumnElement[bool]] = []
    if queue is not None:
        where.append(failed.queue == queue)
    if name is not None:
        where.append(failed.name == name)
    if reason is not None:
        where.append(failed.reason == reason)
    if since is not None:
        where.append(failed.failed_at >= since)
    if before is not None:
        where.append(failed.failed_at < before)
    if error is not None:
        where.append(sa.or_(failed.error_class.icontains(error, autoescape=True), failed.error_message.icontains(error, autoescape=True)))
    if error_class is not None:
        where.append(failed.error_class == error_class if error_class else failed.error_class.is_(None))
    return where


def list_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, limit: int) -> list[FailedJob]:
    """
    The newest first.
    """
    failed = tables.failed.c
    query = _reading(tables).where(*where).order_by(failed.failed_at.desc(), failed.id.desc()).limit(limit)
    return [_failed_job(row) for row in connection.execute(query)]


def get_failed(connection: sa.Connection, tables: Tables, id: int) -> FailedJob | None:
    """
    One failed job, or None.
    """
    row = connection.execute(_reading(tables).where(tables.failed.c.id == id)).one_or_none()
    return None if row is None else _failed_job(row)


def count_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, limit: int | None) -> int:
    """
    How many jobs of the failed table match, counted no further than to `limit`.
    """
    query = sa.select(tables.failed.c.id).where(*where).limit(limit)
    return connection.execute(sa.select(sa.func.count()).select_from(query.subquery())).scalar_one()


def newest_since(connection: sa.Connection, tables: Tables) -> datetime | None:
    """
    Since when the newest 10,000 have failed. None if there are fewer.
    """
    failed = tables.failed.c
    query = sa.select(failed.failed_at).order_by(failed.failed_at.desc()).offset(LOOKED_AT - 1).limit(1)
    moment: datetime | None = connection.scalar(query)
    return moment


def group_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, limit: int) -> list[FailedGroup]:
    """
    Count the newest 10,000 by job, reason and error, the most frequent first.
    """
    failed = tables.failed.c
    count = sa.func.count().label("count")
    same = (failed.name, failed.reason, failed.error_class)
    last = sa.func.max(failed.failed_at, type_=failed.failed_at.type).label("last_failed_at")
    newest = sa.select(failed.id).where(*where).order_by(failed.failed_at.desc()).limit(LOOKED_AT).subquery()
    query = (
        sa.select(*same, count, last)
        .join(newest, newest.c.id == failed.id)
        .group_by(*same)
        .order_by(count.desc(), failed.name)
        .limit(limit)
    )
    return [FailedGroup(**row) for row in connection.execute(query).mappings()]


def select_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, above: int) -> list[int]:
    """
    The next ids above `above`, in id order, a group at a time.
    """
    failed = tables.failed.c
    return list(connection.scalars(sa.select(failed.id).where(failed.id > above, *where).order_by(failed.id).limit(GROUP)))


def retry_failed(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Put one job back as it was pushed. It is due now, with no attempts used and the deadline as far away as it was from the push. It holds
    its unique key only if that is free, and belongs to its batch unless that was cancelled. Returns False if another call was faster.

    Ids start over when the table of jobs is truncated. If another job has this id by now, the job gets a new one.
    """
    row = connection.execute(_locking(tables, connection), {"wanted": id}).one_or_none()
    if row is None:
        return False
    moment: datetime = row.moment
    deadline = None
    if row.deadline is not None:
        deadline = moment + max(EARLIEST - moment, min(row.deadline - row.created_at, LATEST - moment))
    jobs = tables.jobs
    key = row.unique_key if row.unique_key is not None and row.unique_key.isascii() else None  # else it is damaged, and nobody's
    keeps_id = connection.execute(sa.select(jobs.c.id).where(jobs.c.id == id)).first() is None
    keeps_key = keeps_id and key is not None and take_key(connection, tables, key, id)
    batch = row.batch_id if row.batch_id is not None and rejoin_batch(connection, tables, row.batch_id) else None
    values = {"wanted": id, "moment": moment, "until": deadline, "key": key if keeps_key else None, "batch": batch}
    insert, wakes = _copy_back(tables, keeps_id), database_of(connection.dialect).wakes_by_push(connection)
    result = connection.execute(insert.returning(jobs.c.id, wake_row_of(tables)) if wakes else insert, values)
    if not keeps_id and key is not None:
        new = result.scalar_one() if wakes else result.lastrowid
        if take_key(connection, tables, key, new):
            connection.execute(sa.update(jobs).where(jobs.c.id == new).values(unique_key=key))
    connection.execute(database_of(connection.dialect).delete_by_key(tables.failed), {"ids": [id]})
    return True


def forget_failed(connection: sa.Connection, tables: Tables, ids: Sequence[int]) -> int:
    """
    Delete these rows, at most `GROUP`. Returns how many there were.
    """
    locking = database_of(connection.dialect).lock_by_key(sa.select(tables.failed.c.id), tables.failed)
    locked = list(connection.execute(locking, {"ids": ids}).scalars())
    if locked:
        connection.execute(database_of(connection.dialect).delete_by_key(tables.failed), {"ids": locked})
    return len(locked)


def groups(ids: Sequence[int]) -> Iterator[Sequence[int]]:
    """
    The ids in the portions that one statement may carry.
    """
    for start in range(0, len(ids), GROUP):
        yield ids[start : start + GROUP]


@built_once
def _reading(tables: Tables) -> Query:
    return sa.select(*(tables.failed.c[name] for name in _SUMMARY))


def _locking(tables: Tables, connection: sa.Connection) -> Query:
    failed = tables.failed.c
    columns = (failed.unique_key, failed.deadline, failed.created_at, failed.batch_id, now().label("moment"))
    return database_of(connection.dialect).lock(sa.select(*columns).where(failed.id == sa.bindparam("wanted")))


@built_once
def _copy_back(tables: Tables, keeps_id: bool) -> sa.Insert:
    """
    The server copies the row, so that a damaged one comes back as it was.
    """
    jobs, failed = tables.jobs.c, tables.failed.c
    moment = sa.bindparam("moment", type_=jobs.due_at.type)
    values: dict[str, sa.ColumnElement[Any]] = {column.name: failed[column.name] for column in jobs if column.name in failed}
    values |= {"attempts": sa.literal(0), "due_at": moment, "available_at": moment, "created_at": moment}
    values["deadline"] = sa.bindparam("until", type_=jobs.deadline.type)
    values["unique_key"] = sa.bindparam("key", type_=jobs.unique_key.type)
    values["batch_id"] = sa.bindparam("batch", type_=jobs.batch_id.type)
    if not keeps_id:
        del values["id"]
    source = sa.select(*(value.label(name) for name, value in values.items())).where(failed.id == sa.bindparam("wanted"))
    return sa.insert(tables.jobs).from_select([*values], source)


def _failed_job(row: sa.Row[Any]) -> FailedJob:
    values = row._asdict()
    if values["reason"] in set(Reason):
        values["reason"] = Reason(values["reason"])
    return FailedJob(**values)
