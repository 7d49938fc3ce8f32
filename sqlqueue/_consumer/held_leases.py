"""
Leases after their claim: reads, locks and renews them, and finds out which are lost.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict
from datetime import datetime, timedelta
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from .._arguments.serialization import to_json
from .._database import Database, after, by_primary_key, by_ready_index, database_of, now
from .._database.expressions import microseconds
from .._database.queue_database import QueueDatabase
from .._database.schema import FAR, Query, Tables, built_once
from .._runs.held_job import Progress
from .._waiting.holds import renew_holds
from .lanes import find_lanes, in_lane

__all__ = ["Notes", "has_leases", "lease_end", "lock_leases", "look_at_leases", "renew_leases"]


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


def renew_leases(
    database: QueueDatabase, leases: Sequence[tuple[int, str]], seconds: float, notes: Notes = NO_NOTES, leads: Mapping[int, int] = {}
) -> tuple[set[int], set[int]]:
    """
    Extend at most 500 leases, and write their notes. Returns the ids that were extended, and those whose lease is certainly lost.

    Args:
        leads: by the ids of the members of series. Such a lease counts as extended only together with the hold of its lead.
    """

    def renew(connection: sa.Connection) -> set[int]:
        ids = _renew(connection, database.tables, leases, seconds, notes)
        if holds := {id: (leads[id], token) for id, token in leases if id in leads}:
            reach = seconds * (1 + database_of(connection.dialect).lease_grace)
            extended = renew_holds(connection, database.tables, holds.values(), reach)
            ids -= {id for id, hold in holds.items() if hold not in extended}
        return ids

    renewed = database.write(renew)
    rest = [lease for lease in leases if lease[0] not in renewed]
    try:
        lost = database.read(lambda connection: _lost_leases(connection, database.tables, rest)) if rest else set()
        if gone := [lease for lease in rest if lease[0] in lost]:
            database.write(lambda connection: renew_holds(connection, database.tables, gone, seconds))
    except DBAPIError:
        if not renewed:
            raise
        lost = set()  # return what was renewed. The error shows again at the next renewal.
    return renewed, lost


def _renew(connection: sa.Connection, tables: Tables, leases: Iterable[tuple[int, str]], seconds: float, notes: Notes) -> set[int]:
    """
    Extend leases (id, token) that are ours, also those that have ended if the job has not been claimed since. Never shortens one. Returns
    the ids of those that were extended.
    """
    tokens = dict(leases)
    progress = notes.progress
    started = notes.started
    database = database_of(connection.dialect)
    ids = [row.id for row in lock_leases(connection, tables, tokens) if row.held and row.reserved_token == tokens[row.id]]
    if ids:
        lengths = {"lease": microseconds(seconds), "reach": microseconds(seconds * (1 + database.lease_grace))}
        connection.execute(_extending(tables, database), lengths | {"ids": ids})
        said = {id: asdict(progress[id]) for id in ids if id in progress}
        if running := [id for id in ids if id in started]:
            timestamp = connection.execute(sa.select(now())).scalar_one()
            clock = notes.clock()
            for id in running:  # with a part of the token, as the note stays when another claim takes the job from a dead worker
                said.setdefault(id, {})["run"] = [tokens[id][:8], (timestamp - timedelta(seconds=clock - started[id])).isoformat()]
        if said:
            connection.execute(_noting_progress(tables), [{"row": id, "said": to_json(note)} for id, note in said.items()])
    return set(ids)


def _lost_leases(connection: sa.Connection, tables: Tables, leases: Iterable[tuple[int, str]]) -> set[int]:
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
    longer = after(sa.bindparam("lease"))
    reach = after(sa.bindparam("reach"))
    return (
        sa.update(tables.jobs)
        .where(database.among(jobs.id), jobs.reserved_until < longer)
        .values(reserved_until=longer, available_at=sa.case((jobs.available_at < reach, reach), else_=jobs.available_at))
    )
