"""
Finds a claim that the caller's snapshot is too old to show, before the caller locks the job.

At REPEATABLE READ, InnoDB keeps the lock on a row that no longer matches. The running job could not be renewed until
the caller's transaction ends, and would then start a second time.
"""

import sqlalchemy as sa

from sqlqueue._database import has_steps
from sqlqueue._database.connections.fresh_reads import read_fresh, reads_may_lag
from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import has_lease

__all__ = ["was_claimed_meanwhile"]


def was_claimed_meanwhile(connection: sa.Connection, tables: Tables, *is_job: sa.ColumnElement[bool]) -> bool:
    """
    Whether a read outside the caller's snapshot shows that the job is leased or has steps.

    False also if that cannot be determined, or if locking the job would do no harm.

    Args:
        is_job: conditions that identify the job. Its id is not enough, as the caller may have changed to another
            database with USE.
    """
    if not reads_may_lag(connection):
        return False
    query = sa.select(tables.jobs.c.id).where(*is_job, has_lease(tables.jobs) | has_steps(tables.jobs))
    return read_fresh(connection, lambda other: other.scalar(query)) is not None
