"""
What is on the queues.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from .._consumer.leases import Lane, find_lanes, in_lane
from .._database import by_ready_index, now
from .._database.schema import FAR, Tables
from .._jobs.context import Progress
from .._jobs.serialization import from_json
from .._jobs.workflows import jobs_in, unpack
from ..errors import ArgumentError

__all__ = [
    "GROUP",
    "STATES",
    "JobInfo",
    "QueueStats",
    "count_pending",
    "count_size",
    "find_jobs",
    "get_jobs",
    "get_payload",
    "has_jobs",
    "limited_stats",
    "queue_stats",
    "read_headers",
]

GROUP = 500
LOOKED_AT = 10_000
STATES = ("waiting", "running", "abandoned")


@dataclass(frozen=True, slots=True)
class QueueStats:
    """
    One queue's backlog.
    """

    queue: str
    pending: int
    """Due, and not held under a lease that is running."""
    delayed: int
    """Not due yet."""
    reserved: int
    """Held under a lease that is running."""
    total: int
    oldest_due: datetime | None
    """Since when the job that has waited longest has been due."""


@dataclass(frozen=True, slots=True)
class JobInfo:
    """
    A job that has not ended.
    """

    id: int
    name: str
    queue: str
    state: str
    """`waiting`, `running`, or `abandoned` if its worker has died."""
    priority: int
    attempts: int
    """How often it has been started."""
    max_attempts: int
    created_at: datetime
    available_at: datetime | None
    """When it is due, or when its lease ends. None while it waits for another job with the same `ordered_by`."""
    deadline: datetime | None
    ordered_by: str | None
    batch: int | None
    """The id of the batch that it is a member of."""
    worker: str | None
    """Who has it, or had it last."""
    last_error: str | None
    progress: Progress | None
    """What its handler has told `context.progress`."""
    headers: Mapping[str, str] = field(repr=False)
    followed_by: tuple[str, ...]
    """The names of the jobs that follow in its chain."""


def get_jobs(connection: sa.Connection, tables: Tables, where: Sequence[sa.ColumnElement[bool]], limit: int) -> list[JobInfo]:
    """
    The newest jobs first.
    """
    jobs = tables.jobs.c
    same = ("id", "name", "queue", "priority", "attempts", "max_attempts", "created_at", "deadline", "ordered_by", "last_error")
    others = (_state(tables).label("state"), jobs.available_at, jobs.batch_id, jobs.reserved_by, jobs.progress, jobs.headers, jobs.chain)
    query = sa.select(*(jobs[name] for name in same), *others).where(*where).order_by(jobs.id.desc()).limit(limit)
    return [
        JobInfo(
            **{name: getattr(row, name) for name in same},
            state=row.state,
            available_at=None if row.available_at > FAR else row.available_at,
            batch=row.batch_id,
            worker=row.reserved_by,
            progress=_progress(row.progress),
            headers=read_headers(row.headers),
            followed_by=_following(row.chain),
        )
        for row in connection.execute(query)
    ]


def read_headers(text: str | None) -> dict[str, str]:
    """
    The headers of a job, or none if they cannot be read.
    """
    with suppress(ArgumentError):
        return {name: str(value) for name, value in from_json(text or "{}").items()}
    return {}


def _progress(text: str | None) -> Progress | None:
    try:
        return None if text is None else Progress(**from_json(text))  # type: ignore[arg-type]  # as it was written
    except (ArgumentError, TypeError):  # a damaged row must still be listed
        return None


def _following(chain: str | None) -> tuple[str, ...]:
    with suppress(ArgumentError):
        return () if chain is None else tuple(job.name for job in jobs_in(unpack(chain)))
    return ()


def _state(tables: Tables) -> sa.ColumnElement[str]:
    jobs = tables.jobs.c
    return sa.case((jobs.reserved_until.is_(None), "waiting"), (jobs.available_at > now(), "running"), else_="abandoned")


def find_jobs(
    connection: sa.Connection, tables: Tables, *, queue: str | None, name: str | None, state: str | None, key: str | None, limit: int
) -> list[JobInfo]:
    """
    The newest jobs first. Among so many that this is quick, however many there are.
    """
    jobs = tables.jobs.c
    where: list[sa.ColumnElement[bool]]
    if key is not None:
        where = [jobs.id.in_(sa.select(tables.keys.c.job_id).where(tables.keys.c.key == key))]
    elif queue is not None:
        some = by_ready_index(sa.select(jobs.id).where(jobs.queue == queue).limit(LOOKED_AT), tables).subquery()
        where = [jobs.id.in_(sa.select(some.c.id))]
    else:
        oldest = connection.scalar(sa.select(jobs.id).order_by(jobs.id.desc()).offset(LOOKED_AT - 1).limit(1))
        where = [] if oldest is None else [jobs.id >= oldest]
    where += [column == value for column, value in ((jobs.queue, queue), (jobs.name, name)) if value is not None]
    if state is not None:
        where.append(_state(tables) == state)
    return get_jobs(connection, tables, where, limit)


def get_payload(connection: sa.Connection, tables: Tables, id: int) -> tuple[str, str] | None:
    """
    The name and the payload of a job that waits, runs or has failed.
    """
    for table in (tables.jobs, tables.failed):
        if row := connection.execute(sa.select(table.c.name, table.c.payload).where(table.c.id == id)).first():
            return row.name, row.payload
    return None


def queue_stats(connection: sa.Connection, tables: Tables) -> list[QueueStats]:
    """
    Count exactly, queue by queue.
    """
    jobs = tables.jobs.c
    due, waiting = _due(tables), jobs.reserved_until.is_(None)

    def count(condition: sa.ColumnElement[bool]) -> sa.ColumnElement[int]:
        return sa.func.count(sa.case((condition, 1)))

    pending, delayed, reserved = count(due), count(sa.and_(sa.not_(due), waiting)), count(sa.and_(sa.not_(due), sa.not_(waiting)))
    oldest = sa.func.min(sa.case((due, jobs.available_at)), type_=jobs.available_at.type)
    query = sa.select(jobs.queue, pending, delayed, reserved, sa.func.count(), oldest).group_by(jobs.queue).order_by(jobs.queue)
    return [QueueStats(*row) for row in connection.execute(query)]


def limited_stats(connection: sa.Connection, tables: Tables, limit: int) -> list[QueueStats]:
    """
    As `queue_stats`, but no figure is counted further than to `limit`: lane by lane, so a long backlog costs no more.
    """
    counts: dict[str, list[sa.Row[Any]]] = {}
    for lane in find_lanes(connection, tables, ()):
        counts.setdefault(lane.queue, []).append(_count_lane(connection, tables, lane, limit))
    found = [_limited(queue, counts[queue], limit) for queue in sorted(counts)]
    return [stats for stats in found if stats.total]


def has_jobs(connection: sa.Connection, tables: Tables, queue: str | None) -> bool:
    """
    Whether there is any job, of this queue or at all.
    """
    query = sa.select(tables.jobs.c.id).limit(1)
    return connection.execute(query if queue is None else query.where(tables.jobs.c.queue == queue)).first() is not None


def count_pending(connection: sa.Connection, tables: Tables, queue: str | None) -> int:
    """
    Due and not held under a running lease.
    """
    query = sa.select(sa.func.count()).select_from(tables.jobs).where(_due(tables))
    return connection.execute(query if queue is None else query.where(tables.jobs.c.queue == queue)).scalar_one()


def count_size(connection: sa.Connection, tables: Tables, queue: str) -> int:
    """
    Pending and delayed.
    """
    jobs = tables.jobs.c
    waiting = sa.or_(jobs.reserved_until.is_(None), jobs.available_at <= now())
    return connection.execute(sa.select(sa.func.count()).select_from(tables.jobs).where(jobs.queue == queue, waiting)).scalar_one()


def _due(tables: Tables) -> sa.ColumnElement[bool]:
    return tables.jobs.c.available_at <= now()


def _limited(queue: str, lanes: list[sa.Row[Any]], limit: int) -> QueueStats:
    pending = min(sum(lane.due for lane in lanes), limit)
    reserved = min(sum(lane.held for lane in lanes), limit)
    delayed = min(sum(lane.later - lane.held for lane in lanes), limit)
    oldest = min((lane.oldest for lane in lanes if lane.oldest is not None), default=None)
    return QueueStats(queue, pending, delayed, reserved, min(pending + reserved + delayed, limit), oldest)


def _count_lane(connection: sa.Connection, tables: Tables, lane: Lane, limit: int) -> sa.Row[Any]:
    jobs = tables.jobs.c

    def up_to(condition: sa.ColumnElement[bool], name: str) -> sa.Subquery:
        query = sa.select(jobs.available_at, jobs.reserved_until).where(*in_lane(tables, lane), condition)
        return by_ready_index(query.order_by(jobs.available_at).limit(limit), tables).subquery(name)

    due, later = up_to(jobs.available_at <= now(), "due"), up_to(jobs.available_at > now(), "later")
    counts = sa.select(
        sa.select(sa.func.count()).select_from(due).scalar_subquery().label("due"),
        sa.select(sa.func.min(due.c.available_at, type_=jobs.available_at.type)).scalar_subquery().label("oldest"),
        sa.select(sa.func.count()).select_from(later).scalar_subquery().label("later"),
        sa.select(sa.func.count(later.c.reserved_until)).scalar_subquery().label("held"),
    )
    return connection.execute(counts).one()  # type: ignore[return-value]
