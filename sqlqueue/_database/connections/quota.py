"""
Limits how many connections the threads of one worker use at once.

A pool opens a connection whenever all are in use, which is most often the case when the server is slow. That is the
worst moment for each of many workers to open more.
"""

from __future__ import annotations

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
MIN_PATIENCE = 0.5  # seconds after which a transaction may count as stuck
STUCK_FACTOR = 10  # it also has to take so many times as long as the last one, or the server is just slow

within_quota: ContextVar[Callable[[], AbstractContextManager[None]]] = ContextVar("sqlqueue_quota", default=nullcontext)
"""Makes the context manager in which this thread runs a transaction on the queue's own connections."""


class Urgency(IntEnum):
    MAY_WAIT_FOR_LOCKS = 0
    """Claims, settlements, schedules and maintenance. Together they leave one connection to the others."""
    SHORT = 1
    """Controls and heartbeats."""
    RENEWAL = 2
    """As `SHORT`, and it never waits to save a connection."""


class ConnectionQuota:
    """
    Lets threads wait for each other's transactions. The most urgent one goes first, then the one that came first.

    Args:
        is_quiet: whether the worker holds so few jobs that its threads lose nothing by taking turns.
        has_listener: whether to count one more connection, which the worker opens outside the pool.
    """

    def __init__(self, is_quiet: Callable[[], bool], has_listener: Callable[[], bool]) -> None:
        self._is_quiet = is_quiet
        self._has_listener = has_listener
        self._changed = threading.Condition()
        self._holders: dict[int, tuple[Urgency, float]] = {}
        """The threads in a transaction, each with the time at which it began."""
        self._waiting: dict[int, Urgency] = {}
        self._last_took = 0.0

    @contextmanager
    def taking(self, urgency: Urgency) -> Iterator[None]:
        thread = threading.get_ident()
        if thread in self._holders:  # it would wait for itself
            yield
            return
        with self._changed:
            self._wait(thread, urgency)
            began = time.monotonic()
            self._holders[thread] = urgency, began
        try:
            yield
        finally:
            with self._changed:
                del self._holders[thread]
                self._last_took = time.monotonic() - began
                self._changed.notify_all()

    def _wait(self, thread: int, urgency: Urgency) -> None:
        self._waiting[thread] = urgency
        try:
            while True:
                is_next = max(self._waiting, key=self._waiting.__getitem__) == thread
                pause = self._pause(urgency) if is_next else math.inf
                if pause <= 0:
                    return
                self._changed.wait(min(pause, MIN_PATIENCE))  # nothing reports that the worker has become busy
        finally:
            del self._waiting[thread]
            self._changed.notify_all()

    def _pause(self, urgency: Urgency) -> float:
        """
        Seconds until a thread may take a connection, unless a transaction ends before.
        """
        if not self._holders:
            return 0.0
        outside = int(self._has_listener())
        in_use = len(self._holders) + outside
        may_be_blocked = outside + sum(held is Urgency.MAY_WAIT_FOR_LOCKS for held, _ in self._holders.values())
        takes_the_reserve = urgency is Urgency.MAY_WAIT_FOR_LOCKS and may_be_blocked >= BUSY_CONNECTIONS - 1
        if in_use >= BUSY_CONNECTIONS or takes_the_reserve:
            return math.inf
        if in_use < QUIET_CONNECTIONS or urgency is Urgency.RENEWAL or not self._is_quiet():
            return 0.0
        newest = max(began for _, began in self._holders.values())
        return newest + max(MIN_PATIENCE, STUCK_FACTOR * self._last_took) - time.monotonic()
