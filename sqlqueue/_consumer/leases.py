"""
Leases: find the lanes, lease due jobs, renew leases, give them back.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime, timedelta
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._arguments.serialization import to_json
from .._database import ClaimFilter, Database, after, by_primary_key, by_ready_index, database_of, now
from .._database.expressions import microseconds
from .._database.schema import EARLIEST, FAR, Query, Tables, built_once, in_utc
from .._database.versions import has_fair_keys
from .._runs.held_job import Progress

__all__ = [
    "NO_NOTES",
    "ClaimedRow",
    "Lane",
    "Lease",
    "Notes",
    "find_lanes",
    "first_due",
    "has_leases",
    "in_lane",
    "lease_due",
    "lease_end",
    "lock_leases",
    "look_at_leases",
    "lost_leases",
    "put_back",
    "renew",
]

MAX_QUEUES_IN_STATEMENT = 100


# --- lanes ----------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Lane:
    """
    The jobs of one queue and one priority: one range of the index, by due time.
    """

    queue: str
    priority: int
    first: Any = EARLIEST
    """When its first row may be claimed, as the driver reads a moment."""
    due_in: float = 0.0
    """Seconds from the search until then. Not above 0 if it may be claimed now."""
    rank: int = 0
    """The place of its queue among those that were named."""
    searched: datetime = EARLIEST
    """When it was found, by the database's clock."""

    @property
    def precedence(self) -> tuple[int, float]:
        """
        The lowest comes first: queues as named, then higher priorities.
        """
        # A row that was written by hand may have a text there, where columns take anything.
        return self.rank, -self.priority if isinstance(self.priority, int) else math.inf


def find_lanes(connection: sa.Connection, tables: Tables, queues: Sequence[str]) -> list[Lane]:
    """
    Find the lanes of these queues, or of all if none is named. In order of precedence: queues as named, then higher priorities, then
    the lane whose first row has been due for longest.
    """
    ranks = {name: place for place, name in enumerate(queues)}
    lanes = []
    # Each named queue is a branch of a UNION, and SQLite allows 500. Of many it is also faster to find all lanes.
    named = queues if len(queues) <= MAX_QUEUES_IN_STATEMENT else ()
    for queue, priority, next_at, moment in database_of(connection.dialect).find_lanes(connection, tables, named):
        if queues and not named and queue not in ranks:
            continue
        searched = in_utc(moment)
        first, due_in = next_at, (in_utc(next_at) - searched).total_seconds()
        if due_in > 0 and isinstance(moment, str) and _sorts_before(next_at, moment):
            first, due_in = "", 0.0  # or this damaged row would hide the due jobs behind it
        lanes.append(Lane(queue, priority, first, due_in, ranks.get(queue, 0), searched))
    return sorted(lanes, key=lambda lane: (lane.precedence, lane.first))


def _sorts_before(stored: str, timestamp: str) -> bool:
    """
    Compare as SQLite does, which keeps timestamps as text and sorts numbers before any text.
    """
    try:
        float(stored)
    except ValueError:
        return stored <= timestamp
    return True


def in_lane(tables: Tables, lane: Lane) -> tuple[sa.ColumnElement[bool], ...]:
    """
    The conditions for a row to be in a lane.
    """
    return tables.jobs.c.queue == lane.queue, tables.jobs.c.priority == lane.priority


def first_due(connection: sa.Connection, tables: Tables, lane: Lane, skip: Collection[int]) -> int | None:
    """
    The id of the lane's first due job that is not in `skip`. A lock on a row does not hide it.
    """
    jobs = tables.jobs.c
    query = sa.select(jobs.id).where(*in_lane(tables, lane), jobs.available_at <= now(), jobs.id.not_in(skip))
    id: int | None = connection.scalar(by_ready_index(query.order_by(jobs.available_at, jobs.id).limit(1), tables))
    return id


# --- claiming -------------------------------------------------------------------------------------------------------------


class Lease(NamedTuple):
    """
    The values that a claim writes into the rows it takes.
    """

    token: str
    worker: str
    seconds: float
    began: float
    """Just before the statement, by `clock`."""
    clock: Callable[[], float] = time.monotonic


class ClaimedRow(NamedTuple):
    """
    A row as a claim has found it. Moments are as the driver reads them.
    """

    id: int
    name: str
    payload: Any
    attempts: int
    max_attempts: int
    headers: str | None
    deadline: Any
    unique_key: str | None
    last_error: str | None
    batch_id: int | None
    ordered_by: str | None
    chained: Any
    """Whether other links of a chain follow."""
    due: Any
    """Since when it could be claimed."""
    reserved_until: Any
    """When the lease of its last worker ended, if that worker did not settle it. None if the job was waiting."""
    reserved_by: str | None
    reserved_token: str | None
    now: Any
    """When it was claimed."""
    created: Any = None
    """When it was pushed, unless that equals `due`."""
    place: str | None = None
    fair_key: str | None = None
    """Empty for a job without one in a lane that has keys."""


def lease_due(connection: sa.Connection, tables: Tables, lease: Lease, wanted: ClaimFilter) -> list[ClaimedRow]:
    """
    Lease due jobs, and return them in the order in which they were due.
    """
    database = database_of(connection.dialect)
    wanted = replace(wanted, reads_keys=has_fair_keys(connection, tables))
    if wanted.after is not None:
        due, id = wanted.after
        # A row that was read as the earliest moment may have an earlier one, or none at all.
        after = None if in_utc(due) == EARLIEST else (database.stored_moment(due) if isinstance(due, datetime) else due, id)
        wanted = replace(wanted, after=after)
    reach = microseconds(lease.seconds * (1 + database.lease_grace))
    values = {"token": lease.token, "worker": lease.worker, "lease": microseconds(lease.seconds), "reach": reach}
    return list(map(ClaimedRow._make, database.lease_due(connection, tables, values, wanted)))


def put_back(connection: sa.Connection, tables: Tables, rows: Iterable[tuple[ClaimedRow, datetime | None]]) -> None:
    """
    Undo the lease of rows that this claim has taken. They are due at the given moment, or when they were.
    """
    before = [
        {
            "row": row.id,
            "attempts": row.attempts,
            "reserved_until": None if row.reserved_until is None else in_utc(row.reserved_until),
            "reserved_by": row.reserved_by,
            "reserved_token": row.reserved_token,
            "available_at": due or in_utc(row.due),
        }
        for row, due in rows
    ]
    connection.execute(sa.update(tables.jobs).where(tables.jobs.c.id == sa.bindparam("row")), before)


# --- leases that are held -------------------------------------------------------------------------------------------------


def lock_leases(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> Sequence[Any]:
    """
    Lock these rows in the order of their ids, except for those that are locked. Returns what `look_at_leases` returns.
    """
    return connection.execute(_locking(tables, database_of(connection.dialect)), {"ids": sorted(ids)}).all()


def look_at_leases(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> Sequence[sa.Row[Any]]:
    """
    Read of these rows the id, the token, and whether the job is `held`.
    """
    return connection.execute(_looking(tables, database_of(connection.dialect)), {"ids": sorted(ids)}).all()


class Notes(NamedTuple):
    """
    What a renewal writes for operators, by job id.
    """

    progress: Mapping[int, Progress]
    started: Mapping[int, float]
    """By `clock`. A start is stored with the progress, and replaces it."""
    clock: Callable[[], float] = time.monotonic


NO_NOTES = Notes({}, {})


def renew(
    connection: sa.Connection, tables: Tables, leases: Iterable[tuple[int, str]], seconds: float, notes: Notes = NO_NOTES
) -> set[int]:
    """
    Extend leases (id, token) that are ours, also those that have ended if the job has not been claimed since. Never shortens one. Returns
    the ids of those that were extended.
    """
    tokens, progress, started = dict(leases), notes.progress, notes.started
    database = database_of(connection.dialect)
    ids = [row.id for row in lock_leases(connection, tables, tokens) if row.held and row.reserved_token == tokens[row.id]]
    if ids:
        lengths = {"lease": microseconds(seconds), "reach": microseconds(seconds * (1 + database.lease_grace))}
        connection.execute(_extending(tables, database), lengths | {"ids": ids})
        said = {id: asdict(progress[id]) for id in ids if id in progress}
        if running := [id for id in ids if id in started]:
            moment, clock = connection.execute(sa.select(now())).scalar_one(), notes.clock()
            for id in running:  # with a part of the token, as the note stays when another claim takes the job from a dead worker
                said.setdefault(id, {})["run"] = [tokens[id][:8], (moment - timedelta(seconds=clock - started[id])).isoformat()]
        if said:
            connection.execute(_noting_progress(tables), [{"row": id, "said": to_json(note)} for id, note in said.items()])
    return set(ids)


def lost_leases(connection: sa.Connection, tables: Tables, leases: Iterable[tuple[int, str]]) -> set[int]:
    """
    The ids of the leases that are certainly not ours any more: gone, or under another token. A locked row may still be ours.
    """
    tokens = dict(leases)
    rows = look_at_leases(connection, tables, tokens)
    return set(tokens) - {row.id for row in rows if row.held and row.reserved_token == tokens[row.id]}


def has_leases(connection: sa.Connection, tables: Tables, worker: str) -> bool:
    """
    Whether a lease of this worker has time left. Reads the scheduled jobs too, but not the backlog.
    """
    jobs = tables.jobs.c
    # A claim may postpone a job whose lease has expired.
    leased = sa.select(jobs.id).where(jobs.available_at.between(now(), FAR), jobs.reserved_by == worker, jobs.reserved_until > now())
    queries = (by_ready_index(leased.where(*in_lane(tables, lane)).limit(1), tables) for lane in find_lanes(connection, tables, ()))
    return any(connection.scalar(query) is not None for query in queries)


def lease_end(connection: sa.Connection, tables: Tables, id: int, token: str) -> datetime | None:
    """
    When a lease ends. None if it is not this token's.
    """
    jobs = tables.jobs.c
    end: datetime | None = connection.scalar(sa.select(jobs.reserved_until).where(jobs.id == id, jobs.reserved_token == token))
    return end


def _state(tables: Tables) -> Query:
    jobs = tables.jobs.c
    return sa.select(jobs.id, jobs.reserved_token, jobs.reserved_until.is_not(None).label("held"))


@built_once
def _looking(tables: Tables, database: Database) -> Query:
    return by_primary_key(_state(tables).where(database.among(tables.jobs.c.id)), tables.jobs)


@built_once
def _locking(tables: Tables, database: Database) -> Query:
    return database.lock_by_key(_state(tables), tables.jobs)


@built_once
def _noting_progress(tables: Tables) -> sa.Update:
    return sa.update(tables.jobs).where(tables.jobs.c.id == sa.bindparam("row")).values(progress=sa.bindparam("said"))


@built_once
def _extending(tables: Tables, database: Database) -> sa.Update:
    jobs = tables.jobs.c
    longer, reach = after(sa.bindparam("lease")), after(sa.bindparam("reach"))
    return (
        sa.update(tables.jobs)
        .where(database.among(jobs.id), jobs.reserved_until < longer)
        .values(reserved_until=longer, available_at=sa.case((jobs.available_at < reach, reach), else_=jobs.available_at))
    )
