"""
What a worker's run takes over from the one before, and what it does first.
"""

import threading
from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from sqlqueue import Worker
from sqlqueue.events import WorkerLooping
from tests.support.internals import own_database
from tests.support.rows import Trap, apply_and_lose, at_commit, claims_commit
from tests.support.workers import push, work_off_in_threads


def test_the_next_run_returns_the_job_of_a_claim_whose_answer_was_lost(queue):
    attempts = []
    queue.job(name="charge", on_worker_lost="fail")(lambda: attempts.append(1))
    push(queue, "charge")
    traps = [at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue)))]
    with ExitStack() as stack:
        queue.on(WorkerLooping)(lambda event: traps and stack.enter_context(traps.pop()))
        with pytest.raises(sa.exc.DBAPIError):
            Worker(queue).run_once()
    assert Worker(queue).run_once()
    assert attempts == [1]


def test_the_first_schedules_are_fired_before_their_thread_starts(queue):
    queue.schedule("daily", "0 3 * * *", queue.job(name="job")(lambda: None).bind())
    before, beside = set(threading.enumerate()), []

    @sa.event.listens_for(own_database(queue).engine, "before_cursor_execute")
    def note(connection, cursor, statement, *rest):
        if "sqlqueue_schedules" in statement and threading.current_thread().name == "sqlqueue-claim":
            beside.extend(thread.name for thread in set(threading.enumerate()) - before)

    work_off_in_threads(queue)
    assert "sqlqueue-claim" in beside
    assert "sqlqueue-schedule" not in beside
