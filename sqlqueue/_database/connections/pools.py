"""
The pools that the queue owns. They close what they no longer need, and share what they have when the server allows no more.

SQLAlchemy has no hook for either, so these classes override the methods that its own pools differ in.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Any, cast

from sqlalchemy import util
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.pool import AsyncAdaptedQueuePool, ConnectionPoolEntry, Pool, PoolProxiedConnection, QueuePool

from ..._jobs.faults import RESOURCE_BACKOFF
from ...errors import SqlQueueError
from ..sockets import SILENCE

__all__ = [
    "KEPT_AT",
    "PING_AFTER_IDLE",
    "RETURNED",
    "AsyncShrinkingPool",
    "SharingPool",
    "ShrinkingPool",
    "copies_of",
    "copy_pool",
    "outside_the_pool",
]

MAX_IDLE = SILENCE - 10
"""Seconds after which an unused connection is closed. MySQL would close it after `SILENCE`."""
FULL_SERVER_WAIT = 2.0
"""Seconds that callers wait for an open connection after the server has rejected a new one."""
YIELD_SECONDS = RESOURCE_BACKOFF(4)
"""How long a pool stays at one connection after it has freed the others. It outlasts the first delays of the job that needs one."""
MAX_SHARE_WAIT = 0.1
MAX_WAITS_PER_SECOND = 5
PING_AFTER_IDLE = 0.05  # seconds in which no server is restarted
RETURNED, KEPT_AT = "sqlqueue_returned", "sqlqueue_kept_at"
"""Keys in the `info` of a connection: when it was last used, and that time if its checkin comes later."""

_is_outside = contextvars.ContextVar("sqlqueue_outside_the_pool", default=False)


class ShrinkingPool(QueuePool):
    """
    Hands out the connection that was used last, so that the others grow old. Closed ones stay at the bottom of the stack.
    """

    _sqla_logger_namespace = "sqlalchemy.pool.impl.QueuePool"  # or it would log each checkout as the queue's
    _pool: Any
    on_get: Callable[[ConnectionPoolEntry], object] | None = None
    """Called with each entry that is taken, before its connection is pinged or opened."""

    def __init__(self, *args: Any, **options: Any) -> None:
        options["use_lifo"] = True
        super().__init__(*args, **options)
        self._used_at: dict[ConnectionPoolEntry, float] = {}
        self._full_until = -math.inf
        self._line = threading.RLock()

    def recreate(self) -> QueuePool:
        copy: Any = super().recreate()
        copy.on_get = self.on_get
        return cast(QueuePool, copy)

    def connect(self) -> PoolProxiedConnection:
        if _is_outside.get():
            return QueuePool.connect(self.recreate())
        until = time.monotonic() + FULL_SERVER_WAIT
        while True:
            try:
                return (time.monotonic() < self._full_until and self._wait_for_open(until)) or super().connect()
            except (SQLAlchemyError, SqlQueueError):
                raise
            except Exception:  # libpq has no code for "too many connections". If the server is down, no open one is left soon.
                if time.monotonic() >= until or not _open(self._used_at):
                    raise
                self._full_until = max(self._full_until, time.monotonic() + FULL_SERVER_WAIT)

    def shrink(self) -> None:
        """
        Close the connections that were unused for `MAX_IDLE`. Each checkout does it, and so does a worker's heartbeat.
        """
        with self._pool.mutex:
            for record in list(self._pool.queue):
                if record.dbapi_connection is not None and time.monotonic() - self._used_at[record] >= MAX_IDLE:
                    record.close()

    def free_connections(self) -> None:
        """
        Work with one connection for a while, so that another pool can open one.
        """
        self._full_until = time.monotonic() + YIELD_SECONDS
        with self._pool.mutex:
            for record in list(self._pool.queue):
                if len(_open(self._used_at)) > 1:
                    record.close()

    def _wait_for_open(self, until: float) -> PoolProxiedConnection | None:
        # Without the line, a busy thread would take its connection back before a waiting one has woken up.
        with self._line:
            with self._pool.not_empty:
                # Half-way the caller tries to connect: the server may have room again, and a renewal cannot wait long.
                seconds = min(min(until, self._full_until) - time.monotonic(), FULL_SERVER_WAIT / 2)
                self._pool.not_empty.wait_for(lambda: _open(self._pool.queue) or not _open(self._used_at), seconds)
            return super().connect() if _open(self._pool.queue) else None

    def _do_get(self) -> ConnectionPoolEntry:
        self.shrink()
        record = super()._do_get()
        self._used_at[record] = time.monotonic()
        if self.on_get is not None:
            self.on_get(record)
        return record

    def _do_return_conn(self, record: ConnectionPoolEntry) -> None:
        self._used_at[record] = record.info[RETURNED] = record.info.pop(KEPT_AT, None) or time.monotonic()
        with self._pool.mutex:
            super()._do_return_conn(record)
            if record.dbapi_connection is None:
                self._used_at.pop(record, None)
                if record in self._pool.queue:
                    self._pool.queue.rotate()


def _open(records: Iterable[ConnectionPoolEntry]) -> list[ConnectionPoolEntry]:
    return [record for record in list(records) if record.dbapi_connection is not None]


class SharingPool(ShrinkingPool):
    """
    For short transactions. When two overlap only now and then, as in an idle worker, the second waits instead of taking another connection.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._returned = threading.Condition()
        self._busy_until = 0.0
        self._contention_times = deque([-math.inf], maxlen=MAX_WAITS_PER_SECOND + 1)

    def _do_get(self) -> ConnectionPoolEntry:
        with self._returned:
            if (now := time.monotonic()) < self._busy_until:
                self._contention_times.append(now)
                if now - self._contention_times[0] > 1:
                    self._returned.wait_for(lambda: not self._busy_until, self._busy_until - now)
            self._busy_until = time.monotonic() + MAX_SHARE_WAIT
        return super()._do_get()

    def _do_return_conn(self, record: ConnectionPoolEntry) -> None:
        super()._do_return_conn(record)
        with self._returned:
            self._busy_until = 0.0
            self._returned.notify()


class AsyncShrinkingPool(AsyncAdaptedQueuePool):
    """
    Only the event loop of a connection can close it, so a timer of that loop does.
    """

    _sqla_logger_namespace = "sqlalchemy.pool.impl.AsyncAdaptedQueuePool"

    def __init__(self, *args: Any, **options: Any) -> None:
        options["use_lifo"] = True
        super().__init__(*args, **options)
        self._used_at: dict[ConnectionPoolEntry, float] = {}
        self._shrinking: asyncio.TimerHandle | asyncio.Task[None] | None = None

    def _do_return_conn(self, record: ConnectionPoolEntry) -> None:
        super()._do_return_conn(record)
        if record.dbapi_connection is not None:
            self._used_at[record] = time.monotonic()
        with contextlib.suppress(RuntimeError):  # the garbage collector has returned it, outside the loop
            self._shrinking = self._shrinking or self._set_timer()

    def _set_timer(self) -> asyncio.TimerHandle:
        def start() -> None:
            self._shrinking = asyncio.create_task(util.greenlet_spawn(self._shrink)) if self.checkedin() else None

        return asyncio.get_running_loop().call_later(MAX_IDLE / 2, start, context=contextvars.Context())  # it must not keep a job alive

    def _shrink(self) -> None:
        now = time.monotonic()
        idle = [self._pool.get(False) for _ in range(self.checkedin())]
        self._used_at = {record: at for record in reversed(idle) if now - (at := self._used_at.get(record, -math.inf)) < MAX_IDLE}
        for record in self._used_at:
            self._pool.put(record, False)
        unused = [record for record in idle if record not in self._used_at]
        for _ in unused:  # before the first await, or a caller could wait for one of these
            self._dec_overflow()
        for record in unused:
            record.close()
        self._shrinking = self._set_timer()


def copy_pool(pool: Pool, kind: type[QueuePool]) -> Pool:
    """
    A pool of that kind with the settings and listeners of the application's. One that keeps no connections is copied as it is.
    """
    copy = pool.recreate()
    if isinstance(copy, QueuePool) and not isinstance(copy, kind):
        kinds: tuple[Any, ...] = kind, type(copy)
        copy.__class__ = _combined(*kinds)  # no other public method passes on all settings
        return copy.recreate()
    return copy


def copies_of(pool: Pool) -> dict[Any, Pool]:
    """
    The copies of an async pool that event loops of a worker use, by their owners.
    """
    # Stored on the pool: a copy refers back to its engine, so a weak dictionary would never free either.
    copies: dict[Any, Pool] = vars(pool).setdefault("sqlqueue_copies", {})
    return copies


@cache
def _combined(*kinds: Any) -> type[QueuePool]:
    return type(kinds[0].__name__, kinds, {})


@contextlib.contextmanager
def outside_the_pool() -> Iterator[None]:
    """
    Open a new connection, for a caller that detaches it. If it took the pool's last one, the server might not allow another.
    """
    token = _is_outside.set(True)
    try:
        yield
    finally:
        _is_outside.reset(token)
