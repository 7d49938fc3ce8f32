"""
P3: a unique job that pushes itself again with a delay gets one successor, which waits for its end.
"""

from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue, batch, chain
from sqlqueue.testing import Clock
from tests.support.apps.polling import polling_queue
from tests.support.internals import consumer_of
from tests.support.rows import keys_in
from tests.support.workers import work_off_in_threads

OTHER = Queue().job(name="other", unique=True, queue="other")(lambda: None)
PUSHES = {
    "push": lambda queue, session, job: job.push(session),
    "enqueue": lambda queue, session, job: job.enqueue(),
    "push_many": lambda queue, session, job: queue.push_many(session, [job, job]),
    "among others": lambda queue, session, job: queue.push_many(session, [job, OTHER.bind()]),
    "by name": lambda queue, session, job: queue.push_named(session, "poll", {}, delay=60),
    "chain": lambda queue, session, job: chain(job).push(session),
    "batch": lambda queue, session, job: batch([job]).push(session),
}


def runs_after(queue, seconds):
    Clock(queue).advance(seconds)
    return [(run.id, run.status) for run in queue.drain(queues="default")]


def assert_polls(queue, job):
    """Each run has one successor, which holds the key and waits for its delay."""
    id = job.enqueue_now().id
    for _ in range(3):
        assert runs_after(queue, 60) == [(id, "done")]
        duplicate = job.enqueue_now()
        assert (duplicate.created, duplicate.id > id, runs_after(queue, 0)) == (False, True, [])
        id = duplicate.id


@pytest.mark.parametrize("how", PUSHES)
def test_a_transactional_handler_polls(queue, how):
    @queue.job(name="poll", unique=True)
    def poll(session: Session) -> None:
        PUSHES[how](queue, session, poll.options(delay=60).bind())

    assert_polls(queue, poll)


@pytest.mark.parametrize("kind", ["plain", "at a time", "async", "async transactional"])
def test_other_handlers_poll(queue, database, kind):
    def plain() -> None:
        poll.options(delay=60).enqueue_now()

    def at_a_time() -> None:
        poll.options(available_at=datetime.now(UTC) + timedelta(seconds=59)).enqueue_now()

    async def awaiting() -> None:
        await poll.options(delay=60).enqueue_now_async()

    async def transactional(session: AsyncSession) -> None:
        await poll.options(delay=60).push_async(session)

    handlers = {"plain": plain, "at a time": at_a_time, "async": awaiting, "async transactional": transactional}
    with Queue(database.url) as own:  # only with a URL can it open async sessions
        poll = own.job(name="poll", unique="k")(handlers[kind])
        assert_polls(own, poll)


@pytest.mark.integration
@pytest.mark.parametrize("isolated", [False, True])
def test_a_worker_runs_the_successor(queue, database, observer, isolated):
    factory = partial(polling_queue, database.url, isolated=isolated)
    with factory() as polling:
        with polling.begin() as session:
            polling.push_named(session, "poll", {"left": 1})
        for _ in range(2):
            assert work_off_in_threads(polling, queue_factory=factory).counts["done"] == 1
            Clock(queue).advance(60)
    assert (queue.find(), keys_in(observer, queue)) == ([], {})


@pytest.mark.parametrize("deadline", [None, 5])
def test_the_job_is_retried_and_has_one_successor_that_waits_for_it(queue, observer, deadline):
    pushed = []

    @queue.job(name="poll", unique="k", backoff=Fixed(100))
    def poll(context: JobContext, is_first: bool) -> None:
        if is_first:
            pushed.append(poll.options(delay=1, deadline=deadline if context.attempt == 1 else None).enqueue_now(False))
            if context.attempt < 3:
                raise ValueError

    first = poll.enqueue_now(True).id
    assert runs_after(queue, 0) == [(first, "retrying")]
    assert runs_after(queue, 2) == []
    assert f"it is the successor of job {first}, which has to end first" in queue.lookup(pushed[0].id).why_waiting
    assert runs_after(queue, 100) == [(first, "retrying")]
    assert runs_after(queue, 2) == []
    assert [run for run in runs_after(queue, 100) if run[1] != "failed"] == [(first, "done"), (pushed[-1].id, "done")]
    assert [push.created for push in pushed] == [True, deadline is not None, False]  # an overdue successor loses its key
    assert keys_in(observer, queue) == {}


def test_the_successor_waits_while_the_job_is_suspended(queue):
    def go_on(session: Session) -> None:
        poll.options(delay=1).push(session, False)

    @queue.job(name="poll", unique="k")
    def poll(context: JobContext, is_first: bool) -> None:
        if is_first:
            context.step("go on", go_on)
            context.sleep("rest", 100)

    first = poll.enqueue_now(True).id
    assert runs_after(queue, 0) == [(first, "released")]
    assert runs_after(queue, 2) == []
    assert consumer_of(queue).repairs.find_stalls() == {}
    assert runs_after(queue, 100) == [(first, "done"), (first + 1, "done")]


def test_a_cancelled_successor_gives_the_key_back(queue):
    @queue.job(name="poll", unique="k")
    def poll(context: JobContext) -> None:
        queue.cancel(poll.options(delay=60).enqueue_now().id)
        assert poll.enqueue_now().id == context.id

    poll.enqueue_now()
    queue.drain().assert_all_done()
    assert queue.find(state="queued") == []


@pytest.mark.parametrize(
    ("first", "again"), [({}, {}), ({}, {"delay": 0}), ({}, {"delay": 60, "unique_for": 10}), ({"unique_for": 600}, {"delay": 60})]
)
def test_other_pushes_of_its_own_key_are_duplicates(queue, caplog, first, again):
    pushed = []

    @queue.job(name="poll", unique="k")
    def poll() -> None:
        pushed.append(poll.options(**again).enqueue_now())

    id = poll.options(**first).enqueue_now().id
    assert runs_after(queue, 0) == [(id, "done")]
    assert ([(push.id, push.created) for push in pushed], caplog.text) == ([(id, False)], "")


def test_a_delayed_push_from_elsewhere_is_a_duplicate_of_a_running_job(queue):
    poll = queue.job(name="poll", unique="k")(lambda: None)
    pushed = []
    queue.job(name="caller", unique=True)(lambda: pushed.append(poll.options(delay=60).enqueue_now())).options(priority=-1).enqueue_now()
    id = poll.enqueue_now().id
    assert [job.id for job in queue.claim(limit=1)] == [id]
    queue.drain().assert_all_done()
    pushed.append(poll.options(delay=60).enqueue_now())
    assert [(push.id, push.created) for push in pushed] == [(id, False)] * 2


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("has_tables", [False, True])
def test_inline_runs_the_successors(queue, has_tables):
    tested = queue if has_tables else Queue()
    engine = sa.create_engine("sqlite://")
    begin = queue.begin if has_tables else engine.begin
    seen = []

    @tested.job(name="poll", unique="k")
    def poll(left: int) -> None:
        seen.append(left)
        with begin() as session:
            for _ in range(2 if left else 0):
                poll.options(delay=60).push(session, left - 1)

    with tested.inline(), begin() as session:
        poll.push(session, 2)
    engine.dispose()
    assert seen == [2, 1, 0]
