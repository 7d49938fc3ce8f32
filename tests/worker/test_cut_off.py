"""
A worker that cannot reach its database, beside one that can.
"""

from collections import Counter

import pytest

from sqlqueue.testing import Clock
from tests.support.stepped import SERVICES, SteppedWorker
from tests.support.workers import work_off

JOBS = 60


@pytest.fixture
def runs(queue):
    runs = Counter()
    job = queue.job(name="quick")(lambda number: runs.update([number]))
    with queue.begin() as session:
        queue.push_many(session, [job.bind(number) for number in range(JOBS)])
    return runs


def prefetch_all(worker):
    worker.run_until(lambda: len(worker.services.in_flight) + worker.counts.total() == JOBS)
    assert worker.services.slots.busy > worker.worker.concurrency


@pytest.mark.sampled
@pytest.mark.parametrize("seconds", [20, 280])
def test_within_the_lease_no_prefetched_job_that_has_started_runs_again(queue, runs, seconds):
    with SteppedWorker(queue, lease=300) as worker:
        prefetch_all(worker)
        worker.stalled = set(SERVICES)
        worker.advance(seconds)
        Clock(queue).advance(seconds)
        assert len(runs) == JOBS
        assert not work_off(queue, lease=300).counts
        worker.stalled = set()
        worker.run_until(lambda: worker.services.settler.is_idle)
    assert (worker.counts, set(runs.values()), len(queue.find())) == ({"done": JOBS}, {1}, 0)


def test_the_prefetched_jobs_of_a_dead_worker_come_back_when_the_lease_ends(queue, runs):
    """N1 and N4 for a worker that has died."""
    with SteppedWorker(queue, lease=300) as dead:
        prefetch_all(dead)
        Clock(queue).advance(280)
        assert not work_off(queue).counts
        Clock(queue).advance(180)  # SQLite adds a grace period
        work_off(queue)
        assert (len(runs), len(queue.find())) == (JOBS, 0)
