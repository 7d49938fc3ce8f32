"""
Deletes the output of jobs that are gone.

The end of a job writes nothing for it. Instead its output is checked each hour, and deleted at the second check that
finds no job. So it outlasts the job by one to two hours.
"""

from collections.abc import Sequence

import sqlalchemy as sa

from sqlqueue._database import after, database_of, microseconds, now
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._features.output.rows import CHECK_EVERY, delete_output

__all__ = ["sweep_output"]

JOBS_PER_STEP = 100


def sweep_output(database: QueueDatabase) -> bool:
    """
    Check the output of some jobs. Returns whether more may be due.
    """
    if not database.has_output():
        return False
    output = database.tables.output.c
    due = sa.select(output.job_id).where(output.check_at <= now()).order_by(output.check_at).limit(JOBS_PER_STEP)
    ids = database.read(lambda connection: connection.scalars(due).all(), autocommit=True)
    return bool(ids) and database.change(_check, ids) == JOBS_PER_STEP


def _check(connection: sa.Connection, tables: Tables, ids: Sequence[int]) -> int:
    output = tables.output.c
    heads = sa.select(output.job_id, output.is_orphan, output.check_at <= now())
    heads = database_of(connection.dialect).lock(heads.where(output.job_id.in_(ids), output.position == 0))
    # Another worker may have checked some meanwhile.
    due = {id: is_orphan for id, is_orphan, is_due in connection.execute(heads) if is_due}
    # One statement, so that it sees a job that changes tables.
    places = (
        sa.select(table.c.id).where(table.c.id.in_(ids)) for table in (tables.jobs, tables.failed, tables.finished)
    )
    owned = set(connection.scalars(sa.union_all(*places)))
    postponed = []
    for id, was_orphan in due.items():
        if was_orphan and id not in owned:
            delete_output(connection, tables, id)
        else:
            postponed.append({"job": id, "is_orphan": id not in owned})
    if postponed:
        update = sa.update(tables.output).where(output.job_id == sa.bindparam("job"), output.position == 0)
        connection.execute(update.values(check_at=after(microseconds(CHECK_EVERY.total_seconds()))), postponed)
    return len(due)
