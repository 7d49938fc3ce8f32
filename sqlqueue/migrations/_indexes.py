"""
Changes PostgreSQL's indexes without blocking reads or writes. Each change can be repeated after an interruption.
"""

import logging
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import sqlalchemy as sa

from sqlqueue.errors import UnusableDatabase

from . import _locking, _transaction
from ._lock_watch import LockWatch
from ._script import ScriptedIndexes

IS_NEW = """
    SELECT pg_relation_size(relation) = 0 FROM pg_locks
    WHERE pid = pg_backend_pid() AND relation = to_regclass(:table) AND mode = 'AccessExclusiveLock'"""

_logger = logging.getLogger("sqlqueue")


@contextmanager
def changing_indexes(op: Any, table: str, schema: str | None) -> Iterator[Indexes | ScriptedIndexes]:
    """
    Yield an object that changes a table's indexes, concurrently if possible.

    CONCURRENTLY cannot run in a transaction, so the migration's is committed first. A table that nobody else can use
    gets plain DDL.
    """
    context = op.get_context()
    blocking = Indexes(op, table, schema, "")
    if op.is_unused:
        yield blocking
    elif context.as_sql:
        with context.autocommit_block():
            yield ScriptedIndexes(op, table)
    elif op.get_bind().in_nested_transaction() or op.get_bind().scalar(sa.text(IS_NEW), {"table": blocking.table}):
        yield blocking
    elif _transaction.is_under_lock(op):
        yield _in_transaction(op, table, schema, "the migration seems to run under a lock")
    else:
        connection = op.get_bind()
        schema = _transaction.find_schema(connection, blocking.table)  # the commit may change the search_path
        settings = _transaction.commit_for_settings(connection)
        if settings.keys() & _transaction.ROLES:
            _transaction.set_locally(connection, settings)
            yield _in_transaction(op, table, schema, "the role is set only for the transaction")
        else:
            with _autocommit(connection), _concurrently(op, table, schema, settings) as indexes:
                yield indexes
            _transaction.set_locally(connection, settings)


def _in_transaction(op: Any, table: str, schema: str | None, reason: str) -> Indexes:
    _logger.warning(
        "%s, so %s is locked while its indexes are built; «sqlqueue migrate» builds them concurrently", reason, table
    )
    # Take the lock in short tries: during one long wait, pushes would queue behind it.
    _locking.alter_in_use(op, [table], schema, lambda: None)
    return Indexes(op, table, schema, "")


@contextmanager
def _autocommit(connection: sa.Connection) -> Iterator[None]:
    """
    Switch the driver to autocommit. Alembic's `autocommit_block` fails if env.py has begun the transaction itself.
    """
    driver: Any = connection.connection.dbapi_connection
    before = driver.autocommit
    driver.commit()
    driver.autocommit = True
    try:
        yield
    finally:
        if not connection.invalidated:
            driver.autocommit = before


@contextmanager
def _concurrently(op: Any, table: str, schema: str, local_settings: Mapping[str, str]) -> Iterator[Indexes]:
    """
    Yield `Indexes` that builds concurrently, and extends any `lock_timeout` to `PATIENCE` seconds.

    Such a build waits for older transactions without blocking anybody, so a short timeout only makes it fail.
    """
    connection = op.get_bind()
    timeout = connection.exec_driver_sql("SHOW lock_timeout").scalar_one()
    holder = connection.get_execution_options().get(_transaction.LOCK_HOLDER)
    # Behind a pooler, the queue's own connections have their timeout only in transactions.
    has_local_timeout = local_settings.get("lock_timeout", "0") != "0"
    watch = LockWatch(holder) if holder is not None and has_local_timeout else None
    indexes = Indexes(op, table, schema, " CONCURRENTLY")
    with ExitStack() as stack:
        if watch is not None:
            stack.enter_context(watch)
        if watch is not None or (timeout != "0" and _transaction.shares_session(connection)):
            indexes = _RetryingIndexes(op, table, schema, watch)
        elif timeout != "0":
            stack.enter_context(_extended_timeout(connection, timeout))
        try:
            yield indexes
        except sa.exc.DBAPIError as error:
            if not (_locking.is_lock_error(error.orig) or (watch is not None and watch.has_cancelled)):
                raise
            raise UnusableDatabase(
                "an index cannot be built while an older transaction is open: let it end, and migrate again"
            ) from None


@contextmanager
def _extended_timeout(connection: sa.Connection, before: str) -> Iterator[None]:
    connection.exec_driver_sql(f"SET lock_timeout = '{_locking.PATIENCE}s'")
    try:
        yield
    finally:
        if not connection.invalidated:
            connection.exec_driver_sql(f"SET lock_timeout = '{before}'")


class Indexes:
    """
    Creates, replaces and drops the indexes of one PostgreSQL table.
    """

    def __init__(self, op: Any, table: str, schema: str | None, concurrently: str) -> None:
        self._op = op
        self._schema = schema
        self._concurrently = concurrently
        self._quote = op.get_context().dialect.identifier_preparer.quote
        self.table = self._qualified(table)

    def create(self, name: str, definition: str) -> None:
        if not self._exists(name, "indisvalid"):
            if self._concurrently or self._exists(name, "true"):  # an interrupted build leaves an invalid index
                self.drop(name)
            self._run_ddl(f"CREATE INDEX{self._concurrently} {self._quote(name)} ON {self.table} {definition}")

    def replace(self, name: str, columns: str, where: str | None = None) -> None:
        """
        Make an index partial, or full again. The old one serves until the new one is complete.
        """
        new = f"{name}_new"
        if not self._exists(name, f"indisvalid AND indpred IS {'NOT ' if where else ''}NULL"):
            self.create(new, f"{columns} WHERE {where}" if where else columns)
            self.drop(name)
            self._run_ddl(f"ALTER INDEX {self._qualified(new)} RENAME TO {self._quote(name)}")
        elif self._exists(new, "true"):  # left by an interrupted change in the other direction
            self.drop(new)

    def drop(self, name: str) -> None:
        self._run_ddl(f"DROP INDEX{self._concurrently} IF EXISTS {self._qualified(name)}")

    def _run_ddl(self, statement: str) -> None:
        self._op.execute(statement)

    def _exists(self, name: str, condition: str) -> bool:
        if self._op.get_context().as_sql:
            return False
        query = sa.text(f"SELECT {condition} FROM pg_index WHERE indexrelid = to_regclass(:name)")
        return bool(self._op.get_bind().scalar(query, {"name": self._qualified(name)}))

    def _qualified(self, name: str) -> str:
        return ".".join(self._quote(part) for part in (self._schema, name) if part)


class _RetryingIndexes(Indexes):
    """
    Changes indexes concurrently, and retries after lock timeouts, because behind a pooler SET cannot raise the timeout.
    """

    def __init__(self, op: Any, table: str, schema: str, watch: LockWatch | None) -> None:
        super().__init__(op, table, schema, " CONCURRENTLY")
        self._watch = watch

    def create(self, name: str, definition: str) -> None:
        self._repeat(partial(super().create, name, definition))

    def drop(self, name: str) -> None:
        self._repeat(partial(super().drop, name))

    def _run_ddl(self, statement: str) -> None:
        super()._run_ddl(statement if self._watch is None else self._watch.tag + statement)

    def _repeat(self, change: Callable[[], None]) -> None:
        until = time.monotonic() + _locking.PATIENCE
        while True:
            try:
                return change()
            except sa.exc.DBAPIError as error:
                may_wait = _locking.is_lock_error(error.orig) and time.monotonic() < until
                if not (may_wait or (self._watch is not None and self._watch.wants_restart())):
                    raise
            time.sleep(_locking.LOCK_RETRY_PAUSE)
