"""
Pgpool-II hands out the id of a real session, but sends some statements to another server.
"""

from contextlib import AsyncExitStack

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Queue
from tests.support.cli import done, run
from tests.support.internals import own_database, server_sessions, watch_quickly
from tests.support.pgpool import cluster
from tests.support.workers import ends, push, work_off

pytestmark = pytest.mark.databases("postgresql")

DRIVERS = ["psycopg", "psycopg2", "pg8000"]


@pytest.fixture(scope="module")
def poolers(server):
    with cluster(lambda url: done("migrate", "--url", url)) as poolers:
        yield poolers


def engine_with_used_sessions(pooler, driver, **options):
    """At the first login to a session, Pgpool-II tells the id on its last node, and later that on the primary."""
    engine = sa.create_engine(pooler.url.set(drivername=f"postgresql+{driver}"), poolclass=sa.NullPool, **options)
    pooler.use_all_sessions(engine)
    return engine


def is_marked(engine):
    connection = engine.raw_connection()
    try:
        return server_sessions.mark_session(connection.dbapi_connection, engine.dialect, "worker", None) is not None
    finally:
        connection.close()


@pytest.mark.parametrize("level", ["READ COMMITTED", "AUTOCOMMIT"])
@pytest.mark.parametrize(("setup", "driver"), [*(("primary", driver) for driver in DRIVERS), ("standby", "psycopg"), ("remote", "psycopg")])
def test_no_session_is_marked_whichever_node_gets_the_reads(database, poolers, setup, driver, level):
    assert not is_marked(engine_with_used_sessions(poolers[setup], driver, isolation_level=level))


@pytest.mark.parametrize("level", ["READ COMMITTED", "AUTOCOMMIT"])
@pytest.mark.parametrize("driver", DRIVERS)
def test_a_plain_server_is_marked_and_logs_no_error(database, poolers, driver, level):
    primary = poolers["primary"].reader
    before = len(primary.log.read_text())
    engine = sa.create_engine(primary.url.set(drivername=f"postgresql+{driver}"), isolation_level=level, poolclass=sa.NullPool)
    assert is_marked(engine)
    assert "ERROR" not in primary.log.read_text()[before:]


@pytest.mark.slow
@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_a_long_read_on_the_standby_is_not_ended(database, poolers, driver, caplog):
    pooler, nodes = poolers["standby"], []

    def report(session: Session):
        # The queue's own statements may have bound this transaction to the primary.
        session.rollback()
        nodes.append(session.scalar(sa.text("SELECT inet_server_port() FROM pg_sleep(1.5)")))

    with watch_quickly(Queue(engine_with_used_sessions(pooler, driver)), tick=0.1) as queue:
        queue.job(name="report", max_attempts=1)(report)
        push(queue, "report")
        summary = work_off(queue, concurrency=1)
    assert "has fallen silent" not in caplog.text
    assert (ends(summary), nodes) == ({"done": 1}, [pooler.reader.port])


def test_the_queue_reads_its_tables_on_the_primary(database, poolers):
    pooler = poolers["standby"]
    with Queue(pooler.url.update_query_dict({"application_name": "a login that gets new sessions"})) as queue:
        port = own_database(queue).read(lambda connection: connection.scalar(sa.text("SELECT inet_server_port()")))
    assert port == pooler.nodes[0].port


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
async def test_no_session_of_an_async_engine_is_marked(database, poolers, driver):
    pooler = poolers["primary"]
    engine = create_async_engine(pooler.url.set(drivername=f"postgresql+{driver}"), poolclass=sa.NullPool)
    async with AsyncExitStack() as connections:
        for _ in range(pooler.clients):
            await connections.enter_async_context(engine.connect())
    async with engine.connect() as connection:
        assert not await connection.run_sync(lambda inner: is_marked(inner.engine))


def test_a_listener_that_reads_the_catalog_is_not_taken_for_a_pooler(database):
    engine = sa.create_engine(database.url, poolclass=sa.NullPool)
    sa.event.listen(engine, "checkout", lambda connection, *_: connection.execute("SELECT count(*) FROM pg_class"))
    assert is_marked(engine)


def test_doctor_names_the_pooler(database, poolers):
    pooler = poolers["primary"]
    engine_with_used_sessions(pooler, "psycopg")
    assert "go through a pooler" in run("doctor", "--url", pooler.url.render_as_string(hide_password=False)).output


def test_an_engine_without_a_pool_looks_for_a_pooler_only_once(database, queue, monkeypatch):
    probes = []
    is_behind_pooler = server_sessions.is_behind_pooler
    monkeypatch.setattr(server_sessions, "is_behind_pooler", lambda *arguments: probes.append(1) or is_behind_pooler(*arguments))

    def pay(session: Session):
        pass

    with Queue(sa.create_engine(database.url, poolclass=sa.NullPool)) as unpooled:
        unpooled.job(name="pay")(pay)
        push(unpooled, "pay", 5)
        assert ends(work_off(unpooled, concurrency=1)) == {"done": 5}
    assert len(probes) == 1


def test_a_user_who_cannot_see_locks_can_connect(database, poolers):
    primary = poolers["primary"].reader
    with sa.create_engine(primary.url, poolclass=sa.NullPool).begin() as connection:
        connection.exec_driver_sql("CREATE USER hardened PASSWORD 'plain'")
        connection.exec_driver_sql("REVOKE EXECUTE ON FUNCTION pg_lock_status() FROM PUBLIC")
    with Queue(primary.url.set(username="hardened", password="plain")) as queue:
        assert own_database(queue).read(lambda connection: connection.scalar(sa.select(1))) == 1
