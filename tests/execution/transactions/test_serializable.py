"""
At SERIALIZABLE on PostgreSQL, the queue's statements do not make handlers conflict with each other.
"""

from __future__ import annotations

import asyncio
import threading

import pytest
import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import JobContext, batch, chain
from tests.support.internals import tables_of
from tests.support.rows import troubles_of
from tests.support.workers import PATIENCE, ends, work_off, work_off_in_threads

pytestmark = pytest.mark.databases("postgresql")


@pytest.fixture(autouse=True)
def serializable(queue, engine):
    queue.configure(engine, session_factory=sessionmaker(engine.execution_options(isolation_level="SERIALIZABLE")))


@pytest.mark.parametrize("unique", [False, True])
def test_handlers_of_a_short_queue_do_not_conflict(queue, observer, unique):
    together = threading.Barrier(4, timeout=PATIENCE)

    @queue.job(name="job", unique=unique, max_attempts=1)
    def job(session: Session, number: int) -> None:
        together.wait()

    with queue.begin() as session:
        queue.push_many(session, map(job.bind, range(4)))
    with observer.connect() as connection:  # the planner learns that the tables fit in one page
        for table in (tables_of(queue).jobs, tables_of(queue).keys):
            connection.exec_driver_sql(f"VACUUM FULL ANALYZE {table.name}")
    assert ends(work_off_in_threads(queue)) == {"done": 4}


def test_the_handler_keeps_its_planner_settings(queue):
    seen = []

    @queue.job(name="job")
    def job(context: JobContext, session: Session) -> None:
        seen.append(session.scalar(sa.text("SHOW seq_page_cost")))
        session.execute(sa.text("SET seq_page_cost = 2"))
        context.checkpoint(1)
        seen.append(session.scalar(sa.text("SHOW seq_page_cost")))
        session.execute(sa.text("RESET seq_page_cost"))

    with queue.begin() as session:
        job.push(session)
    assert work_off(queue).counts == {"done": 1}
    assert seen == ["1", "2"]


@pytest.mark.parametrize("count", [2, pytest.param(30, marks=[pytest.mark.slow, pytest.mark.release_only])])
def test_unrelated_jobs_with_checkpoints_do_not_conflict(queue, engine, count):
    together = threading.Barrier(2, timeout=PATIENCE)

    @queue.job(name="job", max_attempts=1)
    def job(context: JobContext, session: Session, number: int) -> None:
        for page in range(50):
            if count == 2:
                together.wait()
            context.checkpoint(page)

    with queue.begin() as session:
        queue.push_many(session, map(job.bind, range(count)))
    with troubles_of(engine) as troubles:
        assert (ends(work_off_in_threads(queue)), len(troubles)) == ({"done": count}, 0)


@pytest.mark.parametrize("kind", ["pushing", "chain", "batch of chains"])
@pytest.mark.parametrize("options", [{}, {"keep": 60}, {"unique": True}], ids=["plain", "kept", "unique"])
def test_handlers_that_write_other_jobs_do_not_conflict(queue, engine, kind, options):
    together = threading.Barrier(4, timeout=5)
    following = queue.job(name="following")(lambda: None)

    @queue.job(name="job", max_attempts=1, **options)
    def job(session: Session, number: int) -> None:
        if kind == "pushing":
            following.push(session)
        event.listen(session, "before_commit", lambda session: together.wait())

    work = [job.bind(number) if kind == "pushing" else chain(job.bind(number), following.bind()) for number in range(4)]
    with queue.begin() as session:
        if kind == "pushing":
            queue.push_many(session, work)
        for one in {"pushing": [], "chain": work, "batch of chains": [batch(work)]}[kind]:
            one.push(session)
    with troubles_of(engine) as troubles:
        assert (ends(work_off_in_threads(queue)), len(troubles)) == ({"done": 8}, 0)


def test_a_job_is_found_after_its_row_has_moved(queue, observer):
    def move(context, call_next):
        assert context.renew()
        return call_next()

    @queue.job(name="job", middleware=[move], keep=60, max_attempts=1)
    def job(context: JobContext, session: Session) -> None:
        for page in range(2):
            session.commit()
            assert context.renew()
            context.checkpoint(page)
        session.commit()
        assert context.renew()

    with queue.begin() as session:
        chain(job.bind(), job.bind()).push(session)
    assert (work_off(queue).counts, queue.finished.count()) == ({"done": 2}, 2)


def test_async_jobs_with_checkpoints_do_not_conflict(queue, engine):
    pytest.importorskip("asyncpg")
    own = create_async_engine(engine.url.set(drivername="postgresql+asyncpg"), poolclass=sa.NullPool, isolation_level="SERIALIZABLE")
    queue.configure(engine, session_factory=async_sessionmaker(own))
    together = asyncio.Barrier(2)

    @queue.job(name="job", max_attempts=1, keep=60, timeout=10)
    async def job(context: JobContext, session: AsyncSession) -> None:
        for page in range(3):
            await together.wait()
            await context.checkpoint_async(page)

    with queue.begin() as session:
        batch([chain(job.bind(), job.bind())] * 2).push(session)
    with troubles_of(own.sync_engine) as troubles:
        assert (ends(work_off_in_threads(queue)), troubles) == ({"done": 4}, [])
