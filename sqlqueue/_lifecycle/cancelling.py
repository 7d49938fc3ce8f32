"""
Removing jobs on an operator's behalf.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

import sqlalchemy as sa

from sqlqueue._database import database_of, has_steps, now, read_by_keys
from sqlqueue._database.controls import CANCEL, set_control
from sqlqueue._database.schema import Query, Tables
from sqlqueue._driver.states import is_unstarted, reservation_columns
from sqlqueue._features.steps.children import open_joins
from sqlqueue._features.waiting.holds import start_hold
from sqlqueue._features.workflows.batches import mark_stopped
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.task_payloads import PREFIX
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.deliveries.own_headers import CHILD, REPLACES, STEPS, WITH_PARENT
from sqlqueue._model.runs.held_job import CANCELLED
from sqlqueue._model.text.failure import Failure, Reason
from sqlqueue.errors import ArgumentError, LockTimeout

from .own_headers import store_own_headers
from .task_notices import NOTICE_NAMES
from .transition import Transition

__all__ = [
    "Cancelled",
    "cancel_job",
    "cancel_jobs",
    "cancel_locked",
    "clear_jobs",
    "ending_of",
    "reading",
    "reading_to_cancel",
]


class Cancelled(NamedTuple):
    """
    How many jobs were cancelled, and by id why others were not.
    """

    jobs: int
    refusals: Mapping[int, LockTimeout]


def ending_of(row: Any, priority: int, failure: Failure | None = None, worker: str | None = None) -> Ending:
    """
    The ending of a job that is removed without a settlement: failed if there is a failure, otherwise skipped.
    """
    headers = {}
    with suppress(ArgumentError):  # a damaged row
        headers = from_json(row.headers or "{}")
    return Ending(
        row.id,
        row.name,
        Status.SKIPPED if failure is None else Status.FAILED,
        unique_key=row.unique_key,
        batch=row.batch_id,
        failure=failure,
        worker=worker,
        attempts=row.attempts,
        ordered_by=row.ordered_by,
        waited_for=row.holder if row.lease_end is None else None,
        priority=priority,
        is_task=type(row.payload) is str and row.payload.startswith(PREFIX),
        has_steps=STEPS.read(headers),
        lineage=CHILD.read(headers),
        replaces=REPLACES.read(headers) if REPLACES.name in headers else (),
    )


def cancel_job(transition: Transition, id: int) -> bool:
    """
    Move a job that waits or runs to the failed table, and tell its worker. Returns False if there is no such job.

    Raises:
        LockTimeout: a transaction holds its row or its unique key.
    """
    cancelled = cancel_jobs(transition, [id])
    if cancelled.refusals:
        raise cancelled.refusals[id]
    return cancelled.jobs > 0


def cancel_jobs(transition: Transition, ids: Sequence[int], *, with_parent: bool = False) -> Cancelled:
    """
    Cancel those of up to 500 jobs that are not locked elsewhere.
    """
    connection = transition.connection
    tables = transition.tables
    database = database_of(connection.dialect)
    rows = connection.execute(database.lock_by_key(reading_to_cancel(tables), tables.jobs), {"ids": ids}).all()
    existing = sa.select(tables.jobs.c.id).where(database.among(tables.jobs.c.id))
    locked = read_by_keys(connection, existing, set(ids).difference(row.id for row in rows))
    refusals = {row.id: _refusal(row.id, "row") for row in locked}
    count, others = cancel_locked(transition, rows, partial(open_joins, connection, tables), with_parent=with_parent)
    return Cancelled(count, {**refusals, **others})


def cancel_locked(
    transition: Transition,
    rows: Sequence[sa.Row[Any]],
    read_joins: Callable[[Sequence[int]], Sequence[int]],
    *,
    with_parent: bool,
) -> Cancelled:
    """
    Cancel the jobs of rows of `reading_to_cancel` that this transaction has locked.

    Args:
        read_joins: returns the batches that some jobs wait for.
        with_parent: they are cancelled because a job above them is, so a retry of their parents brings them back.
    """
    connection = transition.connection
    tables = transition.tables
    if with_parent:
        store_own_headers(connection, tables, {row.id: WITH_PARENT.entry(True) for row in rows})
    failure = Failure.from_text(CANCELLED, Reason.CANCELLED)
    endings = [ending_of(row, row.priority, failure, None if row.lease_end is None else row.holder) for row in rows]
    staying = transition.remove(endings)
    if with_parent:
        store_own_headers(connection, tables, {id: WITH_PARENT.entry(False) for id in staying})
    if with_steps := [ending.id for ending in endings if ending.has_steps and ending.id not in staying]:
        mark_stopped(connection, tables, read_joins(with_steps))
    for row in rows:
        if row.lease_end is not None and row.id not in staying:
            set_control(connection, tables, f"{CANCEL}{row.id}", row.token)
            if row.available_at > row.now:
                start_hold(connection, tables, (row.id, row.token), (row.available_at - row.now).total_seconds())
    return Cancelled(len(rows) - len(staying), {id: _refusal(id, "unique key") for id in sorted(staying)})


def _refusal(id: int, held: str) -> LockTimeout:
    return LockTimeout(f"job {id} cannot be cancelled: another transaction holds its {held}")


def clear_jobs(transition: Transition, queue: str, ids: Sequence[int]) -> int:
    """
    Remove as skipped those of up to 500 jobs that still wait in this queue and are not locked. Returns how many.
    Notices and jobs with steps stay.
    """
    connection = transition.connection
    tables = transition.tables
    waiting = reading(tables).add_columns(tables.jobs.c.queue).where(is_unstarted(tables.jobs))
    rows = connection.execute(database_of(connection.dialect).lock_by_key(waiting, tables.jobs), {"ids": ids})
    in_queue = [row for row in rows if row.queue == queue]
    endings = [ending_of(row, row.priority) for row in in_queue if row.name not in NOTICE_NAMES.values()]
    return len(endings) - len(transition.remove(endings))


def reading_to_cancel(tables: Tables) -> Query:
    return reading(tables).add_columns(tables.jobs.c.available_at, now().label("now"))


def reading(tables: Tables) -> Query:
    """
    A SELECT of the columns needed to build a job's ending.
    """
    jobs = tables.jobs
    columns = jobs.c["id", "name", "priority", "attempts", "batch_id", "ordered_by", "unique_key"]
    beginning = sa.func.substr(jobs.c.payload, sa.literal_column("1"), sa.literal_column(str(len(PREFIX))))
    # Headers are read only where they are needed, because damaged text can make the read fail.
    is_linked = has_steps(jobs) | jobs.c.headers.contains(CHILD.name) | jobs.c.headers.contains(REPLACES.name)
    headers = sa.case((is_linked, jobs.c.headers))
    return sa.select(*columns, *reservation_columns(jobs), beginning.label("payload"), headers.label("headers"))
