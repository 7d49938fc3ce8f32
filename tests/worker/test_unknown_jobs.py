"""
During a deploy, an old worker claims jobs whose code only the new workers have.
"""

import pytest

from sqlqueue import Queue, UnknownJob, Worker
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.rows import put
from tests.support.stepped import SteppedWorker
from tests.support.workers import push, work_off

pytestmark = pytest.mark.any_database


@pytest.fixture
def new(queue, engine):
    """The new code. `queue` is the old."""
    with Queue(engine) as new:
        yield new


def work_for(queue, seconds, step=1):
    """Let so much time pass for a worker that stays. Returns how its runs have ended."""
    with SteppedWorker(queue) as worker:
        for _ in range(seconds // step):
            worker.advance(step)
            Clock(queue).advance(step)
    return worker.counts


@pytest.mark.parametrize("options", [{"max_attempts": 1}, {"max_attempts": 1, "on_worker_lost": "fail"}])
def test_a_job_with_one_attempt_waits_for_a_worker_that_knows_it(queue, new, caplog, options):
    new.job(name="report", **options)(lambda: None)
    (id,) = push(new, "report")
    assert set(work_for(queue, 20)) == {"retrying"}
    assert queue.get(id).attempts == 0
    assert "without using an attempt, after a worker without its code: sqlqueue.errors.UnknownJob: no job named report" in caplog.text
    Clock(queue).advance(60)
    assert work_off(new).counts == {"done": 1}


@pytest.mark.integration
def test_it_fails_after_about_five_minutes_if_no_worker_knows_it(queue, new):
    new.job(name="report", max_attempts=1)(lambda: None)
    push(new, "report")
    assert "failed" not in work_for(queue, 240, step=5)
    assert work_for(queue, 120, step=5)["failed"] == 1
    assert queue.failed.list()[0].error_class == "sqlqueue.errors.UnknownJob"


@pytest.mark.integration
def test_a_backlog_behind_a_rate_limit_keeps_its_attempts(queue, new):
    new.job(name="report", max_attempts=1, middleware=[RateLimited(1, per=1)])(lambda: None)
    push(new, "report", 10)
    done = work_off(new).counts["done"]
    assert set(work_for(queue, 30)) == {"retrying"}
    assert done + work_for(new, 100)["done"] == 10


def test_a_job_with_a_deadline_waits_until_shortly_before_it(queue, new):
    new.job(name="report", max_attempts=1, deadline=100)(lambda: None)
    push(new, "report")
    assert set(work_for(queue, 80, step=2)) == {"retrying"}
    assert work_for(new, 14, step=2) == {"done": 1}


SHORT_WORKERS = {"drain": Queue.drain, "run_once": lambda queue: Worker(queue).run_once(), "stop_when_empty": work_off}


@pytest.mark.parametrize("work", SHORT_WORKERS.values(), ids=SHORT_WORKERS)
def test_a_worker_that_does_not_stay_uses_the_attempt(queue, new, work):
    new.job(name="report", max_attempts=1)(lambda: None)
    (id,) = push(new, "report")
    work(queue)
    assert queue.failed.get(id).error_class == "sqlqueue.errors.UnknownJob"


@pytest.mark.parametrize("work", [lambda queue: work_for(queue, 2), Queue.drain], ids=["stays", "short"])
@pytest.mark.parametrize(("on_worker_lost", "status"), [("fail", "failed"), ("retry", "done")])
def test_a_worker_without_the_code_does_not_hide_that_a_job_has_lost_its_worker(queue, new, work, on_worker_lost, status):
    """C4"""
    ran = []
    new.job(name="pay", on_worker_lost=on_worker_lost)(lambda: ran.append(1))
    (id,) = push(new, "pay")
    new.claim(lease=1)
    Clock(queue).advance(120)
    work(queue)
    assert queue.get(id).state == "waiting"
    Clock(queue).advance(120)
    assert (work_off(new).counts, len(ran)) == ({status: 1}, status == "done")
    if status == "failed":
        assert new.failed.get(id).reason == "worker_lost"
        new.failed.retry(id=id)
        assert work_off(new).counts == {"done": 1}


def test_nor_does_one_that_has_parked_the_job(queue, new, observer):
    new.job(name="pay", on_worker_lost="fail")(lambda: None)
    (id,) = put(observer, queue, name="pay", payload="{}", attempts=1, reserved_token="abandoned")
    assert work_off(new).counts == {"failed": 1}
    assert new.failed.get(id).reason == "worker_lost"


def test_a_handler_that_raises_that_error_itself_uses_its_attempt(queue):
    """A4: an error that only looks like the worker's fault is the job's own."""

    @queue.job(name="report", max_attempts=1)
    def report():
        raise UnknownJob("another job")

    push(queue, "report")
    assert work_for(queue, 1) == {"failed": 1}
