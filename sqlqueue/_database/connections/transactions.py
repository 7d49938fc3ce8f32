"""
The queue's own connections, and short transactions on them.
"""

from __future__ import annotations

import os
import random
import threading
import time
import weakref
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import ClassVar, Protocol, TypeVar

import sqlalchemy as sa
from sqlalchemy.engine import URL, Engine
from sqlalchemy.exc import DBAPIError
from sqlalchemy.pool import QueuePool

from ...errors import UnusableDatabase
from .. import READS, SLOW_CONNECT, ErrorKind, consumer_engine, database_of, follow_failovers, is_failover, kind_of
from .pools import ShrinkingPool
from .silence import SilenceWatch, Wait
from .watching import watch_own

__all__ = ["TRIES", "OwnEngine", "Run", "Transactions"]

T = TypeVar("T")

TRIES = 5
PAUSE = 0.02
FORK_WAIT = 0.5  # seconds that a fork waits for transactions of other threads


class OwnEngine:
    """
    An engine of the queue's own: one for each process, made when it is first needed.
    """

    _left_open: ClassVar[bool] = False
    """This process was forked while a transaction on SQLite was open."""

    def __init__(self, make: Callable[[], Engine]) -> None:
        self._make = make
        self._guard = threading.Lock()
        self._engine: Engine | None = None
        self._is_busy = False
        """Transactions were open at the last fork."""
        _all.add(self)

    def get(self) -> Engine:
        """
        Return this process's engine.

        Raises:
            UnusableDatabase: this process was forked in the middle of a transaction on SQLite.
        """
        if OwnEngine._left_open:
            raise UnusableDatabase(
                "this process was forked in the middle of a transaction of the queue's, and SQLite takes its locks for ours: "
                'fork when there is none, or start processes with the method "spawn"'
            )
        if self._engine is None:
            with self._guard:
                self._engine = self._engine or self._make()
        return self._engine

    def close(self) -> None:
        """
        Close the connections. The next one that is needed is opened anew.
        """
        if self._engine is not None:
            self._engine.dispose()

    def shrink(self) -> None:
        if self._engine is not None and isinstance(pool := self._engine.pool, ShrinkingPool):
            pool.shrink()

    # --- around a fork
    #
    # SQLite counts the locks of a process by file. A child that inherits an open file believes that it holds its parent's locks: it takes
    # none itself, and loses what it commits. So idle connections are closed before a fork, and a child that finds others does not go on.

    def close_before_fork(self) -> None:
        engine = self._engine
        if engine is None or database_of(engine.dialect).locks_rows:
            return
        until = time.monotonic() + FORK_WAIT
        while _connections_in_use(engine) and time.monotonic() < until:
            time.sleep(0.0005)
        self._is_busy = _connections_in_use(engine) > 0
        if not self._is_busy:  # else the pool has to know of its connections at the next fork, too
            engine.dispose()

    def start_over_in_child(self) -> None:
        self._guard = threading.Lock()  # a thread that is not here may have held it
        engine, self._engine = self._engine, None
        if engine is None:
            return
        if not database_of(engine.dialect).locks_rows:
            OwnEngine._left_open |= self._is_busy or _connections_in_use(engine) > 0
        engine.dispose(close=False)


def _connections_in_use(engine: Engine) -> int:
    return engine.pool.checkedout() if isinstance(engine.pool, QueuePool) else 0


_all: weakref.WeakSet[OwnEngine] = weakref.WeakSet()


def _before_fork() -> None:
    for own in list(_all):
        own.close_before_fork()


def _after_fork_in_child() -> None:
    for own in list(_all):
        own.start_over_in_child()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(before=_before_fork, after_in_child=_after_fork_in_child)


class Transactions:
    """
    Runs functions in short transactions, and again after a conflict.
    """

    def __init__(self, source: URL | Engine) -> None:
        self._own: OwnEngine = OwnEngine(lambda: watch_own(consumer_engine(source), self.silence))
        self.shrink = self._own.shrink
        self.silence: SilenceWatch = SilenceWatch(self._own.get)
        self._has_server = (source if isinstance(source, URL) else source.url).get_backend_name() != "sqlite"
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

    def deadline(self, connection: sa.Connection | None = None) -> AbstractContextManager[None]:
        """
        Give the waits on one of the queue's own connections a deadline: on this one, or on the one that the block takes.
        """
        return Wait(self.silence, None if connection is None else connection.connection) if self._has_server else nullcontext()

    def make_room(self) -> None:
        if isinstance(pool := self.engine.pool, ShrinkingPool):
            pool.make_room()

    def read(self, operation: Callable[[sa.Connection], T]) -> T:
        """
        Run a function in a transaction that only reads.
        """
        return self.write(operation, reads=True)

    def write(
        self,
        operation: Callable[[sa.Connection], T],
        *,
        reads: bool = False,
        maybe_applied: Callable[[], None] | None = None,
        tries: int = TRIES,
    ) -> T:
        """
        Run a function in a transaction. After a conflict, or if the connection is lost before the COMMIT, nothing has happened, and the
        function runs again.

        Args:
            maybe_applied: called when the connection is lost during the COMMIT, which may have been applied. The function runs again then.
                Without it the error is raised.
        """
        for left in reversed(range(tries)):
            committing, connection, began = False, None, time.monotonic()
            try:
                with self.deadline(), self._own.get().connect() as connection:
                    if reads:
                        connection.execution_options(**{READS: True})
                    with connection.begin():  # a conflict may first show at the COMMIT
                        result = operation(connection)
                        committing = True
                return result
            except DBAPIError as error:
                kind = kind_of(error)
                again = kind in (ErrorKind.CONFLICT, ErrorKind.DUPLICATE)  # two that look for a free id at once may find the same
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
                    raise
                time.sleep(PAUSE * (tries - left) * (0.5 + random.random()))
        raise AssertionError("unreachable")


class Run(Protocol):
    """
    Runs a function in a transaction.
    """

    def __call__(self, operation: Callable[[sa.Connection], T], /) -> T: ...
