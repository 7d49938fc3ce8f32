"""
The DELETE that completes a transactional job goes through a kept cursor, unless somebody has to see it.
"""

import logging
from contextlib import ExitStack, suppress

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue
from tests.support.effects import effects, steal, write  # noqa: F401  # a fixture
from tests.support.internals import cursors
from tests.support.rows import cut, listening
from tests.support.servers import ASYNC_DRIVERS
from tests.support.workers import ends, jobs, make_due, push, work_off, work_off_in_threads

# On MariaDB a listener of the queue's exempts the statement from snapshot isolation.
keeps_cursor = pytest.mark.databases("postgresql", "mysql", "sqlite")


def fences(statements):
    return sum("DELETE" in statement and "sqlqueue_jobs WHERE id = " in statement for statement in statements)


@keeps_cursor
def test_the_jobs_of_a_connection_are_completed_through_one_cursor(queue, database, observer):
    seen = []
    with Queue(sa.create_engine(database.url, pool_size=1)) as single:

        @single.job(name="job")
        def job(connection: sa.Connection):
            seen.append(connection.info.get(cursors.CURSOR))

        push(single, "job", 3)
        assert work_off(single).counts == {"done": 3}
    assert seen[0] is None
    assert seen[1] is seen[2] is not None
    assert not jobs(observer, queue)


@pytest.mark.drivers(ASYNC_DRIVERS)
def test_async_handlers_complete_their_jobs_with_each_driver(queue, database, observer, effects, driver):  # noqa: F811  # a fixture
    with Queue(create_async_engine(database.url_with(driver))) as modern:

        @modern.job(name="job")
        async def job(context: JobContext, session: AsyncSession):
            await session.run_sync(write, str(context.id))

        ids = push(modern, "job", 4)
        assert ends(work_off_in_threads(modern, concurrency=1, async_concurrency=1)) == {"done": 4}
    assert effects() == sorted(map(str, ids))
    assert not jobs(observer, queue)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_used_cursor_still_tells_that_the_job_is_somebody_elses(queue, database, observer, effects):  # noqa: F811  # a fixture
    with Queue(database.url) as own:

        @own.job(name="job")
        def job(session: Session, note: str):
            write(session, note)
            if note == "stolen":
                steal(queue, observer)

        for note in ("done", "stolen"):
            job.enqueue_now(note)
            work_off(own)
    assert effects() == ["done"]


def test_echo_shows_the_statement(queue, caplog):
    @queue.job(name="job")
    def job(session: Session): ...

    push(queue, "job", 2)
    with caplog.at_level(logging.INFO, "sqlalchemy.engine"):
        assert work_off(queue).counts == {"done": 2}
    assert fences(caplog.messages) == 2


@pytest.mark.sampled
@pytest.mark.parametrize("target", ["all engines", "engine", "connection"])
@pytest.mark.parametrize("name", ["before_cursor_execute", "after_cursor_execute"])
def test_tracing_sees_the_statement_with_its_context(queue, engine, name, target):
    seen = []

    def trace(connection, cursor, statement, parameters, context, is_many):
        seen.append(context.statement)

    @queue.job(name="job")
    def job(connection: sa.Connection):
        if target == "connection":
            sa.event.listen(connection, name, trace)

    push(queue, "job", 2)
    with ExitStack() as stack:
        if target == "connection":
            engine._has_events = False  # as without the listener that this suite has on all engines
        else:
            stack.enter_context(listening(engine if target == "engine" else sa.Engine, name, trace))
        assert work_off(queue).counts == {"done": 2}
    assert fences(seen) == 2


@pytest.mark.sampled
@pytest.mark.parametrize("hook", ["listener", "subclass"])
def test_a_hook_in_the_dialect_sees_the_statement_with_its_context(queue, engine, hook):
    seen = []

    class Commenting(type(engine.dialect)):
        supports_statement_cache = True

        def do_execute(self, cursor, statement, parameters, context=None):
            seen.append(context.statement)
            super().do_execute(cursor, statement, parameters, context)

    if hook == "listener":
        sa.event.listen(engine, "do_execute", lambda cursor, statement, parameters, context: seen.append(context.statement))
    else:
        engine.dialect.__class__ = Commenting

    @queue.job(name="job")
    def job(session: Session): ...

    push(queue, "job", 2)
    assert work_off(queue).counts == {"done": 2}
    assert fences(seen) == 2


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_disconnect_at_the_statement_is_translated_and_empties_the_pool(queue, engine, observer, effects):  # noqa: F811  # a fixture
    errors, drivers = [], []
    sa.event.listen(engine, "handle_error", lambda context: errors.append(context.sqlalchemy_exception))

    @queue.job(name="job", backoff=Fixed(0))
    def job(context: JobContext, connection: sa.Connection):
        write(connection)
        drivers.append(connection.connection.dbapi_connection)
        if len(drivers) == 1:
            with engine.connect() as other:
                drivers.append(other.connection.dbapi_connection)
            cut(observer)(connection)

    push(queue, "job")
    assert work_off(queue).counts == {"retrying": 1, "done": 1}
    assert effects() == ["written"]
    assert fences([errors[0].statement]) == 1
    assert errors[0].connection_invalidated
    assert isinstance(errors[0], sa.exc.OperationalError)
    assert len(set(drivers)) == 3


@pytest.mark.databases("postgresql")
def test_a_conflict_at_the_statement_uses_no_attempt_and_spoils_no_later_job(queue, database, observer, effects):  # noqa: F811  # a fixture
    attempts = []
    with Queue(database.url) as own:

        @own.job(name="job")
        def job(context: JobContext, connection: sa.Connection, conflicts: bool):
            is_first = conflicts and not attempts
            attempts.extend([context.attempt] * conflicts)
            if is_first:
                connection.exec_driver_sql("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            write(connection, str(conflicts))
            if is_first:
                with observer.connect() as other:
                    other.exec_driver_sql("UPDATE sqlqueue_jobs SET priority = priority")

        for conflicts in (False, True):
            job.enqueue_now(conflicts)
            work_off(own)
        make_due(observer, queue)
        work_off(own)
    assert (attempts, effects()) == ([1, 1], ["False", "True"])


@pytest.mark.databases("mysql", "mariadb", "sqlite")  # PostgreSQL refuses any further statement by itself
def test_a_job_is_not_completed_after_its_handler_has_swallowed_a_failed_savepoint(queue, effects):  # noqa: F811  # a fixture
    @queue.job(name="job", max_attempts=1)
    def job(connection: sa.Connection):
        connection.exec_driver_sql("SAVEPOINT outer_one")
        savepoint = connection.begin_nested()
        connection.exec_driver_sql("ROLLBACK TO SAVEPOINT outer_one")
        write(connection)
        with suppress(sa.exc.DBAPIError):
            savepoint.commit()

    push(queue, "job")
    assert work_off(queue).counts == {"failed": 1}
    assert effects() == []
