"""
Errors of the database in a step's session: its own are stored with the driver's error, and a lost connection is none of them.
"""

import asyncio
import sqlite3
from contextlib import suppress

import pytest
import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Fixed, Queue
from sqlqueue.testing import Clock
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.network import Network
from tests.support.rows import cut
from tests.support.steps import SERVERS, start, start_async, statuses, write

SEATS = sa.Table("step_seats", sa.MetaData(), sa.Column("seat", sa.Integer), sa.UniqueConstraint("seat", name="one_guest"))
DRIVERS = {
    "sqlite": ["sqlite+pysqlite"],
    "postgresql": ["postgresql+psycopg", "postgresql+psycopg2", "postgresql+pg8000"],
    "mysql": ["mysql+pymysql"],
    "mariadb": ["mysql+pymysql"],
}


@pytest.fixture
def seats(queue, observer):
    SEATS.create(observer)
    with observer.connect() as connection:
        connection.execute(SEATS.insert().values(seat=1))
    yield
    SEATS.drop(observer)


def details(error):
    """What handlers read to tell one violated constraint from another."""
    orig = error.orig
    names = ("sqlstate", "pgcode", "pgerror", "sqlite_errorname")
    found = {name: getattr(orig, name, None) for name in names} | {"class": type(orig).__name__, "text": str(orig), "args": orig.args}
    found["constraint"] = orig.diag.constraint_name if hasattr(orig, "diag") else getattr(orig.__cause__, "constraint_name", None)
    return found | {"is_sqlite": isinstance(orig, sqlite3.IntegrityError)}


@pytest.mark.drivers(DRIVERS)
def test_a_replayed_integrity_error_has_the_error_of_its_driver(queue, database, driver, seats, caplog):
    engine = sa.create_engine(sa.make_url(database.url).set(drivername=driver))
    seen = []

    def book():
        with engine.begin() as connection:
            connection.execute(SEATS.insert().values(seat=1))

    def flow(context):
        try:
            context.step("book", book)
        except IntegrityError as error:
            seen.append(details(error))
        context.sleep("pause", 60)

    start(queue, flow)
    assert statuses(queue.drain()) == ["released"]
    Clock(queue).advance(61)
    assert statuses(queue.drain()) == ["done"]
    assert seen[1] == seen[0]
    assert "psycopg" not in driver or seen[1]["constraint"] == "one_guest"
    assert caplog.messages == []


@pytest.mark.drivers(ASYNC_DRIVERS)
async def test_that_holds_for_async_drivers(queue, database, driver, seats, caplog):
    engine = create_async_engine(sa.make_url(database.url).set(drivername=driver))
    seen = []

    async def book(session: AsyncSession):
        await session.execute(SEATS.insert().values(seat=1))

    async def flow(context):
        try:
            await context.step_async("book", book)
        except IntegrityError as error:
            seen.append(details(error))
        await context.sleep_async("pause", 60)

    with Queue(engine) as shop:
        start_async(shop, flow)
        assert statuses(await shop.drain_async()) == ["released"]
        Clock(shop).advance(61)
        assert statuses(await shop.drain_async()) == ["done"]
    await engine.dispose()
    assert seen[1] == seen[0]
    assert caplog.messages == []


def saga(book, compensated):
    def flow(context):
        try:
            context.retrying(retry_on=ConnectionError).step("book", book)
        except Exception:
            context.step("refund", compensated.append, "refund")
            raise

    return flow


@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize("reaction", ["raises it", "raises its own", "swallows it"])
def test_a_lost_connection_repeats_the_run_without_compensation_or_an_attempt(shop, clock, observer, written, reaction):
    calls, compensated = [], []

    def book(session: Session):
        calls.append(write(session, "first"))
        if len(calls) == 1:
            cut(observer)(session.connection())
        try:
            write(session, "second")
        except DBAPIError:
            if reaction == "raises it":
                raise
            if reaction == "raises its own":
                raise LookupError("no room") from None

    id = start(shop, saga(book, compensated), backoff=Fixed(60))
    assert statuses(shop.drain()) == ["retrying"]
    assert shop.get(id).attempts == 0
    clock.advance(61)
    assert statuses(shop.drain()) == ["done"]
    assert (written(), compensated) == (["first", "second"], [])


@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize(("max_attempts", "runs"), [(1, 11), (2, 12)])
def test_a_step_that_always_loses_its_connection_ends_without_compensation(shop, observer, written, max_attempts, runs):
    compensated = []

    def book(session: Session):
        cut(observer)(session.connection())
        write(session, "booked")

    start(shop, saga(book, compensated), max_attempts=max_attempts)
    assert (statuses(shop.drain()), compensated) == (["retrying"] * (runs - 1) + ["failed"], [])


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("has_retries", "endings"), [(True, ["retrying", "done"]), (False, ["failed"])])
def test_a_job_that_runs_at_most_once_repeats_such_a_step_only_if_it_has_retries(shop, observer, written, has_retries, endings):
    calls = []

    def book(session: Session):
        calls.append(1)
        if len(calls) == 1:
            cut(observer)(session.connection())
        write(session, "booked")

    start(shop, lambda context: (context.retrying() if has_retries else context).step("book", book), max_attempts=1, on_worker_lost="fail")
    assert statuses(shop.drain()) == endings


@pytest.mark.databases("postgresql")
def test_a_timeout_inside_a_step_is_its_own_error_although_it_ends_the_connection(shop):
    caught = []

    async def slow(session: AsyncSession):
        async with asyncio.timeout(0.05):
            await session.execute(sa.text("SELECT pg_sleep(5)"))

    async def flow(context):
        with suppress(TimeoutError):
            await context.step_async("slow", slow)
        await context.step_async("go on", caught.append, "timeout")

    start_async(shop, flow)
    assert (statuses(shop.drain()), caught) == (["done"], ["timeout"])


@pytest.mark.databases(*SERVERS)
def test_a_transactional_handler_that_loses_its_connection_is_retried_whatever_retry_on_says(shop, clock, observer, written):
    calls = []

    @shop.job(name="book", retry_on=ConnectionError, backoff=Fixed(60))
    def book(session: Session):
        calls.append(1)
        if len(calls) == 1:
            cut(observer)(session.connection())
        write(session, "booked")

    id = book.enqueue_now().id
    assert statuses(shop.drain()) == ["retrying"]
    assert shop.get(id).attempts == 0
    clock.advance(61)
    assert (statuses(shop.drain()), written()) == (["done"], ["booked"])


@pytest.mark.databases(*SERVERS)
def test_a_job_with_one_attempt_does_not_start_on_a_dead_connection(queue, database, written):
    starts = []

    def book(session: Session):
        starts.append(1)
        if database.name == "postgresql":  # it has to come before any query
            session.execute(sa.text("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"))
        write(session, "booked")

    with Network(database.url) as network, Queue(engine := sa.create_engine(network.url)) as shop:
        job = shop.job(name="book", max_attempts=1)(book)
        job.enqueue_now()
        assert statuses(shop.drain()) == ["done"]  # which leaves a connection in the pool
        job.enqueue_now()
        network.refuse()
        network.heal()
        assert statuses(shop.drain()) == ["retrying"]
        Clock(shop).advance(2)
        assert (statuses(shop.drain()), starts, written()) == (["done"], [1, 1], ["booked", "booked"])
        engine.dispose()
