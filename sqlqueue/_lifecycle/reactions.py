"""
The jobs that `on_failure` and `on_cancel` push, in the transaction that moves a job to the failed table.

A process that cancels a job without its code cannot know whether it has an `on_cancel`. It leaves a *cancel note* among
the keys, and a worker that has the code deletes the note in the transaction of the push.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import MAX_IDS_PER_STATEMENT, after, database_of, delete_by_keys, microseconds, read_by_keys
from sqlqueue._database.schema import Tables
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.task_payloads import ended, task_entry
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.jobs.job import BoundJob, Job
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.key_kinds import KeyKind
from sqlqueue._model.text.failure import Reason
from sqlqueue.errors import ArgumentError

from .enqueue import enqueue
from .task_notices import STOP_SECONDS

__all__ = ["find_notes", "has_new_notes", "push_noted", "reactions_to"]

NOTES_KEPT = timedelta(days=30).total_seconds()


def reactions_to(
    connection: sa.Connection, tables: Tables, registry: Registry, failed: Sequence[Ending]
) -> list[BoundJob]:
    """
    The `on_failure` and `on_cancel` jobs of these failed jobs. Call it before their rows are deleted.
    """
    targets = {}
    for job in failed:
        reason = job.failure and job.failure.reason
        options = registry.handler_options(job.name)
        if reason is not Reason.CANCELLED:
            if options.on_failure and reason is not Reason.DAMAGED:
                targets[job.id] = options.on_failure, False
        elif options.on_cancel:
            targets[job.id] = options.on_cancel, job.worker is not None
        elif not registry.knows(job.name):
            note = {"key": _key_of(job.id), "job_id": job.id, "expires_at": after(microseconds(NOTES_KEPT))}
            database_of(connection.dialect).insert_if_absent(connection, tables.keys, note)
    if not targets:
        return []
    jobs = tables.jobs.c
    query = sa.select(jobs.id, jobs.payload, jobs.headers).where(database_of(connection.dialect).among(jobs.id))
    rows = sorted(connection.execute(query, {"ids": sorted(targets)}))
    return [job for row in rows for job in _bind(registry, row, *targets[row.id])]


def find_notes(connection: sa.Connection, tables: Tables, names: Collection[str]) -> Sequence[str]:
    """
    The keys of up to 500 cancel notes: those of jobs with these names, and of jobs that are no longer failed.
    """
    keys = tables.keys.c
    failed = tables.failed.c
    name = sa.select(failed.name).where(failed.id == keys.job_id).scalar_subquery()
    query = sa.select(keys.key).where(_is_note(tables), sa.func.coalesce(name, "").in_(["", *names]))
    return connection.scalars(query.limit(MAX_IDS_PER_STATEMENT)).all()


def has_new_notes(connection: sa.Connection, tables: Tables, seconds: float) -> bool:
    """
    Whether a cancel note was written in the last seconds, and there are workers.
    """
    keys = tables.keys.c
    is_new = keys.expires_at > after(microseconds(NOTES_KEPT - seconds))
    query = sa.select(keys.key).where(_is_note(tables), is_new, sa.select(tables.workers.c.id).exists())
    return connection.scalar(query.limit(1)) is not None


def push_noted(connection: sa.Connection, tables: Tables, registry: Registry, notes: Sequence[str]) -> int:
    """
    Delete those of the notes that are not locked, and push the `on_cancel` jobs. Returns how many notes that were.
    """
    database = database_of(connection.dialect)
    locking = database.lock_by_key(sa.select(*tables.keys.c["key", "job_id"]), tables.keys)
    locked = connection.execute(locking, {"ids": notes}).all()
    delete_by_keys(connection, tables.keys, [note.key for note in locked])
    failed = tables.failed.c
    names = sa.select(*failed["id", "name", "reason"]).where(database.among(failed.id))
    # Payloads are read only where they are needed, because damaged text can make the read fail.
    targets = {
        row.id: target
        for row in read_by_keys(connection, names, [note.job_id for note in locked])
        if row.reason == Reason.CANCELLED and (target := registry.handler_options(row.name).on_cancel)
    }
    query = sa.select(*failed["id", "payload", "headers", "worker"]).where(database.among(failed.id))
    rows = sorted(read_by_keys(connection, query, targets))
    if bound := [job for row in rows for job in _bind(registry, row, targets[row.id], row.worker is not None)]:
        enqueue(connection, tables, [(job, None) for job in bound])
    return len(locked)


def _is_note(tables: Tables) -> sa.ColumnElement[bool]:
    # A range uses the primary key. Digits sort before letters in each of PostgreSQL's collations.
    return tables.keys.c.key.between(_key_of(0), f"{KeyKind.CANCEL_NOTE}:a")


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
