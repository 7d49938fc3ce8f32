"""
Chunks, order keys and limits in combination.
"""

from __future__ import annotations

import asyncio
import threading

import pytest
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue
from sqlqueue.events import JobReleased
from sqlqueue.middleware import WithoutOverlapping
from sqlqueue.testing import Clock, worker_dies
from tests.support.internals import own_database
from tests.support.rows import statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, expire, failures, jobs, work_off, working

pytestmark = pytest.mark.databases("sqlite")


def push_all(queue, bound):
    with queue.begin() as session:
        queue.push_many(session, bound)


def test_bad_items_at_regular_intervals_are_no_outage(queue, observer):
    @queue.chunked(name="job", size=40, max_attempts=1)
    def job(numbers: list[int]) -> None:
        if any(number % 10 == 0 for number in numbers):
            raise ValueError

    push_all(queue, [job.bind(number) for number in range(40)])
    work_off(queue)
    assert len(failures(observer, queue)) == 4


def test_a_last_attempt_does_not_lease_the_rest_of_its_abandoned_chunk(queue, observer):
    @queue.chunked(name="job", size=60, max_attempts=2)
    def job(numbers: list[int]) -> None: ...

    push_all(queue, [job.bind(number) for number in range(60)])
    queue.claim(limit=60)
    expire(observer, queue)
    with statements_of(own_database(queue).engine) as seen:
        work_off(queue, concurrency=1)
    assert sum(statement.lstrip().startswith("UPDATE") for statement, _ in seen) < 10 * 60


def test_an_abandoned_item_that_was_parked_for_its_turn_is_still_a_suspect(queue):
    job = queue.chunked(name="job", max_attempts=3)(lambda numbers: None)
    push_all(queue, [job.options(ordered_by="key").bind(number) for number in range(2)])
    with worker_dies(queue):
        queue.drain()
    Clock(queue).advance(minutes=5)
    (first,) = queue.claim(limit=2)
    queue.complete(first)
    assert [second.reclaimed_from is not None for second in queue.claim()] == [True]


def test_ordered_items_with_different_headers_are_not_claimed_over_and_over(queue):
    @queue.chunked(name="job", size=40)
    def job(context: JobContext, session: Session, numbers: list[int]) -> None: ...

    push_all(queue, [job.options(ordered_by="key", headers={"request": str(number)}).bind(number) for number in range(40)])
    assert work_off(queue).counts.get("returned", 0) < 3 * 40


def test_the_cost_of_a_claim_does_not_grow_with_unused_slots(queue):
    @queue.job(name="job", limit=1000, limit_key=lambda context: context.arguments["tenant"])
    def job(tenant: int) -> None: ...

    push_all(queue, [job.bind(tenant) for tenant in range(10)])
    with statements_of(own_database(queue).engine) as seen:
        work_off(queue)
    assert sum(str(parameters).count("limit:") for _, parameters in seen) < 2000


def test_a_shutdown_does_not_wait_for_the_remaining_calls_of_a_chunk(queue, observer):
    calls = []

    @queue.chunked(name="job")
    def job(context: JobContext, numbers: list[int]) -> None:
        calls.append(numbers)
        worker.services.stop("asked to")

    push_all(queue, [job.options(headers={"tenant": str(number)}).bind(number) for number in range(3)])
    worker = SteppedWorker(queue, concurrency=1)
    assert worker.run() == {"done": 1, "returned": 2}
    assert calls == [[0]]
    assert [(row["attempts"], row["reserved_until"]) for row in jobs(observer, queue)] == [(0, None)] * 2


def test_cancelling_interrupts_an_async_chunked_handler(queue):
    started, interrupted = threading.Event(), threading.Event()

    @queue.chunked(name="job")
    async def job(numbers: list[int]) -> None:
        started.set()
        try:
            await asyncio.sleep(PATIENCE)
        except asyncio.CancelledError:
            interrupted.set()
            raise

    push_all(queue, [job.bind(1)])
    with working(queue):
        assert started.wait(PATIENCE)
        queue.cancel(queue.find()[0].id)
        assert interrupted.wait(PATIENCE)


def test_a_chunk_that_must_not_overlap_is_not_due_again_at_once(queue, engine):
    gate, released = Gate(), []
    with Queue(engine, middleware=[WithoutOverlapping("shared")]) as own:
        own.on(JobReleased)(released.append)
        holder, job = own.job(name="holder")(lambda: gate.pass_through()), own.chunked(name="job")(lambda numbers: None)
        push_all(own, [holder.bind()])
        with working(own):
            gate.await_arrivals()
            push_all(own, [job.bind(number) for number in range(3)])
            eventually(lambda: len(released) >= 3)
            gate.open()
    assert all(event.delay > 0 for event in released)


def test_the_backlog_of_an_order_key_is_parked_without_being_leased(queue, observer):
    job = queue.job(name="job")(lambda: None)
    push_all(queue, [job.options(ordered_by="key").bind()] * 200)
    assert (len(queue.claim(lease=600)), len(queue.claim())) == (1, 0)
    assert queue.stats()[0].blocked == 199
    assert sum(row["reserved_token"] is not None for row in jobs(observer, queue)) < 10


def test_a_chunk_of_many_order_keys_does_not_ask_for_the_followers_of_each(queue):
    job = queue.chunked(name="job", size=400)(lambda numbers: None)
    push_all(queue, [job.options(ordered_by=str(number % 200)).bind(number) for number in range(400)])
    with statements_of(own_database(queue).engine) as seen:
        assert queue.drain().counts == {"done": 400}
    assert 0 < sum("sqlqueue_jobs.ordered_by" in statement for statement, _ in seen) < 100
