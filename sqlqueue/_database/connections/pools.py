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
from collections.abc import Callable, Iterator
from functools import cache
from typing import Any, cast

from sqlalchemy import util
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.pool import AsyncAdaptedQueuePool, ConnectionPoolEntry, Pool, PoolProxiedConnection, QueuePool

from ...errors import SqlQueueError

__all__ = ["AsyncShrinkingPool", "SharingPool", "ShrinkingPool", "copies_of", "copy_pool", "outside_the_pool"]

MAX_IDLE = 20.0  # seconds after which an unused connection is closed
FULL_PAUSE, FULL_WAIT, FULL_POLL = 1.0, 2.0, 0.002  # after a refusal: between two connects, until the caller gets the error, between polls
ROOM_SECONDS = 10.0
MAX_SHARE_WAIT, MAX_WAITS_PER_SECOND = 0.1, 5

_is_outside = contextvars.ContextVar("sqlqueue_outside_the_pool", default=False)


class ShrinkingPool(QueuePool):
    """
    Hands out the connection that was used last, so that the others grow old. Closed ones stay at the bottom of the stack.
    """

    _sqla_logger_namespace = "sqlalchemy.pool.impl.QueuePool"  # or it would log each checkout as the queue's
    on_get: Callable[[ConnectionPoolEntry], object] | None = None
    """Called with each entry that is taken, before its connection is pinged or opened."""

    def __init__(self, *args: Any, **options: Any) -> None:
        options["use_lifo"] = True
        super().__init__(*args, **options)
        self._used_at: dict[ConnectionPoolEntry, float] = {}
        self._shrunk_at = time.monotonic()
        self._full_until = -math.inf
        self._line = threading.RLock()

    def recreate(self) -> QueuePool:
        copy: Any = super().recreate()
        copy.on_get = self.on_get
        return cast(QueuePool, copy)

    def connect(self) -> PoolProxiedConnection:
        if _is_outside.get():
            return QueuePool.connect(self.recreate())
        until = time.monotonic() + FULL_WAIT
        while True:
            try:
                return self._wait_for_open() or super().connect()
            except (SQLAlchemyError, SqlQueueError):
                raise
            except Exception:  # libpq has no code for "too many connections". If the server is down, no open one is left soon.
                if time.monotonic() > until or not self._open():
                    raise
                self._full_until = time.monotonic() + FULL_PAUSE

    def shrink(self) -> None:
        self._shrunk_at = now = time.monotonic()
        stack: Any = self._pool
        with stack.mutex:
            for record in list(stack.queue):
                if now - self._used_at.setdefault(record, now) >= MAX_IDLE:
                    record.close()

    def make_room(self) -> None:
        """
        Do with one connection for a while, so that another pool can open one.
        """
        self._full_until = time.monotonic() + ROOM_SECONDS
        stack: Any = self._pool
        with stack.mutex:
            for record in list(stack.queue):
                if len(self._open()) > 1:
                    record.close()

    def _open(self) -> list[ConnectionPoolEntry]:
        return [record for record in list(self._used_at) if record.dbapi_connection is not None]

    def _wait_for_open(self) -> PoolProxiedConnection | None:
        """
        After a refusal, callers line up for the open connections. Otherwise a busy thread would take its own back at once.
        """
        if (now := time.monotonic()) < self._full_until:
            with self._line:
                while time.monotonic() < min(self._full_until, now + FULL_PAUSE) and (records := self._open()):
                    if not all(record.in_use for record in records):
                        return super().connect()
                    time.sleep(FULL_POLL)
        return None

    def _do_get(self) -> ConnectionPoolEntry:
        record, now = super()._do_get(), time.monotonic()
        if now - self._used_at.get(record, now) >= MAX_IDLE:  # MySQL is about to close it
            record.close()
        self._used_at[record] = now
        if self.on_get is not None:
            self.on_get(record)
        return record

    def _do_return_conn(self, record: ConnectionPoolEntry) -> None:
        self._used_at[record] = now = time.monotonic()
        stack: Any = self._pool
        with stack.mutex:
            super()._do_return_conn(record)
            if record.dbapi_connection is None:
                self._used_at.pop(record, None)
                if record in stack.queue:
                    stack.queue.rotate()
        if now - self._shrunk_at > MAX_IDLE / 2:  # for processes without a worker
            self.shrink()


class SharingPool(ShrinkingPool):
    """
    For short transactions. When two meet only now and then, as in an idle worker, the second waits instead of taking another connection.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._returned = threading.Condition()
        self._busy_until = 0.0
        self._meetings = deque([-math.inf], maxlen=MAX_WAITS_PER_SECOND + 1)

    def _do_get(self) -> ConnectionPoolEntry:
        with self._returned:
            if (now := time.monotonic()) < self._busy_until:
                self._meetings.append(now)
                if now - self._meetings[0] > 1:
                    self._returned.wait_for(lambda: not self._busy_until, self._busy_until - now)
            self._busy_until = time.monotonic() + MAX_SHARE_WAIT
        try:
            return super()._do_get()
        except BaseException:
            self._end_turn()
            raise

    def _do_return_conn(self, record: ConnectionPoolEntry) -> None:
        super()._do_return_conn(record)
        self._end_turn()

    def _end_turn(self) -> None:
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
        now, idle = time.monotonic(), [self._pool.get(False) for _ in range(self.checkedin())]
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
