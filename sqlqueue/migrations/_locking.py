"""
Alters tables that are in use.

While an ALTER TABLE waits for an open transaction, every push queues behind it, so it must not wait long.
"""

import logging
import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from typing import Any

import sqlalchemy as sa

from sqlqueue.errors import UnusableDatabase

PATIENCE = 60.0  # seconds for which a migration tries to get a lock
LOCK_RETRY_PAUSE = 1.0
POSTGRESQL_WAIT = "250ms"  # below deadlock_timeout, so that the migration yields and not the application
MYSQL_WAIT = 1  # seconds; the shortest that MySQL accepts

_logger = logging.getLogger("sqlqueue")


def alter_in_use(op: Any, tables: Sequence[str], schema: str | None, alter: Callable[[], None]) -> None:
    """
    Call `alter` with a short lock timeout until it succeeds. It must be safe to repeat.

    Raises:
        UnusableDatabase: the tables could not be locked in time.
    """
    context = op.get_context()
    is_postgresql = context.dialect.name == "postgresql"
    if context.dialect.name == "sqlite":  # a writer that waits holds nobody up
        alter()
    elif context.as_sql:
        setting = "lock_timeout" if is_postgresql else "lock_wait_timeout"
        value = f"'{POSTGRESQL_WAIT}'" if is_postgresql else str(MYSQL_WAIT)
        op.execute(f"SET {setting} = {value}")
        alter()
        op.execute(f"SET {setting} = DEFAULT")
    elif is_postgresql:
        format_table = context.dialect.identifier_preparer.format_table
        names = ", ".join(format_table(sa.table(name, schema=schema)) for name in tables)
        _repeat(lambda: _try_on_postgresql(op.get_bind(), names, alter), tables)
    else:
        _repeat(lambda: _try_on_mysql(op.get_bind(), alter), tables)


def _repeat(attempt: Callable[[], None], tables: Sequence[str]) -> None:
    until = time.monotonic() + PATIENCE
    problem = f"an open transaction uses {' or '.join(tables)}"
    has_logged = False
    while True:
        try:
            return attempt()
        except sa.exc.DBAPIError as error:
            if not is_lock_error(error.orig):
                raise
        if time.monotonic() >= until:
            raise UnusableDatabase(
                f"{problem}: let it end, or stop workers with long transactional jobs, and migrate again"
            )
        if not has_logged:
            _logger.warning("%s: the migration keeps trying for %g s", problem, PATIENCE)
            has_logged = True
        time.sleep(LOCK_RETRY_PAUSE)


def _try_on_postgresql(connection: sa.Connection, tables: str, alter: Callable[[], None]) -> None:
    in_transaction = not getattr(connection.connection.dbapi_connection, "autocommit", False)
    before = connection.exec_driver_sql("SHOW lock_timeout").scalar_one()

    def set_timeout(value: str) -> None:
        connection.execute(sa.select(sa.func.set_config("lock_timeout", value, in_transaction)))

    try:
        with connection.begin_nested() if in_transaction else nullcontext():
            if in_transaction:
                # Autovacuum only yields to a waiter after deadlock_timeout. This lock waits for that, and blocks no
                # reads or writes.
                set_timeout("5s")
                connection.exec_driver_sql(f"LOCK TABLE {tables} IN SHARE UPDATE EXCLUSIVE MODE")
            set_timeout(POSTGRESQL_WAIT)
            if in_transaction:  # jobs first, as workers take them
                connection.exec_driver_sql(f"LOCK TABLE {tables} IN ACCESS EXCLUSIVE MODE")
            alter()
    finally:
        if not connection.invalidated:
            set_timeout(before)


def _try_on_mysql(connection: sa.Connection, alter: Callable[[], None]) -> None:
    before = int(connection.exec_driver_sql("SELECT @@lock_wait_timeout").scalar_one())
    connection.exec_driver_sql(f"SET lock_wait_timeout = {MYSQL_WAIT}")
    try:
        alter()
    finally:
        if not connection.invalidated:
            connection.exec_driver_sql(f"SET lock_wait_timeout = {before}")


def is_lock_error(error: Any) -> bool:
    """
    Whether any driver's error is a lock timeout or a deadlock. Migrations use the application's driver.
    """
    first = error.args[0] if error.args else None
    codes = [
        first.get("C") if isinstance(first, dict) else first,
        *(getattr(error, name, None) for name in ("sqlstate", "pgcode", "errno")),
    ]
    return any(code in ("55P03", "40P01", 1205, 1213) for code in codes)
