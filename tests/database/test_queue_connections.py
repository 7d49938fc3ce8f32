"""
The connections that a queue makes for itself: where they lead, that they are closed, and that none is used that is dead.
"""

from __future__ import annotations

import asyncio
import gc
import sqlite3
import time
import uuid
import weakref
from collections.abc import Iterator
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine, event
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from sqlalchemy.pool import Pool

from sqlqueue import Queue
from tests.support.internals import own_database
from tests.support.process_list import process_table
from tests.support.producers import job_ids
from tests.support.servers import Database
from tests.support.workers import eventually


@pytest.fixture
def own(queue: Queue, database: Database) -> Iterator[Queue]:
    """A queue that was given a URL, beside the one that has made the tables."""
    with Queue(database.url) as own:
        yield own


@pytest.fixture
def open_connections() -> Iterator[list[object]]:
    """Those that any pool has opened and not closed since."""
    opened: list[object] = []

    def closed(connection: object, record: object) -> None:
        opened.remove(connection)

    def connected(connection: object, record: object) -> None:
        opened.append(connection)

    event.listen(Pool, "connect", connected)
    event.listen(Pool, "close", closed)
    yield opened
    event.remove(Pool, "connect", connected)
    event.remove(Pool, "close", closed)


def use(queue: Queue) -> None:
    with queue.begin() as session:
        queue.push_named(session, "stranger", {})
    assert queue.size("default")
    queue.clear("default")


def test_a_closed_queue_has_no_connections_and_works_again(own: Queue, open_connections: list[object]) -> None:
    for _ in range(2):
        use(own)
        assert open_connections
        own.close()
        own.close()
        assert open_connections == []


def test_a_with_block_closes_the_queue_and_leaves_the_applications_engine_alone(
    engine: Engine, queue: Queue, open_connections: list[object]
) -> None:
    with Session(engine) as session:
        session.connection()
        with Queue(engine) as own:
            assert own.size("default") == 0
            assert len(open_connections) == 2
        assert len(open_connections) == 1
        session.connection().exec_driver_sql("SELECT 1")


def test_a_queue_without_a_database_is_closed_without_a_word() -> None:
    with Queue() as queue:
        queue.close()


@pytest.mark.databases("postgresql")
def test_the_usual_url_of_an_asynchronous_project_will_do(queue: Queue, database: Database) -> None:
    url = sa.make_url(database.url).set(drivername="postgresql+asyncpg")
    with Queue(url.update_query_dict({"ssl": "prefer", "prepared_statement_cache_size": "0"})) as own:
        use(own)


@pytest.fixture
def schema(observer: Engine) -> Iterator[str]:
    name = f"Other_{uuid.uuid4().hex[:8]}"
    quoted = observer.dialect.identifier_preparer.quote(name)
    with observer.connect() as connection:
        connection.exec_driver_sql(f"CREATE SCHEMA {quoted}")
        yield quoted
        connection.exec_driver_sql(f"DROP SCHEMA {quoted}{' CASCADE' if observer.dialect.name == 'postgresql' else ''}")


@pytest.mark.databases("postgresql", "mysql", "mariadb")
async def test_a_worker_looks_where_the_connect_args_of_an_engine_lead(
    queue: Queue, database: Database, schema: str, observer: Engine
) -> None:
    """Whatever its driver is: that of the worker is another one."""
    libpq = {"options": f"-csearch_path={schema}"}
    drivers: dict[str, dict[str, Any]] = {
        "postgresql+asyncpg": {"server_settings": {"search_path": f"{schema}, {schema}", "jit": "off", "application_name": "shop"}},
        "postgresql+psycopg": libpq,
        "postgresql+psycopg2": libpq,
        "mysql+aiomysql": {"init_command": f"USE {schema}"},
        "mysql+asyncmy": {"init_command": f"USE {schema}"},
    }
    for driver, arguments in drivers.items():
        if not driver.startswith("postgresql" if observer.dialect.name == "postgresql" else "mysql"):
            continue
        url = sa.make_url(database.url).set(drivername=driver)
        made = sa.create_engine(url, connect_args=arguments) if driver.endswith("2") else create_async_engine(url, connect_args=arguments)
        with Queue(made) as own:
            own.metadata.create_all(own_database(own).engine)
            if isinstance(made, AsyncEngine):
                async with AsyncSession(made) as session, session.begin():
                    await own.push_named_async(session, "stranger", {})
                await made.dispose()
            else:
                with Session(made) as plain, plain.begin():
                    own.push_named(plain, "stranger", {})
                made.dispose()
            assert own.size("default") == 1
            use(own)
    assert job_ids(observer, queue) == []


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_connection_that_the_server_has_closed_is_not_handed_out(own: Queue, observer: Engine) -> None:
    """As after a restart of the server, or a night behind a firewall."""

    @own.job(name="note", max_attempts=1)
    def note(session: Session) -> None:
        own.push_named(session, "stranger", {})

    with own.begin() as session:
        note.push(session)
    close_idle_connections(own, observer)
    assert own.drain(limit=1).counts == {"done": 1}
    close_idle_connections(own, observer)
    use(own)


def close_idle_connections(queue: Queue, observer: Engine) -> None:
    """At the server: all that `queue.begin()` has used so far."""
    is_postgresql = observer.dialect.name == "postgresql"
    with queue.begin() as first, queue.begin() as second:
        ask = sa.text("SELECT pg_backend_pid()" if is_postgresql else "SELECT connection_id()")
        idle = [session.scalar(ask) for session in (first, second)]
    with observer.connect() as connection:
        for number in idle:
            connection.exec_driver_sql(f"SELECT pg_terminate_backend({number})" if is_postgresql else f"KILL CONNECTION {number}")
        alive = sa.text("SELECT pid FROM pg_stat_activity" if is_postgresql else f"SELECT id FROM {process_table(observer)}")
        eventually(lambda: set(connection.scalars(alive)).isdisjoint(idle))
    time.sleep(0.1)  # no server is back sooner


@pytest.mark.databases("sqlite")
def test_the_queue_does_not_use_the_one_connection_of_a_static_pool(queue: Queue, database: Database) -> None:
    shared = sqlite3.connect(str(sa.make_url(database.url).database))
    engine = sa.create_engine(database.url, creator=lambda: shared, poolclass=sa.StaticPool)
    with Queue(engine) as own, engine.begin() as connection:
        own.push_named(connection, "note", {})
        assert own.size("default") == 0
        connection.rollback()
    assert queue.size("default") == 0


@pytest.mark.databases("sqlite")
def test_an_event_loop_that_was_closed_is_not_kept_alive(own: Queue) -> None:
    async def use() -> weakref.ref[asyncio.AbstractEventLoop]:
        async with own.begin_async() as session:
            await session.connection()
        return weakref.ref(asyncio.get_running_loop())

    first = asyncio.run(use())
    asyncio.run(use())
    gc.collect()
    assert first() is None
