"""
Moving failed jobs back into the jobs table, and forgetting them.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from .._database import database_of, now, wake_row_of
from .._database.schema import EARLIEST, LATEST, Query, Tables, built_once
from .._unique.taking import take_key
from .._workflows.batches import rejoin_batch

__all__ = ["forget_failed", "retry_failed"]


def retry_failed(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Put one job back as it was pushed. It is due now, with no attempts used and the deadline as far away as it was from the push. It holds
    its unique key only if that is free, and belongs to its batch unless that was cancelled. Returns False if another call was faster.

    Ids start over when the table of jobs is truncated. If another job has this id by now, the job gets a new one.
    """
    row = connection.execute(_locking(tables, connection), {"wanted": id}).one_or_none()
    if row is None:
        return False
    moment: datetime = row.moment
    deadline = None
    if row.deadline is not None:
        deadline = moment + max(EARLIEST - moment, min(row.deadline - row.created_at, LATEST - moment))
    jobs = tables.jobs
    key = row.unique_key if row.unique_key is not None and row.unique_key.isascii() else None  # else it is damaged, and nobody's
    keeps_id = connection.execute(sa.select(jobs.c.id).where(jobs.c.id == id)).first() is None
    keeps_key = keeps_id and key is not None and take_key(connection, tables, key, id)
    batch = row.batch_id if row.batch_id is not None and rejoin_batch(connection, tables, row.batch_id) else None
    values = {"wanted": id, "moment": moment, "until": deadline, "key": key if keeps_key else None, "batch": batch}
    insert, wakes = _copy_back(tables, keeps_id), database_of(connection.dialect).wakes_by_push(connection)
    result = connection.execute(insert.returning(jobs.c.id, wake_row_of(tables)) if wakes else insert, values)
    if not keeps_id and key is not None:
        new = result.scalar_one() if wakes else result.lastrowid
        if take_key(connection, tables, key, new):
            connection.execute(sa.update(jobs).where(jobs.c.id == new).values(unique_key=key))
    connection.execute(database_of(connection.dialect).delete_by_key(tables.failed), {"ids": [id]})
    return True


def forget_failed(connection: sa.Connection, tables: Tables, ids: Sequence[int]) -> int:
    """
    Delete these rows, at most `GROUP`. Returns how many there were.
    """
    locking = database_of(connection.dialect).lock_by_key(sa.select(tables.failed.c.id), tables.failed)
    locked = list(connection.execute(locking, {"ids": ids}).scalars())
    if locked:
        connection.execute(database_of(connection.dialect).delete_by_key(tables.failed), {"ids": locked})
    return len(locked)


def _locking(tables: Tables, connection: sa.Connection) -> Query:
    failed = tables.failed.c
    columns = (failed.unique_key, failed.deadline, failed.created_at, failed.batch_id, now().label("moment"))
    return database_of(connection.dialect).lock(sa.select(*columns).where(failed.id == sa.bindparam("wanted")))


@built_once
def _copy_back(tables: Tables, keeps_id: bool) -> sa.Insert:
    """
    The server copies the row, so that a damaged one comes back as it was.
    """
    jobs, failed = tables.jobs.c, tables.failed.c
    moment = sa.bindparam("moment", type_=jobs.due_at.type)
    values: dict[str, sa.ColumnElement[Any]] = {column.name: failed[column.name] for column in jobs if column.name in failed}
    values |= {"attempts": sa.literal(0), "due_at": moment, "available_at": moment, "created_at": moment}
    values["deadline"] = sa.bindparam("until", type_=jobs.deadline.type)
    values["unique_key"] = sa.bindparam("key", type_=jobs.unique_key.type)
    values["batch_id"] = sa.bindparam("batch", type_=jobs.batch_id.type)
    if not keeps_id:
        del values["id"]
    source = sa.select(*(value.label(name) for name, value in values.items())).where(failed.id == sa.bindparam("wanted"))
    return sa.insert(tables.jobs).from_select([*values], source)
