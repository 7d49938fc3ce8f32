"""
Keeps the queue's own connections out of forked processes.

SQLite counts the locks of a process by file. A child that inherits an open file believes that it holds its parent's
locks: it takes none itself, and loses what it commits. So idle connections are closed before a fork, and a child that
inherits an open one raises an error.
"""

import os
import threading
import time
import weakref
from collections.abc import Callable
from typing import Any, ClassVar

from sqlalchemy.engine import Engine
from sqlalchemy.pool import Pool, PoolProxiedConnection, QueuePool

from sqlqueue._database.dialects.urls import has_server
from sqlqueue._database.patches.pools import CountingPool, ShrinkingPool
from sqlqueue.errors import UnusableDatabase

__all__ = ["FilePool", "OwnEngine"]

FORK_WAIT = 0.5  # seconds that a fork waits for transactions of other threads, and they for a fork
FORK_POLL_SECONDS = 0.0005

_forking: set[int] = set()
"""
Threads that are about to fork.

A fork registers here and then reads `FilePool.callers`, and a checkout does the reverse, so one of them sees the other.
A lock could deadlock with other fork hooks, or stay locked after a job's timeout.
"""
_all: weakref.WeakSet[OwnEngine] = weakref.WeakSet()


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
        _all.add(self)

    @property
    def file_pool(self) -> Pool | None:
        return self._engine.pool if self._engine is not None and not has_server(self._engine.url) else None

    def get(self) -> Engine:
        """
        Return this process's engine.

        Raises:
            UnusableDatabase: this process was forked in the middle of a transaction on SQLite.
        """
        if OwnEngine._left_open:
            raise UnusableDatabase(
                "this process was forked in the middle of a transaction of the queue's, so SQLite's locks are unsafe: "
                'fork between transactions, or start processes with the method "spawn"'
            )
        if self._engine is None:
            with self._guard:
                self._engine = self._engine or self._make()
        return self._engine

    def close(self) -> None:
        """
        Close the connections. The engine reconnects on demand.
        """
        if self._engine is not None:
            self._engine.dispose()

    def shrink(self) -> None:
        pool = None if self._engine is None else self._engine.pool
        if isinstance(pool, ShrinkingPool):
            pool.shrink()

    def start_over_in_child(self) -> None:
        # Checked here, because the parent's hook may have timed out or been interrupted.
        pool = self.file_pool
        if isinstance(pool, QueuePool) and (pool.checkedout() > 0 or pool.checkedin()):
            OwnEngine._left_open = True
        self._guard = threading.Lock()  # another thread of the parent may have held it
        engine = self._engine
        self._engine = None
        if engine is not None:
            engine.dispose(close=False)


class FilePool(CountingPool):
    """
    The pool for SQLite. It delays checkouts while another thread forks.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.callers: set[int] = set()
        """Threads whose connection the pool may not count yet."""

    def connect(self) -> PoolProxiedConnection:
        thread = threading.get_ident()
        until = time.monotonic() + FORK_WAIT  # another fork hook may be waiting for this thread
        try:
            self.callers.add(thread)
            while _forking and time.monotonic() < until:
                self.callers.discard(thread)
                time.sleep(FORK_POLL_SECONDS)
                self.callers.add(thread)
            return super().connect()
        finally:
            self.callers.discard(thread)


def _is_in_use(pool: Pool | None) -> bool:
    if isinstance(pool, FilePool) and pool.callers:
        return True
    return isinstance(pool, QueuePool) and pool.checkedout() > 0


def _before_fork() -> None:
    thread = threading.get_ident()
    _forking.add(thread)
    until = time.monotonic() + FORK_WAIT
    while any(_is_in_use(own.file_pool) for own in list(_all)) and time.monotonic() < until:
        _forking.discard(thread)  # an open transaction may need a second connection to finish
        time.sleep(FORK_POLL_SECONDS)
        _forking.add(thread)
    for own in list(_all):
        pool = own.file_pool
        if pool is not None and (isinstance(pool, FilePool) or not _is_in_use(pool)):
            pool.dispose()  # the engine keeps this pool, because other threads may be waiting to use it


def _after_fork_in_parent() -> None:
    _forking.discard(threading.get_ident())


def _after_fork_in_child() -> None:
    _forking.clear()
    for own in list(_all):
        own.start_over_in_child()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent, after_in_child=_after_fork_in_child)
