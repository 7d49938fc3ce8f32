"""
Queues with weights share the starts.
"""

import pytest

from sqlqueue import OptionError, Queue, Worker
from sqlqueue.events import JobProcessing
from tests.support.clocks import ManualClock
from tests.support.internals import consumer_of
from tests.support.stepped import SteppedWorker

pytestmark = pytest.mark.any_database

WEIGHTS = {"high": 3, "low": 1}


@pytest.fixture
def ran():
    return []


@pytest.fixture
def push(queue, ran):
    job = queue.job(name="job")(lambda who: ran.append(who))

    def push(name, count, key_option=None):
        keys = [{key_option: f"key{number % 5}"} if key_option else {} for number in range(count)]
        with queue.begin() as session:
            queue.push_many(session, [job.options(queue=name, **key).bind(name[0]) for key in keys])

    return push


def test_drain_takes_turns_and_gives_an_empty_queues_share_away(queue, ran, push):
    push("low", 6)
    push("high", 6)
    push("other", 1)
    queue.drain(queues=WEIGHTS)
    assert "".join(ran) == "hhhlhhhlllll"


def test_a_list_stays_strict(queue, ran, push):
    push("low", 2)
    push("high", 4)
    queue.drain(queues=list(WEIGHTS))
    assert "".join(ran) == "hhhhll"


def test_a_queue_saves_up_nothing_while_it_is_empty(queue, ran, push):
    push("low", 40)
    ManualClock(queue)
    assert len(queue.claim(WEIGHTS, limit=20)) == 20
    push("high", 40)
    consumer_of(queue).finder.invalidate()
    assert [one.queue for one in queue.claim(WEIGHTS, limit=19)].count("low") == 4


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("concurrency", [1, 10])
def test_a_worker_that_prefetches_keeps_the_ratio_throughout(queue, ran, push, concurrency):
    push("low", 500)
    push("high", 1200)
    with SteppedWorker(queue, WEIGHTS, concurrency=concurrency) as worker:
        worker.run_until(lambda: len(ran) >= 1000)
    assert all(73 <= ran[start : start + 100].count("h") <= 77 for start in range(0, 1000, 100))


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("once", WEIGHTS)
def test_a_queue_whose_jobs_are_not_prefetched_gets_its_share(queue, ran, once):
    job = queue.job(name="job")(lambda who: ran.append(who))
    with queue.begin() as session:
        for name in WEIGHTS:
            queue.push_many(session, [job.options(queue=name, max_attempts=1 if name == once else 3).bind(name)] * 200)
    with SteppedWorker(queue, WEIGHTS, concurrency=1) as worker:
        worker.run_until(lambda: len(ran) >= 100)
    assert 73 <= ran[:100].count("high") <= 77


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.every_database
@pytest.mark.parametrize("option", ["ordered_by", "fair_by"])
def test_keys_do_not_change_the_ratio(queue, ran, push, option):
    push("low", 30, option)
    push("high", 70)
    with SteppedWorker(queue, WEIGHTS, concurrency=1) as worker:
        queue.on(JobProcessing)(lambda event: worker.advance(0.2))
        worker.run_until(lambda: len(ran) >= 60)
    assert 42 <= ran[:60].count("h") <= 48


@pytest.mark.parametrize("queues", [{}, {"a": 0}, {"a": 1001}, {"a": 1.5}, {"a": True}, {"a": "3"}, {"a b": 1}])
def test_bad_weights_are_refused(queues):
    with pytest.raises(OptionError, match="queue"):
        Worker(Queue(), queues)
