"""
A lost connection of a step's own to the queue's database is not that step's failure.
"""

from __future__ import annotations

import sys

import pytest
import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Fixed, Queue
from sqlqueue.testing import Clock
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.network import Network
from tests.support.rows import cut
from tests.support.steps import ENTRIES, SERVERS, failing, start, start_async, statuses, write

pytestmark = pytest.mark.databases(*SERVERS)

each_policy = pytest.mark.parametrize("has_retries", [True, False])


def steps_of(context, has_retries):
    return context.retrying(max_attempts=3, backoff=Fixed(0), retry_on=KeyError) if has_retries else context


def saga(book, refunds, has_retries):
    def flow(context):
        try:
            steps_of(context, has_retries).step("book", book)
        except Exception:
            context.step("refund", refunds.append, "refund")
            raise

    return flow


@pytest.fixture
def booking(database, observer):
    """Makes a function that loses its connection so many times, on an engine that the queue does not know."""
    engine = sa.create_engine(database.url)

    def make(losses, *, wraps=False):
        def book() -> None:
            book.calls += 1
            try:
                with Session(engine) as session, session.begin():
                    if book.calls <= losses:
                        cut(observer)(session.connection())
                    write(session, "booked")
            except DBAPIError:
                if wraps:
                    raise LookupError("no room") from None
                raise

        book.calls = 0
        return book

    yield make
    engine.dispose()


@each_policy
@pytest.mark.parametrize("wraps", [False, True])
def test_a_good_order_is_not_refunded(shop, booking, written, has_retries, wraps):
    refunds = []
    start(shop, saga(booking(2, wraps=wraps), refunds, has_retries), max_attempts=1, retry_on=KeyError)
    assert (statuses(shop.drain())[-1], written(), refunds) == ("done", ["booked"], [])


def test_the_handler_gets_the_error_when_the_tries_of_the_step_are_used_up(shop, booking, written):
    book, refunds = booking(100), []
    start(shop, saga(book, refunds, has_retries=True))
    assert (statuses(shop.drain())[-1], book.calls, refunds) == ("failed", 3, ["refund"])


@pytest.mark.parametrize(("options", "calls"), [({"max_attempts": 2}, 12), ({"max_attempts": 1, "on_worker_lost": "fail"}, 1)])
def test_without_retries_a_step_that_always_loses_it_fails_the_job_without_compensation(shop, booking, written, options, calls):
    book, refunds = booking(100), []
    start(shop, saga(book, refunds, has_retries=False), **options)
    assert (statuses(shop.drain())[-1], book.calls, refunds) == ("failed", calls, [])


def test_the_next_try_does_not_get_the_broken_session_of_the_handler(shop, engine, observer, written):
    calls, refunds = [], []

    def flow(context):
        def book() -> None:
            calls.append(1)
            if len(calls) == 1:
                cut(observer)(session.connection())
            write(session, "booked")
            session.commit()

        with Session(engine) as session:
            saga(book, refunds, has_retries=True)(context)

    start(shop, flow)
    assert (statuses(shop.drain()), written(), refunds) == (["released", "done"], ["booked"], [])


def test_the_error_of_a_compensation_is_not_taken_for_the_lost_connection_before_it(shop, booking, written):
    seen = []

    def flow(context):
        try:
            context.retrying(max_attempts=1).step("book", booking(1))
        except DBAPIError:
            try:
                context.step("refund", failing(1, ValueError))
            except ValueError as error:
                seen.append(error.args)

    start(shop, flow)
    assert (statuses(shop.drain()), seen) == (["done"], [("it is down",)])


@pytest.mark.skipif(sys.platform != "linux", reason="the proxy needs Linux")
def test_a_database_at_another_address_that_is_down_is_the_error_of_the_step(shop, database):
    refunds = []
    with Network(database.url) as network:
        other = sa.create_engine(network.url)
        network.refuse()
        id = start(shop, saga(lambda: other.connect().close(), refunds, has_retries=False), max_attempts=1)
        assert (statuses(shop.drain()), refunds) == (["failed"], ["refund"])
    assert "OperationalError" in shop.lookup(id).last_error


@pytest.mark.skipif(sys.platform != "linux", reason="the proxy needs Linux")
@each_policy
def test_enqueue_now_in_a_step_outlasts_a_restart(queue, database, has_retries):
    calls, mails, refunds = [], [], []

    def book() -> None:
        calls.append(1)
        if len(calls) == 1:
            network.refuse()
        try:
            mail.enqueue_now()
        finally:
            network.heal()

    with Network(database.url) as network, Queue(network.url, backoff=Fixed(0)) as shop:
        mail = shop.job(name="mail")(lambda: mails.append(1))
        start(shop, saga(book, refunds, has_retries), max_attempts=1)
        shop.drain()
        Clock(shop).advance(60)
        shop.drain()
    assert (mails, refunds) == ([1], [])


@pytest.mark.skipif(sys.platform != "linux", reason="the proxy needs Linux")
@pytest.mark.drivers({name: ASYNC_DRIVERS[name] for name in SERVERS})
@pytest.mark.parametrize("moment", ["connect", "statement"])
@each_policy
async def test_an_async_step_outlasts_a_restart(queue, database, driver, written, moment, has_retries):
    calls, refunds = [], []

    async def book() -> None:
        calls.append(1)
        try:
            if len(calls) == 1 and moment == "connect":
                network.refuse()
            async with engine.begin() as connection:
                if len(calls) == 1:
                    network.refuse()
                await connection.execute(ENTRIES.insert().values(entry="booked"))
        finally:
            network.heal()

    async def flow(context):
        try:
            await steps_of(context, has_retries).step_async("book", book)
        except Exception:
            await context.step_async("refund", refunds.append, "refund")
            raise

    with Network(database.url) as network, Queue(network.url, backoff=Fixed(0)) as shop:
        engine = create_async_engine(sa.make_url(network.url).set(drivername=driver).difference_update_query(["ssl_disabled"]))
        start_async(shop, flow, max_attempts=1)
        await shop.drain_async()
        Clock(shop).advance(60)
        await shop.drain_async()
        await engine.dispose()
    assert (written(), refunds) == (["booked"], [])
