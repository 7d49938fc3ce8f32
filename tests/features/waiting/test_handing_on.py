"""
Who keeps a turn or a slot, and when it is passed on. The repair would hide a missed handover, so these tests look before it can run.
"""

from __future__ import annotations

from functools import partial

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext
from sqlqueue.middleware import WithoutOverlapping
from sqlqueue.testing import Clock
from tests.support.internals import claim_as_worker, find_limits, own_database, registry_of
from tests.support.workers import expire, push


def register(queue, **options):
    return queue.job(name="job", **options)(lambda: None)


def claim(queue, name="default"):
    """For an hour. Unlike `queue.claim`, it keeps to limits and repairs nothing."""
    return claim_as_worker(queue, (name,), 10, 3600, find_limits=partial(find_limits, registry_of(queue)))


def ids(jobs):
    return [job.id for job in jobs]


def blocked(queue):
    return sorted(ids(queue.find(state="blocked")))


def test_an_older_job_that_becomes_due_does_not_take_the_turn_of_a_running_one(queue):
    register(queue, ordered_by="key")
    (older,) = push(queue, "job", delay=600)
    (newer,) = push(queue, "job")
    (running,) = claim(queue)
    assert running.id == newer
    Clock(queue).advance(seconds=601)
    assert claim(queue) == []
    queue.complete(running)
    assert ids(claim(queue)) == [older]


def test_a_chunk_takes_the_last_job_of_its_key_along(queue):
    calls = []
    job = queue.chunked(name="job", size=10)(lambda numbers: calls.append(numbers))
    with queue.begin() as session:
        queue.push_many(session, [job.options(ordered_by="key").bind(number) for number in range(3)])
    queue.drain()
    assert calls == [[0, 1, 2]]


def test_a_key_that_looks_like_a_waiter_of_another_keeps_its_slot(queue):
    job = queue.job(name="job", limit=1, limit_key=lambda context: context.arguments["key"])(lambda key: None)
    for key in ("a", "a", "a/wait/1"):
        job.enqueue_now(key)
    first, _ = claim(queue)
    queue.complete(first)
    queue.complete(*claim(queue))
    job.enqueue_now("a/wait/1")
    assert claim(queue) == []


def test_jobs_of_a_dead_worker_that_were_parked_still_have_their_last_attempt_alone(queue, observer):
    register(queue, limit=2, max_attempts=3)
    abandoned = push(queue, "job", 2)
    for _ in range(2):
        assert ids(claim(queue)) == abandoned
        expire(observer, queue)
    push(queue, "job", 2, queue="other")
    others = claim(queue, "other")
    assert (claim(queue), blocked(queue)) == ([], abandoned)
    for other in others:
        queue.complete(other)
    assert blocked(queue) == []
    assert len(claim(queue)) == 1


def test_a_job_whose_lease_has_ended_gets_no_slot(queue, observer):
    ran = []

    def outlast_the_lease(context: JobContext):
        expire(observer, queue)
        yield

    queue.job(name="job", middleware=[outlast_the_lease, WithoutOverlapping("key", release_after=600)])(lambda: ran.append(1))
    push(queue, "job")
    queue.drain(limit=1)
    assert ran == []


@pytest.mark.databases("postgresql", "mysql")  # elsewhere the renewal waits for the claim
def test_a_late_renewal_in_the_middle_of_a_claim_keeps_the_slot(queue, observer):
    register(queue, limit=1)
    push(queue, "job", queue="other")
    late = claim(queue, "other")
    expire(observer, queue)
    (waiter,) = push(queue, "job")

    @sa.event.listens_for(own_database(queue).engine, "after_cursor_execute")
    def renew_after_the_slots_were_read(connection, cursor, statement, *rest):
        if "lease_runs" in statement and late:
            queue.renew(late.pop())

    assert (claim(queue), blocked(queue), late) == ([], [waiter], [])
