"""
Counts and descriptions of queued jobs.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sqlqueue._consumer.lanes import Lane, find_lanes, in_lane
from sqlqueue._database import by_primary_key, by_ready_index, now
from sqlqueue._database.schema import FAR, Instant, Query, Tables
from sqlqueue._driver.states import Reservation, has_lease, is_parked, lease_end, waits_for
from sqlqueue._model.jobs.messages import MESSAGE_PATTERN
from sqlqueue._model.runs.held_job import Progress

from .records import JobRecord
from .states import backs_off, due_since, in_state

__all__ = [
    "JobInfo",
    "QueueStats",
    "by_state",
    "count_short_queues",
    "info_of",
    "late_relays",
    "limited_stats",
    "oldest_unfinished",
    "queue_stats",
]

COUNTED_STATES = ("pending", "running", "retrying", "blocked")
MIN_PAGE_ROWS = 1000


@dataclass(frozen=True, slots=True)
class QueueStats:
    """
    One queue's backlog.
    """

    queue: str
    pending: int
    """Due, and waiting for a worker."""
    delayed: int
    """Neither pending nor running. Includes `retrying` and `blocked`."""
    reserved: int
    """Running."""
    total: int
    oldest_due: datetime | None
    """Since when the job that has waited longest has been due. Blocked jobs count too."""
    retrying: int = 0
    """Delayed jobs that wait for their next attempt."""
    blocked: int = 0
    """Delayed jobs that wait for another job, because of `ordered_by` or a limit."""


@dataclass(frozen=True, slots=True)
class JobInfo:
    """
    A job that has not ended.
    """

    id: int
    name: str
    queue: str
    state: str
    """
    `running`, `abandoned` if it is pending because its worker has died, or else `waiting`.

    `JobRecord.state` is more exact.
    """
    priority: int
    attempts: int
    """How often it has been started."""
    max_attempts: int
    created_at: datetime
    available_at: datetime | None
    """When it is due, or when its lease ends. None while it waits for another job."""
    deadline: datetime | None
    ordered_by: str | None
    batch: int | None
    """The id of the batch that it is a member of."""
    worker: str | None
    """The worker that has it, or had it last."""
    last_error: str | None
    progress: Progress | None
    """What its handler has reported with `context.progress`. Otherwise, in a join, how many children have ended."""
    headers: Mapping[str, str] = field(repr=False)
    followed_by: tuple[str, ...]
    """The names of the jobs that follow in its chain."""
    fair_by: str | None = None
    waits_for: str | None = None
    """A few words for what it waits for, unless that is only its due time or a worker."""
    task_id: str | None = None
    """The id that Celery or Dramatiq has for a task."""


def info_of(row: sa.RowMapping, record: JobRecord) -> JobInfo:
    """
    Describe a queued job for `Queue.get` and `Queue.find`, whose states are waiting, running and abandoned.
    """
    state = "waiting"
    if Reservation.of(row).lease_end is not None:
        state = "running" if record.state == "running" else "abandoned"
    shared = {name: getattr(record, name) for name in JobInfo.__dataclass_fields__ if name != "state"}
    return JobInfo(state=state, **shared)


def by_state(stats: QueueStats) -> dict[str, int]:
    """
    A queue's job counts by state, each job counted once.
    """
    delayed = max(stats.delayed - stats.retrying - stats.blocked, 0)
    return {
        "pending": stats.pending,
        "running": stats.reserved,
        "delayed": delayed,
        "retrying": stats.retrying,
        "blocked": stats.blocked,
    }


def queue_stats(connection: sa.Connection, tables: Tables) -> list[QueueStats]:
    """
    Count each queue's jobs by state, exactly.
    """
    in_states = [in_state(tables, state) for state in COUNTED_STATES]
    # Through the claim index, InnoDB would look up every row separately.
    query = by_primary_key(_counting(tables.jobs.c.queue, due_since(tables), *in_states), tables.jobs)
    return [_stats_of(row) for row in connection.execute(query)]


def limited_stats(connection: sa.Connection, tables: Tables, limit: int) -> list[QueueStats]:
    """
    Count each queue's jobs by state, up to `limit`. It reads a long queue lane by lane, so its length costs no more.
    """
    short, lanes = count_short_queues(connection, tables, limit, *(in_state(tables, state) for state in COUNTED_STATES))
    parts = {row[0]: [_stats_of(row)] for row in short}
    for lane in lanes:
        parts.setdefault(lane.queue, []).append(_count_lane(connection, tables, lane, limit))
    found = [_add_up(queue, parts[queue], limit) for queue in sorted(parts, key=str)]  # SQLite allows a blob
    return [stats for stats in found if stats.total]


def count_short_queues(
    connection: sa.Connection, tables: Tables, limit: int, *conditions: sa.ColumnElement[bool]
) -> tuple[list[sa.Row[Any]], list[Lane]]:
    """
    Count the jobs of many queues together, in pages of about `limit` jobs. Queues that fill most of a page are skipped.

    Returns:
        For each short queue its name, its size, its earliest due time and how many jobs meet each condition. Then the
        lanes of the skipped queues.
    """
    name = tables.jobs.c.queue
    size = max(limit, MIN_PAGE_ROWS)
    flags = (sa.case((condition, 1)) for condition in conditions)
    jobs = by_ready_index(sa.select(name, due_since(tables), *flags).order_by(name).limit(size), tables)
    short: list[sa.Row[Any]] = []
    lanes: list[Lane] = []
    ends: set[Any] = set()
    rest = name >= ""  # admits the partial index
    while True:
        queue, since, *met = jobs.where(rest).subquery().c
        page = connection.execute(_counting(queue, since, *(flag == 1 for flag in met))).all()
        if sum(row[1] for row in page) < size:
            return [*short, *page], lanes
        last, total = page[-1][:2]  # this queue may have more jobs
        if (last, total) in ends:  # SQLite allows a name that is not UTF-8, which is read as a lower one
            return short, lanes
        ends.add((last, total))
        short += page[:-1]
        rest = name >= last
        if total > size / 2:
            lanes += find_lanes(connection, tables, [last])
            rest = name > last


def _counting(queue: sa.ColumnElement[str], since: sa.ColumnElement[datetime], *conditions: Any) -> Query:
    counts = (sa.func.count(sa.case((condition, 1))) for condition in conditions)
    oldest = sa.func.min(since, type_=Instant())
    return sa.select(queue, sa.func.count(), oldest, *counts).group_by(queue).order_by(queue)


def _stats_of(row: Sequence[Any]) -> QueueStats:
    queue, total, since, pending, running, retrying, blocked = row
    return QueueStats(queue, pending, total - pending - running, running, total, since, retrying, blocked)


def oldest_unfinished(connection: sa.Connection, tables: Tables, queue: str, limit: int) -> dict[str, datetime]:
    """
    The earliest original due time by job name, in any state, among the first `limit` jobs of each lane of a queue.
    """
    jobs = tables.jobs.c
    oldest: dict[str, datetime] = {}
    for lane in find_lanes(connection, tables, [queue]):
        query = sa.select(jobs.name, jobs.due_at).where(*in_lane(tables, lane))
        first = by_ready_index(query.order_by(jobs.available_at).limit(limit), tables).subquery().c
        for name, since in connection.execute(sa.select(first.name, sa.func.min(first.due_at)).group_by(first.name)):
            oldest[name] = min(since, oldest.get(name, since))
    return oldest


def late_relays(connection: sa.Connection, tables: Tables, due_before: datetime) -> Sequence[Sequence[Any]]:
    """
    The queue, name, number and earliest due time of each relay's messages that were first due before this time.

    It reads the whole table. A message's state would not tell, because each try leases it or gives it a new due time.
    """
    jobs = tables.jobs.c
    relay = (jobs.queue, jobs.name)
    query = sa.select(*relay, sa.func.count(), sa.func.min(jobs.due_at)).group_by(*relay).order_by(*relay)
    query = query.where(jobs.due_at < due_before, jobs.payload.like(MESSAGE_PATTERN))
    return connection.execute(by_primary_key(query, tables.jobs)).all()


def _add_up(queue: str, lanes: list[QueueStats], limit: int) -> QueueStats:
    names = ("pending", "delayed", "reserved", "total", "retrying", "blocked")
    counts = {name: min(sum(getattr(lane, name) for lane in lanes), limit) for name in names}
    oldest = min((lane.oldest_due for lane in lanes if lane.oldest_due is not None), default=None)
    return QueueStats(queue, oldest_due=oldest, **counts)


def _count_lane(connection: sa.Connection, tables: Tables, lane: Lane, limit: int) -> QueueStats:
    jobs = tables.jobs.c
    count = sa.func.count
    instant = jobs.available_at.type

    def up_to(condition: sa.ColumnElement[bool], *columns: sa.ColumnElement[Any]) -> sa.Subquery:
        query = sa.select(*columns).where(*in_lane(tables, lane), condition)
        return by_ready_index(query.order_by(jobs.available_at).limit(limit), tables).subquery()

    is_due = in_state(tables, "pending")
    due = up_to(is_due, jobs.available_at)
    parked = up_to(is_parked(tables.jobs), jobs.due_at)
    later = up_to(~is_due & (jobs.available_at <= FAR), lease_end(tables.jobs), waits_for(tables.jobs), jobs.attempts)
    again = sa.case((~has_lease(later) & backs_off(later), 1))
    blocked_since = sa.case((parked.c.due_at <= now(), parked.c.due_at))
    pending, oldest = connection.execute(sa.select(count(), sa.func.min(due.c.available_at, type_=instant))).one()
    not_due, running, retrying = connection.execute(sa.select(count(), count(lease_end(later)), count(again))).one()
    blocked, oldest_blocked = connection.execute(sa.select(count(), sa.func.min(blocked_since, type_=instant))).one()
    total = pending + not_due + blocked
    since = min(filter(None, (oldest, oldest_blocked)), default=None)
    return QueueStats(lane.queue, pending, total - pending - running, running, total, since, retrying, blocked)
