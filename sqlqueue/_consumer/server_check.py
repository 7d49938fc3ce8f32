"""
Checks of the server and the tables, which the start of a worker and `doctor` share.
"""

from collections.abc import Iterator

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from sqlqueue._database import ErrorKind, database_of, first_line, kind_of
from sqlqueue._database.dialects.access_rules import find_exposed_tables, find_hidden_tables
from sqlqueue._database.dialects.citus import find_managed_tables, find_missing_identity, find_unsafe_commits
from sqlqueue._database.id_counters import find_low_counters
from sqlqueue._database.schema import Tables
from sqlqueue._driver.claim import probe_claim

__all__ = ["find_obstacle", "find_risks"]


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
        probe_claim(connection, tables)
    except DBAPIError as error:
        if kind_of(error) not in (ErrorKind.UNSUPPORTED, ErrorKind.OTHER):
            raise
        cause = first_line(error)
        if "BINLOG_FORMAT" in cause:
            remedy = "set binlog_format to ROW or MIXED"
        else:
            remedy = "workers need UPDATE and FOR UPDATE SKIP LOCKED"
        return f"the server refuses every claim: {cause}", remedy
    return next(find_hidden_tables(connection, [tables.jobs]), None)


def find_risks(connection: sa.Connection, tables: Tables) -> Iterator[tuple[str, str]]:
    """
    Yield what may lose, strand or expose work although jobs run, and what to do about it.
    """
    yield from filter(None, (find_unsafe_commits(connection, tables), find_missing_identity(connection, tables)))
    yield from find_hidden_tables(connection, [table for table in tables.all if table is not tables.jobs])
    yield from find_exposed_tables(connection, tables)
    yield from find_low_counters(connection, tables)
