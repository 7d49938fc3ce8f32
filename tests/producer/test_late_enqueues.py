"""
An `enqueue` after the end of its request uses a session that nobody commits. Its job must not be lost silently.
"""

import gc
from contextlib import nullcontext
from contextvars import ContextVar

import flask
import pytest
from fastapi import BackgroundTasks, FastAPI
from fastapi.testclient import TestClient
from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import NotTransactional

pytestmark = pytest.mark.databases("sqlite")


@pytest.fixture
def mail(queue):
    return queue.job(name="mail")(lambda: None)


def assert_warned(caplog):
    gc.collect()
    (message,) = [message for message in caplog.messages if "never committed" in message]
    assert f"job mail was pushed at {__file__}" in message


@pytest.mark.parametrize("before", ["nothing", "query", "commit"])
@pytest.mark.parametrize("is_joined", [False, True])
def test_a_closed_session_is_refused_at_once(queue, engine, mail, before, is_joined):
    """P5: nobody would commit the job, or return the connection."""
    session = Session(engine)
    queue.configure(engine, current_session=None if is_joined else lambda: session)
    with queue.joining(session) if is_joined else nullcontext():
        with session:
            if before != "nothing":
                session.connection()
            if before == "commit":
                session.commit()
        with pytest.raises(NotTransactional, match=r"closed.*enqueue_now\("):
            mail.enqueue()
        assert not session.in_transaction()
        assert mail.enqueue_now().created


def test_a_faked_queue_refuses_a_closed_session_too(queue, engine, mail):
    queue.configure(engine, current_session=lambda: session)
    with Session(engine) as session:
        pass
    with queue.fake(), pytest.raises(NotTransactional, match="closed"):
        mail.enqueue()


@pytest.mark.parametrize("how", ["with", "begin", "query", "query and commit", "joining", "push"])
def test_a_closed_session_can_be_used_again(queue, engine, mail, how):
    queue.configure(engine, current_session=lambda: session)
    with Session(engine) as session:
        pass
    blocks = {"with": lambda: session, "joining": lambda: queue.joining(session)}
    with blocks.get(how, nullcontext)():
        if how == "begin":
            session.begin()
        if how.startswith("query"):
            session.connection()
        if how == "query and commit":
            session.commit()
        pushed = mail.push(session) if how == "push" else mail.enqueue()
        session.commit()
    assert [job.id for job in queue.find()] == [pushed.id]


@pytest.mark.parametrize("given", ["itself", "by a function", "joining"])
def test_a_scoped_session_works_after_its_close(queue, engine, mail, given):
    scoped = scoped_session(sessionmaker(engine))
    queue.configure(engine, current_session=scoped if given == "itself" else lambda: scoped)
    with queue.joining(scoped) if given == "joining" else nullcontext():
        scoped.close()
        pushed = mail.enqueue()
        scoped.commit()
    assert [job.id for job in queue.find()] == [pushed.id]


def test_a_handler_may_enqueue_in_a_closed_session_that_it_commits(queue, engine, mail):
    queue.configure(engine, current_session=lambda: session)
    with Session(engine) as session:
        pass

    @queue.job(name="order")
    def order():
        mail.enqueue()
        session.commit()

    order.enqueue_now()
    assert queue.drain().counts == {"done": 2}


def test_a_session_that_is_used_again_without_a_commit_warns_when_it_is_collected(queue, engine, mail, caplog):
    queue.configure(engine, current_session=lambda: session)
    with Session(engine) as session:
        pass
    session.connection()
    mail.enqueue()
    session = None
    assert_warned(caplog)


def test_a_session_whose_close_is_final_refuses_at_once(queue, engine, mail):
    with sessionmaker(engine, close_resets_only=False)() as session:
        queue.configure(engine, current_session=lambda: session)
    with pytest.raises(InvalidRequestError, match="closed"):
        mail.enqueue()


def test_an_enqueue_in_a_scoped_session_after_the_teardown_of_flask_warns(queue, engine, mail, caplog):
    app = flask.Flask(__name__)
    scoped = scoped_session(sessionmaker(engine))
    queue.configure(engine, current_session=scoped)
    app.get("/")(lambda: "")
    app.teardown_request(lambda error: scoped.close())
    app.teardown_appcontext(lambda error: mail.enqueue())
    app.test_client().get("/")
    scoped.remove()  # as the thread's next request would
    assert_warned(caplog)


def test_an_enqueue_in_a_background_task_of_fastapi_raises(queue, engine, mail):
    app = FastAPI()
    current = ContextVar("session")
    queue.configure(engine, current_session=current.get)

    @app.get("/")
    async def view(background: BackgroundTasks):
        with Session(engine) as session, session.begin():
            current.set(session)
            background.add_task(mail.enqueue)

    with pytest.raises(NotTransactional, match="enqueue_now"):
        TestClient(app).get("/")


@pytest.mark.parametrize("is_scoped", [False, True])
async def test_a_closed_async_session_is_refused_unless_it_is_scoped_or_used_again(queue, engine, mail, is_scoped):
    async_engine = create_async_engine(engine.url.set(drivername="sqlite+aiosqlite"))
    scoped = async_scoped_session(async_sessionmaker(async_engine), lambda: "request")
    queue.configure(engine, current_session=lambda: scoped if is_scoped else session)
    async with scoped() as session:
        pass
    if not is_scoped:
        with pytest.raises(NotTransactional, match=r"closed.*enqueue_now_async\("):
            await mail.enqueue_async()
    async with nullcontext() if is_scoped else session:
        pushed = await mail.enqueue_async()
        await session.commit()
    await async_engine.dispose()
    assert [job.id for job in queue.find()] == [pushed.id]
