"""
Cancelling a job in the application's transaction, at any isolation level.

As in `deleting.py`, its turn, its slots and its batch are left to the repair of the workers.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.connections.fresh_reads import read_fresh, reads_may_lag
from sqlqueue._database.dialects.unique_key_mutex import note_locked
from sqlqueue._database.schema import Tables
from sqlqueue._driver.edit import reveal_row
from sqlqueue._features.steps.children import open_joins
from sqlqueue._features.steps.descendants import queued_descendants
from sqlqueue._features.unique.freeing import FreedKeys
from sqlqueue._features.workflows.batches import lock_batches
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.runs.context import current_run
from sqlqueue.errors import OptionError

from .cancelling import cancel_locked, reading_to_cancel
from .deleting import MAX_ID
from .transition import Transition

__all__ = ["cancel_in_session"]


def cancel_in_session(
    connection: sa.Connection, tables: Tables, registry: Registry, id: int, *, children: bool
) -> bool:
    """
    Cancel a job, and with `children` all that are below its joins. Returns whether any was queued.
    """
    if not 0 < id <= MAX_ID:
        return False
    database = database_of(connection.dialect)
    database.lock_for_writing(connection, tables)
    cancellation = _Cancellation(connection, tables, registry)
    finding = sa.select(tables.jobs.c.id).where(tables.jobs.c.id == id)
    with database.avoiding_scans(connection):
        # Read without a lock first: for a missing job, InnoDB would lock the gap that all pushes insert into.
        count = sum(map(cancellation.cancel, cancellation.read(lambda reader: reader.scalars(finding))))
        tried = {id}
        read_tree = partial(queued_descendants, tables=tables, job_id=id)
        # A child may have joined others before it was locked.
        while children and (below := [job for job in cancellation.read(read_tree) if job not in tried]):
            tried.update(below)
            count += sum(cancellation.cancel(job, with_parent=True) for job in below)
    if not count:
        database.check_snapshot(connection, tables.jobs)
    return count > 0


def _refuse_own_job(id: int, token: str | None) -> None:
    """
    The transaction of a handler or a step commits only while its job is queued. So it would roll back and repeat.
    """
    if (run := current_run()) is not None and any(held.lease == (id, token) for held in run.members or [run.held]):
        raise OptionError(
            f"session: job {id} cannot cancel itself in a transaction: raise Discard or Fail, or leave out the session"
        )


class _Cancellation(Transition):
    """
    A transition whose `finish` is never called. It waits for locks, because it cannot begin again.
    """

    def read(self, read_ids: Callable[[sa.Connection], Iterable[int]]) -> list[int]:
        """
        The ids that this transaction sees, and those that its snapshot hides.
        """
        connection = self.connection
        fresh = read_fresh(connection, lambda other: [*read_ids(other)]) if reads_may_lag(connection) else None
        return list(dict.fromkeys([*(fresh or ()), *read_ids(connection)]))

    def cancel(self, id: int, *, with_parent: bool = False) -> bool:
        connection = self.connection
        tables = self.tables
        read_joins = partial(self.read, partial(open_joins, tables=tables, job_ids=[id]))
        # In the order of a fold, which wakes the job. A deadlock would undo the caller's writes.
        lock_batches(connection, tables, read_joins())
        locking = database_of(connection.dialect).lock_by_key(reading_to_cancel(tables), tables.jobs, wait=True)
        if (row := connection.execute(locking, {"ids": [id]}).first()) is None:
            return False
        _refuse_own_job(id, row.token)
        if reads_may_lag(connection):
            reveal_row(connection, tables, id)
        if refusals := cancel_locked(self, [row], lambda _: read_joins(), with_parent=with_parent).refusals:
            raise refusals[id]
        return True

    def _free_keys(self, endings: Sequence[Ending]) -> FreedKeys:
        if keys := [str(ending.unique_key) for ending in endings]:
            table = self.tables.keys
            locking = database_of(self.connection.dialect).lock_by_key(sa.select(table.c.key), table, wait=True)
            self.connection.execute(locking, {"ids": keys}).all()
            note_locked(self.connection, keys)
        # A key that only the snapshot still shows must not count as locked.
        return super()._free_keys(endings)._replace(locked=frozenset())
