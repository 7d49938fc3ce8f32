"""
What happens to a job while its middleware waits is checked again before its handler starts.
"""

import asyncio
from contextlib import suppress

import pytest
from sqlalchemy.orm import Session

from sqlqueue import batch
from sqlqueue.testing import Clock
from tests.support.rows import jobs_in
from tests.support.stepped import SteppedWorker

pytestmark = [pytest.mark.any_database, pytest.mark.sampled]


@pytest.fixture(params=["plain", "async", "transactional"])
def scene(request, queue):
    """Runs a job whose middleware does `meanwhile`. Returns how often the handler has started."""
    started, waits = [], []

    def wait(context, call_next):
        waits.pop()(context.id)
        with suppress(Exception):  # the job must not count as done for that
            call_next()

    async def wait_async(context, call_next):
        await asyncio.to_thread(waits.pop(), context.id)
        with suppress(Exception):
            await call_next()

    def plain():
        started.append(1)

    async def awaited():
        started.append(1)

    def transactional(session: Session):
        started.append(1)

    handler = {"plain": plain, "async": awaited, "transactional": transactional}[request.param]
    job = queue.job(name="job", middleware=[wait_async if request.param == "async" else wait])(handler)

    def run(meanwhile, *, in_batch=False, **options):
        with queue.begin() as session:
            (batch([job.bind()]) if in_batch else job.options(**options)).push(session)
        with SteppedWorker(queue, lease=60) as worker:
            waits.append(lambda id: meanwhile(worker, id))
            worker.step("claimer")
            assert worker.run_slot()
        return len(started)

    return run


def test_the_handler_starts_if_nothing_has_happened(queue, scene):
    assert (scene(lambda worker, id: worker.step("steering")), queue.find()) == (1, [])


def test_a_cancelled_job_does_not_start(queue, scene):
    assert scene(lambda worker, id: (queue.cancel(id), worker.services.controls.run())) == 0
    assert [failed.reason for failed in queue.failed.list()] == ["cancelled"]


@pytest.mark.every_database
def test_a_job_whose_lease_has_ended_does_not_start_and_keeps_its_attempt(queue, observer, scene):
    def freeze(worker, id):
        worker.now += 61

    assert scene(freeze) == 0
    assert [(row["attempts"], row["reserved_until"]) for row in jobs_in(observer, queue).values()] == [(0, None)]


@pytest.mark.every_database
def test_a_job_whose_deadline_has_passed_does_not_start(queue, scene):
    def linger(worker, id):
        worker.now += 11

    assert scene(linger, deadline=10) == 0
    Clock(queue).advance(11)
    queue.drain()
    assert [failed.reason for failed in queue.failed.list()] == ["deadline_exceeded"]


def test_a_job_whose_queue_was_paused_does_not_start(queue, observer, scene):
    assert scene(lambda worker, id: (queue.pause("default"), worker.services.controls.run())) == 0
    assert [(row["attempts"], row["reserved_until"]) for row in jobs_in(observer, queue).values()] == [(0, None)]


def test_a_job_whose_batch_was_cancelled_does_not_start(queue, scene):
    def cancel(worker, id):
        queue.batches.cancel(queue.get(id).batch)
        worker.services.controls.run()

    assert scene(cancel, in_batch=True) == 0
    queue.drain()
    assert [info.skipped for info in queue.batches.list()] == [1]


@pytest.mark.every_database
@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_that_does_not_start_keeps_the_key_that_it_holds_until_then(queue, is_async):
    def pause(context):
        queue.pause("default")
        worker.advance(2)
        yield

    async def handler(): ...

    job = queue.job(name="job", unique=True, unique_until="started", middleware=[pause])(handler if is_async else lambda: None)
    job.enqueue_now()
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: worker.counts)
    assert (worker.counts, job.enqueue_now().created) == ({"returned": 1}, False)
