"""
The jobs that `on_failure` and `on_cancel` push, in the transaction that moves a job to the failed table.

A process that cancels a job without its code cannot know whether it has an `on_cancel`. It leaves a *cancel note* among
the keys, and a worker that has the code deletes the note in the transaction of the push. That push needs the failed
job. So workers declare which names have an `on_cancel`, and such a job is not deleted while it has a note. A process
whose own version of a declared job has no `on_cancel` counts as one without the code.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import MAX_IDS_PER_STATEMENT, database_of, delete_by_keys, now, read_by_keys
from sqlqueue._database.controls import NOTES_KEPT, ON_CANCEL, is_under, set_control
from sqlqueue._database.schema import Tables
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.task_payloads import ended, task_entry
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.own_headers import FAILURE_OF
from sqlqueue._model.jobs.job import BoundJob, Job
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.key_kinds import KeyKind, digest
from sqlqueue._model.text.failure import Reason
from sqlqueue.errors import ArgumentError

from .enqueue import enqueue
from .task_notices import STOP_SECONDS

__all__ = [
    "awaiting_push",
    "declare_on_cancel",
    "find_notes",
    "is_awaiting_push",
    "noted_jobs",
    "push_noted",
    "reactions_among",
    "reactions_to",
]


def reactions_to(
    connection: sa.Connection, tables: Tables, registry: Registry, failed: Sequence[Ending]
) -> list[BoundJob]:
    """
    The `on_failure` and `on_cancel` jobs of these failed jobs. Call it before their rows are deleted.
    """
    targets = {}
    others = []
    for job in failed:
        reason = job.failure and job.failure.reason
        options = registry.handler_options(job.name)
        if reason is not Reason.CANCELLED:
            if options.on_failure and reason is not Reason.DAMAGED:
                targets[job.id] = options.on_failure, False
        elif options.on_cancel:
            targets[job.id] = options.on_cancel, job.worker is not None
        else:
            others.append(job)
    declared = set(connection.scalars(_declared_names(tables))) if others else ()
    if noted := [job.id for job in others if job.name in declared or not registry.knows(job.name)]:
        _leave_notes(connection, tables, noted)
    if not targets:
        return []
    jobs = tables.jobs.c
    query = sa.select(jobs.id, jobs.payload, jobs.headers).where(database_of(connection.dialect).among(jobs.id))
    rows = sorted(connection.execute(query, {"ids": sorted(targets)}))
    return [job for row in rows for job in _bind(registry, row, *targets[row.id])]


def reactions_among(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> set[int]:
    """
    The queued jobs of `on_cancel` and `on_failure`. They have their origin's arguments, so they match its filters.
    """
    jobs = tables.jobs.c
    query = sa.select(jobs.id).where(database_of(connection.dialect).among(jobs.id))
    return {row.id for row in read_by_keys(connection, query.where(jobs.headers.contains(FAILURE_OF.name)), ids)}


def declare_on_cancel(connection: sa.Connection, tables: Tables, registry: Registry) -> None:
    """
    Tell other processes which of the registered jobs have an `on_cancel`.
    """
    for name in sorted(_names_with_on_cancel(registry)):
        set_control(connection, tables, ON_CANCEL + digest(name), name)


def find_notes(connection: sa.Connection, tables: Tables, registry: Registry) -> Sequence[int]:
    """
    The ids of up to 500 jobs with a cancel note that this process may take.
    """
    keys = tables.keys.c
    failed = tables.failed.c
    # EXISTS would let a planner read the whole failed table.
    left = sa.select(failed.id).where(failed.id == keys.job_id, _is_left_to_others(tables, registry)).scalar_subquery()
    # A range uses the primary key. Digits sort before letters in each of PostgreSQL's collations.
    is_note = keys.key.between(_key_of(0), f"{KeyKind.CANCEL_NOTE}:a")
    query = sa.select(keys.job_id).where(is_note, left.is_(None))
    return connection.scalars(query.limit(MAX_IDS_PER_STATEMENT)).all()


def noted_jobs(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> dict[int, str]:
    """
    The names of those jobs that are cancelled and have a cancel note, by id.
    """
    return _names_of(connection, tables, ids, _is_cancelled(tables) & _has_note(tables))


def awaiting_push(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> list[int]:
    """
    The ids of those jobs that are cancelled, and whose declared `on_cancel` has yet to be pushed.
    """
    return sorted(_names_of(connection, tables, ids, is_awaiting_push(tables)))


def is_awaiting_push(tables: Tables) -> sa.ColumnElement[bool]:
    """
    The condition that a failed job is cancelled, and that its declared `on_cancel` has yet to be pushed.
    """
    return _is_cancelled(tables) & tables.failed.c.name.in_(_declared_names(tables)) & _has_note(tables)


def push_noted(connection: sa.Connection, tables: Tables, registry: Registry, ids: Sequence[int]) -> int:
    """
    Delete the cancel notes of up to 500 jobs, and push their `on_cancel` jobs. Returns how many notes that were.

    A note stays if it is locked, or if only another process can have its job's `on_cancel`.
    """
    database = database_of(connection.dialect)
    locking = database.lock_by_key(sa.select(tables.keys.c.job_id), tables.keys)
    locked = connection.scalars(locking, {"ids": [*map(_key_of, ids)]}).all()
    taken = {*locked}.difference(_names_of(connection, tables, locked, _is_left_to_others(tables, registry)))
    delete_by_keys(connection, tables.keys, map(_key_of, taken))
    names = _names_of(connection, tables, taken, _is_cancelled(tables))
    targets = {id: job for id, name in names.items() if (job := registry.handler_options(name).on_cancel)}
    # Payloads are read only where they are needed, because damaged text can make the read fail.
    failed = tables.failed.c
    query = sa.select(*failed["id", "payload", "headers", "worker"]).where(database.among(failed.id))
    rows = sorted(read_by_keys(connection, query, targets))
    if bound := [job for row in rows for job in _bind(registry, row, targets[row.id], row.worker is not None)]:
        enqueue(connection, tables, [(job, None) for job in bound])
    return len(taken)


def _is_left_to_others(tables: Tables, registry: Registry) -> sa.ColumnElement[bool]:
    """
    The condition that a failed job is cancelled, and may have an `on_cancel` that this process lacks.
    """
    name = tables.failed.c.name
    may_have_one = name.not_in(registry.known_names()) | name.in_(_declared_names(tables))
    return _is_cancelled(tables) & may_have_one & name.not_in(_names_with_on_cancel(registry))


def _is_cancelled(tables: Tables) -> sa.ColumnElement[bool]:
    return tables.failed.c.reason == Reason.CANCELLED.value


def _has_note(tables: Tables) -> sa.ColumnElement[bool]:
    # With a parameter in place of the literal, MySQL might convert the column, and not use its index.
    key = sa.literal_column(f"'{KeyKind.CANCEL_NOTE.prefix}'", sa.String).concat(tables.failed.c.id)
    return sa.select(tables.keys.c.job_id).where(tables.keys.c.key == key).scalar_subquery().is_not(None)


def _declared_names(tables: Tables) -> sa.Select[str]:
    return sa.select(tables.controls.c.value).where(is_under(tables, ON_CANCEL))


def _names_with_on_cancel(registry: Registry) -> list[str]:
    return [name for name in registry.known_names() if registry.handler_options(name).on_cancel]


def _leave_notes(connection: sa.Connection, tables: Tables, ids: Sequence[int]) -> None:
    expires_at = connection.scalars(sa.select(now())).one() + NOTES_KEPT
    notes = [{"key": _key_of(id), "job_id": id, "expires_at": expires_at} for id in sorted(ids, key=_key_of)]
    # The update locks a note from before a retry, which a worker would otherwise delete before this commits.
    database_of(connection.dialect).insert_missing(connection, tables.keys, notes, update=("expires_at",))


def _names_of(
    connection: sa.Connection, tables: Tables, ids: Iterable[int], condition: sa.ColumnElement[bool]
) -> dict[int, str]:
    failed = tables.failed.c
    # In WHERE, the condition might make a planner pick the index on the name.
    query = sa.select(failed.id, failed.name, sa.case((condition, 1), else_=0).label("matches"))
    rows = read_by_keys(connection, query.where(database_of(connection.dialect).among(failed.id)), ids)
    return {row.id: row.name for row in rows if row.matches}


def _key_of(id: int) -> str:
    return f"{KeyKind.CANCEL_NOTE}:{id}"


def _bind(
    registry: Registry, row: sa.Row[*tuple[Any, ...]], target: Job[..., Any], is_running: bool
) -> Iterator[BoundJob]:
    with suppress(ArgumentError):  # it is damaged, and has ended before a claim could notice
        stored = from_json(row.payload)
        payload = registry.encrypted(target.name, ended(stored, {}) if task_entry(stored) else row.payload)
        job = target.bind_failure(row.id, payload, from_json(row.headers or "{}"))
        if is_running and not (job.options.delay or job.options.available_at):
            job = replace(job, options=replace(job.options, delay=STOP_SECONDS))
        yield job
