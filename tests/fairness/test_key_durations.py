"""
What a worker remembers of the durations of fair keys.
"""

from collections import Counter
from functools import partial

import pytest

from tests.support.internals import claim_as_worker, in_flight
from tests.support.stepped import SteppedWorker

pytestmark = pytest.mark.databases("sqlite")


@pytest.fixture
def run(queue):
    @queue.job(name="job")
    def job(key: str, seconds: float):
        worker.now += seconds

    def run(*jobs):
        done = worker.counts["done"] + len(jobs)
        with queue.begin() as session:
            queue.push_many(session, [job.options(fair_by=key).bind(key, seconds) for key, seconds in jobs])
        worker.run_until(lambda: worker.counts["done"] == done)
        return partial(worker.services.in_flight.key_load, 1)

    with SteppedWorker(queue, concurrency=1) as worker:
        yield run


def test_one_run_that_has_waited_for_the_gil_does_not_cost_its_key_its_share(queue, run):
    key_load = run(("a", 0.001), ("b", 0.001), ("a", 0.1))
    with queue.begin() as session:
        for key in "ab" * 30:
            queue.push_named(session, "job", {"key": key, "seconds": 0}, fair_by=key)
    claimed = claim_as_worker(queue, ("default",), 2, 600, prefetch=28, key_load=key_load)
    assert Counter(job.payload["key"] for job in claimed)["a"] >= 10


def test_the_durations_of_many_keys_do_not_fill_the_memory(run, monkeypatch):
    monkeypatch.setattr(in_flight, "MAX_TIMED_KEYS", 3)
    key_load = run(*((key, 0.001) for key in "abcdefgh"))
    assert 0 < len(key_load().seconds) <= 3
