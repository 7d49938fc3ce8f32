"""
Finds the locks and settings of Alembic's transaction on PostgreSQL, which a concurrent build would end or wait for.
"""

from collections.abc import Mapping
from typing import Any

import sqlalchemy as sa

LOCK_HOLDER = "sqlqueue_lock_holder"
"""
An execution option: the connection that holds our own lock. With it no env.py is involved, and whoever waits for this
migration holds no snapshot.
"""
ROLES = ("session_authorization", "role")  # in this order, as the first resets the second

# The lock may be on a second connection, and a replica may begin to wait for it at any time. Role and address are all
# that tells that connection from others. Workers hold shared advisory locks, and Citus uses higher values of objsubid.
IS_LOCKED = """
    SELECT EXISTS (
        SELECT FROM pg_locks JOIN pg_stat_activity AS holder USING (pid), pg_stat_activity AS own
        WHERE own.pid = pg_backend_pid() AND database = own.datid AND (
            locktype = 'advisory' AND objsubid <= 2 AND mode = 'ExclusiveLock'
                AND holder.usesysid = own.usesysid AND holder.client_addr IS NOT DISTINCT FROM own.client_addr
            OR holder.pid = own.pid AND relation = to_regclass(:versions)
                AND mode NOT IN ('AccessShareLock', 'RowExclusiveLock', 'SIReadLock')))"""


def is_under_lock(op: Any) -> bool:
    """
    Whether the application seems to hold a lock of its own so that its instances migrate one at a time.

    A commit may release that lock, and a concurrent index build deadlocks with its waiters.
    """
    context = op.get_context()
    connection = op.get_bind()
    if connection.get_execution_options().get(LOCK_HOLDER) is not None:
        return False
    version_table = sa.table(context.version_table, schema=context.version_table_schema)
    versions = context.dialect.identifier_preparer.format_table(version_table)
    return bool(connection.scalar(sa.text(IS_LOCKED), {"versions": versions}))


def shares_session(connection: sa.Connection) -> bool:
    """
    Whether a pooler may give the server session to other clients. PgBouncer is detected by its made-up pid at login.
    """
    driver: Any = connection.connection.driver_connection
    if hasattr(driver, "get_server_pid"):  # asyncpg
        login_id = driver.get_server_pid()
    else:
        login_id = getattr(getattr(driver, "info", None), "backend_pid", None)
    return login_id not in (None, connection.exec_driver_sql("SELECT pg_backend_pid()").scalar_one())


def find_schema(connection: sa.Connection, table: str) -> str:
    query = (
        "SELECT nspname FROM pg_namespace JOIN pg_class ON relnamespace = pg_namespace.oid "
        "WHERE pg_class.oid = to_regclass(:table)"
    )
    return str(connection.execute(sa.text(query), {"table": table}).scalar_one())


def commit_for_settings(connection: sa.Connection) -> dict[str, str]:
    """
    Commit, and return what SET LOCAL had set.

    There is no other way to tell SET LOCAL from SET. The server does not list custom settings.
    """
    names = "SELECT name FROM pg_settings WHERE source = 'session' AND NOT starts_with(name, 'transaction_')"
    query = sa.text(
        "SELECT name, current_setting(name) "
        "FROM unnest(CAST(:names AS text[])) WITH ORDINALITY AS s (name, n) ORDER BY n"
    )
    values = {"names": [*connection.scalars(sa.text(names)), *ROLES]}
    driver: Any = connection.connection.dbapi_connection
    before = connection.execute(query, values).all()
    driver.commit()
    after = connection.execute(query, values).all()
    return {name: value for name, value in before if (name, value) not in after}


def set_locally(connection: sa.Connection, settings: Mapping[str, str]) -> None:
    """
    Apply settings to the transaction only, because a pooler may give the session to others.
    """
    for name, value in settings.items():
        connection.execute(sa.select(sa.func.set_config(name, value, True)))
