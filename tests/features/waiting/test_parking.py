"""
Blocked jobs are parked once and in bulk, and always come back.
"""

from __future__ import annotations

from collections import Counter
from contextvars import ContextVar

import pytest

from sqlqueue import JobContext
from sqlqueue.events import JobProcessing
from sqlqueue.middleware import WithoutOverlapping
from tests.support.internals import own_database
from tests.support.limits import Running, keys_in, register
from tests.support.rows import statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, push, working


def is_parked(queue, id):
    return queue.get(id).available_at is None


def test_a_tenant_s_backlog_is_parked_in_a_few_claims_and_without_a_slot(queue):
    gate, started = Gate(), []
    queue.on(JobProcessing)(started.append)
    job = queue.job(name="job", limit=1, limit_key=lambda context: context.arguments["tenant"])(lambda tenant: gate.pass_through())
    with queue.begin() as session:
        queue.push_many(session, [job.bind("large")] * 2000 + [job.bind("small")])
    with statements_of(own_database(queue).engine) as sent, working(queue):
        gate.await_arrivals(2)
        assert len(started) == 2
        assert sum("SET attempts=CASE" in statement for statement, _ in sent) < 30
        assert queue.clear("default") == 1999
        gate.open()


def test_waiters_in_a_paused_queue_do_not_hold_up_the_others(queue):
    ran = []

    def run(context: JobContext):
        if not ran:
            ids = push(queue, "job", 20, queue="bulk") + push(queue, "job")
            worker.run_until(lambda: all(is_parked(queue, id) for id in ids))
            queue.pause("bulk")
            worker.advance(2)
        ran.append(context.queue)

    register(queue, run, limit=1)
    push(queue, "job")
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: ran)
        worker.advance(3)
    assert ran == ["default", "default"]


def test_a_key_that_depends_on_outer_middleware_still_excludes(queue, observer):
    tenant, running = ContextVar("tenant"), Running()

    def as_tenant(context: JobContext):
        tenant.set("acme")
        yield

    register(queue, running, middleware=[as_tenant, WithoutOverlapping(lambda context: tenant.get())])
    push(queue, "job", 12)
    with working(queue):
        assert queue.wait_empty(PATIENCE)
        eventually(lambda: not keys_in(observer, queue))
    assert (running.most, running.attempts) == (1, [1] * 12)


@pytest.mark.databases("sqlite")
def test_an_endless_key_lets_more_urgent_jobs_in(queue):
    ran = Counter()

    def step(context: JobContext):
        ran[context.name] += 1
        worker.now += 0.02
        if ran["step"] == 5 and context.name == "step":
            push(queue, "urgent", priority=1)
        if not ran["urgent"]:
            push(queue, "step", ordered_by="a")

    register(queue, step, "step")
    register(queue, step, "urgent")
    push(queue, "step", 20, ordered_by="a")
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.run_until(lambda: ran["urgent"], within=2)
