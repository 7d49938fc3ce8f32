"""
Passes a connection of the queue's own PostgreSQL engine from one job to the next, without the pool's checkin and checkout.

The pool keeps it, not the slot, so whoever needs a connection gets it as if it had been checked in. Each job has its own `Connection` and
its own `_Handle`, which are closed when it ends. A worker's statements that commit by themselves pass on a whole `Connection`.
"""

from __future__ import annotations

import time
from collections import deque
from contextlib import suppress
from functools import partial
from operator import attrgetter
from types import SimpleNamespace
from typing import Any

import sqlalchemy as sa

from ..._jobs.context import current_run
from .pools import KEPT_AT, PING_AFTER_IDLE, SharingPool, ShrinkingPool

__all__ = ["KeepingPool", "KeepingSharingPool", "keep_between_jobs"]

IDLE = 0  # libpq's status outside a transaction
CLOSED = SimpleNamespace(dbapi_connection=None, driver_connection=None, is_valid=False, close=lambda: None)


def keep_between_jobs(engine: sa.Engine) -> None:
    """
    For an engine with a `KeepingPool`.
    """
    engine.raw_connection = partial(_connect, engine)  # type: ignore[method-assign]


def _connect(engine: sa.Engine) -> Any:
    pool: Any = engine.pool
    if (run := current_run()) is None or pool.is_observed():
        return sa.Engine.raw_connection(engine)
    # A checkout would mark the session of another worker anew, and replace a connection from before a disconnect or a failover.
    terms = run.host.worker, pool.generation
    return _Handle(pool.take_kept(terms) or sa.Engine.raw_connection(engine), pool, terms)


class KeepingPool(ShrinkingPool):
    """
    Leaves the connections of jobs checked out, until somebody else needs one or the pool shrinks.
    """

    own_checkout_listeners, own_checkin_listeners = 2, 0  # one marks the session, one pings

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._kept: deque[tuple[sa.PoolProxiedConnection | sa.Connection, object, float]] = deque()
        self._callers: deque[None] = deque()
        """A counter. `connect` adds to it and then reads `_kept`, and `keep` does the reverse, so one of them sees the other."""
        self._is_disposed = False

    @property
    def generation(self) -> float:
        """
        Changes with each disconnect or failover, of which no event tells.
        """
        return self._invalidate_time

    def is_observed(self) -> bool:
        """
        Whether the application listens to this pool, or to all. Its listeners have to run around each job.
        """
        events = self.dispatch
        return len(events.checkout) > self.own_checkout_listeners or len(events.checkin) > self.own_checkin_listeners or bool(events.reset)

    def keep(self, connection: sa.PoolProxiedConnection | sa.Connection, terms: object) -> None:
        self._kept.append((connection, terms, time.monotonic()))
        if self._callers or self._is_disposed:
            self._check_in_kept()

    def take_kept(self, terms: object) -> Any:
        """
        The connection that was kept last, if that was under equal terms and it needs no ping yet. Otherwise None.
        """
        try:
            connection, its_terms, kept_at = kept = self._kept.pop()
        except IndexError:
            return None
        if its_terms == terms and time.monotonic() - kept_at <= PING_AFTER_IDLE:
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
    For the queue's own transactions.
    """

    own_checkout_listeners, own_checkin_listeners = 1, 1  # those of `watch_own`


class _Handle:
    """
    Stands for a pooled connection during one job, as the pool's own proxy does during one checkout.
    """

    dbapi_connection, driver_connection, is_valid, info, cursor, commit = (
        property(attrgetter(f"_connection.{name}"))
        for name in ("dbapi_connection", "driver_connection", "is_valid", "info", "cursor", "commit")
    )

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
        driver = self._connection.dbapi_connection
        if self._may_keep and driver is not None and driver.pgconn.transaction_status == IDLE and not self._keeper.is_observed():
            self._connection = CLOSED
            self._keeper.keep(connection, self._terms)
        else:
            connection.close()
