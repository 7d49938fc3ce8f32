"""
Deleting a job in the application's transaction, at any isolation level.

Only the job and its unique key are locked. Its turn, its slot of a limit and its batch are left to the repair of the
workers, who would otherwise wait for that transaction.
"""

from collections.abc import Sequence

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.dialects.unique_key_mutex import note_locked
from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import is_unstarted
from sqlqueue._features.unique.freeing import FreedKeys
from sqlqueue._features.unique.taking import KEY_ROUNDS
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.jobs.registry import Registry

from .cancelling import ending_of, reading
from .late_claims import was_claimed_meanwhile
from .transition import Transition

__all__ = ["delete_job"]

MAX_ID = 2**63 - 1


def delete_job(connection: sa.Connection, tables: Tables, registry: Registry, wanted: int | str) -> bool:
    """
    Remove the job with this id or this stored unique key, unless it is leased or has steps.

    It counts as skipped. Returns whether there was one.
    """
    if isinstance(wanted, int) and not 0 < wanted <= MAX_ID:
        return False
    database = database_of(connection.dialect)
    jobs = tables.jobs.c
    keys = tables.keys.c
    database.lock_for_writing(connection, tables)
    waiting = reading(tables).add_columns(jobs.created_at).where(is_unstarted(tables.jobs))
    if isinstance(wanted, int):
        finding = waiting.where(jobs.id == wanted)
    else:
        owner_id = sa.select(sa.func.max(keys.job_id)).where(keys.key == wanted).scalar_subquery()
        finding = waiting.where(jobs.id == owner_id, jobs.unique_key == wanted)
    tried: set[int] = set()
    with database.avoiding_scans(connection):
        while len(tried) < KEY_ROUNDS:
            # Read without a lock first: InnoDB would lock a running job or, for a missing job, the gap that all pushes
            # insert into.
            seen = connection.execute(finding).first()
            if seen is None or seen.id in tried:
                break
            tried.add(seen.id)  # while we wait for its lock, another transaction may give the key to a new job
            if was_claimed_meanwhile(connection, tables, jobs.id == seen.id, jobs.created_at == seen.created_at):
                return False
            row = connection.execute(database.lock_by_key(waiting, tables.jobs, wait=True), {"ids": [seen.id]}).first()
            if row is not None and wanted in (row.id, row.unique_key):
                _Deletion(connection, tables, registry).remove([ending_of(row, row.priority)])
                return True
    database.check_snapshot(connection, tables.jobs, tables.keys)
    return False


class _Deletion(Transition):
    """
    A transition whose `finish` is never called, so that it locks no turn and no limit.
    """

    def _free_keys(self, endings: Sequence[Ending]) -> FreedKeys:
        # Delete the key even under `unique_for`. Otherwise the next push would be dropped as the duplicate of a job
        # that never runs.
        keys = self.tables.keys.c
        for ending in endings:
            key = str(ending.unique_key)
            self.connection.execute(sa.delete(self.tables.keys).where(keys.key == key, keys.job_id == ending.id))
            note_locked(self.connection, [key])
        return FreedKeys()

    def _record_children(self, endings: Sequence[Ending]) -> None:
        # Record nothing, or a parent that ends would wait for this transaction. A join treats a child without a record
        # as deleted.
        return
