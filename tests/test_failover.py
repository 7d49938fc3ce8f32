"""
After a failover, pooled connections still lead to the old primary, which is read-only. New connections lead to the new one.
"""

from contextlib import ExitStack

import pytest
import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import Queue
from tests.support.internals import consumer_of

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")

ASYNC_DRIVERS = {"postgresql": ("asyncpg", "psycopg"), "mysql": ("asyncmy", "aiomysql")}


def demote(engine):
    """Fill the pool with read-only connections."""
    statement = "SET default_transaction_read_only = on" if engine.dialect.name == "postgresql" else "SET SESSION TRANSACTION READ ONLY"
    with ExitStack() as stack:
        for _ in range(5):
            connection = stack.enter_context(engine.connect())
            connection.exec_driver_sql(statement)
            connection.commit()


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
    demote(consumer_of(queue).engine)
    assert len(queue.claim()) == 1


@pytest.mark.databases("postgresql")
def test_a_connection_that_is_read_only_on_purpose_is_kept(queue, engine):
    with Session(engine.execution_options(postgresql_readonly=True)) as session:
        with pytest.raises(DBAPIError, match="read-only"), session.begin_nested():
            session.execute(sa.text("DELETE FROM sqlqueue_keys"))
        assert session.scalar(sa.text("SELECT 1")) == 1
