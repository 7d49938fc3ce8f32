"""
While a service is down, all jobs fail. Their outcomes are written in groups.
"""

import pytest

from sqlqueue import Exponential, Fail
from tests.support.stepped import SERVICES, SteppedWorker
from tests.support.workers import expire, jobs, push, work_off

pytestmark = pytest.mark.integration


def test_failures_that_wait_for_their_group_run_again_if_the_worker_dies(queue, observer):
    runs = []

    @queue.job(name="job")
    def job():
        runs.append(None)
        raise Fail("the service is down")

    push(queue, "job", 5)
    with SteppedWorker(queue, concurrency=10) as dying:
        dying.run_until(lambda: dying.counts["failed"] == 5)
        push(queue, "job", 5)
        dying.step("claimer")
        dying.run_until(lambda: len(runs) == 10)
        assert len(queue.failed.list()) == 5, "the second group is not written yet"
        dying.stalled = set(SERVICES)
        expire(observer, queue)
        assert work_off(queue).counts == {"failed": 5}
    assert (len(runs), len(queue.failed.list())) == (15, 10)


def test_retries_with_equal_errors_share_their_statements(queue, observer):
    @queue.job(name="job", backoff=Exponential(base=100))
    def job():
        raise ConnectionError("the service is down")

    push(queue, "job", 300)
    with SteppedWorker(queue, concurrency=300) as worker:
        worker.run_until(lambda: worker.counts["retrying"] == 300)
    due_times = {row["available_at"] for row in jobs(observer, queue)}  # each statement reads the clock once
    assert 1 < len(due_times) <= 21
    assert 40 < (max(due_times) - min(due_times)).total_seconds() < 60
