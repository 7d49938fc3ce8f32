"""
Jobs with the same `ordered_by`: one at a time, in the order of their pushes.

While a job of a key runs or is tried again, the key has a row in `sqlqueue_turns` that names this job. Other jobs of the key that are
claimed meanwhile are parked: they are due in the far future. When the job has ended, `pass_turns` gives the turn to the oldest of them. So
each job is parked once at most. A push does not touch these rows, so no transaction of the application's keeps anybody waiting.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any

import sqlalchemy as sa

from .._database import Database, by_ordered_index, database_of, now
from .._database.schema import Query, Tables, built_once

__all__ = ["FAR", "GROUP", "PARKED", "pass_turns", "stuck_turns", "take_turns", "unpark"]

GROUP = 500
PARKED = datetime(9900, 1, 1, tzinfo=UTC)
"""When parked jobs are due. No push can choose such a time."""
FAR = datetime(9500, 1, 1, tzinfo=UTC)
"""Later than every other time, also when a test has moved its clock."""


def take_turns(connection: sa.Connection, tables: Tables, claimed: Mapping[int, str]) -> set[int]:
    """
    Park those of the claimed jobs (their keys by their ids) whose turn has not come. Returns their ids.
    """
    database = database_of(connection.dialect)
    oldest: dict[str, int] = {}
    for id, key in sorted(claimed.items(), reverse=True):
        oldest[key] = id
    turns: dict[str, int] = {}
    older: list[dict[str, Any]] = []
    while missing := sorted(oldest.keys() - turns.keys()):  # again if `pass_turns` has deleted some meanwhile
        for start in range(0, len(missing), GROUP):
            group = missing[start : start + GROUP]
            database.insert_missing(connection, tables.turns, [{"key": key, "job_id": oldest[key], "has_waiting": False} for key in group])
            for row in connection.execute(_taking(tables, database), {"ids": group}):
                turns[row.key] = row.job_id
                # If the turn is new, an older job may be due that another worker is about to claim.
                if row.job_id == oldest[row.key] and not row.has_waiting and row.first is not None and row.first < row.job_id:
                    turns[row.key] = row.first
                    older.append({"key": row.key, "job_id": row.first, "has_waiting": True})
    if older:
        database.insert_missing(connection, tables.turns, older, update="job_id")
    waiting = sorted(id for id, key in claimed.items() if turns[key] != id)
    for start in range(0, len(waiting), GROUP):
        ids = waiting[start : start + GROUP]
        keys = {"ids": sorted({claimed[id] for id in ids})}
        connection.execute(_note_waiting(tables, database), keys)
        connection.execute(_park(tables, database, claimed=True), {"ids": ids, "parked": PARKED})
        if len(waiting) == len(claimed) and (others := connection.scalars(_others(tables, database), keys).all()):
            # Nothing else was found. If a key has thousands of jobs, they would keep claims busy for a long time.
            connection.execute(_park(tables, database, claimed=False), {"ids": others, "parked": PARKED})
    return set(waiting)


def pass_turns(connection: sa.Connection, tables: Tables, ended: Mapping[int, str]) -> set[int]:
    """
    Give the turn of jobs that have ended (their keys by their ids) to the next job of each key. Returns the ids of these next jobs. Call
    `unpark` for them after the commit.
    """
    database = database_of(connection.dialect)
    lines = connection.execute(_passing(tables, database), {"ids": sorted(set(ended.values()))}).all()
    over = [line for line in lines if line.job_id in ended]
    following: dict[str, int] = {}
    if waited_for := [line.key for line in over if line.has_waiting]:
        # Read after the rows were locked: jobs are parked under the same lock.
        rows = connection.execute(_following(tables, database), {"ids": waited_for})
        following = {row.key: row.first for row in rows if row.first is not None}
    if following:
        turns = [{"key": key, "job_id": id, "has_waiting": True} for key, id in sorted(following.items())]
        database.insert_missing(connection, tables.turns, turns, update="job_id")
    if free := [line.key for line in over if line.key not in following]:
        connection.execute(database.delete_by_key(tables.turns), {"ids": free})
    # If this is repeated after an answer was lost, the turn is with the next job already, which may be parked.
    return set(following.values()) | {line.job_id for line in lines if line.has_waiting and line.job_id not in ended}


def unpark(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> None:
    """
    Let those of the jobs be due that are parked.

    This passes over a row that a push has locked which replaces its job: that job is due anew when the push is committed.
    """
    database = database_of(connection.dialect)
    if parked := connection.scalars(_locking_parked(tables, database), {"ids": sorted(ids), "far": FAR}).all():
        connection.execute(_let_be_due(tables, database), {"ids": parked})


def stuck_turns(connection: sa.Connection, tables: Tables) -> tuple[dict[int, str], set[int]]:
    """
    Find what workers have left that died. Returns jobs that have ended, as for `pass_turns`, and jobs that are parked although it is their
    turn.
    """
    turns, jobs = tables.turns.c, tables.jobs.c
    joined = tables.turns.outerjoin(tables.jobs, sa.and_(jobs.id == turns.job_id, jobs.ordered_by == turns.key))
    found = sa.select(turns.job_id, turns.key, jobs.id).select_from(joined).limit(GROUP)
    parked = connection.scalars(found.with_only_columns(jobs.id).where(jobs.available_at > FAR)).all()
    # A push with `on_conflict="replace"` may have delayed the job.
    is_over = sa.or_(jobs.id.is_(None), sa.and_(jobs.reserved_until.is_(None), jobs.due_at > now()))
    return {row.job_id: row.key for row in connection.execute(found.where(is_over))}, set(parked)


@built_once
def _taking(tables: Tables, database: Database) -> Query:
    turns = tables.turns.c
    return database.lock_by_key(sa.select(turns.key, turns.job_id, turns.has_waiting, _first(tables)), tables.turns, wait=True)


@built_once
def _passing(tables: Tables, database: Database) -> Query:
    turns = tables.turns.c
    return database.lock_by_key(sa.select(turns.key, turns.job_id, turns.has_waiting), tables.turns, wait=True)


@built_once
def _following(tables: Tables, database: Database) -> Query:
    return sa.select(tables.turns.c.key, _first(tables)).where(database.among(tables.turns.c.key))


def _first(tables: Tables) -> sa.Label[int]:
    """
    The first job of a key that is not delayed. Parked ones are not.
    """
    jobs = tables.jobs.c
    # What is parked was due before. Without that condition a clock that steps back could let nobody follow.
    is_due = sa.or_(jobs.due_at <= now(), jobs.available_at > sa.literal(FAR, jobs.due_at.type), jobs.reserved_until.is_not(None))
    query = sa.select(jobs.id).where(jobs.ordered_by == tables.turns.c.key, is_due).order_by(jobs.id).limit(1)
    return by_ordered_index(query, tables).scalar_subquery().label("first")


@built_once
def _note_waiting(tables: Tables, database: Database) -> sa.Update:
    return sa.update(tables.turns).where(database.among(tables.turns.c.key)).values(has_waiting=True)


@built_once
def _others(tables: Tables, database: Database) -> Query:
    """
    Lock more jobs that wait for these keys.
    """
    turns, jobs = tables.turns.c, tables.jobs.c
    has_turn = sa.exists().where(turns.key == jobs.ordered_by, turns.job_id == jobs.id)
    waits = (database.among(jobs.ordered_by), jobs.reserved_until.is_(None), jobs.available_at <= now(), sa.not_(has_turn))
    return database.lock(by_ordered_index(sa.select(jobs.id).where(*waits).limit(GROUP), tables))


@built_once
def _park(tables: Tables, database: Database, *, claimed: bool) -> sa.Update:
    """
    Such a job has not started. So if it was claimed, the attempt that the claim has counted is given back.
    """
    jobs, parked = tables.jobs.c, sa.bindparam("parked", type_=tables.jobs.c.due_at.type)
    unclaimed = {"attempts": jobs.attempts - 1, "reserved_until": None, "reserved_by": None, "reserved_token": None} if claimed else {}
    return sa.update(tables.jobs).where(database.among(jobs.id)).values(available_at=parked, **unclaimed)


@built_once
def _locking_parked(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs.c
    is_parked = jobs.available_at > sa.bindparam("far", type_=jobs.due_at.type)
    return database.lock_by_key(sa.select(jobs.id).where(is_parked), tables.jobs)


@built_once
def _let_be_due(tables: Tables, database: Database) -> sa.Update:
    return sa.update(tables.jobs).where(database.among(tables.jobs.c.id)).values(available_at=now())
