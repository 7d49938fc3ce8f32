"""
C3: a handler whose transaction the server ends for being too slow uses an attempt. Other lost connections are free.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import closing

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import Fixed, JobContext, Queue
from tests.support.internals import tables_of
from tests.support.rows import terminate_backend
from tests.support.servers import ASYNC_DRIVERS, SYNC_DRIVERS
from tests.support.workers import work_off

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")

SETTINGS = {
    "postgresql": ["transaction_timeout", "idle_in_transaction_session_timeout"],
    "mysql": ["wait_timeout"],
    "mariadb": ["idle_transaction_timeout", "wait_timeout"],
}
OVER_THE_LIMIT = 1.3


def limited(engine, setting):
    """Give each connection of the engine a limit of one second."""
    value = 1000 if engine.dialect.name == "postgresql" else 1

    @sa.event.listens_for(engine, "connect")
    def limit(connection, record):
        with closing(connection.cursor()) as cursor:
            cursor.execute(f"SET SESSION {setting} = {value}")
        connection.commit()

    return engine


def url_for(engine, driver):
    return engine.url.set(drivername=f"{engine.url.get_backend_name()}+{driver}")


def settings_of(database, observer):
    is_old = database.name == "postgresql" and observer.dialect.server_version_info < (17,)
    return SETTINGS[database.name][1:] if is_old else SETTINGS[database.name]


@pytest.mark.parametrize("place", ["handler", "step"])
def test_a_handler_that_outlasts_a_timeout_of_the_server_uses_an_attempt(queue, engine, observer, database, place):
    attempts = []

    def work(session: Session) -> None:
        session.execute(sa.select(tables_of(queue).controls))
        time.sleep(OVER_THE_LIMIT)

    def in_handler(context: JobContext, session: Session):
        attempts.append(context.attempt)
        work(session)

    def in_step(context: JobContext):
        attempts.append(context.attempt)
        context.step("work", work)

    for driver in SYNC_DRIVERS[database.name]:
        for setting in settings_of(database, observer):
            attempts.clear()
            slow = limited(sa.create_engine(url_for(engine, driver), poolclass=sa.NullPool), setting)
            with Queue(engine, session_factory=sessionmaker(slow)) as shop:
                shop.job(name="a", max_attempts=2, backoff=Fixed(0))(in_handler if place == "handler" else in_step).enqueue_now()
                work_off(shop)
            assert (attempts, queue.find()) == ([1, 2], []), (driver, setting)


def test_an_async_handler_that_outlasts_a_timeout_of_the_server_uses_an_attempt(queue, engine, observer, database):
    attempts = []

    async def work(context: JobContext, session: AsyncSession):
        attempts.append(context.attempt)
        await session.execute(sa.select(tables_of(queue).controls))
        await asyncio.sleep(OVER_THE_LIMIT)

    for driver in ASYNC_DRIVERS[database.name]:
        for setting in settings_of(database, observer):
            attempts.clear()
            slow = create_async_engine(url_for(engine, driver), poolclass=sa.NullPool)
            limited(slow.sync_engine, setting)
            with Queue(engine, session_factory=async_sessionmaker(slow)) as shop:
                shop.job(name="a", max_attempts=2, backoff=Fixed(0))(work).enqueue_now()
                work_off(shop)
            assert (attempts, queue.find()) == ([1, 2], []), (driver, setting)


def test_a_busy_handler_whose_connection_is_killed_keeps_its_attempt_under_an_idle_timeout(queue, engine, observer, database):
    is_postgresql = database.name == "postgresql"
    busy = limited(sa.create_engine(engine.url, poolclass=sa.NullPool), SETTINGS[database.name][-1])
    attempts = []
    with Queue(engine, session_factory=sessionmaker(busy)) as shop:

        @shop.job(name="a", max_attempts=2, backoff=Fixed(0))
        def work(context: JobContext, session: Session):
            attempts.append(context.attempt)
            if len(attempts) == 1:
                session.execute(sa.text(f"SELECT {'pg_sleep' if is_postgresql else 'SLEEP'}({OVER_THE_LIMIT})"))
                id = session.scalar(sa.text("SELECT pg_backend_pid()" if is_postgresql else "SELECT CONNECTION_ID()"))
                if is_postgresql:
                    terminate_backend(observer, id)
                else:
                    with observer.connect() as connection:
                        connection.exec_driver_sql(f"KILL {id}")

        work.enqueue_now()
        work_off(shop)
    assert attempts == [1, 1]
