"""
How often jobs may start: `RateLimited`.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from weakref import WeakKeyDictionary

from .._jobs.backoff import MAX_DELAY, MAX_DURATION, seconds
from .._jobs.context import JobContext
from .._jobs.options import MIN_DURATION, Key, check_integer, check_key
from .._jobs.outcomes import Release
from .._runs.handler_run import HandlerRun, Store
from .._waiting.snapshots import SnapshotWatch
from ..errors import OptionError
from ._rates import Permit, Rate, take_permits
from .keys import MAX_COUNT, AnyKey, SharedState, jittered, key_of, released_in_trouble

__all__ = ["RateLimited"]

MAX_PERMIT_WAIT = timedelta(milliseconds=100)
PERMIT_SECONDS = 0.25  # seconds after which a permit that was not used is given up


class RateLimited(SharedState):
    """
    Starts at most `limit` jobs of a key in each period `per`, across all workers.

    Starts are spaced evenly, one every `per / limit`. After a pause up to `burst` jobs may start at once. So in any `t`
    seconds, by the database's clock, at most `burst + t * limit / per` jobs get a permit. No handler starts before its
    permit. A job whose permit arrives more than 0.25 s late is released.

    A job whose turn is less than 0.1 s away waits for it. Others are released until about their turn, one after
    another. The threads of a worker that ask at the same time get their permits together, in one transaction.

    Args:
        limit: the number of starts in a period, 1 to 1,000,000.
        per: the period, in seconds or as a timedelta, at most 30 days.
        key: a string, or a function of the context. Jobs that share a key should have the same rate. By default each
            job name has its own.
        burst: how many may start at once, 1 to 1,000,000.

    Example:
        `@queue.job(middleware=[RateLimited(100, per=60, key="mail-service", burst=10)])`
    """

    def __init__(
        self,
        limit: int,
        per: float | timedelta,
        key: str | Callable[[JobContext], str | int] | Key | None = None,
        *,
        burst: int = 1,
    ) -> None:
        for name, value in (("limit", limit), ("burst", burst)):
            check_integer(value, name, most=MAX_COUNT)
        length = seconds(per, "per", minimum=MIN_DURATION, maximum=MAX_DELAY)
        # Rounded up, so that the limit is never exceeded.
        interval = timedelta(microseconds=math.ceil(length * 1_000_000 / limit))
        if burst * interval.total_seconds() > MAX_DURATION:
            raise OptionError("burst must be smaller: at this rate it would take more than 100 years to reach it")
        self._rate = Rate(interval, burst, MAX_PERMIT_WAIT)
        self._key: AnyKey | None = None if key is None else check_key(key, "key")
        self._turns: WeakKeyDictionary[Store, threading.Lock] = WeakKeyDictionary()
        """One for each database, so that a shard that does not answer holds up no other."""
        self._waiting: list[_Ticket] = []
        """The threads that want a permit."""

    @contextmanager
    def guard(self, context: JobContext, job: HandlerRun, store: Store) -> Iterator[float]:
        """
        Yields the seconds until the job may start.

        Raises:
            Release: its turn is not soon.
        """
        key = key_of("rate", self._key, context)
        with released_in_trouble("its rate limit could not be checked", context):
            permit, answered = self._ask(store, job.host.watch, key)
        if not permit.granted:
            job.held.note(wait_reason="rate limit")
            raise Release(max(permit.wait, 0.0) + jittered(MAX_PERMIT_WAIT.total_seconds() / 8, 1))
        left = answered + permit.wait - time.monotonic()
        if left < -PERMIT_SECONDS:
            raise Release(jittered(MAX_PERMIT_WAIT.total_seconds()))
        yield max(left, 0.0)

    def _ask(self, store: Store, watch: SnapshotWatch | None, key: str) -> tuple[Permit, float]:
        """
        Return a permit, and when the answer came by the monotonic clock.

        One thread at a time asks, for all that wait for the same key.
        """
        ticket = _Ticket(store, key)
        self._waiting.append(ticket)
        with self._turns.setdefault(store, threading.Lock()):
            if ticket in self._waiting:  # no other thread has asked for this one
                group = [waiter for waiter in list(self._waiting) if (waiter.store, waiter.key) == (store, key)]
                for waiter in group:
                    self._waiting.remove(waiter)
                permits = store.write(
                    lambda connection, tables: take_permits(
                        connection, tables, key, len(group), self._rate, watch=watch
                    )
                )
                for waiter, permit in zip(group, permits, strict=True):
                    waiter.permit = permit
                    waiter.answered = time.monotonic()
        if ticket.permit is None:  # the thread that asked for this one has failed, and logged it
            raise Release(jittered(MAX_PERMIT_WAIT.total_seconds()))
        return ticket.permit, ticket.answered


@dataclass(slots=True, eq=False)
class _Ticket:
    """
    A thread that wants a permit.
    """

    store: Store
    key: str
    permit: Permit | None = None
    answered: float = 0.0
