"""
An application on an async engine, whose handlers write in their job's transaction.
"""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_sessionmaker, create_async_engine

from sqlqueue import Queue, Worker
from tests.support.workers import PATIENCE, ends, eventually

DRIVERS = {
    "sqlite": ["sqlite+aiosqlite"],
    "postgresql": ["postgresql+asyncpg", "postgresql+psycopg"],
    "mysql": ["mysql+aiomysql"],
    "mariadb": ["mariadb+asyncmy"],
}
WRITES = sa.Table("async_writes", sa.MetaData(), sa.Column("kind", sa.String(20)), sa.Column("number", sa.Integer))
both_kinds = pytest.mark.parametrize("kind", [AsyncSession, AsyncConnection])


async def until(condition):
    return await asyncio.to_thread(eventually, condition)


async def wait(event):
    await asyncio.wait_for(event.wait(), PATIENCE)


class Shop:
    def __init__(self, url, observer, **options):
        if url.get_backend_name() == "sqlite":
            options |= {"connect_args": {"timeout": PATIENCE}}
        self.engine = create_async_engine(url, poolclass=sa.AsyncAdaptedQueuePool, **options)
        self.sessions = async_sessionmaker(self.engine)
        self.lifespan_log = []
        self.queue = Queue(self.engine, lifespan=self._lifespan)
        self.observer = observer

    @asynccontextmanager
    async def _lifespan(self):
        self.lifespan_log.append("opened")
        yield
        await asyncio.sleep(0)
        self.lifespan_log.append("closed")

    def job(self, kind=None, **options):
        def register(function):
            if kind is not None:
                function.__annotations__["session"] = kind
            return self.queue.job(name=function.__name__, **options)(function)

        return register

    async def push(self, *bound):
        async with self.queue.begin_async() as session:
            return [(await one.push_async(session)).id for one in bound]

    async def work(self, **options):
        async with Worker(self.queue, stop_when_empty=True, **options) as worker:
            await until(lambda: worker.summary)
        return ends(worker.summary)

    def stored(self, kind):
        with self.observer.connect() as connection:
            return sorted(connection.scalars(sa.select(WRITES.c.number).where(WRITES.c.kind == kind)))


@pytest.fixture
async def open_shop(queue, database, observer):
    WRITES.create(observer)
    shops = []

    def open_shop(driver=DRIVERS[database.name][0], **options):
        shops.append(Shop(sa.make_url(database.url).set(drivername=driver), observer, **options))
        return shops[-1]

    yield open_shop
    for shop in shops:
        assert shop.engine.pool.checkedout() == 0
        shop.queue.close()
        await shop.engine.dispose()
    WRITES.drop(observer)
