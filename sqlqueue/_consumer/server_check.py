"""
Finds out whether a server can run a worker at all.
"""

from __future__ import annotations

import time

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from .._database import ClaimFilter, ErrorKind, database_of, first_line, kind_of
from .._database.dialects.citus import find_managed_tables
from .._database.schema import Tables
from .leases import Lease, lease_due

__all__ = ["find_obstacle"]


def find_obstacle(connection: sa.Connection, tables: Tables) -> tuple[str, str] | None:
    """
    Return why no job can ever be claimed on this server, and what to do about it. Changes no row.

    Raises:
        DBAPIError: a trial claim has failed for another reason, such as a read-only server or a missing privilege.
    """
    database = database_of(connection.dialect)
    if (too_old := database.version_problem(connection.dialect)) is not None:
        return too_old, "upgrade the server"
    if (managed := find_managed_tables(connection, tables)) is not None:
        return managed
    if not database.locks_rows:
        return None  # a trial would wait for the write lock
    try:
        # A claim of no jobs skips its UPDATE on some servers, so one follows that changes nothing.
        lease_due(connection, tables, Lease("", "", 0, time.monotonic()), ClaimFilter("", 0, 0))
        connection.execute(sa.update(tables.jobs).where(tables.jobs.c.id == 0).values(attempts=tables.jobs.c.attempts))
    except DBAPIError as error:
        if kind_of(error) not in (ErrorKind.UNSUPPORTED, ErrorKind.OTHER):
            raise
        cause = first_line(error)
        remedy = "set binlog_format to ROW or MIXED" if "BINLOG_FORMAT" in cause else "workers need UPDATE and FOR UPDATE SKIP LOCKED"
        return f"the server refuses every claim: {cause}", remedy
    return None
