"""
Prefetching is invisible, also when slow jobs follow no-op jobs, which have made the worker claim far ahead.

Plain handlers run in the stepped worker. Async ones need threads and an event loop, but are not timed either: a slow job takes at least
`SLOW` seconds, so the number of starts bounds the time from below, and a busy machine only starts fewer.
"""

import asyncio
import contextlib
import threading
import time
from collections import Counter
from datetime import timedelta

import pytest
from sqlalchemy.orm import Session

from sqlqueue import JobContext, LockTimeout, Queue, batch
from sqlqueue.events import JobAttempted, JobProcessing
from sqlqueue.testing import Clock
from tests.support.internals import maintenance, own_database
from tests.support.rows import Trap, at_commit, claims_commit, moment_of, put
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, held_at, jobs, push, working

pytestmark = [pytest.mark.any_database, pytest.mark.integration, pytest.mark.sampled]

SLOW = 0.2
SLOTS = {"concurrency": 2, "async_concurrency": 2}
STARTS_IN_TWO_SECONDS = 2 * (2 / SLOW + 1)
BACKLOG = 60


class Workload:
    def __init__(self, queue, kind):
        self.started = []

        def slow(context: JobContext):
            self.started.append(context.id)
            time.sleep(SLOW)

        async def slow_async(context: JobContext):
            self.started.append(context.id)
            await asyncio.sleep(SLOW)

        async def blocking(context: JobContext):
            slow(context)

        self.slow = queue.job(name="slow")({"plain": slow, "async": slow_async, "blocking the loop": blocking}[kind])
        # With the default async_concurrency, the jobs behind a blocking one wait on the loop and not for a slot.
        self.slots = {"concurrency": 2} if kind == "blocking the loop" else SLOTS
        queue.job(name="noop")(lambda: None)
        push(queue, "noop", 100)

    def await_start(self):
        eventually(lambda: self.started)


@pytest.fixture(params=["async", "blocking the loop"])
def workload(queue, request):
    return Workload(queue, request.param)


def leased(observer, queue):
    return [row["id"] for row in jobs(observer, queue) if row["reserved_until"] is not None]


def await_standstill(observer, queue):
    """A job of another queue with the lowest priority runs only when the worker takes nothing else."""
    ran = threading.Event()
    queue.job(name="last", queue="other", priority=-100)(ran.set)
    push(queue, "last")
    assert ran.wait(PATIENCE)
    eventually(lambda: not leased(observer, queue))


@pytest.mark.parametrize("change", ["pause", "cancel", "cancel the batch", "an urgent job", "an urgent job with a single attempt"])
def test_prefetched_jobs_give_way_within_two_seconds(queue, observer, change):
    starts, urgent = {}, []

    @queue.job(name="slow")
    def slow(context: JobContext):
        starts[context.id] = worker.now
        if len(starts) == 1:
            assert len(leased(observer, queue)) >= BACKLOG
            if change == "pause":
                queue.pause("default")
            elif change == "cancel":
                for id in range(context.id + 1, context.id + BACKLOG):
                    queue.cancel(id)
            elif change == "cancel the batch":
                queue.batches.cancel(pushed.id)
            else:
                urgent.extend(push(queue, "slow", priority=100, max_attempts=1 if "single" in change else 5))
        worker.advance(SLOW)

    queue.job(name="noop")(lambda: None)
    push(queue, "noop", 10)
    with queue.begin() as session:
        pushed = batch([slow.bind() for _ in range(BACKLOG)]).push(session)
    with SteppedWorker(queue, concurrency=1) as worker:
        began = worker.now
        worker.run_until(lambda: worker.now > began + 3)
    assert worker.counts["retrying"] == 0
    assert (starts[urgent[0]] if urgent else max(starts.values())) <= began + 2
    assert {row["attempts"] for row in jobs(observer, queue)} <= {0}


def test_a_pause_stops_prefetched_jobs(queue, observer, workload):
    push(queue, "slow", BACKLOG)
    with working(queue, None, **workload.slots):
        workload.await_start()
        queue.pause("default")
        before = len(workload.started)
        await_standstill(observer, queue)
    assert len(workload.started) - before <= STARTS_IN_TWO_SECONDS
    assert {row["attempts"] for row in jobs(observer, queue)} == {0}


@pytest.mark.databases("postgresql", "mysql", "mariadb")  # on SQLite the claim would lock out the pause
def test_a_pause_that_is_seen_during_a_claim_stops_its_jobs(queue, observer):
    def pause(context):
        queue.pause("default")
        worker.services.controls.run()
        return "key"

    queue.job(name="job", limit=1, limit_key=pause)(lambda: None)
    push(queue, "job")
    with SteppedWorker(queue) as worker:
        worker.advance(1)
    assert worker.counts == {"returned": 1}
    assert [row["attempts"] for row in jobs(observer, queue)] == [0]


def test_a_pause_does_not_wait_for_other_maintenance(queue, observer, monkeypatch):
    gate, workload = Gate(), Workload(queue, "plain")
    monkeypatch.setattr(maintenance.Repairer, "run", lambda *arguments: gate.pass_through())
    push(queue, "slow", BACKLOG)
    with working(queue, None, **SLOTS):
        gate.await_arrivals()
        queue.pause("default")
        before = len(workload.started)
        await_standstill(observer, queue)
        gate.open()
    assert len(workload.started) - before <= STARTS_IN_TWO_SECONDS


@pytest.mark.parametrize("how", ["cancel", "cancel the batch"])
def test_cancelled_jobs_do_not_start(queue, workload, how):
    with queue.begin() as session:
        pushed = batch([workload.slow.bind() for _ in range(BACKLOG)]).push(session)
    with working(queue, **workload.slots):
        workload.await_start()
        if how == "cancel":
            for id in range(workload.started[0] + BACKLOG, workload.started[0], -1):
                eventually(lambda id=id: cancelled(queue, id))
        else:
            queue.batches.cancel(pushed.id)
        before = len(workload.started)
        assert queue.wait_empty(PATIENCE)
    assert len(workload.started) - before <= STARTS_IN_TWO_SECONDS


def cancelled(queue, id):
    try:
        queue.cancel(id)
    except LockTimeout:  # the worker is writing the row
        return False
    return True


@pytest.mark.parametrize("max_attempts", [1, 5])
def test_an_urgent_job_overtakes_prefetched_jobs(queue, workload, max_attempts):
    push(queue, "slow", BACKLOG)
    with working(queue, **workload.slots):
        workload.await_start()
        (urgent,) = push(queue, "slow", priority=100, max_attempts=max_attempts)
        before = len(workload.started)
        eventually(lambda: urgent in workload.started)
    assert workload.started.index(urgent) - before <= STARTS_IN_TWO_SECONDS


@pytest.mark.every_database
def test_a_second_worker_gets_its_share(queue):
    starts, ids = [], []

    @queue.job(name="slow")
    def slow(context: JobContext):
        ids.append(context.id)
        if starts[-1] == first.worker.name:
            first.advance(SLOW)
            second.advance(0)
            second.run_slot()
        else:
            second.advance(SLOW)

    queue.job(name="noop")(lambda: None)
    queue.on(JobProcessing)(lambda event: starts.append(event.worker))
    push(queue, "noop", 10)
    pushed = push(queue, "slow", 20)
    with SteppedWorker(queue, concurrency=1) as first, SteppedWorker(queue, concurrency=1) as second:
        second.stalled.add("slots")
        for _ in range(5):
            first.advance(SLOW)
            second.advance(SLOW)
            second.run_slot()
    assert starts.count(second.worker.name) >= 7
    assert sorted(ids) == pushed


def test_a_second_worker_gets_its_share_of_async_jobs(queue):
    workload, starts = Workload(queue, "async"), Counter()
    queue.on(JobProcessing)(lambda event: starts.update([event.worker]))
    push(queue, "slow", BACKLOG)
    with working(queue, **SLOTS), contextlib.ExitStack() as stack:
        workload.await_start()
        second = stack.enter_context(working(queue, **SLOTS))
        assert queue.wait_empty(PATIENCE)
    assert starts[second.name] >= BACKLOG / 4
    assert len(workload.started) == len(set(workload.started)) == BACKLOG


@pytest.mark.every_database
def test_no_job_starts_after_its_deadline(queue, observer):
    """It passes between the claim and the start."""

    def take_long(connection):
        worker.now += 601

    queue.job(name="late")(lambda: None)
    put(observer, queue, 5, name="late", payload="{}", deadline=moment_of(observer) + timedelta(seconds=600))
    with SteppedWorker(queue, lease=3600) as worker:
        with at_commit(own_database(queue).engine, Trap(take_long, at=claims_commit(queue))):
            worker.step("claimer")
        Clock(queue).advance(601)
        worker.advance(1)
    assert worker.counts == {"returned": 5, "failed": 5}
    assert [(job.reason, job.attempts) for job in queue.failed.list()] == [("deadline_exceeded", 0)] * 5


@pytest.mark.every_database
def test_no_async_job_starts_after_its_deadline(queue, observer):
    """The first job blocks the loop until just after the deadline of those that wait there."""
    ran = []
    deadline = moment_of(observer) + timedelta(seconds=1.5)

    @queue.job(name="first")
    async def first():
        eventually(lambda: moment_of(observer) > deadline)

    @queue.job(name="late")
    async def late():
        ran.append(1)

    due = deadline - timedelta(seconds=0.2)
    push(queue, "first", available_at=due)
    put(observer, queue, 5, name="late", payload="{}", available_at=due, due_at=due, deadline=deadline)
    with working(queue):
        assert queue.wait_empty(PATIENCE)
    assert ran == []
    assert [(job.reason, job.attempts) for job in queue.failed.list()] == [("deadline_exceeded", 0)] * 5


@pytest.mark.every_database
@pytest.mark.parametrize("change", ["pause", "cancel the batch"])
@pytest.mark.parametrize("waits_for", ["a connection", "the lifespan"])
def test_a_job_that_has_a_slot_and_still_waits_is_withdrawn(queue, engine, observer, change, waits_for):
    gate, ran = Gate(), []

    @contextlib.asynccontextmanager
    async def lifespan():
        await asyncio.to_thread(gate.pass_through)
        yield

    def transactional(session: Session):
        ran.append(1)

    async def coroutine():
        ran.append(1)

    with contextlib.closing(Queue(engine, lifespan=lifespan, session_factory=lambda: gate.pass_through() or Session(engine))) as slow:
        job = slow.job(name="job")(transactional if waits_for == "a connection" else coroutine)
        with engine.begin() as connection:
            pushed = batch([job.bind()]).push(connection)
        with SteppedWorker(slow) as worker, held_at(gate, worker):
            queue.pause("default") if change == "pause" else queue.batches.cancel(pushed.id)
            worker.advance(2)
    assert (ran, leased(observer, queue)) == ([], [])
    assert all(row["attempts"] == 0 for row in jobs(observer, queue))


def test_a_worker_near_max_jobs_returns_what_waits_and_still_runs_as_many(queue, observer):
    gate = Gate()
    queue.job(name="noop")(lambda: None)
    queue.job(name="long")(gate.pass_through)
    push(queue, "noop", 50)
    long = push(queue, "long")
    push(queue, "noop", 50)
    with SteppedWorker(queue, concurrency=1, max_jobs=80) as worker:
        worker.run_until(lambda: worker.services.settler.backlog + worker.counts["done"] == 50)
        with held_at(gate, worker):
            worker.advance(1)
            assert leased(observer, queue) == long
        worker.advance(1)
    assert (worker.services.reason, worker.counts) == ("max jobs", {"done": 80, "returned": 29})


def test_a_wrong_estimate_does_not_claim_and_return_the_backlog_again_and_again(queue):
    """The handlers take no time, and the slots are slow all the same."""
    queue.job(name="noop")(lambda: None)
    queue.on(JobAttempted)(lambda event: worker.advance(0.01))
    push(queue, "noop", 300)
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.run_until(lambda: worker.counts["done"] == 300)
    assert worker.counts == {"done": 300}
