"""
Lets one process migrate at a time, as every replica of an application may try to at its start.
"""

import hashlib
import itertools
import logging
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import sqlalchemy as sa

from ._locking import LOCK_RETRY_PAUSE, PATIENCE
from ._transaction import LOCK_HOLDER

NOT_SUPPORTED = 1235  # GET_LOCK, by some versions of Galera

_logger = logging.getLogger("sqlqueue")


@contextmanager
def exclusive_transaction(engine: sa.Engine, prefix: str, schema: str | None) -> Iterator[sa.Connection]:
    """
    Yield a transaction under the migration lock of these tables. The lock ends with its connection at the latest.

    It polls for the lock, because a wait in the database would be cut short by lock timeouts.
    """
    with engine.connect() as connection, ExitStack() as after_commit:
        scope = f"sqlqueue {schema or engine.dialect.default_schema_name}.{prefix}"
        name = hashlib.sha256(scope.encode()).hexdigest()[:15]
        if engine.dialect.name != "sqlite":
            connection.execution_options(isolation_level="READ COMMITTED")  # to see the previous lock holder's changes
        until = time.monotonic() + PATIENCE  # on SQLite any transaction may hold the lock
        for tries in itertools.count():
            if engine.dialect.name == "sqlite":
                is_ours = _lock_file(connection, may_wait=time.monotonic() < until)
            elif engine.dialect.name == "postgresql":  # for the transaction, as a pooler may give the session to others
                is_ours = connection.scalar(sa.text(f"SELECT pg_try_advisory_xact_lock({int(name, 16)})"))
            else:
                is_ours = _lock_on_mysql(connection, f"sqlqueue {name}", after_commit)
            if is_ours:
                break
            connection.rollback()
            if not tries:
                _logger.warning("waiting for another process that migrates or has locked the database")
            time.sleep(LOCK_RETRY_PAUSE)
        migrating = connection
        if engine.dialect.name == "postgresql":
            migrating = after_commit.enter_context(_second_connection(connection))
        yield migrating
        migrating.commit()


def _second_connection(holder: sa.Connection) -> sa.Connection:
    """
    Open a second connection to migrate on: an index build commits, which would release the migration lock of `holder`.
    """
    # This statement also ends the snapshot of the last one, which the build would wait for.
    holder.exec_driver_sql("SET LOCAL idle_in_transaction_session_timeout = 0")
    holder.detach()  # the pool may allow only one connection
    return holder.engine.connect().execution_options(isolation_level="READ COMMITTED", **{LOCK_HOLDER: holder})


def _lock_file(connection: sa.Connection, *, may_wait: bool) -> bool:
    driver: Any = connection.connection.driver_connection
    if getattr(driver, "autocommit", None) is True:  # its commit() would not end our transaction
        return True
    try:
        connection.begin()
        if driver.in_transaction:  # perhaps without the write lock
            connection.exec_driver_sql("ROLLBACK")
        connection.exec_driver_sql("BEGIN IMMEDIATE")
    except sa.exc.OperationalError as error:
        if may_wait and "database is locked" in str(error.orig):
            return False
        raise
    return True


def _lock_on_mysql(connection: sa.Connection, name: str, after_commit: ExitStack) -> bool:
    def release() -> None:
        if not connection.invalidated:
            connection.rollback()
            connection.execute(sa.select(sa.func.release_lock(name)))

    try:
        if is_ours := connection.scalar(sa.select(sa.func.get_lock(name, 0))):
            after_commit.callback(release)
    except sa.exc.DBAPIError as error:
        if error.orig is None or error.orig.args[:1] != (NOT_SUPPORTED,):
            raise
        return True
    return bool(is_ours)
