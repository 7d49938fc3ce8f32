"""
Separate connection pools for the event loops that sqlqueue starts.

An async connection belongs to the loop that opened it, but a pool hands it to any loop. asyncpg then leaves it inside a transaction, and
the application's later commits are lost. Handlers may use any engine, and SQLAlchemy has no event before a pool waits or pings. So the
pool class is wrapped: on one of our loops, calls go to a copy of the pool. Everywhere else they pass through.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import cache, wraps
from typing import Any
from weakref import WeakSet

from sqlalchemy.pool import AsyncAdaptedQueuePool, Pool

from .greenlets import greenlet_spawn

__all__ = ["LoopPools"]

_current = threading.local()
_wrapping = threading.Lock()


class LoopPools:
    """
    The copies of pools that one loop uses.
    """

    def __init__(self) -> None:
        self._originals: WeakSet[Pool] = WeakSet()

    def activate(self) -> None:
        """
        Use the copies for the rest of this thread's life.
        """
        with _wrapping:
            _wrap_pool_class()
        _current.pools = self

    def copy_of(self, pool: Pool) -> Pool:
        copies = _copies(pool)
        if self not in copies:
            copies[self] = copy = pool.recreate()
            _copies(copy)[self] = copy  # a pool also calls its own methods
            self._originals.add(pool)
        return copies[self]

    async def close(self) -> None:
        """
        Close the connections while their loop still runs.
        """
        for pool in list(self._originals):
            await greenlet_spawn(_copies(pool).pop(self).dispose)


def _copies(pool: Pool) -> dict[LoopPools, Pool]:
    # Stored on the pool: a copy refers back to its engine, so a weak dictionary would never free either.
    copies: dict[LoopPools, Pool] = vars(pool).setdefault("sqlqueue_copies", {})
    return copies


@cache
def _wrap_pool_class() -> None:
    pool: Any = AsyncAdaptedQueuePool
    pool.connect = _redirected(pool.connect)
    pool.dispose = _redirected(pool.dispose)
    if (invalidate := getattr(pool, "_invalidate", None)) is not None:  # drops all connections after a disconnect
        pool._invalidate = _redirected(invalidate)


def _redirected(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def call(pool: Pool, *args: Any, **kwargs: Any) -> Any:
        pools: LoopPools | None = getattr(_current, "pools", None)
        return method(pool if pools is None else pools.copy_of(pool), *args, **kwargs)

    return call
