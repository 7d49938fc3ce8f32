"""
Detects a pooler before PostgreSQL, without causing an error in the log of a plain server.

Most poolers make up the process id that they give at login. Pgpool-II passes on a real one, but may send any read to a
session on a standby. Its own commands, such as `SHOW pool_version`, are errors anywhere else. It is recognized by how
it routes a read: first it looks up each unknown table name in `pg_class`, on the client's session and in its
transaction.
"""

import secrets
from contextlib import closing
from typing import Any

__all__ = ["POOLED", "is_behind_pooler"]

POOLED = "sqlqueue_pooled"
"""In the `info` of the queue's own connections: the result of `is_behind_pooler`."""

# Only the planning of a query on pg_class locks this index. The server's own lookups and those of extensions do not.
CATALOG_INDEX = "pg_catalog.pg_class_tblspc_relfilenode_index"


def is_behind_pooler(connection: Any, login_id: int) -> bool:
    """
    Whether a DBAPI connection's statements may reach another backend than the one whose pid it got at login.
    """
    # A listener of the application may have read pg_class in a transaction that is still open.
    is_autocommit = getattr(connection, "autocommit", False)
    if not is_autocommit:
        connection.commit()
    with closing(connection.cursor()) as cursor:
        # Pgpool-II may balance this statement, and may do its lookups on that node too.
        cursor.execute("SELECT pg_backend_pid(), has_function_privilege('pg_lock_status()', 'EXECUTE')")
        answering, sees_locks = cursor.fetchone()
        is_pooled: bool = answering != login_id
        if sees_locks and not is_pooled:
            if is_autocommit:
                cursor.execute("BEGIN")  # a lookup's lock only lasts as long as its transaction
            cursor.execute(_probe(login_id))
            (is_pooled,) = cursor.fetchone()
            if is_autocommit:
                cursor.execute("COMMIT")
    if not is_autocommit:
        connection.commit()
    return is_pooled


def _probe(login_id: int) -> str:
    """
    A query that detects Pgpool-II by the `pg_class` lookup that it makes for an unknown table name.

    The name is random, as Pgpool-II caches lookups. Reading `pg_type` keeps the query on the primary.
    """
    name = f"sqlqueue_{secrets.token_hex(8)}"
    return f"""
        WITH {name} AS (SELECT 1)
        SELECT pg_backend_pid() <> {login_id:d} OR EXISTS (
            SELECT 1 FROM pg_lock_status() WHERE pid = pg_backend_pid() AND relation = to_regclass('{CATALOG_INDEX}')
        ) FROM {name}, pg_catalog.pg_type LIMIT 1"""
