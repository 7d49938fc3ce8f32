"""
Without the names of queues, workers and claims take jobs from all of them.
"""

from __future__ import annotations

import pytest
from sqlalchemy import Engine

from sqlqueue import Queue, Worker
from tests.support.limits import register
from tests.support.rows import jobs_in, put, put_each
from tests.support.workers import PATIENCE, push, work_off, working


@pytest.fixture
def ran(queue: Queue) -> list[str]:
    """The queues that the jobs named "note" came from, in the order in which they ran."""
    seen: list[str] = []

    @queue.job(name="note")
    def note() -> None:
        seen.append("ran")

    return seen


def test_a_worker_takes_jobs_from_all_queues(queue: Queue, observer: Engine, ran: list[str]) -> None:
    for name in ("default", "mail", "a"):
        push(queue, "note", 2, queue=name)
    assert work_off(queue).counts["done"] == 6
    assert jobs_in(observer, queue) == {}


def test_a_claim_takes_them_by_priority_and_then_by_their_time_whatever_their_queues(queue: Queue, observer: Engine) -> None:
    kinds = [("b", 0, -30), ("a", 0, -10), ("c", 5, -5), ("a", 5, -1), ("d", -5, -60)]
    ids = put_each(observer, queue, [{"queue": name, "priority": priority, "due_in": due} for name, priority, due in kinds])
    assert [delivery.id for delivery in queue.claim(limit=9)] == [ids[2], ids[3], ids[0], ids[1], ids[4]]


def test_of_equal_priority_the_job_that_has_waited_longest_comes_first(queue: Queue, observer: Engine) -> None:
    (late,) = put(observer, queue, queue="a", due_in=-5)
    (early,) = put(observer, queue, queue="z", due_in=-50)
    assert [queue.claim()[0].id for _ in range(2)] == [early, late]


def test_a_queue_that_is_named_is_the_only_one(queue: Queue, observer: Engine) -> None:
    put(observer, queue, queue="mail")
    (wanted,) = put(observer, queue, queue="slow")
    assert [delivery.id for delivery in queue.claim("slow", limit=9)] == [wanted]


def test_draining_takes_them_in_the_same_order(queue: Queue, ran: list[str]) -> None:
    last, first = push(queue, "note", queue="a") + push(queue, "note", queue="b", priority=5)
    assert [run.id for run in queue.drain()] == [first, last]


@pytest.mark.parametrize("notify", [True, False])
def test_a_push_to_a_queue_that_is_new_is_found_by_a_worker_that_sleeps(queue: Queue, ran: list[str], notify: bool) -> None:
    with working(queue, None, notify=notify):
        for name in ("new", "newer"):
            push(queue, "note", queue=name)
            assert queue.wait_empty(PATIENCE), f"the job in {name} is done"
    assert len(ran) == 2


def test_a_hundred_queues_are_worked_off(queue: Queue, observer: Engine, ran: list[str]) -> None:
    put_each(observer, queue, [{"queue": f"q{number}", "name": "note", "payload": "{}"} for number in range(100)])
    assert work_off(queue).counts["done"] == 100


def test_a_worker_of_all_queues_says_so(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "sqlqueue")
    assert Worker(queue, stop_when_empty=True).run() == 0
    assert "all queues" in caplog.messages[0]


def test_a_worker_can_name_a_thousand_queues(queue):
    ran = []
    register(queue, lambda context: ran.append(context.queue))
    for name in ("q999", "other", "q7"):
        push(queue, "job", queue=name)
    work_off(queue, queues=[f"q{number}" for number in range(1000)], concurrency=1)
    assert ran == ["q7", "q999"]
