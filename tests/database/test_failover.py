"""
After a failover, pooled connections still lead to the old primary, which is read-only. New connections lead to the new one.
"""

import asyncio
from contextlib import suppress

import pytest
import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import JobContext, Queue, Worker
from tests.support.failover import WRITE, demote, work_off_without_delays
from tests.support.internals import own_database
from tests.support.workers import PATIENCE, eventually, failures, jobs, push, working

pytestmark = [pytest.mark.databases("postgresql", "mysql", "mariadb"), pytest.mark.sampled]

ASYNC_DRIVERS = {"postgresql": ("asyncpg", "psycopg"), "mysql": ("asyncmy", "aiomysql")}


@pytest.fixture(params=["engine", "url", "session_factory"])
def demoted(request, queue, engine, database):
    factory = sessionmaker(sa.create_engine(database.url)) if request.param == "session_factory" else None
    with Queue(sa.create_engine(database.url) if request.param == "engine" else database.url, session_factory=factory) as own:
        with own.begin() as session:
            bind = session.get_bind()
        demote(bind)
        yield own


def test_one_refused_push_empties_the_pool(demoted):
    with pytest.raises(DBAPIError, match=r"(?i)read.only"), demoted.begin() as session:
        demoted.push_named(session, "note", {})
    for _ in range(5):
        with demoted.begin() as session:
            demoted.push_named(session, "note", {})
    assert demoted.size("default") == 5


async def test_one_refused_write_empties_the_pool_of_an_async_engine(queue, engine):
    for driver in ASYNC_DRIVERS[engine.dialect.name]:
        application = create_async_engine(engine.url.set(drivername=f"{engine.dialect.name}+{driver}"))
        own = Queue(application)
        await sa.util.greenlet_spawn(demote, application.sync_engine)
        with pytest.raises(DBAPIError, match=r"(?i)read.only"):
            async with application.begin() as connection:
                await connection.exec_driver_sql("DELETE FROM sqlqueue_keys")
        for _ in range(5):
            async with application.begin() as connection:
                await own.push_named_async(connection, "note", {})
        await application.dispose()
    assert queue.size("default") == 10


def test_the_queues_own_operations_move_to_a_new_connection(queue):
    with queue.begin() as session:
        queue.push_named(session, "note", {})
    demote(own_database(queue).engine)
    assert len(queue.claim()) == 1


@pytest.mark.databases("postgresql")
def test_a_connection_that_is_read_only_on_purpose_is_kept(queue, engine):
    with Session(engine.execution_options(postgresql_readonly=True)) as session:
        with pytest.raises(DBAPIError, match="read-only"), session.begin_nested():
            session.execute(sa.text("DELETE FROM sqlqueue_keys"))
        assert session.scalar(sa.text("SELECT 1")) == 1


@pytest.mark.parametrize("handler", ["writes", "swallows the error", "only reads"])
def test_transactional_jobs_use_no_attempt(queue, demoted, observer, handler):
    @demoted.job(name="note")
    def note(session: Session):
        if handler != "only reads":
            with suppress(DBAPIError if handler == "swallows the error" else ()):
                session.execute(WRITE)

    queue.job(name="note", max_attempts=1)(lambda: None)
    push(queue, "note", 20)
    work_off_without_delays(demoted, observer)
    assert failures(observer, queue) == []


@pytest.mark.parametrize("driver", [0, 1])
@pytest.mark.parametrize("source", ["engine", "url"])
async def test_async_transactional_jobs_use_no_attempt(queue, observer, driver, source):
    url = observer.url.set(drivername=f"{observer.dialect.name}+{ASYNC_DRIVERS[observer.dialect.name][driver]}")
    own = Queue(create_async_engine(url) if source == "engine" else url)

    @own.job(name="note", max_attempts=1)
    async def note(session: AsyncSession):
        await own.push_named_async(session, "receipt", {}, queue="receipts")

    async with own.begin_async() as session:
        for _ in range(20):
            await note.push_async(session)
    await sa.util.greenlet_spawn(demote, session.bind.sync_engine)
    async with Worker(own, "default"):
        await asyncio.to_thread(eventually, lambda: all(row["name"] == "receipt" for row in jobs(observer, queue)))
    await session.bind.dispose()
    assert (queue.size("receipts"), failures(observer, queue)) == (20, [])


@pytest.mark.own_server
@pytest.mark.databases("mysql")
def test_a_commit_that_the_demoted_server_refuses_uses_no_attempt(queue, observer, server, caplog):
    if server.instance is None:
        pytest.skip("not our server")
    attempts = []

    def set_global(setting):
        with observer.connect() as connection:
            connection.exec_driver_sql(f"SET GLOBAL {setting}")

    @queue.job(name="note", max_attempts=1)
    def note(context: JobContext, connection: sa.Connection):
        queue.push_named(connection, "receipt", {}, queue="receipts")
        attempts.append(context.attempt)
        if len(attempts) == 1:
            sa.event.listen(connection, "commit", lambda _: set_global("super_read_only = ON"))

    push(queue, "note")
    with working(queue, concurrency=1):
        try:
            eventually(lambda: "trouble with the database" in caplog.text)
        finally:
            set_global("read_only = OFF")
        eventually(lambda: all(row["name"] == "receipt" for row in jobs(observer, queue)))
    assert (attempts, queue.size("receipts")) == ([1, 1], 1)


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("where", "expected"), [("its session", 11), ("another connection", 1)])
def test_a_handler_that_causes_the_error_itself_is_not_repeated_for_ever(queue, engine, observer, where, expected):
    runs = []

    @queue.job(name="note", max_attempts=1)
    def note(session: Session):
        runs.append(1)
        with engine.connect() as other:
            for statement in (sa.text("SET TRANSACTION READ ONLY"), WRITE):
                (session if where == "its session" else other).execute(statement)

    push(queue, "note")
    work_off_without_delays(queue, observer)
    assert (len(runs), len(failures(observer, queue))) == (expected, 1)


@pytest.mark.databases("postgresql")
async def test_a_job_waits_while_asyncpg_finds_no_suitable_host(queue, observer):
    application = create_async_engine(observer.url.set(drivername="postgresql+asyncpg"), poolclass=sa.NullPool)
    wanted = iter(["standby", "standby"])
    sa.event.listen(application.sync_engine, "do_connect", lambda *given: given[3].update(target_session_attrs=next(wanted, "any")))
    own = Queue(observer.url, session_factory=lambda: AsyncSession(application))

    @own.job(name="note", max_attempts=1)
    async def note(session: AsyncSession): ...

    push(own, "note")
    async with Worker(own):
        assert await asyncio.to_thread(queue.wait_empty, PATIENCE)
    assert (list(wanted), failures(observer, queue)) == ([], [])


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("driver", ["psycopg2", "pg8000"])
def test_other_synchronous_drivers_drop_their_pool_too(queue, engine, driver):
    application = sa.create_engine(engine.url.set(drivername=f"postgresql+{driver}"))
    demote(application)
    test_one_refused_push_empties_the_pool(Queue(application))
