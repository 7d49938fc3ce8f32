"""
While a service is down, all jobs fail. Their outcomes are written in groups.
"""

import pytest

from sqlqueue import Exponential, Fail
from tests.support.stepped import SERVICES, SteppedWorker
from tests.support.workers import expire, push, work_off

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


def test_the_jitter_has_steps_so_that_retries_share_their_statements():
    delays = {Exponential(base=100)(1) for _ in range(5000)}
    assert (len(delays), min(delays), max(delays)) == (21, 75, 125)
