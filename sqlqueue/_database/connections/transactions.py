"""
The queue's own connections, and short transactions on them.
"""

import math
import random
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Protocol

import sqlalchemy as sa
from sqlalchemy.engine import URL, Engine
from sqlalchemy.exc import DBAPIError

from sqlqueue._database import READS, SLOW_CONNECT, ErrorKind, consumer_engine, follow_failovers, is_failover, kind_of
from sqlqueue._database.advice import advise_migration
from sqlqueue._database.dialects.urls import database_of, has_server, url_of
from sqlqueue._database.errors import is_prepared_statement_error
from sqlqueue._database.patches.connection_reuse import KeepingPool
from sqlqueue._database.patches.pools import ShrinkingPool

from .forks import OwnEngine
from .instrumentation import INSTRUMENTATION, uninstrumented
from .quota import within_quota
from .silent_network import SESSION, PendingIO, SilenceWatch
from .watching import watch_own

__all__ = ["TRIES", "Run", "Transactions"]


TRIES = 5
RETRY_PAUSE = 0.02


class Transactions:
    """
    Runs functions in short transactions on the queue's own engine, and retries them after a deadlock or the like.
    """

    def __init__(self, source: URL | Engine) -> None:
        self._own: OwnEngine = OwnEngine(lambda: watch_own(consumer_engine(source), self.silence))
        self.shrink = self._own.shrink
        self.silence: SilenceWatch = SilenceWatch(self._own.get)
        self._has_server = has_server(url_of(source))
        if isinstance(source, Engine):
            follow_failovers(source)

    @property
    def engine(self) -> Engine:
        """
        The queue's own engine in this process.
        """
        return self._own.get()

    def close(self) -> None:
        self.silence.close()
        self._own.close()

    def deadline(
        self, connection: sa.Connection | None = None, *, is_push: bool = False
    ) -> AbstractContextManager[None]:
        """
        Break the given connection, or the one that the block checks out, if it hangs without a response.

        All of a worker's own statements are inside such a block, so it also keeps them out of traces.
        """
        block: AbstractContextManager[None]
        if self._has_server:
            block = PendingIO(self.silence, None if connection is None else connection.connection)
        else:
            block = nullcontext()
        if is_push or INSTRUMENTATION not in sys.modules:
            return block
        self._own.get()  # the engine has to be made outside, so that pushes on it are traced
        return uninstrumented(block)

    def free_connections(self) -> None:
        pool = self.engine.pool
        if isinstance(pool, ShrinkingPool):
            pool.free_connections()

    def read[T](self, operation: Callable[[sa.Connection], T], *, autocommit: bool = False) -> T:
        """
        Run a function in a transaction that only reads.

        Args:
            autocommit: it needs neither settings nor a snapshot of its own, so BEGIN and COMMIT may be left out.
        """
        return self.write(operation, reads=True, autocommit=autocommit)

    def write[T](
        self,
        operation: Callable[[sa.Connection], T],
        *,
        reads: bool = False,
        maybe_applied: Callable[[], None] | None = None,
        tries: int = TRIES,
        autocommit: bool = False,
        is_push: bool = False,
    ) -> T:
        """
        Run a function in a transaction, and retry it after a deadlock, a lock timeout or a serialization failure.

        `kind_of` calls these errors conflicts. A retry also follows if the connection is lost before the COMMIT.

        Args:
            reads: the function changes nothing, so it needs no write lock and can always be repeated.
            maybe_applied: called when the connection is lost during the COMMIT, which may have been applied. The
                function runs again then. Without it the error is raised.
            autocommit: the function changes rows with at most one statement, which may commit by itself.
            is_push: the function is the application's push, which is traced in any thread.
        """
        for left in reversed(range(tries)):
            committing = False
            connection = None
            began = math.inf
            try:
                with within_quota.get()() if self._has_server else nullcontext(), self.deadline(is_push=is_push):
                    began = time.monotonic()
                    with self._in_autocommit(reads) if autocommit else self._own.get().connect() as connection:
                        if reads:
                            connection.execution_options(**{READS: True})
                        with connection.begin():  # a conflict may first show at the COMMIT
                            committing = autocommit
                            result = operation(connection)
                            committing = True
                return result
            except DBAPIError as error:
                kind = kind_of(error)
                # A duplicate is retried because two transactions may pick the same free id.
                again = kind in (ErrorKind.CONFLICT, ErrorKind.DUPLICATE)
                # A member that leaves its replication group refuses a COMMIT that the group may still apply.
                if kind is ErrorKind.LOST or is_failover(error):
                    again = reads or not committing or maybe_applied is not None
                    if committing and maybe_applied is not None:
                        maybe_applied()
                if kind is ErrorKind.UNAVAILABLE and left < tries - 1:
                    again = False  # a new connection has not helped
                if kind is ErrorKind.LOST and connection is None and time.monotonic() - began > SLOW_CONNECT:
                    again = False  # the connect has timed out: report it now, not after several timeouts
                if not again or not left:
                    advise_migration(error)
                    raise
                time.sleep(RETRY_PAUSE * (tries - left) * (0.5 + random.random()))
        raise AssertionError("unreachable")

    @contextmanager
    def _in_autocommit(self, reads: bool) -> Iterator[sa.Connection]:
        """
        Yield a connection in autocommit mode.

        Each job may need one, and a checkout costs as much as a statement. So it stays checked out if the pool allows.
        """
        engine = self._own.get()
        pool = engine.pool
        if not isinstance(pool, KeepingPool) or pool.is_observed():
            with engine.connect() as connection:
                # A proxy may send a read outside a transaction to a replica.
                may_be_proxied = SESSION in connection.info and connection.info[SESSION] is None
                if not (reads and may_be_proxied):
                    database_of(engine.dialect).use_autocommit(connection)
                try:
                    yield connection
                except DBAPIError as error:
                    _forget_prepared_statements(connection, error)
                    raise
            return
        generation = pool.generation
        kept = pool.take_kept(generation, can_repeat=reads)
        connection = kept or engine.connect()
        try:
            with self.deadline(connection):
                if kept is None:
                    database_of(engine.dialect).use_autocommit(connection)
                yield connection
        except BaseException as error:
            _forget_prepared_statements(connection, error)
            connection.close()
            raise
        pool.keep(connection, generation)


def _forget_prepared_statements(connection: sa.Connection, error: BaseException) -> None:
    """
    Discard a connection whose prepared statements are gone.

    The driver would forget them at a ROLLBACK, but in autocommit mode there is none.
    """
    if is_prepared_statement_error(error):
        connection.invalidate()


class Run(Protocol):
    """
    Runs a function in a transaction.
    """

    def __call__[T](self, operation: Callable[[sa.Connection], T], /, *, autocommit: bool = False) -> T: ...
