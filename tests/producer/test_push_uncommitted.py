"""
A push without a commit, the mistake of the first day: the log and the testing kit tell of it.
"""

from __future__ import annotations

import gc
import inspect
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Job, Queue, Release
from tests.support.internals import tables_of
from tests.support.producers import job_ids
from tests.support.servers import Database


@pytest.fixture
def send(queue: Queue) -> Job[[int], None]:
    @queue.job(name="invoices.send")
    def send(number: int) -> None: ...

    return send


def next_line() -> str:
    frame = inspect.currentframe()
    assert frame is not None
    assert frame.f_back is not None
    return f"{__file__}:{frame.f_back.f_lineno + 1}"


def test_a_session_that_is_closed_without_a_commit_says_which_job_is_lost_and_where_it_was_pushed(
    engine: Engine, observer: Engine, queue: Queue, send: Job[[int], None], caplog: pytest.LogCaptureFixture
) -> None:
    with Session(engine) as session:
        place = next_line()
        send.push(session, 1)
        queue.push_many(session, [send.bind(2), send.bind(3)])
    assert job_ids(observer, queue) == []
    (record,) = caplog.records
    assert (record.name, record.levelname) == ("sqlqueue", "WARNING")
    assert "invoices.send" in record.getMessage()
    assert f"{place} (and 1 more push)" in record.getMessage()
    assert "never committed" in record.getMessage()


@pytest.mark.parametrize(
    "push",
    [
        lambda queue, job, session: job.bind(1).push(session),
        lambda queue, job, session: job.options(unique="one").push(session, 1),
        lambda queue, job, session: queue.push_many(session, [job.bind(1)]),
        lambda queue, job, session: queue.push_named(session, "invoices.send", {"number": 1}),
    ],
)
def test_every_way_to_push_is_noticed(
    push: Callable[..., object], engine: Engine, queue: Queue, send: Job[[int], None], caplog: pytest.LogCaptureFixture
) -> None:
    sessions = scoped_session(sessionmaker(engine))
    push(queue, send, sessions)
    sessions.remove()
    (message,) = caplog.messages
    assert f"invoices.send was pushed at {__file__}:" in message


def test_what_ends_well_or_on_purpose_is_silent(
    engine: Engine, queue: Queue, send: Job[[int], None], caplog: pytest.LogCaptureFixture
) -> None:
    with Session(engine) as session, session.begin():
        send.push(session, 1)
    with Session(engine) as session:
        send.push(session, 1)
        session.commit()
        session.scalars(sa.select(tables_of(queue).jobs.c.id)).all()
    with Session(engine) as session:
        send.push(session, 1)
        session.rollback()
    with Session(engine) as session:
        assert send.options(unique="one").push(session, 1).created
        session.commit()
        assert not send.options(unique="one").push(session, 1).created

    def fail() -> None:
        with Session(engine) as session:
            send.push(session, 1)
            raise ValueError("no order")  # it says itself what went wrong

    with pytest.raises(ValueError, match="no order"):
        fail()
    assert caplog.messages == []


def test_a_transactional_handler_that_does_not_end_well_rolls_back_on_purpose(
    queue: Queue, send: Job[[int], None], caplog: pytest.LogCaptureFixture
) -> None:
    @queue.job(name="later")
    def later(session: Session) -> None:
        send.push(session, 1)
        raise Release(delay=60)

    with queue.begin() as session:
        later.push(session)
    assert queue.drain().counts == {"released": 1}
    assert caplog.messages == []


@pytest.mark.databases("sqlite")
async def test_an_asynchronous_push_names_the_line_that_awaits_it(
    database: Database, queue: Queue, send: Job[[int], None], caplog: pytest.LogCaptureFixture
) -> None:
    engine = create_async_engine(database.url.replace("sqlite:", "sqlite+aiosqlite:"))
    async with AsyncSession(engine) as session:
        place = next_line()
        await send.push_async(session, 1)
    await engine.dispose()
    (message,) = caplog.messages
    assert place in message


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_a_session_that_nobody_closes_is_noticed_as_well(
    engine: Engine, queue: Queue, send: Job[[int], None], caplog: pytest.LogCaptureFixture, tmp_path: Path
) -> None:
    def view() -> None:
        send.push(Session(engine), 1)

    view()
    gc.collect()
    (message,) = caplog.messages
    assert "invoices.send" in message

    script = tmp_path / "script.py"
    script.write_text(f"""
from sqlalchemy import create_engine
from sqlalchemy.orm import Session
from sqlqueue import Queue

session = Session(create_engine({str(engine.url)!r}))
Queue().push_named(session, "invoices.send", {{}})
""")
    ended = subprocess.run([sys.executable, script], capture_output=True, text=True, check=True)
    assert f"invoices.send was pushed at {script}:7, but never committed" in ended.stderr


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_a_dropped_session_is_noticed_although_the_collector_interrupts_the_handling_of_an_error(
    engine: Engine, send: Job[[int], None], caplog: pytest.LogCaptureFixture
) -> None:
    send.push(session := Session(engine), 1)
    try:
        raise ValueError("of another request")
    except ValueError:
        del session
        gc.collect()
    (message,) = caplog.messages
    assert "never committed" in message


@pytest.mark.databases("sqlite")
def test_a_session_in_an_abandoned_generator_is_noticed(engine: Engine, send: Job[[int], None], caplog: pytest.LogCaptureFixture) -> None:
    def dependency() -> Any:
        with Session(engine) as session:
            yield session
            session.commit()

    send.push(next(sessions := dependency()), 1)
    del sessions
    (message,) = caplog.messages
    assert "never committed" in message


# --- with queue.fake() -------------------------------------------------------------------------------------------------


def never_commits(session: Any, send: Job[[int], None]) -> None:
    with session:
        send.push(session, 1)


def test_a_fake_fails_for_a_push_whose_session_was_closed_without_a_commit(engine: Engine, queue: Queue, send: Job[[int], None]) -> None:
    with queue.fake() as pushed:
        never_commits(Session(engine), send)
        for assertion in (pushed.assert_pushed, pushed.assert_pushed_once):
            with pytest.raises(AssertionError, match=r"invoices\.send was pushed, but never committed"):
                assertion(send)


async def test_a_fake_looks_at_asynchronous_sessions_too(queue: Queue, send: Job[[int], None]) -> None:
    with queue.fake() as pushed:
        async with AsyncSession() as session:
            await send.push_async(session, 1)
            pushed.assert_pushed(send)
        with pytest.raises(AssertionError, match="never committed"):
            pushed.assert_pushed(send)


def test_a_fake_is_content_with_a_commit_an_open_transaction_and_a_rollback(engine: Engine, queue: Queue, send: Job[[int], None]) -> None:
    with queue.fake() as pushed, Session(engine) as session:
        send.push(session, 1)
        pushed.assert_pushed_once(send)  # the code under test leaves the commit to its caller
        session.commit()
        send.push(session, 2)
        session.rollback()
    pushed.assert_pushed(send, times=2)


def test_a_fake_is_content_with_a_test_that_rolls_back_what_was_committed(engine: Engine, queue: Queue, send: Job[[int], None]) -> None:
    with queue.fake() as pushed, engine.connect() as connection, connection.begin() as outer:
        with Session(connection, join_transaction_mode="create_savepoint") as session:
            send.push(session, 1)
            session.commit()
        outer.rollback()
    pushed.assert_pushed_once(send)
