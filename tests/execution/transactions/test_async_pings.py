"""
The connection of an `AsyncSession` is pinged after a pause, and not before each job.
"""

import math

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession

from sqlqueue import Queue
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.internals import engines
from tests.support.workers import push, work_off_in_threads


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("driver", [0, 1])
@pytest.mark.parametrize(("pause", "pings"), [(math.inf, False), (-1, True)], ids=["busy", "after a pause"])
def test_only_a_connection_that_was_idle_is_pinged(queue, database, monkeypatch, driver, pause, pings):
    url = sa.make_url(database.url).set(drivername=ASYNC_DRIVERS[database.name][driver])
    dialect = url.get_dialect(_is_async=True)
    do_ping = dialect.do_ping
    seen = []
    monkeypatch.setattr(dialect, "do_ping", lambda self, connection: seen.append(None) or do_ping(self, connection))
    monkeypatch.setattr(engines, "PING_AFTER_IDLE", pause)
    with Queue(url) as own:

        @own.job(name="job")
        async def job(session: AsyncSession):
            await session.execute(sa.select(1))

        push(own, "job", 20)
        assert work_off_in_threads(own, concurrency=1).counts["done"] == 20
    assert bool(seen) is pings
