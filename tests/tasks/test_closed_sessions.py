"""
T6: what becomes of a joined send when its session is closed without a commit or a rollback.
"""

import subprocess
import sys
from contextlib import suppress

import dramatiq
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from sqlqueue import NotTransactional
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.internals import tables_of
from tests.support.workers import jobs


class Base(DeclarativeBase):
    pass


class Unflushed(Base):
    __tablename__ = "never_created"
    id: Mapped[int] = mapped_column(primary_key=True)


def note(value):
    pass


@pytest.fixture
def send(app):
    return app.task(name="note")(note).delay


@pytest.fixture
def sent(queue, observer):
    return lambda: [queue.arguments(row["id"])["value"] for row in jobs(observer, queue)]


@pytest.fixture
def write(queue):
    return lambda session: queue.once(session, "a write")


@pytest.fixture
async def async_engine(database):
    engine = create_async_engine(sa.make_url(database.url).set(drivername=ASYNC_DRIVERS[database.name][-1]))
    yield engine
    await engine.dispose()


OPENERS = {
    "session": Session,
    "final": lambda engine: Session(engine, close_resets_only=False, autobegin=False),
    "scoped": lambda engine: scoped_session(sessionmaker(engine)),
    "connection": lambda engine: engine.connect(),
}
any_session = pytest.mark.parametrize("kind", OPENERS)


@pytest.mark.sampled
@any_session
@pytest.mark.parametrize("is_inside", [False, True])
def test_it_is_sent_if_nothing_else_was_written(send, sent, queue, engine, broker, caplog, kind, is_inside):
    session = OPENERS[kind](engine)
    with queue.joining(session):
        send("first")
        session.execute(sa.select(1))
        dramatiq.actor(note, actor_name="actor").send("second")
        if is_inside:
            session.close()
    assert sent() == ["first", "second"] * is_inside
    session.close()
    assert (sent(), caplog.messages) == (["first", "second"], [])


@pytest.mark.sampled
@any_session
@pytest.mark.parametrize("when", ["before the block", "before", "after", "after the block"])
def test_the_close_raises_beside_another_write(send, sent, write, queue, engine, kind, when):
    session = OPENERS[kind](engine)
    session.begin()
    steps = {when: lambda: write(session)}
    steps.get("before the block", int)()
    with queue.joining(session):
        steps.get("before", int)()
        send("dropped")
        steps.get("after", int)()
    steps.get("after the block", int)()
    with pytest.raises(NotTransactional, match=r"task note was not sent.*Commit it, or roll it back"):
        session.close()
    with Session(engine) as other:
        assert (sent(), write(other), engine.pool.checkedout()) == ([], True, 1)


@pytest.mark.any_database
class TestInOneDatabase:
    @pytest.mark.parametrize("other", ["object", "job"])
    def test_an_unflushed_object_and_a_native_job_are_writes(self, send, sent, queue, engine, other):
        session = Session(engine)
        with queue.joining(session):
            send("dropped")
        if other == "object":
            session.add(Unflushed())
        else:
            queue.push_named(session, "native", {"value": 1})
        with pytest.raises(NotTransactional):
            session.close()
        assert sent() == []

    def test_a_read_before_the_block_is_no_write(self, send, sent, queue, engine):
        with Session(engine) as session:
            session.execute(sa.select(1))
            with queue.joining(session):
                send("kept")
        assert sent() == ["kept"]

    @any_session
    @pytest.mark.parametrize("where", ["in the block", "after the block"])
    def test_an_error_drops_it(self, send, sent, write, queue, engine, kind, where):
        session = OPENERS[kind](engine)
        with suppress(KeyError), queue.joining(session):
            send("dropped")
            if where == "in the block":
                write(session)
                raise KeyError
        if where == "in the block":
            session.close()
        else:
            try:
                raise KeyError
            except KeyError:
                session.close()
        assert sent() == []

    def test_a_commit_after_an_error_sends_it_and_so_does_the_close_of_an_error_handler(self, send, sent, queue, engine):
        with Session(engine) as session:
            with suppress(KeyError), queue.joining(session):
                send("committed")
                raise KeyError
            session.commit()
        try:
            raise KeyError
        except KeyError:
            with Session(engine) as session, queue.joining(session):
                send("apology")
        assert sent() == ["committed", "apology"]

    @any_session
    @pytest.mark.databases("postgresql")
    def test_what_a_savepoint_has_undone_does_not_count(self, send, sent, write, queue, engine, kind):
        session = OPENERS[kind](engine)
        with queue.joining(session):
            send("outer")
            savepoint = session.begin_nested()
            write(session)
            send("undone")
            savepoint.rollback()
            with session.begin_nested():
                send("released")
        session.close()
        assert sent() == ["outer", "released"]

    @pytest.mark.parametrize("mode", ["rollback_only", "create_savepoint"])
    @pytest.mark.databases("postgresql")
    def test_it_stays_inside_the_transaction_of_a_test(self, send, sent, write, queue, engine, mode):
        with engine.connect() as connection:
            write(connection)
            with Session(connection, join_transaction_mode=mode) as session, queue.joining(session):
                send("once")
            assert (connection.scalar(sa.select(sa.func.count()).select_from(tables_of(queue).jobs)), sent()) == (1, [])
            connection.rollback()
        assert sent() == []

    def test_a_commit_on_the_driver_is_not_repeated(self, send, sent, queue, engine):
        with Session(engine) as session, queue.joining(session):
            send("once")
            session.connection().connection.commit()
            queue.drain().assert_all_done()
        assert sent() == []

    def test_the_abort_of_a_transaction_manager_is_a_rollback(self, send, sent, queue, engine):
        import transaction
        import zope.sqlalchemy

        session, manager = Session(engine), transaction.TransactionManager()
        zope.sqlalchemy.register(session, transaction_manager=manager)
        with queue.joining(session):
            send("dropped")
        manager.abort()
        assert sent() == []

    def test_a_handler_may_close_its_own_session(self, send, sent, queue, engine):
        @queue.job(name="outer", queue="outer")
        def outer():
            with Session(engine) as session, queue.joining(session):
                send("kept")

        outer.enqueue_now()
        queue.drain(queues="outer").assert_all_done()
        assert sent() == ["kept"]


@pytest.mark.sampled
@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize("ending", ["nothing", "a write", "an error", "an error and a close"])
async def test_an_async_session_decides_alike(send, sent, queue, async_engine, is_written, ending):
    async def request(session):
        with queue.joining(session):
            if is_written:
                await session.run_sync(lambda session: send("joined"))
            else:
                send("joined")
        if ending == "a write":
            await queue.once_async(session, "a write")
        elif ending != "nothing":
            raise KeyError

    errors = []
    try:
        if ending == "an error and a close":
            session = AsyncSession(async_engine)
            try:
                await request(session)
            finally:
                await session.close()
        else:
            async with AsyncSession(async_engine) as session:
                await request(session)
    except (KeyError, NotTransactional) as error:
        errors.append(type(error))
    expected = {"nothing": [], "a write": [NotTransactional]}.get(ending, [KeyError])
    assert (sent(), errors) == (["joined"] * (ending == "nothing"), expected)


FIRST_BLOCK = """
import dramatiq, sqlalchemy as sa
from sqlalchemy.orm import Session
from sqlqueue import Queue
from sqlqueue.dramatiq import SqlQueueBroker

queue = Queue(engine := sa.create_engine("sqlite:///jobs.db"))
queue.metadata.create_all(engine)
actor = dramatiq.actor(lambda: None, actor_name="actor", broker=SqlQueueBroker(queue))
with queue.joining(session := Session(engine)):
    actor.send()
    session.close()
print(queue.size("default"))
"""


@pytest.mark.integration
def test_a_close_inside_the_first_block_of_a_process_sends_too(tmp_path):
    """T6: a block keeps the session's `close` from its start, so the patch has to be there by then."""
    assert subprocess.check_output([sys.executable, "-c", FIRST_BLOCK], cwd=tmp_path, text=True) == "1\n"
