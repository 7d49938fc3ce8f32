"""
Releases the locks of a connection that is thrown away in the middle of a transaction.
"""

import sqlite3
from contextlib import suppress

__all__ = ["release_locks"]


def release_locks(connection: object, record: object, error: BaseException | None) -> None:
    """
    A listener for a pool's `invalidate` event, after which the pool closes the connection without a rollback.

    A server rolls back by itself. SQLite keeps the transaction, and so its write lock, until the connection's last
    statement is freed. That can take for ever if a cursor is still referenced, or on free-threaded Python if another
    thread prepared the statement.
    """
    if isinstance(connection, sqlite3.Connection):
        with suppress(sqlite3.Error):  # no transaction, or closed already
            # rollback() does nothing in the driver's autocommit mode, even after a BEGIN.
            connection.execute("ROLLBACK")
