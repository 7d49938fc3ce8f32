"""
The query for KEDA asks for a worker whenever a job needs one, and for none while jobs only wait for their time.
"""

import pytest

from sqlqueue import JobContext, batch
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.manual import blocks
from tests.support.paths import ROOT
from tests.support.workers import Gate, eventually, expire, push, work_off, working

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")

PAGE = "docs/operations/scaling.md"


@pytest.fixture
def demand(observer, queue):
    """Runs the page's query. KEDA's session may have any time zone, so this one is not in UTC."""
    [manifest] = blocks(PAGE, "yaml")
    query = manifest.split("query: |\n")[1]
    with observer.connect() as connection:
        if observer.dialect.name == "postgresql":
            connection.exec_driver_sql("SET TIME ZONE -8")
        else:
            assert "replace `now()` with `UTC_TIMESTAMP(6)`" in (ROOT / PAGE).read_text()
            query = query.replace("now()", "UTC_TIMESTAMP(6)")
            connection.exec_driver_sql("SET time_zone = '-08:00'")
        yield lambda: connection.exec_driver_sql(query).scalar_one()
        connection.invalidate()  # so that no other test gets the time zone


def test_jobs_count_once_they_are_due(queue, demand):
    queue.job(name="job")(lambda: None)
    push(queue, "job", 2, delay=600)
    assert demand() == 0
    push(queue, "job", 3)
    assert demand() == 3
    Clock(queue).advance(600)
    assert demand() == 5
    work_off(queue)
    assert demand() == 0


def test_a_pause_hides_only_the_waiting_jobs_of_its_queue(queue, demand):
    queue.job(name="job")(lambda: None)
    push(queue, "job", 4)
    push(queue, "job", queue="other")
    queue.claim("default", limit=1)
    queue.pause("default")
    assert demand() == 2
    queue.resume("default")
    assert demand() == 5


def test_a_job_counts_during_its_lease_and_after_it_has_expired(observer, queue, demand):
    queue.job(name="job")(lambda: None)
    push(queue, "job")
    queue.claim()
    assert demand() == 1
    expire(observer, queue)
    assert demand() == 1
    work_off(queue)
    assert demand() == 0


@pytest.mark.parametrize(("of_job", "of_push"), [({}, {"ordered_by": "key"}), ({"limit": 1}, {})], ids=["order key", "limit"])
def test_jobs_behind_a_running_one_ask_for_no_more_workers(queue, demand, of_job, of_push):
    gate = Gate()
    queue.job(name="job", **of_job)(lambda: gate.pass_through())
    _, *behind = push(queue, "job", 4, **of_push)
    with working(queue):
        try:
            eventually(lambda: {queue.lookup(id).state for id in behind} == {"blocked"})
            assert demand() == 1
        finally:
            gate.open()
        eventually(lambda: demand() == 0)
        assert queue.size("default") == 0


def test_jobs_behind_a_deleted_one_keep_a_worker(queue, demand):
    queue.job(name="raises", backoff=lambda attempt: 600)(lambda: 1 / 0)
    queue.job(name="job")(lambda: None)
    [first] = push(queue, "raises", ordered_by="key")
    behind = push(queue, "job", 3, ordered_by="key")
    queue.drain()
    with queue.begin() as session:
        queue.delete(session, first)
    assert {queue.lookup(id).state for id in behind} == {"blocked"}
    assert demand() == 1
    work_off(queue)
    assert (demand(), queue.size("default")) == (0, 0)


def test_jobs_behind_a_rate_limit_keep_a_worker_until_the_last_has_run(queue, demand):
    queue.job(name="job", middleware=[RateLimited(1, per=3600)])(lambda: None)
    *_, last = push(queue, "job", 3)
    for _ in range(2):
        queue.drain()
        assert (queue.lookup(last).state, demand()) == ("blocked", 1)
        Clock(queue).advance(hours=1)
    queue.pause("default")
    assert demand() == 0
    queue.resume("default")
    queue.drain()
    assert (demand(), queue.size("default")) == (0, 0)


def test_a_suspended_job_counts_when_its_wait_ends(queue, demand):
    child = queue.job(name="child")(lambda: None)

    @queue.job(name="job")
    def job(context: JobContext) -> None:
        context.sleep("nap", 600)
        context.wait_for("paid")
        context.join("children", [child.options(delay=600).bind()])

    def wait():
        Clock(queue).advance(601)

    def signal():
        with queue.begin() as session:
            queue.signal(session, "paid")

    push(queue, "job")
    for end_wait in (wait, signal, wait):
        queue.drain()
        assert demand() == 0
        end_wait()
        assert demand() == 1
    queue.drain().assert_all_done()
    assert (demand(), queue.size("default")) == (0, 0)


def test_a_batch_whose_last_member_was_deleted_gets_a_worker(queue, demand):
    job = queue.job(name="job")(lambda: None)
    pushed = batch([job.options(delay=600).bind()]).enqueue_now()
    queue.drain()
    assert demand() == 0
    [member] = queue.find()
    with queue.begin() as session:
        queue.delete(session, member.id)
    assert demand() == 1
    work_off(queue)
    assert demand() == 0
    assert queue.batches.get(pushed.id).finished_at is not None
