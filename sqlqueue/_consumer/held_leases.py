"""
The transactions that renew leases, together with their holds and their jobs' progress.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from datetime import timedelta
from functools import partial
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from sqlqueue._database import by_ready_index, database_of, now, read_clock
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import FAR, Tables
from sqlqueue._driver.edit import store_json
from sqlqueue._driver.renew import extend_leases, lost_leases
from sqlqueue._driver.states import has_lease, lease_end, leased_by
from sqlqueue._features.waiting.holds import renew_holds
from sqlqueue._model.arguments.serialization import to_json
from sqlqueue._model.runs.held_job import Progress

from .lanes import Lane, find_lanes, in_lane

__all__ = ["Notes", "find_held_job", "has_leases", "holds_job", "renew_leases"]


class Notes(NamedTuple):
    """
    What a renewal writes for operators, by job id.
    """

    progress: Mapping[int, Progress]
    started: Mapping[int, float]
    """Start times, measured by `clock`. They share a column with the progress, and overwrite it."""
    clock: Callable[[], float] = time.monotonic


NO_NOTES = Notes({}, {})


def renew_leases(
    database: QueueDatabase,
    leases: Sequence[tuple[int, str]],
    seconds: float,
    notes: Notes = NO_NOTES,
    leads: Mapping[int, int] = {},
) -> tuple[set[int], set[int]]:
    """
    Extend at most 500 leases, and store their jobs' progress and start times. Returns the ids that were extended, and
    those whose lease is certainly lost.

    Args:
        leads: the lead of each job that is part of a series, by job id. Such a job's lease counts as extended only if
            its lead's hold was extended too.
    """

    def renew(connection: sa.Connection) -> set[int]:
        tokens = dict(leases)
        ids = set(extend_leases(connection, database.tables, tokens, seconds))
        _write_notes(connection, database.tables, {id: tokens[id] for id in sorted(ids)}, notes)
        if holds := {id: (leads[id], token) for id, token in leases if id in leads}:
            reach = seconds * (1 + database_of(connection.dialect).lease_grace)
            extended = renew_holds(connection, database.tables, holds.values(), reach)
            ids -= {id for id, hold in holds.items() if hold not in extended}
        return ids

    renewed = database.write(renew)
    rest = [lease for lease in leases if lease[0] not in renewed]
    try:
        find_lost = partial(lost_leases, tables=database.tables, tokens=dict(rest))
        lost = database.read(find_lost, autocommit=True) if rest else set()
        if gone := [lease for lease in rest if lease[0] in lost]:
            database.change(renew_holds, gone, seconds)
    except DBAPIError:
        if not renewed:
            raise
        lost = set()  # return what was renewed. The error shows again at the next renewal.
    return renewed, lost


def _write_notes(connection: sa.Connection, tables: Tables, tokens: Mapping[int, str], notes: Notes) -> None:
    """
    Store the progress and the start time of jobs whose leases this transaction has extended.
    """
    entries = {id: asdict(notes.progress[id]) for id in tokens if id in notes.progress}
    if running := [id for id in tokens if id in notes.started]:
        timestamp = read_clock(connection)
        clock = notes.clock()
        for id in running:
            started_at = timestamp - timedelta(seconds=clock - notes.started[id])
            # The token identifies the run, because the note stays when another claim takes over from a dead worker.
            entries.setdefault(id, {})["run"] = [tokens[id][:8], started_at.isoformat()]
    store_json(connection, tables, "progress", {id: to_json(entry) for id, entry in entries.items()})


def has_leases(connection: sa.Connection, tables: Tables, worker: str) -> bool:
    """
    Whether a lease of this worker has time left. Scans all jobs that are not due yet, but no due ones.
    """
    jobs = tables.jobs
    not_due = sa.select(jobs.c.id).where(jobs.c.available_at.between(now(), FAR))
    # A claim may postpone a job whose lease has expired.
    leased = not_due.where(leased_by(jobs) == worker, lease_end(jobs) > now())
    for lane in find_lanes(connection, tables, ()):
        query = by_ready_index(leased.where(*in_lane(tables, lane)).limit(1), tables)
        if connection.scalar(query) is not None:
            return True
    return False


def find_held_job(connection: sa.Connection, tables: Tables, worker: str, lane: Lane) -> int | None:
    """
    The id of a job that this worker has claimed and nobody has taken over. May read the lane's whole backlog.
    """
    jobs = tables.jobs
    held = sa.select(jobs.c.id).where(jobs.c.available_at <= FAR, has_lease(jobs), leased_by(jobs) == worker)
    id: int | None = connection.scalar(by_ready_index(held.where(*in_lane(tables, lane)).limit(1), tables))
    return id


def holds_job(connection: sa.Connection, tables: Tables, worker: str, id: int) -> bool:
    jobs = tables.jobs
    query = sa.select(jobs.c.id).where(jobs.c.id == id, has_lease(jobs), leased_by(jobs) == worker)
    return connection.scalar(query) is not None
