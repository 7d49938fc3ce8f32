"""
Transactional jobs leave connections for the application, and for their own second transactions.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Queue
from tests.support.async_shop import both_kinds, open_shop, until, wait  # noqa: F401  # a fixture
from tests.support.workers import Gate, eventually, jobs, push, working

pytestmark = pytest.mark.databases("postgresql")


def leased(observer, queue):
    return sum(row["reserved_until"] is not None for row in jobs(observer, queue))


@both_kinds
@pytest.mark.parametrize("nests", [False, True])
async def test_a_request_gets_a_connection_while_jobs_hold_all_they_may(open_shop, observer, kind, nests):  # noqa: F811  # a fixture
    """H1: headroom in a shared pool."""
    shop, go, holding = open_shop(), asyncio.Event(), []

    @shop.job(kind, max_attempts=1)
    async def handle(session):
        async with shop.queue.begin_async() as second:
            if nests:
                await second.execute(sa.select(1))
            holding.append(True)
            await wait(go)

    await shop.push(*[handle.bind()] * 40)
    work = asyncio.create_task(shop.work())
    try:
        await until(lambda: leased(observer, shop.queue) >= 17 and shop.engine.pool.checkedout() >= (14 if nests else 7))
        await until(lambda: len(holding) >= 7 or shop.engine.pool.checkedout() == 15)
        assert shop.engine.pool.checkedout() == (14 if nests else 7)
        async with shop.sessions() as request:
            assert await request.scalar(sa.select(1)) == 1
    finally:
        go.set()
    assert await work == {"done": 40}


@pytest.mark.parametrize("kind", [Session, sa.Connection, AsyncSession, AsyncConnection])
def test_handlers_with_a_second_transaction_do_not_deadlock_a_worker_of_its_own(queue, database, observer, kind):
    gate = Gate()

    def plain(session):
        gate.pass_through()
        with busy.begin() as second:
            second.execute(sa.select(1))

    async def modern(session):
        with ThreadPoolExecutor(1) as thread:
            await asyncio.wrap_future(thread.submit(gate.pass_through))
        async with busy.begin_async() as second:
            await second.execute(sa.select(1))

    with Queue(database.url) as busy:
        handler = plain if kind in (Session, sa.Connection) else modern
        handler.__annotations__["session"] = kind
        busy.job(name="handle", max_attempts=1)(handler)
        push(busy, "handle", 20)
        with working(busy, concurrency=20) as worker:
            gate.await_arrivals(12)
            eventually(lambda: leased(observer, queue) == 20)
            gate.open()
            eventually(lambda: not jobs(observer, queue))
        assert worker.summary.counts["done"] == 20
        assert not worker.summary.counts["retrying"]
