"""
Unique keys that a replacing push keeps locked.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from tests.support.internals import tables_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import jobs

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")


@pytest.fixture
def job(queue):
    return queue.job(name="job")(lambda: None)


def test_a_push_of_many_locks_all_keys_before_it_replaces_the_first_job(queue, engine, observer, job):
    """Locked in the order of the jobs, two such pushes could deadlock."""
    bound = [job.options(unique=key, on_conflict="replace").bind() for key in "ba"]
    with queue.begin() as session:
        queue.push_many(session, bound)
    unlocked = []
    with engine.begin() as connection, observer.connect() as other:

        @sa.event.listens_for(connection, "before_cursor_execute")
        def look(connection, cursor, statement, *rest):
            if statement.startswith("UPDATE sqlqueue_jobs"):
                unlocked.append(other.execute(sa.select(tables_of(queue).keys).with_for_update(skip_locked=True)).all())

        queue.push_many(connection, bound)
    assert unlocked == [[], []]


def test_a_worker_that_stops_completes_a_job_whose_key_is_locked(queue, engine, observer, job):
    job.options(unique="key").enqueue_now()
    with Session(engine) as session:
        with SteppedWorker(queue) as worker:
            worker.stalled.add("slots")
            worker.advance(0)
            assert job.options(unique="key", on_conflict="replace").push(session).created
            worker.stalled.clear()
            worker.advance(0.3)
            assert (worker.counts, len(jobs(observer, queue))) == ({}, 1)
        assert (worker.counts, jobs(observer, queue)) == ({"done": 1}, [])
