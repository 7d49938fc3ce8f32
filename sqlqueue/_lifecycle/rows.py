"""
Writing jobs, on the caller's connection and in the caller's transaction.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from types import NoneType
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import after, database_of, insert_rows, insert_with_key, now, now_read, wake_row_of, wake_sleepers
from .._database.expressions import microseconds
from .._database.schema import Query, Tables, built_once
from .._jobs.argument_keys import literal_arguments_key
from .._jobs.job import BoundJob, Pushed
from .._jobs.options import PushOptions
from .._jobs.serialization import to_json
from .._jobs.stored_keys import stored_key, stored_order
from .._jobs.workflows import NO_PLACE, Place
from .._unique.taking import KEY_ROUNDS, KeyOwner, KeyPolicy, find_owner, is_taken, own_key, policy_columns, policy_values, transfer_key
from ..errors import LockTimeout

__all__ = ["insert_job", "insert_jobs", "insert_keyed_job"]

MANY_ROWS = 500
MANY_BYTES = 1024 * 1024


def insert_job(
    connection: sa.Connection, tables: Tables, job: BoundJob, wakes: bool, key: str | None = None, *, place: Place = NO_PLACE
) -> int:
    """
    Write one job. Returns its id.

    Args:
        wakes: the statement also wakes idle workers of other processes.
    """
    kind, values = _row(job, key, place)
    result = connection.execute(_insert(tables, kind, wakes), values)
    if wakes:
        return int(result.scalar_one())
    assert result.inserted_primary_key is not None
    return int(result.inserted_primary_key[0])


def insert_keyed_job(connection: sa.Connection, tables: Tables, job: BoundJob, wakes: bool, key: str, *, place: Place = NO_PLACE) -> Pushed:
    """
    Write a job and its unique key. If another job holds the key, write nothing, or replace that job if it still waits.

    The key is written first. So the insert waits only for open transactions with the same key, its answer is newer than any
    snapshot, and a duplicate uses no id.
    """
    policy = _key_policy(job.options)
    if job.options.unique is True:
        former = stored_key(literal_arguments_key(job.payload), job.name)
        if former != key and is_taken(connection, tables, former):
            key = former
    if database_of(connection.dialect).writes_with_key:
        kind, values = _row(job, key, place)
        statement = _insert_keyed(tables, kind, wakes, policy.kept_for is not None)
        id = connection.execute(statement, values | policy_values(policy)).scalar_one_or_none()
        if id is not None:  # else the key is taken, perhaps by a job that is gone
            return Pushed(id, created=True)
    for _ in range(KEY_ROUNDS):
        owner = find_owner(connection, tables, key, replacing=policy.replaces)
        if owner is None:
            continue  # it was settled between the two statements
        if owner.present and policy.replaces:
            return _replace(connection, tables, job, wakes, owner)
        if owner.alive:
            return Pushed(owner.job_id or 0, created=False)
        id = insert_job(connection, tables, job, wakes, key, place=place)
        own_key(connection, tables, key, id, policy)
        return Pushed(id, created=True)
    raise LockTimeout(f"the unique key had another owner each of {KEY_ROUNDS} times; nothing was written, push again")


def insert_jobs(
    connection: sa.Connection, tables: Tables, jobs: Sequence[BoundJob], wakes: bool, places: Sequence[Place] | None = None
) -> int:
    """
    Write jobs without keys in as few statements as their size allows. Returns how many were written.

    Args:
        places: the place of each job in a chain and a batch, if they have one.

    The clock is read once and bound: a function in VALUES would make some drivers send a statement for every row.
    """
    if not jobs:
        return 0
    queues = {"queues": sorted({str(job.options.queue) for job in jobs})} if wakes else {}
    moment = connection.execute(_clock(tables, wakes), queues).scalar_one()
    # One dict for all jobs that share their name and options. By identity: to compare them takes longer than to write a row.
    shared = {(job.name, id(job.options)): job for job in jobs}
    columns = {place: _columns(job, moment) for place, job in shared.items()}
    for begin, end in _chunks(jobs, places):
        chunk = jobs[begin:end]
        rows = [columns[job.name, id(job.options)] for job in chunk]
        different = {id(row): row for row in rows}.values()
        varying = [name for name, value in rows[0].items() if any(row[name] != value for row in different)]
        alike = {name: value for name, value in rows[0].items() if name not in varying}
        lists = {name: [row[name] for row in rows] for name in varying}
        lists["payload"] = [job.payload for job in chunk]
        for name, values in () if places is None else _place_columns(places[begin:end]):
            if len(set(values)) == 1:
                alike[name] = values[0]
            else:
                lists[name] = values
        insert_rows(connection, tables, alike, lists)
    return len(jobs)


def _chunks(jobs: Sequence[BoundJob], places: Sequence[Place] | None) -> Iterator[tuple[int, int]]:
    """
    Where each portion begins and ends that one statement may carry.
    """
    begin = size = 0
    for number, job in enumerate(jobs):
        length = len(job.payload) + len((places and places[number].chain) or "")
        if number > begin and (number - begin == MANY_ROWS or size + length > MANY_BYTES):
            yield begin, number
            begin, size = number, 0
        size += length
    yield begin, len(jobs)


# --- unique keys ------------------------------------------------------------------------------------------------------


def _key_policy(options: PushOptions) -> KeyPolicy:
    return KeyPolicy(
        until_started=options.unique_until == "started",
        kept_for=microseconds(options.unique_for) if options.unique_for else None,
        replaces=options.on_conflict == "replace",
    )


def _replace(connection: sa.Connection, tables: Tables, job: BoundJob, wakes: bool, owner: KeyOwner) -> Pushed:
    """
    Change the job that holds the key into this one. If it has started or is being claimed, write this one behind it.

    The key is locked, so no other transaction settles the owner or gives its key to another job.
    """
    assert owner.job_id is not None
    policy = _key_policy(job.options)
    if owner.waiting and _lock_waiting(connection, tables, owner.job_id):
        kind, values = _row(job, owner.key, NO_PLACE)
        result = connection.execute(_update_waiting(tables, kind, wakes), values | {"waiting": owner.job_id})
        if result.first() is not None if wakes else result.rowcount == 1:
            if owner.mark != policy.mark:
                transfer_key(connection, tables, owner, owner.job_id, policy)
            return Pushed(owner.job_id, created=False)
    id = insert_job(connection, tables, job, wakes, owner.key)
    transfer_key(connection, tables, owner, id, policy)
    return Pushed(id, created=True)


def _lock_waiting(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Lock a job if it still waits. A job whose lease has ended does not wait: its worker may yet complete it.

    An UPDATE would wait for a claim that is under way. Then it would change nothing and still keep the row of the running job locked,
    and its lease could not be renewed before the caller commits. That is also why only jobs are locked that were seen waiting: with a
    snapshot of the caller's that is older than the claim, InnoDB can still lock a running one.
    """
    database = database_of(connection.dialect)
    return not database.locks_rows or connection.execute(_waiting(tables), {"waiting": id}).first() is not None


# --- rows and statements ----------------------------------------------------------------------------------------------


class _Kind(NamedTuple):
    """
    What a statement has to know of the job that it writes.
    """

    due: type
    """The type of the time at which it is due: a datetime, microseconds from now, or None."""
    deadline: type
    is_placed: bool
    """It is part of a chain or batch, or has to run in order."""


def _row(job: BoundJob, key: str | None, place: Place) -> tuple[_Kind, dict[str, Any]]:
    """
    The kind of statement that writes this job, and its parameters.
    """
    options = job.options
    due: Any = options.available_at
    if due is None and options.delay:
        due = microseconds(options.delay)
    deadline: Any = options.deadline
    if isinstance(deadline, float):
        deadline = microseconds(deadline)
    values = {
        "queue": options.queue,
        "name": job.name,
        "payload": job.payload,
        "priority": options.priority,
        "max_attempts": options.max_attempts,
        "unique_key": key,
        "headers": to_json(options.headers) if options.headers else None,
        "due": due,
        "until": deadline,
    }
    is_placed = place is not NO_PLACE or options.ordered_by is not None
    if is_placed:  # most jobs are not, and each parameter takes time
        values |= {"ordered_by": stored_order(options.ordered_by), "chain": place.chain, "batch_id": place.batch}
    return _Kind(type(due), type(deadline), is_placed), values


def _columns(job: BoundJob, moment: datetime) -> dict[str, Any]:
    """
    The columns of a job that is written with many others, apart from its payload. It is pushed at this moment.
    """
    options = job.options
    due = options.available_at or moment + timedelta(seconds=options.delay or 0)
    deadline = moment + timedelta(seconds=options.deadline) if isinstance(options.deadline, float) else options.deadline
    return {
        "queue": options.queue,
        "name": job.name,
        "priority": options.priority,
        "attempts": 0,
        "max_attempts": options.max_attempts,
        "unique_key": None,
        "headers": to_json(options.headers) if options.headers else None,
        "due_at": due,
        "available_at": due,
        "deadline": deadline,
        "created_at": moment,
        "ordered_by": stored_order(options.ordered_by),
    }


def _place_columns(places: Sequence[Place]) -> list[tuple[str, list[Any]]]:
    return [("chain", [place.chain for place in places]), ("batch_id", [place.batch for place in places])]


def _new_row(tables: Tables, kind: _Kind) -> dict[str, sa.ColumnElement[Any]]:
    jobs = tables.jobs.c

    def time(name: str, kind: type, default: sa.ColumnElement[Any]) -> sa.ColumnElement[Any]:
        if kind is NoneType:
            return default
        return after(sa.bindparam(name)) if kind is int else sa.bindparam(name, type_=jobs.due_at.type)

    due_at = time("due", kind.due, now())
    given = ["queue", "name", "payload", "priority", "max_attempts", "unique_key", "headers"]
    if kind.is_placed:
        given += ["ordered_by", "chain", "batch_id"]
    row: dict[str, sa.ColumnElement[Any]] = {name: sa.bindparam(name, type_=jobs[name].type) for name in given}
    times = {"due_at": due_at, "available_at": due_at, "deadline": time("until", kind.deadline, sa.null()), "created_at": now()}
    return row | {"attempts": sa.literal(0)} | times


@built_once
def _insert(tables: Tables, kind: _Kind, wakes: bool) -> Any:
    statement = sa.insert(tables.jobs).values(_new_row(tables, kind))
    return statement.returning(tables.jobs.c.id, wake_row_of(tables)) if wakes else statement


@built_once
def _insert_keyed(tables: Tables, kind: _Kind, wakes: bool, keeps: bool) -> Any:
    row = _new_row(tables, kind)
    statement = insert_with_key(tables.jobs, row, tables.keys, row["unique_key"], policy_columns(tables, keeps))
    return statement.returning(wake_row_of(tables)) if wakes else statement


@built_once
def _waiting(tables: Tables) -> Query:
    return sa.select(tables.jobs.c.id).where(*_replaceable(tables)).with_for_update(skip_locked=True)


def _replaceable(tables: Tables) -> Sequence[sa.ColumnElement[bool]]:
    """
    The job `waiting` still waits, and nothing else does for it: a chain would lose its rest, and a batch a member.
    """
    jobs = tables.jobs.c
    return jobs.id == sa.bindparam("waiting"), jobs.reserved_until.is_(None), jobs.chain.is_(None), jobs.batch_id.is_(None)


@built_once
def _update_waiting(tables: Tables, kind: _Kind, wakes: bool) -> Any:
    """
    Write all columns of a new row, except the token: it may prove that a release, whose answer was lost, was applied.
    """
    jobs = tables.jobs.c
    row = {"ordered_by": sa.null()} | _new_row(tables, kind) | {"last_error": sa.null(), "progress": sa.null()}
    statement = sa.update(tables.jobs).where(*_replaceable(tables)).values(row)
    return statement.returning(jobs.id, wake_row_of(tables)) if wakes else statement


@built_once
def _clock(tables: Tables, wakes: bool) -> Query:
    clock: Query = sa.select(now_read())
    return clock.add_columns(wake_sleepers(tables)) if wakes else clock
