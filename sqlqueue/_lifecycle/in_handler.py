"""
Completing jobs in the transaction of their handler. It runs on the application's connection, at any isolation level.
"""

from collections.abc import Sequence, Set
from contextlib import nullcontext

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.schema import Tables
from sqlqueue._driver.own_row import checked_ctid, delete_row, lock_deliveries, read_unique_key
from sqlqueue._features.unique.freeing import FreedKeys, free_key_waiting
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.outcomes import DONE, Status
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue.errors import ArgumentError

from .transition import Transition, needs_row

__all__ = ["complete_in_handler", "needs_lock"]


def needs_lock(connection: sa.Connection) -> bool:
    """
    Whether a job's row has to be locked before its transactional handler starts.

    Otherwise a renewal meanwhile would make the job's DELETE fail, or, where rows cannot be locked, a transaction that
    reads first could not write later.
    """
    database = database_of(connection.dialect)
    return not database.locks_rows or database.has_strict_snapshots(connection)


def complete_in_handler(connection: sa.Connection, tables: Tables, registry: Registry, jobs: Sequence[HeldJob]) -> None:
    """
    Remove done jobs in their handler's transaction. Their worker frees turns and slots and wakes replacements after the
    commit, because the handler's snapshot may not show who is next.

    Raises:
        StaleDelivery: a delivery no longer holds its job. The caller has to roll back.
    """
    database = database_of(connection.dialect)
    is_watched = database.remembers_reads(connection)
    with database.writing(connection), database.avoiding_scans(connection) if is_watched else nullcontext():
        first = jobs[0].delivery
        is_single = len(jobs) == 1
        ctid = checked_ctid(connection, tables, first) if is_watched and is_single else None
        if is_single and first.batch is None and not needs_row(registry, first):  # the usual job
            delete_row(connection, tables, first, ctid)
        else:
            endings = [Ending.of(job.delivery, DONE, report=job.report) for job in jobs]
            transition = _InHandler(connection, tables, registry, ctid)
            transition.remove(endings)
            for job in jobs:
                if job.delivery.id in transition.replaced:
                    job.note(is_replaced=True)


class _InHandler(Transition):
    """
    A transition whose rows are not locked beforehand. Their DELETE is fenced instead, and a rollback undoes the rest.
    """

    replaced: Set[int] = frozenset()
    """The jobs whose unique keys have gone to others."""

    def _free_keys(self, endings: Sequence[Ending]) -> FreedKeys:
        # The read is fenced, so a stale run does not lock a key that the job's new holder needs.
        keys = {job.id: read_unique_key(self.connection, self.tables, job, self.ctid) for job in _deliveries(endings)}
        for key, id in sorted((key, id) for id, key in keys.items() if key is not None):
            if not free_key_waiting(self.connection, self.tables, key, id):
                database_of(self.connection.dialect).check_snapshot(self.connection, self.tables.keys)
                self.replaced |= {id}
        return FreedKeys()

    def _record_children(self, endings: Sequence[Ending]) -> None:
        if endings:
            super()._record_children(endings)
            database_of(self.connection.dialect).check_snapshot(self.connection, self.tables.steps)

    def _delete(self, endings: Sequence[Ending]) -> None:
        first, *others = _deliveries(endings)
        if others:
            lock_deliveries(self.connection, self.tables, [first, *others])
            super()._delete(endings)
        else:
            delete_row(self.connection, self.tables, first, self.ctid)
        if any(ending.status is Status.FAILED for ending in endings):
            raise ArgumentError("the rest of the chain is damaged")


def _deliveries(endings: Sequence[Ending]) -> list[Delivery]:
    return [ending.delivery for ending in endings if ending.delivery is not None]
