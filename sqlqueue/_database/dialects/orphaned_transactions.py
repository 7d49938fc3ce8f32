"""
Ends the transaction of a process that was killed.

A server only notices that its client is gone when the running statement has ended.

The process marks its transaction on the server. Only a session that still has that mark is ended, never one that is
known by its number: a pooler may have given that to another client.
"""

import hashlib

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.errors import error_codes

__all__ = ["NOT_SUPPORTED", "end_marked", "kill", "mark", "unmark"]

MARKED = "sqlqueue_marked"
# MySQL's error numbers.
NOT_SUPPORTED = 1235  # some versions of Galera raise it for GET_LOCK
UNKNOWN_THREAD = 1094


def mark(connection: sa.Connection, lease: tuple[int, str]) -> None:
    """
    Tag a handler's transaction on the server with its job and token, so that it can be ended if its process is killed.

    It takes no snapshot, so the handler can still choose its isolation level.
    """
    if connection.dialect.name == "postgresql":
        with database_of(connection.dialect).writing(connection):
            connection.exec_driver_sql(f"SET LOCAL application_name = '{_name(lease)}'")
    elif connection.dialect.name != "sqlite":
        unmark(connection)
        if _try_execute(NOT_SUPPORTED, connection, f"DO GET_LOCK('{_name(lease)}', 0)"):
            connection.info[MARKED] = _name(lease)


def unmark(connection: sa.Connection) -> None:
    """
    Remove a job's tag from a connection. On MySQL the tag is a named lock, which outlasts the transaction.
    """
    if (name := connection.info.pop(MARKED, None)) is not None:
        connection.exec_driver_sql(f"DO RELEASE_LOCK('{name}')")


def end_marked(connection: sa.Connection, lease: tuple[int, str]) -> None:
    if connection.dialect.name == "postgresql":
        connection.exec_driver_sql(
            f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '{_name(lease)}'"
        )
    elif connection.dialect.name != "sqlite":
        thread = connection.scalar(sa.select(sa.func.is_used_lock(_name(lease))))
        if thread:
            kill(connection, thread)


def kill(connection: sa.Connection, thread: int) -> None:
    """
    End a session on MySQL, unless it is gone already.
    """
    _try_execute(UNKNOWN_THREAD, connection, f"KILL {thread:d}")


def _name(lease: tuple[int, str]) -> str:
    id, token = lease
    return f"sqlqueue job {id:d} {hashlib.sha256(token.encode()).hexdigest()[:16]}"


def _try_execute(code: int, connection: sa.Connection, statement: str) -> bool:
    """
    Execute a statement. Returns False if it fails with this MySQL error number.
    """
    try:
        connection.exec_driver_sql(statement)
    except sa.exc.DBAPIError as error:
        number, _ = error_codes(error.orig)
        if number != code:
            raise
        return False
    return True
