"""
Release 0.4 meets jobs with steps and their children. That costs a delay or a visible failure, and leaves no rows behind.
"""

import pytest
import sqlalchemy as sa

from sqlqueue import Fixed, JobContext, Queue
from tests.support.releases import TODAY
from tests.support.stepped import SteppedWorker
from tests.support.steps import count, send, statuses, wake

pytestmark = [pytest.mark.compatibility, pytest.mark.any_database]

OLD = """
import os, sqlqueue
queue = sqlqueue.Queue(os.environ["SQLQUEUE_URL"], backoff=sqlqueue.Fixed(0))
queue.job(name="child")(lambda: 7)
queue.job(name="without_steps")(lambda: None)

@queue.job(name="flow")
def flow(context: sqlqueue.JobContext):
    context.step("first", str)
"""


@pytest.fixture
def queue(fresh_database):
    TODAY.sqlqueue("migrate", url=fresh_database.url)
    with Queue(fresh_database.url, backoff=Fixed(0)) as queue:
        yield queue


@pytest.fixture
def old(fresh_database, built):
    return lambda code: built("0.4").python("-c", OLD + code, url=fresh_database.url)


def sweep(queue):
    with SteppedWorker(queue) as worker:
        worker.maintain(61)


def test_a_parent_whose_child_it_has_run_is_woken_and_fails_visibly(queue, old):
    child = queue.job(name="child")(lambda: 7)

    @queue.job(name="flow")
    def flow(context: JobContext):
        context.join("children", [child.bind()])

    id = flow.enqueue_now().id
    queue.drain(limit=1)
    old("queue.drain()")
    sweep(queue)
    assert statuses(queue.drain())[-1] == "failed"
    assert "earlier release" in queue.failed.get(id).error_message


def test_a_job_that_it_has_failed_resumes_and_the_steps_of_one_that_it_has_ended_are_deleted(queue, old, fresh_database):
    calls = []

    def flow(context: JobContext):
        context.step("first", calls.append, context.name)
        context.wait_for(context.name)

    failing, ending = (queue.job(name=name)(flow).enqueue_now().id for name in ("flow", "without_steps"))
    queue.drain()
    send(queue, "flow"), wake(queue, ending)
    old("queue.drain()")
    assert (queue.failed.get(failing).error_class, queue.lookup(ending)) == ("AttributeError", None)
    sweep(queue)
    old("queue.failed.retry(all=True)")
    queue.drain().assert_all_done()
    assert calls == ["flow", "without_steps"]
    engine = sa.create_engine(fresh_database.url, poolclass=sa.NullPool)
    assert (count(engine, queue, "steps"), count(engine, queue, "signals")) == (0, 1)
