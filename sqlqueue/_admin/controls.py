"""
Steering all workers through the database.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from .._consumer.settlements import Failing, delete_jobs, move_to_failed
from .._database import by_primary_key, database_of, now
from .._database import controls as store
from .._database.controls import CANCEL, set_control
from .._database.queue_database import QueueDatabase
from .._database.schema import Tables
from .._jobs.context import CANCELLED
from .._jobs.failure import Failure, Reason
from .._jobs.options import check_id, check_queue_name
from .._jobs.outcomes import Status
from .._lifecycle.follow_up import follow_up
from .._unique.freeing import free_keys
from .._waiting.turns import FAR
from ..errors import LockTimeout
from .job_queries import GROUP

__all__ = ["Controls"]


class Controls:
    """
    Pauses queues, lets workers start anew, and cancels jobs.
    """

    def __init__(self, database: QueueDatabase) -> None:
        self._database = database

    def pause(self, queue: str) -> None:
        name = f"{store.PAUSE}{check_queue_name(queue)}"
        self._database.write(lambda connection: store.set_control(connection, self._database.tables, name))

    def resume(self, queue: str) -> bool:
        name = f"{store.PAUSE}{check_queue_name(queue)}"
        return self._database.write(lambda connection: store.remove_control(connection, self._database.tables, name))

    def paused(self) -> list[str]:
        """
        The names of the paused queues.
        """
        names = self._database.read(lambda connection: store.list_controls(connection, self._database.tables))
        return sorted(store.paused_queues(names))

    def restart_workers(self) -> None:
        self._database.write(lambda connection: store.set_control(connection, self._database.tables, store.RESTART))

    def cancel(self, id: int) -> bool:
        """
        Move a job that waits or runs to the failed table. Returns False if there is none.
        """
        write, tables = self._database.write, self._database.tables
        cancelled = write(lambda connection: cancel_job(connection, tables, check_id(id)))
        # While a handler still runs, its worker keeps the turn of its key.
        ordered = [(row.id, row.ordered_by) for row in cancelled if row.reserved_until is None]
        follow_up(write, tables, ordered=ordered, batches=[row.batch_id for row in cancelled])
        return bool(cancelled)

    def clear(self, queue: str) -> int:
        """
        Delete the jobs of a queue that are waiting, not those that a worker holds. Returns how many.
        """
        check_queue_name(queue)
        deleted, above = 0, 0
        while True:
            rows, last = self._database.write(
                lambda connection, above=above: clear_group(connection, self._database.tables, queue, above)  # type: ignore[misc]
            )
            deleted += len(rows)
            ended = {"ordered": [(row.id, row.ordered_by) for row in rows], "batches": [row.batch_id for row in rows]}
            follow_up(self._database.write, self._database.tables, **ended)
            if last is None:
                return deleted
            above = last

    def run_now(self, id: int) -> bool:
        """
        Let a job be due now that waits for its time. Returns False if there is none.
        """
        return self._database.write(lambda connection: make_due(connection, self._database.tables, check_id(id)))


def cancel_job(connection: sa.Connection, tables: Tables, id: int) -> Sequence[sa.Row[tuple[int, int | None, str | None]]]:
    """
    Move a job that waits or runs to the failed table, and tell its worker. Returns its id, batch and `ordered_by`, or nothing if there is
    no such job.

    Raises:
        LockTimeout: a transaction holds its row or its unique key.
    """
    jobs = tables.jobs.c
    columns = (jobs.id, jobs.batch_id, jobs.ordered_by, jobs.unique_key, jobs.reserved_by, jobs.reserved_until, jobs.reserved_token)
    query = sa.select(*columns).where(jobs.id == id)
    row = connection.execute(database_of(connection.dialect).lock(query)).one_or_none()
    if row is None:
        if connection.execute(query).first() is None:
            return ()
        raise LockTimeout(f"job {id} cannot be cancelled: another transaction holds its row")
    failure = Failure(Reason.CANCELLED, None, CANCELLED)
    if not move_to_failed(connection, tables, [Failing(id, row.unique_key is not None, row.batch_id, failure, row.reserved_by)]):
        raise LockTimeout(f"job {id} cannot be cancelled: another transaction holds its unique key")
    if row.reserved_until is not None:
        set_control(connection, tables, f"{CANCEL}{id}", row.reserved_token)
    return (row,)


def make_due(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Let a waiting job be due now. Returns False if it does not wait for its time.
    """
    jobs = tables.jobs.c
    waits = (jobs.id == id, jobs.reserved_until.is_(None), jobs.available_at > now(), jobs.available_at < FAR)
    due_at = sa.case((jobs.due_at > now(), now()), else_=jobs.due_at)
    return connection.execute(sa.update(tables.jobs).where(*waits).values(available_at=now(), due_at=due_at)).rowcount > 0


def clear_group(connection: sa.Connection, tables: Tables, queue: str, above: int) -> tuple[Sequence[sa.Row[Any]], int | None]:
    """
    Delete the next waiting jobs of a queue. Returns their ids, batches and `ordered_by`, and the id to go on above (None: that was all).

    Rows that a worker holds and locked rows stay.
    """
    database, jobs = database_of(connection.dialect), tables.jobs.c
    columns = (jobs.id, jobs.unique_key.is_not(None).label("keyed"), jobs.batch_id, jobs.ordered_by)
    waiting = sa.select(*columns).where(jobs.reserved_until.is_(None))
    # Without locks: on the way to a queue's jobs there may be everybody else's.
    next_ones = waiting.where(jobs.queue == queue, jobs.id > above).order_by(jobs.id).limit(GROUP)
    found = connection.scalars(by_primary_key(next_ones, tables.jobs)).all()
    if not found:
        return (), None
    locked = connection.execute(database.lock_by_key(waiting, tables.jobs), {"ids": found}).all()
    keyed = [row.id for row in locked if row.keyed]
    staying = free_keys(connection, tables, keyed) if keyed else set()
    leaving = [row for row in locked if row.id not in staying]
    delete_jobs(connection, tables, {row.id: (row.batch_id, Status.SKIPPED) for row in leaving})
    return leaving, found[-1]
