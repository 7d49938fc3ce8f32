"""
Async engines for a queue that was given only a URL, and the size of an engine's pool.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from importlib.util import find_spec
from typing import TYPE_CHECKING

from sqlalchemy.engine import URL, Engine, make_url
from sqlalchemy.pool import AsyncAdaptedQueuePool, QueuePool

from ..errors import NotConfigured
from .engines import consumer_url

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncEngine

__all__ = ["OwnAsyncEngines", "pool_capacity"]

MYSQL_DRIVERS = ("asyncmy", "aiomysql")
DRIVERS = {"postgresql": ("psycopg", "asyncpg"), "mysql": MYSQL_DRIVERS, "mariadb": MYSQL_DRIVERS, "sqlite": ("aiosqlite",)}


class OwnAsyncEngines:
    """
    One engine for each event loop that asks for it, disposed of when that loop shuts down.
    """

    def __init__(self, url: str | URL) -> None:
        self._given = make_url(url)
        self._normalized = consumer_url(url)
        self._engines: dict[asyncio.AbstractEventLoop, tuple[AsyncEngine, AsyncIterator[AsyncEngine]]] = {}

    def url(self) -> URL:
        """
        The URL with the async driver that it names, or with one that is installed.

        Raises:
            NotConfigured: there is none, or it would not understand the URL's TLS options.
        """
        url, backend = self._normalized, self._normalized.get_backend_name()
        drivers: tuple[str, ...] = DRIVERS[backend]
        if (named := self._given.drivername.partition("+")[2]) in drivers:
            url, drivers = url.set(query=self._given.query), (named,)
        elif drivers is MYSQL_DRIVERS and any(name.startswith("ssl") for name in url.query):
            raise NotConfigured("async MySQL drivers read TLS options differently than PyMySQL: give the queue an AsyncEngine")
        for driver in drivers:
            if find_spec(driver) is not None:
                return url.set(drivername=f"{backend}+{driver}")
        raise NotConfigured(f"async sessions need an async driver: pip install {drivers[0]}")

    async def get(self) -> AsyncEngine:
        loop = asyncio.get_running_loop()
        if (found := self._engines.get(loop)) is None:
            for other in list(self._engines):
                if other.is_closed():
                    self._engines.pop(other, None)
            holder = _hold_engine(self.url())
            found = self._engines[loop] = await anext(holder), holder
        return found[0]

    def close(self) -> None:
        """
        Let each loop dispose of its engine.
        """
        self._engines.clear()


async def _hold_engine(url: URL) -> AsyncIterator[AsyncEngine]:
    # A generator, because asyncio finalizes it on its own loop, both at shutdown and when the last reference is dropped.
    from sqlalchemy.ext.asyncio import create_async_engine

    engine = create_async_engine(url, poolclass=AsyncAdaptedQueuePool, pool_size=10, max_overflow=5, pool_pre_ping=True)
    try:
        yield engine
    finally:
        await engine.dispose()


def pool_capacity(engine: Engine) -> int | None:
    """
    How many connections the engine hands out at once. None if there is no limit.
    """
    overflow: int = getattr(engine.pool, "_max_overflow", -1)  # SQLAlchemy has no accessor for it
    return engine.pool.size() + overflow if isinstance(engine.pool, QueuePool) and overflow >= 0 else None
