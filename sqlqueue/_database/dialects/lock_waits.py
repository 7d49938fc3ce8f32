"""
Asks the server whether statements wait for the locks of certain sessions.
"""

from collections.abc import Set
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue._database.errors import is_temporary

from .process_list import list_sessions

__all__ = ["lock_waits"]

# Each returns pairs of a waiting session and a session that blocks it.
ON_POSTGRESQL = "SELECT pid, unnest(pg_blocking_pids(pid)) FROM pg_locks WHERE NOT granted"
ON_INNODB = """
    SELECT waiter.trx_mysql_thread_id, blocker.trx_mysql_thread_id FROM {waits} AS waits
    JOIN information_schema.innodb_trx AS waiter ON waiter.trx_id = waits.requesting_{id}
    JOIN information_schema.innodb_trx AS blocker ON blocker.trx_id = waits.blocking_{id}"""
ON_MYSQL = ON_INNODB.format(waits="performance_schema.data_lock_waits", id="engine_transaction_id")
ON_MARIADB = ON_INNODB.format(waits="information_schema.innodb_lock_waits", id="trx_id")


class LockWaits(NamedTuple):
    blockers: Set[int]
    """Those of the sessions that another one waits for."""
    has_unexplained: bool = False
    """Somebody waits for a lock, and the server does not tell whose it is."""


def lock_waits(connection: sa.Connection, sessions: Set[int]) -> LockWaits:
    """
    Find out which of these server sessions block a statement of a session outside the set.
    """
    if connection.dialect.name == "postgresql":
        return LockWaits(_blockers(connection, ON_POSTGRESQL, sessions))
    # InnoDB's views leave out the locks of the server itself, such as those that an ALTER TABLE waits for.
    listed = list_sessions(connection)
    databases = {"", *(session.database for id, session in listed.items() if id in sessions)}
    neighbours = [session for id, session in listed.items() if id not in sessions and session.database in databases]
    has_unexplained = any(session.waits_for_lock for session in neighbours)
    query = ON_MARIADB if getattr(connection.dialect, "is_mariadb", False) else ON_MYSQL
    try:
        return LockWaits(_blockers(connection, query, sessions), has_unexplained)
    except sa.exc.DBAPIError as error:
        if is_temporary(error):
            raise
    # The views need privileges. Every user can see how many statements wait on the whole server.
    _, count = connection.exec_driver_sql("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").one()
    return LockWaits(frozenset(), has_unexplained or int(count) != 0)


def _blockers(connection: sa.Connection, query: str, sessions: Set[int]) -> Set[int]:
    pairs = connection.exec_driver_sql(query)
    return {blocker for waiter, blocker in pairs if blocker in sessions and waiter not in sessions}
