"""
A send joins a transaction only inside `queue.joining`, and only until that transaction or the block ends.
"""

from __future__ import annotations

import asyncio
import gc
from contextlib import suppress

import dramatiq
import pytest
import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import ArgumentError, BoundJob, LockTimeout, NotTransactional, OptionError, Queue
from sqlqueue.celery import attach
from sqlqueue.events import JobCommitted
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.workers import jobs

SERVERS = pytest.mark.databases("postgresql", "mysql", "mariadb")


def note(value):
    pass


@pytest.fixture(params=["celery", "dramatiq"])
def any_send(request, app, broker):
    return app.task(name="note")(note).delay if request.param == "celery" else dramatiq.actor(note, actor_name="note").send


@pytest.fixture
def send(app):
    return app.task(name="note")(note).delay


@pytest.fixture
def sent(queue, observer):
    """The arguments of the committed jobs."""
    return lambda: [queue.arguments(row["id"])["value"] for row in jobs(observer, queue)]


@pytest.fixture
async def async_engine(database):
    engine = create_async_engine(sa.make_url(database.url).set(drivername=ASYNC_DRIVERS[database.name][-1]))
    yield engine
    await engine.dispose()


OPENERS = {"session": Session, "scoped": lambda engine: scoped_session(sessionmaker(engine)), "connection": lambda engine: engine.connect()}


@pytest.mark.sampled
@pytest.mark.parametrize("kind", OPENERS)
@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_a_send_joins_until_the_transaction_ends(any_send, sent, queue, engine, kind, end):
    session = OPENERS[kind](engine)
    with queue.joining(session):
        any_send("joined")
        assert sent() == []
        getattr(session, end)()
        any_send("afterwards")
        session.execute(sa.select(1))
        any_send("in the next transaction")
        session.close()
    assert sent() == ["joined"] * (end == "commit") + ["afterwards", "in the next transaction"]


@pytest.mark.any_database
@pytest.mark.parametrize("kind", OPENERS)
def test_a_send_after_a_commit_without_sends_commits_by_itself(send, sent, queue, engine, kind):
    session = OPENERS[kind](engine)
    session.execute(sa.select(1))
    with queue.joining(session):
        session.commit()
        send("kept")
        session.close()
    assert sent() == ["kept"]


@pytest.mark.any_database
def test_a_send_commits_by_itself_outside_a_block_and_in_a_listener_of_the_commit(send, sent, queue, engine):
    with Session(engine) as session:
        queue.configure(engine, current_session=lambda: session)
        send("before")
        event.listen(session, "after_commit", lambda session: send("listener"))
        with queue.joining(session), session.begin():
            send("joined")
    assert sent() == ["before", "joined", "listener"]


@pytest.mark.any_database
@pytest.mark.parametrize("kind", OPENERS)
@pytest.mark.parametrize("end", ["commit", "rollback", "close"])
def test_a_send_commits_by_itself_after_the_end_of_a_transaction_that_had_not_begun(send, sent, queue, engine, kind, end):
    session = OPENERS[kind](engine)
    with queue.joining(session):
        getattr(session, end)()
        send("kept")
    session.close()
    assert sent() == ["kept"]
    assert "rollback" not in vars(session() if kind == "scoped" else session)


@pytest.mark.any_database
def test_a_send_in_the_first_listener_of_the_transactions_end_commits_by_itself(send, sent, queue, engine):
    make = sessionmaker(engine)
    event.listen(make, "after_transaction_end", lambda session, transaction: send("listener"), insert=True)
    with make() as session, queue.joining(session):
        send("joined")
        session.commit()
    assert sent() == ["joined", "listener"]


@SERVERS
def test_a_send_after_the_block_or_for_another_queue_does_not_join(send, sent, queue, engine):
    with Session(engine) as session:
        with queue.joining(session):
            send("joined")
        send("after the block")
        with Queue().joining(session):
            send("in a block of another queue")
        session.rollback()
    assert sent() == ["after the block", "in a block of another queue"]


@pytest.mark.databases("sqlite")
def test_on_sqlite_a_send_outside_a_block_does_not_wait_for_its_own_transaction(app, send, queue, engine):
    with Session(engine) as session:
        queue.configure(engine, current_session=lambda: session)
        with queue.joining(session):
            send("joined")
        with pytest.raises(LockTimeout, match=r"(?s)SQLite has one writer.*queue\.joining"):
            send("after the block")
        with pytest.raises(LockTimeout, match="revoke"):
            app.control.revoke("any")


@pytest.mark.any_database
def test_enqueue_uses_the_session_of_the_block_also_in_a_transactional_handler(sent, queue, engine):
    job = queue.job(name="native")(note)
    with Session(engine) as session, queue.joining(session):
        job.enqueue("dropped")
        session.rollback()
        job.enqueue("kept")
        session.commit()
    with pytest.raises(NotTransactional):
        job.enqueue("no session")
    assert sent() == ["kept"]


@pytest.mark.any_database
def test_a_run_does_not_inherit_a_block_and_can_open_its_own(send, sent, queue, engine):
    @queue.job(name="plain", queue="outer")
    def plain():
        send("by itself")

    @queue.job(name="transactional", queue="outer", max_attempts=1)
    def transactional(session: Session, value):
        with queue.joining(session):
            send(value)
        assert value == "committed"

    plain.enqueue_now()
    for value in ("committed", "rolled back"):
        transactional.enqueue_now(value)
    with Session(engine) as session, queue.joining(session):
        assert queue.drain(queues="outer").counts == {"done": 2, "failed": 1}
        session.rollback()
    assert sent() == ["by itself", "committed"]


def test_joining_refuses_what_is_no_session():
    with pytest.raises(TypeError, match="joining takes a Session"), Queue().joining(sa.create_engine("sqlite://")):
        pass


@pytest.mark.sampled
@pytest.mark.parametrize("end", ["commit", "rollback"])
async def test_a_send_joins_an_async_session_without_await(any_send, sent, queue, async_engine, caplog, end):
    committed = []
    queue.on(JobCommitted)(committed.append)
    async with AsyncSession(async_engine) as session:
        with queue.joining(session):
            any_send("first")
            any_send("second")
            assert (session.in_transaction(), sent()) == (True, [])
            await getattr(session, end)()
            any_send("afterwards")
        await session.commit()
    assert sent() == ["first", "second"] * (end == "commit") + ["afterwards"]
    assert (len(committed), caplog.messages) == (len(sent()), [])


@pytest.mark.any_database
class TestAnAsyncSession:
    async def test_checks_a_send_at_the_call(self, app, queue, async_engine):
        async with AsyncSession(async_engine) as session:
            with queue.joining(session):
                with pytest.raises(ArgumentError, match="max_payload"):
                    app.send_task("note", ["x" * 2_000_000])
                with pytest.raises(OptionError, match="ordered_by"):
                    app.send_task("note", ordered_by=7)

    async def test_writes_at_a_commit_after_the_block(self, send, sent, queue, async_engine):
        scoped = async_scoped_session(async_sessionmaker(async_engine), asyncio.current_task)
        with queue.joining(scoped):
            send("joined")
        await scoped.commit()
        await scoped.remove()
        assert sent() == ["joined"]

    async def test_fails_its_commit_if_the_write_fails(self, send, sent, queue, async_engine):
        def refuse(connection, cursor, statement, *rest):
            if statement.startswith("INSERT"):
                raise ConnectionError

        event.listen(async_engine.sync_engine, "before_cursor_execute", refuse)
        async with AsyncSession(async_engine) as session:
            with queue.joining(session):
                send("lost")
            for _ in range(2):
                with pytest.raises(ConnectionError):
                    await session.commit()
            await session.rollback()
        assert sent() == []

    async def test_drops_what_a_savepoint_rolls_back(self, send, sent, queue, async_engine, caplog):
        async with AsyncSession(async_engine) as session:
            with queue.joining(session):
                send("outer")
                async with session.begin_nested():
                    send("released")
                dropped = await session.begin_nested()
                send("dropped")
                async with session.begin_nested():
                    send("released inside the dropped one")
                await dropped.rollback()
                send("last")
                assert sent() == []
                await session.commit()
        assert (sent(), caplog.messages) == (["outer", "released", "last"], [])

    async def test_writes_when_it_commits_around_an_open_savepoint(self, send, sent, queue, async_engine, monkeypatch):
        monkeypatch.setattr(BoundJob, "enqueue_now", None)
        async with AsyncSession(async_engine) as session, session.begin():
            with queue.joining(session):
                send("outer")
                savepoints = [await session.begin_nested(), await session.begin_nested()]
                send("inner")
        assert (len(savepoints), sent()) == (2, ["outer", "inner"])

    async def test_still_joins_after_savepoints_and_a_commit_that_was_refused(self, send, sent, queue, async_engine):
        async with AsyncSession(async_engine) as session:
            with queue.joining(session):
                async with session.begin_nested():
                    inner = await session.begin_nested()
                event.listen(session.sync_session, "before_commit", lambda session: 1 / 0)
                with pytest.raises(ZeroDivisionError):
                    await session.commit()
                send("dropped")
                await session.rollback()
        assert (inner.is_active, sent()) == (False, [])

    async def test_is_not_joined_after_a_rollback_before_its_first_statement(self, send, sent, queue, async_engine):
        async with AsyncSession(async_engine) as session:
            with queue.joining(session):
                await session.rollback()
                send("kept")
        assert sent() == ["kept"]

    async def test_writes_what_a_later_listener_of_the_commit_sends(self, send, sent, queue, async_engine, monkeypatch):
        monkeypatch.setattr(BoundJob, "enqueue_now", None)  # it has to be part of the transaction
        async with AsyncSession(async_engine) as session:
            with queue.joining(session):
                event.listen(session.sync_session, "before_commit", lambda session: send("listener"))
                await session.commit()
        assert sent() == ["listener"]

    async def test_warns_if_it_is_never_closed(self, send, sent, queue, async_engine, caplog):
        session = AsyncSession(async_engine)
        with queue.joining(session):
            send("forgotten")
        del session
        gc.collect()
        assert sent() == []
        assert f"job note was pushed at {__file__}" in caplog.text

    async def test_is_not_joined_by_a_task_that_outlives_its_block_or_transaction(self, send, sent, queue, async_engine):
        async def later(value, begin):
            await begin.wait()
            send(value)

        after_transaction, after_block = asyncio.Event(), asyncio.Event()
        async with AsyncSession(async_engine) as first, AsyncSession(async_engine) as second:
            with queue.joining(first):
                task = asyncio.create_task(later("after the transaction", after_transaction))
                await first.commit()
                after_transaction.set()
                await task
            with queue.joining(second):
                task = asyncio.create_task(later("after the block", after_block))
            after_block.set()
            await task
        assert sent() == ["after the transaction", "after the block"]


@SERVERS
async def test_a_send_of_another_asyncio_task_during_the_commit_is_not_lost(send, sent, queue, async_engine):
    async with AsyncSession(async_engine) as session:
        with queue.joining(session):
            send("joined")
            # Runs when the commit next awaits, after the pending sends were written.
            late = lambda session: asyncio.get_running_loop().call_soon(send, "late")  # noqa: E731
            event.listen(session.sync_session, "before_commit", late)
            event.listen(session.sync_session, "before_commit", lambda session: session.execute(sa.select(1)))
            await session.commit()
    assert sent() == ["joined", "late"]


def test_with_shards_a_send_names_one_or_takes_the_default(make_app, tmp_path):
    engines = {name: sa.create_engine(f"sqlite:///{tmp_path}/{name}.db") for name in ("eu", "us")}
    with Queue(shards=engines) as queue, Queue(shards=engines) as without_default:
        for engine in engines.values():
            queue.metadata.create_all(engine)
        attach(app := make_app(), queue, default_shard="eu")
        attach(other := make_app(), without_default)
        task = app.task(name="note")(note)
        task.delay("default")
        task.apply_async(("named",), shard="us", link=task.si("link"))
        revoked = task.apply_async(("revoked",), shard="us")
        with Session(engines["us"]) as session, session.begin(), queue.joining(session):
            task.delay("joined")
        with pytest.raises(OptionError, match="default_shard"):
            other.send_task("note")
        revoked.revoke()
        ran = {run.arguments.value: run.shard for run in queue.drain() if run.name == "note"}
    assert ran == {"default": "eu", "named": "us", "joined": "us", "link": "us"}


@pytest.mark.sampled
@pytest.mark.parametrize("kind", [*OPENERS, "without autobegin"])
@pytest.mark.parametrize("fails", [False, True])
def test_a_send_before_begin_is_part_of_that_transaction(send, sent, queue, engine, kind, fails):
    session = OPENERS[kind](engine) if kind in OPENERS else Session(engine, autobegin=False)
    with queue.joining(session):
        with queue.joining(session):
            send("before")
        with suppress(InterruptedError), session.begin():
            send("inside")
            assert sent() == []
            with pytest.raises(sa.exc.InvalidRequestError, match="already"):
                session.begin()
            if fails:
                raise InterruptedError
        send("afterwards")
    session.close()
    assert sent() == ["before", "inside"] * (not fails) + ["afterwards"]


@pytest.mark.any_database
def test_neither_a_savepoint_nor_a_later_begin_gets_the_transaction_of_a_send(send, sent, queue, engine):
    with Session(engine) as session, queue.joining(session):
        send("kept")
        session.begin_nested().rollback()
        session.commit()
        with session.begin() as second:
            assert second.is_active
    assert sent() == ["kept"]


@pytest.mark.any_database
@pytest.mark.parametrize("fails", [False, True])
async def test_a_send_before_begin_is_part_of_an_async_transaction(send, sent, queue, async_engine, fails):
    async with AsyncSession(async_engine) as session:
        with queue.joining(session), suppress(InterruptedError):
            send("before")
            async with session.begin():
                send("inside")
                if fails:
                    raise InterruptedError
    assert sent() == ["before", "inside"] * (not fails)


@pytest.mark.any_database
def test_a_connection_in_autocommit_is_refused(send, queue, engine):
    connection = engine.connect().execution_options(isolation_level="AUTOCOMMIT")
    with connection, queue.joining(connection), pytest.raises(NotTransactional):
        send("refused")
