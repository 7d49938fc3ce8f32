"""
Limits how many connections the threads of one worker use at once.

A pool opens a connection whenever all are in use, which is most often the case when the server is slow. That is the
worst moment for each of many workers to open more.
"""

import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from enum import IntEnum

__all__ = ["ConnectionQuota", "Urgency", "within_quota"]

QUIET_CONNECTIONS = 2
BUSY_CONNECTIONS = 4
STUCK_AFTER = 0.5  # seconds for which a transaction may keep the other threads of a quiet worker waiting

within_quota: ContextVar[Callable[[], AbstractContextManager[None]]] = ContextVar("sqlqueue_quota", default=nullcontext)
"""Makes the context manager in which this thread runs a transaction on the queue's own connections."""


class Urgency(IntEnum):
    CHORES = 0
    """Schedules and maintenance."""
    JOBS = 1
    """Claims and settlements."""
    CONTROLS = 2
    HEARTBEAT = 3
    RENEWAL = 4
    """It never waits to save a connection."""


class ConnectionQuota:
    """
    Caps a worker's connections by making threads wait before a transaction. They go by urgency, then by arrival.

    Args:
        is_quiet: whether the worker holds so few jobs that its threads lose nothing by sharing one connection.
        has_listener: whether to count one more connection, which the worker opens outside the pool.
    """

    def __init__(self, is_quiet: Callable[[], bool], has_listener: Callable[[], bool]) -> None:
        self._is_quiet = is_quiet
        self._has_listener = has_listener
        self._changed = threading.Condition()
        self._holders: dict[int, tuple[Urgency, float]] = {}
        """The threads in a transaction, each with the time at which it began."""
        self._waiting: dict[int, Urgency] = {}

    @contextmanager
    def taking(self, urgency: Urgency) -> Iterator[None]:
        thread = threading.get_ident()
        if thread in self._holders:  # it would wait for itself
            yield
            return
        with self._changed:
            self._wait(thread, urgency)
            self._holders[thread] = urgency, time.monotonic()
        try:
            yield
        finally:
            with self._changed:
                del self._holders[thread]
                self._changed.notify_all()

    def _wait(self, thread: int, urgency: Urgency) -> None:
        self._waiting[thread] = urgency
        try:
            while True:
                pause = self._pause(urgency) if self._next_thread() == thread else math.inf
                if pause <= 0:
                    return
                self._changed.wait(min(pause, STUCK_AFTER))  # nothing reports that the worker has become busy
        finally:
            del self._waiting[thread]
            self._changed.notify_all()

    def _next_thread(self) -> int | None:
        # Chores queue up with claims and settlements, or a busy worker would never get to them.
        ranks = {thread: max(urgency, Urgency.JOBS) for thread, urgency in self._waiting.items()}
        allowed = [thread for thread, urgency in self._waiting.items() if self._has_room(urgency)]
        return max(allowed, key=ranks.__getitem__, default=None)

    def _in_use(self) -> int:
        return len(self._holders) + int(self._has_listener())

    def _has_room(self, urgency: Urgency) -> bool:
        """
        Whether `BUSY_CONNECTIONS` allows one more transaction. Maintenance and controls may block, so they never use up
        all connections by themselves.
        """
        free = BUSY_CONNECTIONS - self._in_use()
        if free != 1:
            return free > 1
        if urgency is Urgency.CONTROLS:  # their statement also reads tables that plain jobs do not need
            return any(held is Urgency.JOBS for held, _ in self._holders.values())
        return urgency is not Urgency.CHORES

    def _pause(self, urgency: Urgency) -> float:
        """
        Seconds for which a thread waits for a connection that is in use, rather than open another.
        """
        if self._in_use() < QUIET_CONNECTIONS or urgency is Urgency.RENEWAL or not self._is_quiet():
            return 0.0
        oldest = min(began for _, began in self._holders.values())
        return oldest + STUCK_AFTER - time.monotonic()
