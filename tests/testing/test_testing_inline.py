"""
`queue.inline()`: pushes run here, after the commit of the transaction that they were pushed in.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from datetime import date
from pathlib import Path
from typing import Any

import flask
import pytest
import sqlalchemy as sa
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import Engine, create_engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Discard, Fail, Fixed, Job, JobContext, NotConfigured, Queue, Release, UnknownJob, batch, chain, current_job
from sqlqueue.middleware import RateLimited
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.producers import Order, job_ids, make_orders, order_ids, use_begin_recipe
from tests.support.servers import Database

pytestmark = pytest.mark.any_database


@pytest.fixture
def seen() -> list[Any]:
    return []


@pytest.fixture
def note(queue: Queue, seen: list[Any]) -> Job[[Any], None]:
    @queue.job(name="note", max_attempts=3)
    def note(what: Any) -> None:
        seen.append(what)

    return note


@pytest.fixture
def savepoints(engine: Engine) -> Iterator[Engine]:
    """An engine on which a push may stand in a savepoint."""
    other = create_engine(engine.url)
    yield use_begin_recipe(other) if other.dialect.name == "sqlite" else other
    other.dispose()


@pytest.mark.every_database
def test_a_push_runs_after_the_commit_of_its_session(
    engine: Engine, observer: Engine, queue: Queue, note: Job[..., None], seen: list[Any]
) -> None:
    with queue.inline() as ran:
        with Session(engine) as session:
            pushed = note.push(session, 1)
            note.options(delay=3600, queue="slow").push(session, 2)
            assert seen == []
            session.commit()
            assert seen == [1, 2]
            note.push(session, 3)
            session.commit()
        assert seen == [1, 2, 3]
    assert (ran[0].id, ran[0].name, ran[0].status) == (pushed.id, "note", "done")
    assert [run.queue for run in ran] == ["default", "slow", "default"]
    assert job_ids(observer, queue) == []


@pytest.mark.every_database
def test_a_push_on_a_connection_runs_after_its_commit(engine: Engine, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    with queue.inline():
        with engine.begin() as connection:
            note.push(connection, 1)
        assert seen == [1]
        with Session(engine) as session, session.begin():
            note.push(session, 2)
        assert seen == [1, 2]
        with engine.begin() as connection:
            note.push(connection, 3)
        with engine.connect() as connection:
            note.push(connection, "rolled back")
    assert seen == [1, 2, 3]


def test_everything_that_pushes_runs(engine: Engine, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    scoped = scoped_session(sessionmaker(engine))
    with queue.inline():
        with Session(engine) as session, session.begin():
            assert queue.push_many(session, [note.bind(1), note.bind(2)]) == 2
            queue.push_named(session, "note", {"what": 3})
            note.bind(4).push(session)
        note.push(scoped, 5)
        scoped.commit()
        scoped.remove()
        with queue.begin() as session:
            note.push(session, 6)
    assert seen == [1, 2, 3, 4, 5, 6]


@pytest.mark.every_database
async def test_an_asynchronous_session_runs_its_pushes(database: Database, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    for driver in ASYNC_DRIVERS[database.name]:
        engine = create_async_engine(sa.make_url(database.url).set(drivername=driver))
        with queue.inline():
            async with AsyncSession(engine) as session, session.begin():
                await note.push_async(session, driver)
                assert seen == []
            assert seen == [driver]
        seen.clear()
        await engine.dispose()


@pytest.mark.every_database
def test_what_is_rolled_back_does_not_run(engine: Engine, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    with queue.inline() as ran:
        with Session(engine) as session:
            note.push(session, 1)
            session.rollback()
            session.execute(sa.select(1))
            session.commit()
            note.push(session, 2)
        with engine.connect() as connection, connection.begin() as transaction:
            note.push(connection, 3)
            transaction.rollback()
    assert seen == list(ran) == []


@pytest.mark.every_database
@pytest.mark.parametrize("kind", ["session", "connection"])
def test_what_is_rolled_back_to_a_savepoint_does_not_run(
    savepoints: Engine, queue: Queue, note: Job[..., None], seen: list[Any], kind: str
) -> None:
    with queue.inline(), Session(savepoints) if kind == "session" else savepoints.connect() as session:
        with session.begin_nested() as undone:
            note.push(session, "undone")
            undone.rollback()
        note.push(session, "before")
        with session.begin_nested():
            note.push(session, "released")
            with session.begin_nested() as undone:
                note.push(session, "undone, too")
                undone.rollback()
        assert seen == []
        session.commit()
    assert seen == ["before", "released"]


@pytest.mark.every_database
def test_a_session_on_a_connection_that_is_never_committed_runs_its_pushes(
    savepoints: Engine, queue: Queue, note: Job[..., None], seen: list[Any]
) -> None:
    with queue.inline(), savepoints.connect() as connection:
        connection.begin()
        with Session(connection, join_transaction_mode="create_savepoint") as session:
            note.push(session, 1)
            session.rollback()
            note.push(session, 2)
            session.commit()
            assert seen == [2]
            note.push(session, 3)
            session.commit()
        connection.rollback()
    assert seen == [2, 3]


def test_arguments_travel_as_json_and_the_handler_has_its_context(engine: Engine, queue: Queue, seen: list[Any]) -> None:
    @queue.job(name="look", headers={"tenant": "a"}, max_attempts=4)
    def look(context: JobContext, day: date, numbers: list[int]) -> None:
        assert current_job() is context
        assert context.renew()
        seen.append((day, numbers, context.name, context.attempt, context.max_attempts, dict(context.headers)))
        numbers.append(0)

    numbers = [1]
    with queue.inline() as ran, Session(engine) as session, session.begin():
        look.options(deadline=60).push(session, date(2026, 1, 31), numbers)
        numbers.append(2)
    assert seen == [(date(2026, 1, 31), [1, 0], "look", 1, 4, {"tenant": "a"})]
    assert numbers == [1, 2]
    assert ran[0].arguments.day == date(2026, 1, 31)


def test_a_failure_leaves_the_pusher_alone_and_is_raised_at_the_end(engine: Engine, queue: Queue, seen: list[Any]) -> None:
    @queue.job(name="break")
    def break_() -> None:
        raise ZeroDivisionError("by nothing")

    with pytest.raises(ZeroDivisionError, match="by nothing") as raised, queue.inline() as ran:  # noqa: PT012  # at the end, not before
        with Session(engine) as session, session.begin():
            break_.push(session)
        seen.append("went on")
    assert seen == ["went on"]
    assert [(run.status, run.error) for run in ran] == [("retrying", raised.value)]
    with queue.inline(raise_errors=False) as ran, Session(engine) as session, session.begin():
        break_.options(max_attempts=1).push(session)
    assert [run.status for run in ran] == ["failed"]
    assert [type(error) for error in ran.errors] == [ZeroDivisionError]


def test_several_failures_are_raised_as_a_group(engine: Engine, queue: Queue) -> None:
    @queue.job(name="break")
    def break_() -> None:
        raise ZeroDivisionError

    @queue.job(name="leave")
    def leave() -> None:
        raise SystemExit

    with pytest.raises(BaseExceptionGroup) as raised, queue.inline(), Session(engine) as session, session.begin():
        queue.push_many(session, [break_.bind(), leave.bind()])
    assert [type(error) for error in raised.value.exceptions] == [ZeroDivisionError, SystemExit]
    with pytest.raises(RuntimeError, match="SystemExit"), queue.inline(), Session(engine) as session, session.begin():
        leave.push(session)


def test_an_error_of_the_block_itself_comes_first(engine: Engine, queue: Queue) -> None:
    @queue.job(name="break")
    def break_() -> None:
        raise ZeroDivisionError("by nothing")

    def run_block() -> None:
        with queue.inline():
            with Session(engine) as session, session.begin():
                break_.push(session)
            raise KeyError("the test's own")

    with pytest.raises(KeyError) as raised:
        run_block()
    assert "a job had failed: break(), attempt 1: retrying" in raised.value.__notes__[0]
    assert "by nothing" in raised.value.__notes__[0]


def test_other_outcomes_are_no_errors(engine: Engine, queue: Queue, seen: list[Any]) -> None:
    @queue.job(name="end")
    def end(how: str) -> None:
        seen.append(how)
        raise {"release": Release(5), "discard": Discard()}[how]

    with queue.inline() as ran, Session(engine) as session, session.begin():
        queue.push_many(session, [end.bind("release"), end.bind("discard")])
    assert [run.status for run in ran] == ["released", "discarded"]
    assert seen == ["release", "discard"]

    @queue.job(name="fail")
    def fail() -> None:
        raise Fail("for good")

    with pytest.raises(Fail, match="for good"), queue.inline(), Session(engine) as session, session.begin():
        fail.push(session)


def test_a_job_that_nobody_knows_has_failed(engine: Engine, queue: Queue) -> None:
    with pytest.raises(UnknownJob, match="stranger"), queue.inline(), Session(engine) as session, session.begin():
        queue.push_named(session, "stranger", {})


def test_jobs_that_a_job_pushes_run_after_it(engine: Engine, queue: Queue, seen: list[Any]) -> None:
    @queue.job(name="count")
    def count(number: int) -> None:
        seen.append(f"{number} begins")
        if number:
            with Session(engine) as session, session.begin():
                count.push(session, number - 1)
        seen.append(f"{number} ends")

    with queue.inline(), Session(engine) as session, session.begin():
        count.push(session, 2)
    assert seen == ["2 begins", "2 ends", "1 begins", "1 ends", "0 begins", "0 ends"]


def test_jobs_that_push_themselves_for_ever_are_stopped(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sqlqueue.testing._inline.MAX_GENERATIONS", 5)

    @queue.job(name="again", delay=60)
    def again() -> None:
        with queue.begin() as session:
            again.push(session)

    with pytest.raises(RuntimeError, match="5 jobs in a row have each pushed the next"), queue.inline(), queue.begin() as session:
        again.push(session)


def test_a_job_that_ran_waits_for_its_next_time(engine: Engine, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    @queue.job(name="later")
    def later() -> None:
        seen.append("later")
        raise Release(60)

    with queue.inline() as ran:
        for number in (1, 2):
            with Session(engine) as session, session.begin():
                note.push(session, number)
                if number == 1:
                    later.options(delay=60).push(session)
    assert seen == [1, "later", 2]
    assert [run.status for run in ran] == ["done", "released", "done"]


def test_a_push_of_another_thread_runs_in_that_thread(engine: Engine, queue: Queue) -> None:
    ran_in: list[str] = []

    @queue.job(name="where")
    def where() -> None:
        ran_in.append(threading.current_thread().name)

    def push() -> None:
        with Session(engine) as session, session.begin():
            where.push(session)

    thread = threading.Thread(target=push, name="of the code under test")
    with queue.inline():
        thread.start()
        thread.join()
    assert ran_in == ["of the code under test"]


def test_blocks_inside_each_other_and_real_pushes_beside_them(
    engine: Engine, observer: Engine, queue: Queue, note: Job[..., None], seen: list[Any]
) -> None:
    def push(number: int) -> None:
        with Session(engine) as session, session.begin():
            note.push(session, number)

    with queue.inline() as outer:
        with queue.inline() as inner:
            push(1)
        with queue.fake() as pushed:
            push(2)
        push(3)
    push(4)
    assert [len(runs) for runs in (outer, inner, pushed)] == [1, 1, 1]
    assert seen == [1, 3]
    assert len(job_ids(observer, queue)) == 1


@pytest.mark.every_database
def test_a_transactional_handler_has_a_session_that_commits(engine: Engine, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    @queue.job(name="order")
    def order(session: Session, total: int) -> None:
        session.add(Order(note=str(total)))
        note.push(session, total)
        if total < 0:
            raise ValueError("no such order")

    make_orders(engine)
    with queue.inline(raise_errors=False) as runs:
        for total in (7, -7):
            with Session(engine) as session, session.begin():
                order.push(session, total)
    assert [(run.name, run.status) for run in runs] == [("order", "done"), (note.name, "done"), ("order", "retrying")]
    assert len(order_ids(engine)) == 1


@pytest.mark.every_database
def test_a_session_that_is_still_open_holds_nobody_up(engine: Engine, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    with Session(engine) as session:
        with queue.inline() as ran:
            note.push(session, 1)
        session.rollback()
    assert list(ran) == seen == []


@pytest.fixture(params=["tables", "no tables", "not configured"])
def anywhere(request, fresh_database):
    engine = create_engine(fresh_database.url)
    with Queue(None if request.param == "not configured" else engine, session_factory=sessionmaker(engine)) as queue:
        if request.param == "tables":
            queue.metadata.create_all(engine)
        yield queue
    engine.dispose()


def test_each_job_runs_once_whatever_its_limits_with_or_without_tables(anywhere, seen):
    @anywhere.job(name="limited", middleware=[RateLimited(1, per=3600)], limit=1, backoff=Fixed(0), unique=True)
    def limited(session: Session, number: int):
        seen.append(number)
        if number == 1:
            limited.push(session, 4)
        elif number < 4:
            limited.push(session, 5)
            raise {2: ValueError(), 3: Release()}[number]

    with anywhere.inline(raise_errors=False) as ran:
        with anywhere.begin() as session:
            limited.push(session, 1)
            session.rollback()
        with anywhere.begin() as session:
            assert [limited.push(session, number).created for number in (1, 1, 2, 3)] == [True, False, True, True]
            assert seen == []
        with anywhere.begin() as session:
            limited.push(session.connection(), 4)
    assert seen == [1, 2, 3, 4, 4]
    assert [run.status for run in ran] == ["done", "retrying", "released", "done", "done"]


def test_once_keys_follow_the_transaction_and_are_forgotten_with_the_block(anywhere):
    for _ in range(2):
        with anywhere.inline():
            with anywhere.begin() as session:
                assert anywhere.once(session, "welcome")
                session.rollback()
            for is_first in (True, False):
                with anywhere.begin() as session:
                    assert anywhere.once(session, "welcome") is is_first


def test_what_was_there_before_the_block_is_left_alone(queue, note, seen):
    with queue.begin() as session:
        ids = [note.options(delay=delay).push(session, "before").id for delay in (0, 3600)]
        queue.once(session, "before")
    before = [queue.get(id) for id in ids]
    with queue.inline(), queue.begin() as session:
        assert not queue.once(session, "before")
        batch([chain(note.bind(1), note.options(delay=60).bind(2))], on_success=note.bind(3)).push(session)
    assert seen == [1, 2, 3]
    assert [queue.get(id) for id in ids] == before


def test_the_runs_are_shown_with_their_names_and_statuses(queue, note):
    @queue.job(name="obsolete")
    def obsolete():
        raise Discard

    with queue.inline() as ran:
        assert repr(ran) == "<InlineRuns: none>"
        with queue.begin() as session:
            note.push(session, 1)
            obsolete.push(session)
    assert repr(ran) == "<InlineRuns: note done, obsolete discarded>"


def test_a_post_says_that_it_needs_tables():
    queue = Queue(create_engine("sqlite://"))
    with queue.inline(), queue.begin() as session, pytest.raises(NotConfigured, match=r"mailboxes need .*create_all"):
        queue.post(session, "chat", "hello")


def test_a_chain_says_that_it_needs_tables():
    queue = Queue(create_engine("sqlite://"))
    job = queue.job(name="job")(lambda: None)
    with queue.inline(), queue.begin() as session, pytest.raises(NotConfigured, match="create_all"):
        chain(job.bind(), job.bind()).push(session)


@pytest.mark.parametrize("has_tables", [False, True])
async def test_the_commit_of_an_async_connection_runs_handlers_on_its_loop_also_in_memory(seen, has_tables):
    engine = create_async_engine("sqlite+aiosqlite://")
    queue = Queue(engine)

    @queue.job(name="look")
    async def look(session: AsyncSession):
        seen.append((asyncio.get_running_loop(), await session.scalar(sa.select(1))))

    with queue.inline():
        async with engine.begin() as connection:
            if has_tables:
                await connection.run_sync(queue.metadata.create_all)
            await look.push_async(connection)
    await engine.dispose()
    assert seen == [(asyncio.get_running_loop(), 1)]


def test_flask_sqlalchemy_on_a_connection_that_is_never_committed(seen):
    app = flask.Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite://"
    db = SQLAlchemy(app, session_options={"join_transaction_mode": "create_savepoint"})
    with app.app_context(), Queue(engine := use_begin_recipe(db.engine), session_factory=db.session) as queue:
        queue.metadata.create_all(engine)

        @queue.job(name="look")
        def look(session: Session):
            seen.append(session.connection())

        with engine.connect() as connection, queue.inline():
            connection.begin()
            db.engines[None] = connection
            look.push(db.session)
            db.session.commit()
    engine.dispose()
    assert seen == [connection]


@pytest.mark.databases("sqlite")
def test_another_database_of_the_same_name_is_left_alone(engine, queue, note, seen, tmp_path_factory):
    with queue.begin() as session:
        note.push(session, "of the developer")
    other = create_engine(f"sqlite:///{tmp_path_factory.mktemp('other') / Path(engine.url.database).name}", poolclass=sa.NullPool)
    queue.metadata.create_all(other)
    with queue.inline(), Session(other) as session, session.begin():
        note.push(session, "of the test")
    assert seen == ["of the test"]


def test_two_databases_in_memory_are_not_the_same(seen):
    engine = create_engine("sqlite://")
    with Queue(create_engine("sqlite://")) as queue:
        queue.metadata.create_all(engine)
        with queue.inline(), engine.begin() as connection:
            queue.job(name="note")(lambda: seen.append(1)).push(connection)
    engine.dispose()
    assert seen == [1]


@pytest.mark.usefixtures("queue")
def test_a_queue_without_a_database_runs_the_jobs_of_a_session_on_a_connection(savepoints, seen):
    queue = Queue()
    note = queue.job(name="note")(lambda: seen.append(1))

    @queue.job(name="forward")
    def forward(connection: sa.Connection):
        note.push(connection)

    with queue.inline(), savepoints.connect() as connection, Session(connection, join_transaction_mode="create_savepoint") as session:
        note.push(session)
        session.commit()
        assert seen == [1]
        connection.begin()
        forward.push(session)
        session.commit()
        assert seen == [1, 1]


@pytest.mark.every_database
@pytest.mark.parametrize("joined", [True, False])
def test_a_handler_may_leave_the_scoped_session_in_a_transaction(savepoints, queue, seen, joined):
    count = sa.text("SELECT count(*) FROM sqlqueue_jobs")
    with savepoints.connect() as connection:
        if joined:
            connection.begin()
        session = scoped_session(sessionmaker(connection if joined else savepoints, join_transaction_mode="create_savepoint"))
        read = queue.job(name="read")(lambda: seen.append(session.scalar(count)))
        with queue.inline():
            for _ in range(2):
                read.options(unique="key").push(session)
                session.commit()
                session.remove()
        assert (seen, connection.scalar(count)) == ([1, 1], 0)


def test_a_paused_queue_holds_nothing_back(queue, note, seen):
    queue.pause("default")
    with queue.inline(), queue.begin() as session:
        note.push(session, 1)
    assert seen == [1]


@pytest.mark.parametrize("has_tables", [True, False])
def test_a_handler_that_closes_its_session_fails_as_under_a_worker(tmp_path, caplog, has_tables):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    make_orders(engine)
    with Queue(engine) as queue:
        if has_tables:
            queue.metadata.create_all(engine)

        @queue.job(name="write", max_attempts=1)
        def write(session: Session) -> None:
            with session:
                session.add(Order(id=1))

        with pytest.raises(RuntimeError, match="has closed its session"), queue.inline(), queue.begin() as session:
            write.push(session)
    assert [record.levelname for record in caplog.records] == ["ERROR"]
