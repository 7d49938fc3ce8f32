"""
Passes a connection of the queue's own PostgreSQL engine from one job to the next, without a checkin and a checkout.

The pool, not a worker's slot, keeps the connection, so any caller can get it as if it had been checked in. Each job has
its own `Connection` and `_Handle`, closed when it ends. A worker's autocommit statements reuse a whole `Connection`.
"""

import time
from collections import deque
from contextlib import suppress
from functools import partial
from operator import attrgetter
from types import SimpleNamespace
from typing import Any

import sqlalchemy as sa

from sqlqueue._model.runs.context import current_run

from .pools import KEPT_AT, PING_AFTER_IDLE, SharingPool, ShrinkingPool

__all__ = ["KeepingPool", "KeepingSharingPool", "keep_between_jobs"]

IDLE = 0  # libpq's status outside a transaction
KEPT_FOR_READS = 2.0  # seconds. An idle worker reads once a second, and a checkout would add a third to its CPU time
CLOSED = SimpleNamespace(dbapi_connection=None, driver_connection=None, is_valid=False, close=lambda: None)


def keep_between_jobs(engine: sa.Engine) -> None:
    """
    Make an engine with a `KeepingPool` hand a finished job's connection to the next job, without a checkout.

    No event can skip a checkout. An override of the pool's `connect` would run inside `wrap_checkouts`, so each job
    would pay for watching a checkout that does not happen.
    """
    engine.raw_connection = partial(_connect, engine)  # type: ignore[method-assign]


def _connect(engine: sa.Engine) -> Any:
    pool: Any = engine.pool
    run = current_run()
    if run is None or pool.is_observed():
        return sa.Engine.raw_connection(engine)
    # A real checkout is needed to mark the session for another worker, or to reconnect after a disconnect or failover.
    terms = run.host.worker, pool.generation
    return _Handle(pool.take_kept(terms) or sa.Engine.raw_connection(engine), pool, terms)


class KeepingPool(ShrinkingPool):
    """
    Keeps a finished job's connection checked out for the next job, until another caller needs one or the pool shrinks.
    """

    own_checkout_listeners = 2  # one marks the session, one pings
    own_checkin_listeners = 0

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._kept: deque[tuple[sa.PoolProxiedConnection | sa.Connection, object, float]] = deque()
        self._callers: deque[None] = deque()
        """A counter. `connect` adds to it and then reads `_kept`; `keep` does the reverse, so one sees the other."""
        self._is_disposed = False

    @property
    def generation(self) -> float:
        """
        A value that changes with each disconnect or failover. No event reports those.
        """
        return self._invalidate_time

    def is_observed(self) -> bool:
        """
        Whether the application has checkout, checkin or reset listeners here. They must run around each job.
        """
        events = self.dispatch
        return (
            len(events.checkout) > self.own_checkout_listeners
            or len(events.checkin) > self.own_checkin_listeners
            or bool(events.reset)
        )

    def keep(self, connection: sa.PoolProxiedConnection | sa.Connection, terms: object) -> None:
        self._kept.append((connection, terms, time.monotonic()))
        if self._callers or self._is_disposed:
            self._check_in_kept()

    def take_kept(self, terms: object, *, can_repeat: bool = False) -> Any:
        """
        Take the last connection left checked out, if its worker and `generation` match `terms` and it needs no ping.

        Args:
            can_repeat: the caller tries again if the connection is lost, so it may have been idle for longer.
        """
        try:
            kept = self._kept.pop()
        except IndexError:
            return None
        connection, kept_terms, kept_at = kept
        max_idle = KEPT_FOR_READS if can_repeat else PING_AFTER_IDLE
        if kept_terms == terms and time.monotonic() - kept_at <= max_idle:
            return connection
        self._kept.append(kept)  # the checkout that follows checks it in
        return None

    def connect(self) -> sa.PoolProxiedConnection:
        self._callers.append(None)
        try:
            self._check_in_kept()
            return super().connect()
        finally:
            self._callers.pop()

    def shrink(self) -> None:
        self._check_in_kept()
        super().shrink()

    def free_connections(self) -> None:
        self._check_in_kept()
        super().free_connections()

    def dispose(self) -> None:
        self._is_disposed = True
        self._check_in_kept()
        super().dispose()

    def _check_in_kept(self) -> None:
        with suppress(IndexError):  # another thread was faster
            while self._kept:
                connection, _, kept_at = self._kept.popleft()
                connection.info[KEPT_AT] = kept_at
                connection.close()


class KeepingSharingPool(KeepingPool, SharingPool):
    """
    The pool for the queue's own transactions on PostgreSQL.
    """

    # `watch_own` adds these listeners.
    own_checkout_listeners = 1
    own_checkin_listeners = 1


class _Handle:
    """
    A proxy for a pooled connection during one job, like the pool's own proxy during one checkout.
    """

    dbapi_connection = property(attrgetter("_connection.dbapi_connection"))
    driver_connection = property(attrgetter("_connection.driver_connection"))
    is_valid = property(attrgetter("_connection.is_valid"))
    info = property(attrgetter("_connection.info"))
    cursor = property(attrgetter("_connection.cursor"))
    commit = property(attrgetter("_connection.commit"))

    def __init__(self, connection: Any, pool: KeepingPool, terms: object) -> None:
        self._connection = connection
        self._keeper = pool
        self._terms = terms
        self._may_keep = True

    def __getattr__(self, name: str) -> Any:
        self._may_keep = False  # anything else may leave work for the checkin, such as an isolation level to restore
        return getattr(self._connection, name)

    def close(self) -> None:
        connection = self._connection
        driver = connection.dbapi_connection
        is_clean = self._may_keep and driver is not None and driver.pgconn.transaction_status == IDLE
        if is_clean and not self._keeper.is_observed():
            self._connection = CLOSED
            self._keeper.keep(connection, self._terms)
        else:
            connection.close()
