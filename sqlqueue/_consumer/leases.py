"""
Leases: take due jobs, renew their leases, and undo them.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, replace
from datetime import datetime, timedelta
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._arguments.serialization import to_json
from .._database import ClaimFilter, Database, after, by_primary_key, by_ready_index, database_of, now
from .._database.expressions import microseconds
from .._database.schema import EARLIEST, FAR, Query, Tables, built_once, in_utc
from .._database.versions import has_fair_keys
from .._runs.held_job import Progress
from .lanes import find_lanes, in_lane

__all__ = [
    "MAX_LEASE",
    "MIN_LEASE",
    "NO_NOTES",
    "ClaimedRow",
    "Lease",
    "Notes",
    "has_leases",
    "lease_due",
    "lease_end",
    "lock_leases",
    "look_at_leases",
    "lost_leases",
    "renew",
    "undo_lease",
]

MIN_LEASE, MAX_LEASE = 1.0, 86_400.0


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
    A row as a claim has found it. Timestamps are as the driver reads them.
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
        # A row that was read as the earliest timestamp may have an earlier one, or none at all.
        after = None if in_utc(due) == EARLIEST else (database.stored_timestamp(due) if isinstance(due, datetime) else due, id)
        wanted = replace(wanted, after=after)
    reach = microseconds(lease.seconds * (1 + database.lease_grace))
    values = {"token": lease.token, "worker": lease.worker, "lease": microseconds(lease.seconds), "reach": reach}
    return list(map(ClaimedRow._make, database.lease_due(connection, tables, values, wanted)))


def undo_lease(connection: sa.Connection, tables: Tables, rows: Iterable[ClaimedRow], due: datetime | None = None) -> None:
    """
    Undo the lease of rows that this claim has taken. They are due at the given time, or when they were.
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
        for row in rows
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
            timestamp, clock = connection.execute(sa.select(now())).scalar_one(), notes.clock()
            for id in running:  # with a part of the token, as the note stays when another claim takes the job from a dead worker
                said.setdefault(id, {})["run"] = [tokens[id][:8], (timestamp - timedelta(seconds=clock - started[id])).isoformat()]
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
