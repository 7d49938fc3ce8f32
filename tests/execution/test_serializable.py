"""
At SERIALIZABLE on PostgreSQL, the queue's statements do not make handlers conflict with each other.
"""

from __future__ import annotations

import threading

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import JobContext
from tests.support.internals import tables_of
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
