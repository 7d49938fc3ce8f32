"""
Today's workers recover what older ones have left behind. `crash.py` and `leftovers.py` have made the dumps.
"""

import pytest
from celery import Celery

from sqlqueue import Fixed, JobContext, Queue, Worker
from sqlqueue.celery import attach
from sqlqueue.install import migrate
from sqlqueue.middleware import RateLimited, ThrottlesExceptions
from sqlqueue.testing import Clock
from tests.compatibility.dumps import load
from tests.support.installing import connect
from tests.support.releases import TODAY, releases_since
from tests.support.rows import jobs_in, keys_in
from tests.support.stepped import SteppedWorker
from tests.support.steps import count, statuses

pytestmark = pytest.mark.compatibility


@pytest.fixture
def queue(fresh_database):
    with Queue(fresh_database.url, backoff=Fixed(0)) as queue:
        yield queue


@pytest.fixture
def upgrade(fresh_database, queue):
    def load_and_migrate(release, name):
        result = load(release, name, fresh_database)
        migrate(connect(fresh_database.url), queue)
        return result

    return load_and_migrate


def sweep(queue):
    with SteppedWorker(queue) as worker:
        worker.maintain(61)


def assert_continues(upgrade, url, release):
    """Returns how many rows were forwarded."""
    upgrade(release, "crash")
    found = TODAY.call("crash", "finish", url)
    assert (found["too early"], found["failed"], found["forwarded"]) == ([], 0, 0)
    assert sorted(found["runs"]) == sorted(found["jobs"]) != []
    assert [run for run in found["runs"] if run[0] == "ordered"] == [job for job in found["jobs"] if job[0] == "ordered"]
    return found["were forwarded"]


@pytest.mark.sampled
@pytest.mark.databases("sqlite", "mysql", "mariadb")
@pytest.mark.parametrize("release", releases_since("0.2"))
def test_the_jobs_of_a_dead_worker_wait_for_its_leases_and_then_run_in_order(upgrade, fresh_database, release):
    assert_continues(upgrade, fresh_database.url, release)


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("release", releases_since("0.2"))
def test_so_do_those_whose_keys_it_has_moved_into_the_journal(upgrade, fresh_database, release):
    assert assert_continues(upgrade, fresh_database.url, release) == (3 if release in releases_since("0.4") else 0)


@pytest.mark.databases("sqlite")
def test_a_member_that_0_2_has_retried_ends_the_batches_that_it_has_not_reopened(upgrade, queue):
    upgrade("0.2", "retried-member")
    called = []
    queue.job(name="member")(lambda: None)
    queue.job(name="callback")(lambda which: called.append(which))
    queue.drain().assert_all_done()
    assert called == ["inner", "outer"]


@pytest.mark.databases("sqlite")
def test_jobs_run_whose_fair_keys_0_3_has_dropped_or_left_in_another_lane(upgrade, queue):
    upgrade("0.3", "fair-keys")
    ran = []
    queue.job(name="job", fair_by="tenant")(lambda who: ran.append(who))
    [broken] = queue.failed.list()
    assert (queue.lookup(broken.id).fair_by, queue.failed.retry(all=True)) == (None, 1)
    assert Worker(queue, stop_when_empty=True).run() == 0
    assert sorted(ran) == ["a", "b", "broken", "callback", "cancelled", "link", "replaced", "schedule"]


@pytest.mark.databases("sqlite")
def test_a_parent_whose_child_0_4_has_run_is_woken_and_fails_visibly(upgrade, queue):
    upgrade("0.4", "steps")
    child = queue.job(name="child")(lambda: 7)

    @queue.job(name="parent")
    def parent(context: JobContext):
        context.join("children", [child.bind()])

    sweep(queue)
    assert statuses(queue.drain())[-1] == "failed"
    assert "earlier release" in queue.failed.list(name="parent")[0].error_message


@pytest.mark.databases("sqlite")
def test_a_job_that_0_4_has_failed_resumes_and_the_steps_of_one_that_it_has_ended_are_deleted(upgrade, queue, fresh_database):
    upgrade("0.4", "steps")
    calls = []

    @queue.job(name="flow")
    def flow(context: JobContext):
        context.step("first", lambda: calls.append("again"))
        context.wait_for("flow")

    [failed] = queue.failed.list()
    assert (failed.name, failed.error_class) == ("flow", "AttributeError")
    queue.job(name="parent")(lambda: None)  # its steps end with it
    sweep(queue)
    queue.failed.retry(all=True)
    assert statuses(queue.drain()) == ["done", "done"]
    assert calls == []
    engine = connect(fresh_database.url)
    assert (count(engine, queue, "steps"), count(engine, queue, "signals")) == (0, 1)


@pytest.mark.databases("sqlite")
def test_a_task_that_0_5_has_kept_has_its_arguments_and_no_id(upgrade, queue):
    id = upgrade("0.5", "kept-task")
    app = Celery("shop", fixups=[], set_as_current=False)
    attach(app, queue)

    @app.task(name="add", shared=False, lazy=False)
    def add(a, b):
        return a + b

    record = queue.lookup(id)
    assert (record.state, record.task_id, record.arguments) == ("done", None, {"a": 1, "b": 2})


def test_no_job_is_stranded_after_0_5_has_met_waiting_lists(upgrade, queue, fresh_database):
    left = upgrade("0.5", "waiting-lists")
    queue.job(name="rated", middleware=[RateLimited(1, per=3600)])(lambda: None)
    queue.job(name="paused", middleware=[ThrottlesExceptions(1, per=60, pause=3600)])(lambda: None)
    queue.job(name="replacing", unique="k", on_conflict="replace")(lambda: None)
    assert left == ["paused", "rated", "rated", "rated", "replacing"]
    assert "done" not in queue.drain().counts, "the rate limit, the pause and the lease still hold"
    done = []
    for _ in range(3):
        Clock(queue).advance(hours=5)
        done.append(sorted(run.name for run in queue.drain() if run.status == "done"))
    assert done == [["paused", "rated", "replacing"], ["rated"], ["rated"]]
    engine = connect(fresh_database.url)
    assert jobs_in(engine, queue) == {}
    assert {key.partition(":")[0] for key in keys_in(engine, queue)} <= {"rate", "exceptions"}
