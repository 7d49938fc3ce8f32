"""
After a rewrite of a table, PostgreSQL shows it as empty to older snapshots. A row that is missing for that reason decides nothing.

`REPACK (CONCURRENTLY)`, `ALTER TABLE` and `TRUNCATE` all have this effect. The tests use the last, and put the rows back.
"""

import logging
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import JobContext, Queue
from sqlqueue.testing import Clock
from tests.support.installing import connect
from tests.support.internals import former_once_key, tables_of
from tests.support.rows import before_each
from tests.support.workers import push, work_off

pytestmark = pytest.mark.databases("postgresql")

LONG_KEY = "k" * 300


@pytest.fixture
def observer(fresh_database):
    return connect(fresh_database.url)


@pytest.fixture(params=["REPEATABLE READ", "SERIALIZABLE"])
def engine(request, fresh_database):
    return sa.create_engine(fresh_database.url, isolation_level=request.param, poolclass=sa.NullPool)


@pytest.fixture
def queue(engine):
    with Queue(engine) as queue:
        queue.metadata.create_all(engine)
        yield queue


@pytest.fixture
def rewrite(observer):
    """Takes a connection's snapshot, and then rewrites a table."""

    def run(connection, table):
        connection.connection.cursor().execute("SELECT 1")
        with observer.begin() as other:
            other.exec_driver_sql(
                f"SET LOCAL lock_timeout = '20s'; CREATE TEMPORARY TABLE kept ON COMMIT DROP AS TABLE sqlqueue_{table}; "
                f"TRUNCATE sqlqueue_{table}; INSERT INTO sqlqueue_{table} TABLE kept"
            )

    return run


def finish(queue):
    """Run the jobs that are due, and then those that were put back."""
    queue.drain()
    Clock(queue).advance(60)
    queue.drain()


@contextmanager
def once_before(engine, word, action, *, skip=0):
    calls = []

    def count(connection):
        calls.append(connection)
        if len(calls) == skip + 1:
            action(connection)

    with before_each(engine, word, count):
        yield
    assert len(calls) > skip


def test_a_job_whose_row_is_hidden_at_its_start_keeps_its_only_attempt(queue, engine, rewrite):
    """H6."""
    attempts = []

    @queue.job(name="job", max_attempts=1)
    def job(context: JobContext, session: Session):
        attempts.append(context.attempt)

    push(queue, "job")
    with once_before(engine, "FOR UPDATE", lambda connection: rewrite(connection, "jobs")):
        work_off(queue)
    finish(queue)
    assert (attempts, queue.failed.count()) == ([1], 0)


def test_a_job_goes_on_from_its_checkpoint_and_has_not_lost_its_lease(queue, engine, rewrite):
    contexts = []

    @queue.job(name="job", max_attempts=1)
    def job(context: JobContext, session: Session):
        contexts.append(context)
        if context.cursor is None:
            context.checkpoint(1)

    push(queue, "job")
    with once_before(engine, "FOR UPDATE", lambda connection: rewrite(connection, "jobs"), skip=2):
        work_off(queue)
    finish(queue)
    assert [context.lost_because for context in contexts] == [None, None]
    assert (queue.size("default"), queue.failed.count()) == (0, 0)


def test_a_handler_that_raises_its_own_level_is_repeated_as_after_a_conflict(observer, rewrite):
    with Queue(observer) as queue:
        queue.metadata.create_all(observer)
        attempts = []

        @queue.job(name="job", max_attempts=2, backoff=lambda _: 0)
        def job(context: JobContext, session: Session):
            attempts.append(context.attempt)
            if len(attempts) == 1:
                session.execute(sa.text("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"))
                rewrite(session.connection(), "jobs")

        push(queue, "job")
        work_off(queue)
        finish(queue)
        assert (attempts, queue.failed.count()) == ([1, 1], 0)


def test_a_session_factory_is_not_taken_for_another_database(queue, engine, observer, rewrite, caplog):
    caplog.set_level(logging.DEBUG, "sqlqueue")
    arguments = engine.dialect.create_connect_args(engine.url)[1]
    unknown = sa.create_engine("postgresql+psycopg://", connect_args=arguments, isolation_level="REPEATABLE READ")
    ran = []
    with Queue(observer, session_factory=sessionmaker(unknown)) as other:

        @other.job(name="job", max_attempts=1)
        def job(session: Session):
            ran.append(True)

        with observer.begin() as connection:
            job.push(connection)
        with (
            once_before(unknown, "FROM sqlqueue_keys", lambda connection: rewrite(connection, "keys")),  # the worker's check
            once_before(unknown, "FROM sqlqueue_jobs", lambda connection: rewrite(connection, "jobs")),  # then the job's
        ):
            work_off(other)
        finish(other)
    assert ran == [True]
    assert "not the database" not in caplog.text


def test_a_done_job_frees_its_unique_key(queue, observer, rewrite):
    runs = []

    @queue.job(name="job", backoff=lambda _: 0)
    def job(session: Session):
        runs.append(True)
        if len(runs) == 1:
            rewrite(session.connection(), "keys")

    push(queue, "job", unique="key")
    finish(queue)
    with observer.connect() as connection:
        assert connection.scalars(sa.select(tables_of(queue).keys.c.job_id)).all() == []


def test_the_result_of_a_child_reaches_its_parent(queue, rewrite):
    runs, results = [], []

    @queue.job(name="child", backoff=lambda _: 0)
    def child(session: Session):
        runs.append(True)
        if len(runs) == 1:
            rewrite(session.connection(), "steps")
        return 7

    @queue.job(name="parent")
    def parent(context: JobContext):
        results.extend(context.join("children", [child.bind()]))

    push(queue, "parent")
    finish(queue)
    assert results == [7]


CALLS = {
    "a duplicate": ("jobs", lambda it, session: not it.job.options(unique="key").push(session).created),
    "a replacement": ("jobs", lambda it, session: not it.job.options(unique="key", on_conflict="replace").push(session).created),
    "a duplicate without its key": ("keys", lambda it, session: not it.job.options(unique="key").push(session).created),
    "delete by id": ("jobs", lambda it, session: it.queue.delete(session, it.id)),
    "delete by key": ("keys", lambda it, session: it.job.delete(session, unique="key")),
    "once": ("keys", lambda it, session: not it.queue.once(session, LONG_KEY)),
    "signal": ("jobs", lambda it, session: it.queue.signal(session, "paid") == "accepted"),
    "schedules.delete": ("stored_schedules", lambda it, session: it.queue.schedules.delete(session, "stored")),
    "schedules.run": ("stored_schedules", lambda it, session: it.queue.schedules.run("stored", session=session).created),
}


@pytest.mark.parametrize("name", CALLS)
def test_a_call_in_the_applications_transaction_fails_as_a_conflict_and_its_repetition_is_right(queue, rewrite, name):
    """H6."""

    @queue.job(name="waiting")
    def waiting(context: JobContext):
        context.wait_for("paid")

    job = queue.job(name="job")(lambda: None)
    push(queue, "waiting")
    queue.drain()
    with queue.begin() as session:
        it = SimpleNamespace(queue=queue, job=job, id=job.options(unique="key").push(session).id)
        queue.schedules.set(session, "stored", "@daily", job.bind())
        session.execute(sa.insert(tables_of(queue).keys).values(key=former_once_key(LONG_KEY)))
    table, call = CALLS[name]

    def call_with_old_snapshot():
        with queue.begin() as session:
            rewrite(session.connection(), table)
            call(it, session)

    with pytest.raises(sa.exc.DBAPIError) as raised:
        call_with_old_snapshot()
    assert raised.value.orig.sqlstate == "40001"
    with queue.begin() as session:
        assert call(it, session)


def test_a_row_that_is_really_missing_is_no_conflict(queue, rewrite):
    with queue.begin() as session:
        rewrite(session.connection(), "history")
        assert not queue.delete(session, 1)
        assert not queue.schedules.delete(session, "stored")
        assert queue.signal(session, "paid") == "accepted"
