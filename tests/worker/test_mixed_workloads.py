"""
Prefetching is invisible, also when slow jobs follow no-op jobs, which have made the worker claim far ahead.

Nothing here is timed. A slow job takes at least `SLOW` seconds, so the number of starts bounds the time from below: a busy machine only
starts fewer.
"""

import asyncio
import contextlib
import threading
import time
from collections import Counter
from datetime import timedelta

import pytest
from sqlalchemy.orm import Session

from sqlqueue import JobContext, LockTimeout, Queue, Worker, batch
from sqlqueue.events import JobAttempted, JobProcessing
from tests.support.internals import RETURNED, Settlement, claiming, consumer_of, lanes, maintenance, steering
from tests.support.rows import moment_of, put
from tests.support.workers import PATIENCE, Gate, eventually, jobs, push, run_beside, work_off, working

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


@pytest.fixture(params=["plain", "async", "blocking the loop"])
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
    claiming, ran = Gate(), []
    queue.job(name="job", limit=1, limit_key=lambda context: claiming.pass_through() or "key")(lambda: ran.append(True))
    push(queue, "job")
    with working(queue):
        claiming.await_arrivals()
        queue.pause("default")
        eventually(lambda: consumer_of(queue).paused)
        claiming.open()
        eventually(lambda: ran or any(row["reserved_token"] and not row["reserved_until"] for row in jobs(observer, queue)))
    assert not ran
    assert [row["attempts"] for row in jobs(observer, queue)] == [0]


def test_a_pause_does_not_wait_for_other_maintenance(queue, observer, monkeypatch):
    gate, workload = Gate(), Workload(queue, "plain")
    monkeypatch.setattr(maintenance, "CLEANING", 0.1)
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


@pytest.mark.parametrize("kind", ["plain", "async"])
def test_a_second_worker_gets_its_share(queue, kind):
    workload, starts = Workload(queue, kind), Counter()
    queue.on(JobProcessing)(lambda event: starts.update([event.worker]))
    push(queue, "slow", BACKLOG)
    with working(queue, **SLOTS), contextlib.ExitStack() as stack:
        workload.await_start()
        second = stack.enter_context(working(queue, **SLOTS))
        assert queue.wait_empty(PATIENCE)
    assert starts[second.name] >= BACKLOG / 4
    assert len(workload.started) == len(set(workload.started)) == BACKLOG


@pytest.mark.databases("postgresql")
def test_returned_jobs_wake_an_idle_worker(queue, observer, monkeypatch):
    ran = threading.Event()
    queue.job(name="job")(ran.set)
    push(queue, "job")
    (delivery,) = queue.claim(lease=3600)
    polls = []
    monkeypatch.setattr(lanes, "SHARE", 0)  # a postponed search would wait for the end of the pause
    monkeypatch.setattr(claiming.Claimer, "_pause", lambda *arguments: polls.append(1) or 3600)
    with working(queue):
        eventually(lambda: len(polls) >= 2)  # before and after it has registered as idle
        consumer_of(queue).writer.settle([Settlement(delivery, RETURNED)], worker="another")
        assert ran.wait(PATIENCE)


@pytest.mark.parametrize("is_async", [False, True])
def test_no_job_starts_after_its_deadline(queue, observer, is_async):
    """The first job ends just after the deadline of those that were prefetched with it."""
    ran = []
    deadline = moment_of(observer) + timedelta(seconds=1.5)

    def late():
        ran.append(1)

    async def late_async():
        late()

    queue.job(name="noop")(lambda: None)
    queue.job(name="first")(lambda: eventually(lambda: moment_of(observer) > deadline))
    queue.job(name="late")(late_async if is_async else late)
    due = deadline - timedelta(seconds=0.2)
    push(queue, "noop", 10, available_at=due)
    push(queue, "first", available_at=due)
    put(observer, queue, 5, name="late", payload="{}", available_at=due, due_at=due, deadline=deadline)
    with working(queue, concurrency=1):
        assert queue.wait_empty(PATIENCE)
    assert ran == []
    assert [(job.reason, job.attempts) for job in queue.failed.list()] == [("deadline_exceeded", 0)] * 5


@pytest.mark.parametrize("change", ["pause", "cancel the batch"])
@pytest.mark.parametrize("waits_for", ["a connection", "the lifespan"])
def test_a_job_that_has_a_slot_and_still_waits_is_withdrawn(queue, engine, observer, monkeypatch, change, waits_for):
    gate, ran, looks = Gate(), [], []
    list_controls = steering.list_controls
    monkeypatch.setattr(maintenance, "STEERING", 0.02)
    monkeypatch.setattr(steering, "list_controls", lambda *arguments: looks.append(1) or list_controls(*arguments))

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
        with working(slow):
            gate.await_arrivals()
            queue.pause("default") if change == "pause" else queue.batches.cancel(pushed.id)
            looks.clear()
            eventually(lambda: len(looks) >= 2)
            gate.open()
            eventually(lambda: not leased(observer, queue))
    assert ran == []
    assert all(row["attempts"] == 0 for row in jobs(observer, queue))


def test_a_worker_near_max_jobs_returns_what_waits_and_still_runs_as_many(queue, observer):
    gate = Gate()
    queue.job(name="noop")(lambda: None)
    queue.job(name="long")(gate.pass_through)
    push(queue, "noop", 50)
    long = push(queue, "long")
    push(queue, "noop", 50)
    worker = Worker(queue, concurrency=1, max_jobs=80)
    ended = run_beside(worker)
    gate.await_arrivals()
    eventually(lambda: leased(observer, queue) == long)
    gate.open()
    assert ended.result(PATIENCE) == 0
    assert worker.summary.counts["done"] == 80


def test_a_wrong_estimate_does_not_claim_and_return_the_backlog_again_and_again(queue):
    """The handlers take no time, and the slots are slow all the same."""
    queue.job(name="noop")(lambda: None)
    queue.on(JobAttempted)(lambda event: time.sleep(0.01))
    push(queue, "noop", 300)
    counts = work_off(queue, concurrency=1, count_returned=True).counts
    assert counts["done"] == 300
    assert counts["returned"] <= 300 + 300 / 4
