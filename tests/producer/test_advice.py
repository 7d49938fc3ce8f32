"""
A push that is refused says what works in its place. Each test follows that advice.
"""

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import NotTransactional
from tests.support.async_drivers import ONE_ASYNC_DRIVER
from tests.support.producers import Order, job_ids, make_orders, order_ids


@pytest.fixture
def mail(queue, engine):
    make_orders(engine)
    return queue.job(name="mail")(lambda: None)


@pytest.fixture
async def session(queue, engine, driver):
    async_engine = create_async_engine(engine.url.set(drivername=f"{engine.url.get_backend_name()}+{driver}"))
    async with AsyncSession(async_engine) as session:
        queue.configure(engine, current_session=lambda: session)
        yield session
    await async_engine.dispose()


@pytest.mark.databases("sqlite")
@pytest.mark.drivers(ONE_ASYNC_DRIVER)
@pytest.mark.parametrize("event", ["before_flush", "after_insert", "after_flush", "before_commit"])
async def test_a_listener_of_an_async_session_pushes_on_what_it_receives(queue, observer, session, mail, event):
    def listener(*arguments):
        for refused in (mail.enqueue, lambda: mail.push(session)):
            with pytest.raises(TypeError, match=r"cannot await.*call push\(…\) with the Session or Connection that it receives"):
                refused()
        mail.push(next(given for given in arguments if isinstance(given, Session | sa.Connection)))
        assert job_ids(observer, queue) == []

    target = Order if event == "after_insert" else session.sync_session
    sa.event.listen(target, event, listener)
    try:
        session.add(Order(id=1))
        await session.commit()
    finally:
        sa.event.remove(target, event, listener)
    assert len(job_ids(observer, queue)) == 1


@pytest.mark.databases("sqlite")
@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_a_listener_after_an_async_commit_enqueues_now(queue, observer, session, mail):
    @sa.event.listens_for(session.sync_session, "after_commit")
    def listener(_):
        with pytest.raises(NotTransactional, match="call enqueue_now"):
            mail.enqueue()
        mail.enqueue_now()

    session.add(Order(id=1))
    await session.commit()
    assert len(job_ids(observer, queue)) == 1


@pytest.mark.databases("sqlite")
def test_a_listener_of_after_begin_pushes_on_its_connection(queue, engine, observer, mail):
    def listener(session, transaction, connection):
        with pytest.raises(NotTransactional, match=r"after_begin.*push on the Connection"):
            mail.push(session)
        mail.push(connection)

    with Session(engine) as session:
        sa.event.listen(session, "after_begin", listener)
        session.add(Order(id=1))
        session.commit()
    assert len(job_ids(observer, queue)) == 1


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize(("end", "count"), [(Session.commit, 1), (Session.rollback, 0)])
def test_a_two_phase_session_with_two_engines_pushes_on_the_connection_to_the_queue(queue, engine, observer, mail, end, count):
    other = engine.execution_options(logging_token="orders")
    with Session(engine, binds={Order: other}, twophase=True) as session:
        session.add(Order(id=1))
        with pytest.raises(NotTransactional, match=r"queue's database: session.connection\(bind_arguments=\{'bind': engine\}\)") as caught:
            mail.push(session)
        assert "could not commit together" not in str(caught.value)
        mail.push(session.connection(bind_arguments={"bind": engine}))
        session.prepare()
        end(session)
    assert len(job_ids(observer, queue)) == len(order_ids(observer)) == count
