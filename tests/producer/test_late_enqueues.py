"""
An `enqueue` after the end of its request uses a session that nobody commits. Its job must not be lost silently.
"""

import asyncio
import gc
import threading
from contextvars import ContextVar

import flask
import pytest
from fastapi import BackgroundTasks, FastAPI
from fastapi.testclient import TestClient
from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from tests.support.workers import PATIENCE

pytestmark = pytest.mark.databases("sqlite")


@pytest.fixture
def mail(queue):
    return queue.job(name="mail")(lambda: None)


def assert_warned(caplog):
    gc.collect()
    (message,) = [message for message in caplog.messages if "never committed" in message]
    assert f"job mail was pushed at {__file__}" in message


@pytest.mark.parametrize("before", ["nothing", "commit", "query after the close"])
def test_a_closed_session_warns_when_it_is_collected(queue, engine, mail, caplog, before):
    queue.configure(engine, current_session=lambda: session)
    with Session(engine) as session:
        if before == "commit":
            session.connection()
            session.commit()
    if before == "query after the close":
        session.connection()
    mail.enqueue()
    session = None
    assert_warned(caplog)


def test_a_session_whose_close_is_final_refuses_at_once(queue, engine, mail):
    with sessionmaker(engine, close_resets_only=False)() as session:
        queue.configure(engine, current_session=lambda: session)
    with pytest.raises(InvalidRequestError, match="closed"):
        mail.enqueue()


@pytest.mark.parametrize("is_scoped", [False, True])
def test_an_enqueue_after_the_teardown_of_flask_warns(queue, engine, mail, caplog, is_scoped):
    app = flask.Flask(__name__)
    scoped = scoped_session(sessionmaker(engine))
    queue.configure(engine, current_session=scoped if is_scoped else lambda: flask.g.session)

    @app.get("/")
    def view():
        flask.g.session = scoped() if is_scoped else Session(engine)
        return ""

    app.teardown_request(lambda error: flask.g.session.close())
    app.teardown_appcontext(lambda error: mail.enqueue())
    app.test_client().get("/")
    scoped.remove()  # as the thread's next request would
    assert_warned(caplog)


def test_an_enqueue_in_a_background_task_of_fastapi_warns(queue, engine, mail, caplog):
    app = FastAPI()
    current = ContextVar("session")
    queue.configure(engine, current_session=current.get)

    threads = []

    def send_mail():
        threads.append(threading.current_thread())
        mail.enqueue()

    @app.get("/")
    async def view(background: BackgroundTasks):
        with Session(engine) as session, session.begin():
            current.set(session)
            background.add_task(send_mail)

    TestClient(app).get("/")
    threads.pop().join(PATIENCE)  # the thread refers to the task of the request, and so to its session
    assert_warned(caplog)


@pytest.mark.filterwarnings("ignore:The garbage collector is trying to clean up")
@pytest.mark.parametrize("is_scoped", [False, True])
async def test_an_enqueue_in_a_closed_async_session_warns(queue, engine, mail, caplog, is_scoped):
    async_engine = create_async_engine(engine.url.set(drivername="sqlite+aiosqlite"))
    current = ContextVar("session")
    scoped = async_scoped_session(async_sessionmaker(async_engine), lambda: "request")
    queue.configure(engine, current_session=scoped if is_scoped else current.get)

    async def request():
        async with scoped() if is_scoped else scoped.session_factory() as session:
            current.set(session)
        await mail.enqueue_async()

    threads_before = set(threading.enumerate())
    await asyncio.create_task(request())
    (driver_thread,) = set(threading.enumerate()) - threads_before
    await asyncio.sleep(0)  # the loop lets go of the task
    await scoped.remove()
    assert_warned(caplog)
    await async_engine.dispose()
    driver_thread.join(PATIENCE)  # nothing awaits the close of a collected connection, and its thread needs the loop to be open
