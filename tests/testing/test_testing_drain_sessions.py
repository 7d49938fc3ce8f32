"""
`queue.drain(session)` with transactional handlers: they work in the transaction that the test never commits.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Connection, Engine, create_engine
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Discard, Fail, Job, JobContext, NotTransactional, Queue, Release
from sqlqueue.events import DeliveryEvent
from sqlqueue.middleware import CallNext, WithoutOverlapping
from sqlqueue.testing import Clock, worker_dies
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.internals import tables_of
from tests.support.producers import ORDERS, Order, make_orders, order_ids, use_begin_recipe
from tests.support.rows import failed_in, jobs_in, keys_in
from tests.support.servers import Database

pytestmark = pytest.mark.sampled


class ShopSession(Session):
    pass


@pytest.fixture
def shop(engine: Engine) -> Iterator[Engine]:
    """An engine on which a push may stand in a savepoint."""
    shop = create_engine(engine.url)
    if shop.dialect.name == "sqlite":
        use_begin_recipe(shop)
    make_orders(shop)
    yield shop
    shop.dispose()


@pytest.fixture
def order(queue: Queue) -> Job[..., Any]:
    @queue.job(name="order", max_attempts=1)
    def order(session: Session, number: int, error: bool = False) -> None:
        session.add(Order(id=number))
        session.flush()
        if error:
            raise ValueError(number)

    return order


def orders_in(target: Any) -> list[int]:
    return list(target.scalars(sa.select(ORDERS.c.id).order_by(ORDERS.c.id)))


def drain_one(queue: Queue, engine: Engine, job: Job[..., Any], *arguments: Any) -> Any:
    """Its only run, and the error of it, in a transaction that is rolled back."""
    with engine.connect() as connection:
        job.push(connection, *arguments)
        [ran] = queue.drain(connection)
        return ran


@pytest.mark.parametrize("kind", ["session", "scoped session", "connection"])
@pytest.mark.parametrize("stock", [False, True])
def test_what_a_handler_writes_is_a_part_of_the_test_s_transaction(
    queue: Queue, engine: Engine, shop: Engine, observer: Engine, order: Job[..., Any], kind: str, stock: bool
) -> None:
    place = engine if stock else shop
    target: Any = place.connect() if kind == "connection" else Session(place) if kind == "session" else scoped_session(sessionmaker(place))
    target.execute(ORDERS.insert().values(id=1))
    order.options(unique="two").push(target, 2)
    order.push(target, 3, error=True)
    order.push(target, 1)
    drained = queue.drain(target)
    assert [(run.arguments.number, run.status, type(run.error)) for run in drained] == [
        (2, "done", type(None)),
        (3, "failed", ValueError),
        (1, "failed", IntegrityError),  # there is one
    ]
    assert orders_in(target) == [1, 2]
    assert not target.scalars(sa.select(tables_of(queue).jobs.c.id)).all()
    assert order.options(unique="two").push(target, 4).created
    target.rollback()
    target.close()
    assert order_ids(observer) == []
    assert jobs_in(observer, queue) == failed_in(observer, queue) == {}
    assert keys_in(observer, queue) == {}


def test_what_the_test_commits_after_all_is_there(queue: Queue, shop: Engine, observer: Engine, order: Job[..., Any]) -> None:
    with Session(shop) as session, session.begin():
        placed = Order(id=1)
        session.add(placed)
        order.push(session, 2)
        queue.drain(session).assert_all_done()
        assert placed.note == ""
    assert order_ids(observer) == [1, 2]
    assert jobs_in(observer, queue) == {}


@pytest.mark.parametrize("outcome", [ValueError, Release(60), Fail("for good"), Discard()])
def test_no_other_end_of_a_handler_keeps_what_it_has_written(queue: Queue, shop: Engine, outcome: Any) -> None:
    @queue.job(name="write")
    def write(session: Session) -> None:
        session.add(Order(id=1))
        queue.once(session, "a")
        session.flush()
        raise outcome

    with shop.connect() as connection:
        write.push(connection)
        assert queue.drain(connection)[0].status in ("retrying", "released", "failed", "discarded")
        assert orders_in(connection) == []
        assert queue.once(connection, "a")


def test_what_a_handler_commits_itself_stays_and_what_it_pushes_is_worked(queue: Queue, shop: Engine, order: Job[..., Any]) -> None:
    @queue.job(name="write", max_attempts=1)
    def write(session: Session, number: int) -> None:
        session.add(Order(id=number))
        order.push(session, number + 10)
        session.commit()
        session.add(Order(id=number + 1))
        session.flush()
        session.rollback()
        session.add(Order(id=number + 2))
        session.flush()
        if number > 1:
            raise ValueError(number)

    with shop.connect() as connection:
        for number in (1, 5):
            write.push(connection, number)
        assert queue.drain(connection).counts == {"done": 3, "failed": 1}
        assert orders_in(connection) == [1, 3, 5, 11, 15]


def test_a_job_that_another_claim_has_taken_meanwhile_keeps_nothing(queue: Queue, shop: Engine) -> None:
    def steal(context: JobContext, call_next: CallNext) -> Any:
        jobs = tables_of(queue).jobs
        connection.execute(jobs.update().where(jobs.c.id == context.id).values(reserved_token="another"))
        return call_next()

    @queue.job(name="write", middleware=[steal])
    def write(session: Session) -> None:
        session.add(Order(id=1))

    with shop.connect() as connection:
        write.push(connection)
        assert queue.drain(connection).counts == {"lost": 1}
        assert orders_in(connection) == []


def test_a_handler_renews_its_lease_and_has_its_middleware(queue: Queue, shop: Engine) -> None:
    @queue.job(name="write", middleware=[WithoutOverlapping("a")])
    def write(context: JobContext, session: Session) -> None:
        session.add(Order(id=1))
        assert context.renew()

    assert drain_one(queue, shop, write).status == "done"


def test_a_handler_that_takes_a_connection_gets_the_test_s(queue: Queue, engine: Engine, shop: Engine, observer: Engine) -> None:
    @queue.job(name="write", max_attempts=1)
    def write(connection: Connection, number: int, error: bool = False) -> None:
        connection.execute(ORDERS.insert().values(id=number))
        if number == 3:
            write.push(connection, 4)
        if error:
            raise ValueError(number)

    queue.configure(engine, session_factory=lambda: Session(engine))
    with shop.connect() as outer:
        for number, error in ((1, False), (2, True), (3, False)):
            write.push(outer, number, error)
        assert queue.drain(outer).counts == {"done": 3, "failed": 1}
        assert orders_in(outer) == [1, 3, 4]
    assert order_ids(observer) == []
    assert jobs_in(observer, queue) == {}


@pytest.mark.parametrize("ends", ["commit", "rollback"])
def test_a_handler_that_ends_the_test_s_transaction_is_named(queue: Queue, shop: Engine, ends: str) -> None:
    @queue.job(name="meddle")
    def meddle(connection: Connection) -> None:
        getattr(connection, ends)()

    with shop.connect() as outer:
        meddle.push(outer)
        with pytest.raises(RuntimeError, match="has ended the transaction of the test"):
            queue.drain(outer)


# --- where its session comes from


FACTORIES: dict[str, Callable[[Engine], Any]] = {
    "sessionmaker": lambda engine: sessionmaker(engine, class_=ShopSession, info={"shop": 1}),
    "one that never begins by itself": lambda engine: sessionmaker(engine, class_=ShopSession, info={"shop": 1}, autobegin=False),
    "scoped_session": lambda engine: scoped_session(sessionmaker(engine, class_=ShopSession, info={"shop": 1})),
    "another mode": lambda engine: sessionmaker(engine, class_=ShopSession, info={"shop": 1}, join_transaction_mode="control_fully"),
}


@pytest.mark.parametrize("name", FACTORIES)
def test_its_session_is_made_as_the_application_s_on_the_test_s_connection(
    queue: Queue, engine: Engine, shop: Engine, observer: Engine, name: str
) -> None:
    queue.configure(engine, session_factory=FACTORIES[name](engine))

    @queue.job(name="write")
    def write(session: ShopSession) -> None:
        assert isinstance(session, ShopSession)
        assert session.info == {"shop": 1}
        assert session.connection() is connection
        session.add(Order(id=1))

    with shop.connect() as connection:
        write.push(connection)
        queue.drain(connection).assert_all_done()
        assert orders_in(connection) == [1]
    assert order_ids(observer) == []


def test_a_class_of_sessions_will_do_and_so_will_what_the_handler_asks_for(queue: Queue, engine: Engine, shop: Engine) -> None:
    kinds: list[type] = []

    @queue.job(name="look")
    def look(session: ShopSession) -> None:
        kinds.append(type(session))

    assert drain_one(queue, shop, look).status == "done"
    queue.configure(engine, session_factory=Session)
    assert drain_one(queue, shop, look).status == "done"
    assert kinds == [ShopSession, Session]


def test_a_scoped_session_leads_everybody_to_the_handler_s_and_is_the_test_s_again_afterwards(
    queue: Queue, engine: Engine, shop: Engine
) -> None:
    scoped = scoped_session(sessionmaker(shop))
    queue.configure(engine, session_factory=scoped)

    @queue.job(name="write")
    def write(session: Session, number: int) -> None:
        assert scoped() is session
        scoped.add(Order(id=number))
        if number == 3:
            scoped.remove()

    own = scoped()
    scoped.add(Order(id=1))
    for number in (2, 3):
        write.push(scoped, number)
    assert queue.drain(scoped).counts == {"done": 1, "retrying": 1}  # removing it has undone the work
    assert scoped() is own
    assert orders_in(scoped) == [1, 2]
    scoped.rollback()
    scoped.remove()
    write.push(connection := shop.connect(), 4)
    queue.drain(connection).assert_all_done()
    assert not scoped.registry.has()
    connection.close()


def test_a_factory_without_options_has_to_lead_there_itself(
    queue: Queue, engine: Engine, shop: Engine, observer: Engine, order: Job[..., Any]
) -> None:
    with shop.connect() as connection:
        queue.configure(engine, session_factory=lambda: Session(connection, join_transaction_mode="create_savepoint"))
        order.push(connection, 1)
        queue.drain(connection).assert_all_done()
        assert orders_in(connection) == [1]
        queue.configure(engine, session_factory=lambda: Session(engine))
        order.push(connection, 2)
        [ran] = queue.drain(connection)
        assert ran.status == "failed"
        assert isinstance(ran.error, NotTransactional)
        assert "not on the connection that its queue is drained on: session_factory must be a sessionmaker" in str(ran.error)
        assert orders_in(connection) == [1]
    assert order_ids(observer) == []


async def test_an_asynchronous_session_or_connection_is_joined_as_well(
    database: Database, queue: Queue, engine: Engine, observer: Engine, order: Job[..., Any]
) -> None:
    make_orders(observer)
    queue.configure(engine, session_factory=sessionmaker(engine, class_=ShopSession))
    for driver in ASYNC_DRIVERS[database.name]:
        asynchronous = create_async_engine(sa.make_url(database.url).set(drivername=driver))
        for target in (AsyncSession(asynchronous), asynchronous.connect()):
            async with target as place:
                await queue.push_many_async(place, [order.bind(1), order.bind(2, error=True)])
                assert (await queue.drain_async(place)).counts == {"done": 1, "failed": 1}
                assert list(await place.scalars(sa.select(ORDERS.c.id))) == [1]
                await place.rollback()
        await asynchronous.dispose()
    assert order_ids(observer) == []
    assert jobs_in(observer, queue) == {}


def test_a_drain_of_an_engine_commits_as_ever(queue: Queue, engine: Engine, shop: Engine, observer: Engine, order: Job[..., Any]) -> None:
    with engine.begin() as connection:
        order.push(connection, 1)
    queue.drain(engine).assert_all_done()
    assert order_ids(observer) == [1]


# --- when its worker dies


def swallow(context: JobContext, call_next: CallNext) -> Any:
    """A middleware that lets nothing pass, not even the end of the world."""
    try:
        return call_next()
    except BaseException:
        return None


@pytest.mark.parametrize("middleware", [[], [swallow]], ids=["alone", "in a middleware that swallows all"])
@pytest.mark.parametrize("committed", [True, False], ids=["committed", "never committed"])
@pytest.mark.parametrize("kind", [Session, Connection])
def test_the_death_of_a_worker_takes_back_what_its_handler_has_written(
    queue: Queue, shop: Engine, kind: type[Session | Connection], committed: bool, middleware: list[Any]
) -> None:
    def write(own: Any) -> None:
        own.execute(ORDERS.insert().values(id=1))

    write.__annotations__["own"] = kind
    job: Job[..., Any] = queue.job(name="write", middleware=middleware)(write)
    heard: list[str] = []
    queue.on(DeliveryEvent)(lambda event: heard.append(type(event).__name__))
    with shop.connect() as connection:
        target = None if committed else connection
        job.push(connection)
        if committed:
            connection.commit()
        with worker_dies(queue) as death:
            [died] = queue.drain(target)
        assert (death.died, died.status, died.note, died.error) == (True, "died", "before its transaction was committed", None)
        assert heard == ["JobProcessing"]
        assert orders_in(connection) == []
        if committed:
            connection.rollback()
        assert list(queue.drain(target)) == []  # it is under its lease
        Clock(queue, target).advance(minutes=2)
        assert [(run.status, run.attempt) for run in queue.drain(target)] == [("done", 2)]
        assert orders_in(connection) == [1]


def test_a_transactional_handler_that_raised_before_its_worker_died_comes_back_too(
    queue: Queue, shop: Engine, order: Job[..., Any]
) -> None:
    with shop.connect() as connection:
        order.options(max_attempts=2).push(connection, 1, error=True)
        with worker_dies(queue):
            [died] = queue.drain(connection)
        assert (died.status, died.note, type(died.error)) == ("died", "before it was settled as retrying", ValueError)
        Clock(queue, connection).advance(minutes=2)
        assert [(run.status, run.attempt) for run in queue.drain(connection)] == [("failed", 2)]
