"""
An async handler under a plain decorator: what the decorator returns is awaited where async handlers run.
"""

import asyncio
import functools
import threading
from contextlib import asynccontextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import JobContext, Queue, Retry, Worker, current_job
from tests.support.workers import eventually, work_off_in_threads, working

pytestmark = pytest.mark.databases("sqlite")


def passing_on(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


def running_it(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return asyncio.run(function(*args, **kwargs))

    return wrapper


async def work_off(queue, how):
    if how == "drain_async":
        await queue.drain_async()
    else:
        await asyncio.to_thread(queue.drain if how == "drain" else functools.partial(work_off_in_threads, queue))


everywhere = pytest.mark.parametrize("how", ["drain", "drain_async", "worker"])


@everywhere
async def test_it_has_the_lifespan_steps_checkpoints_and_a_result(engine, queue, how):
    loops, calls = [], []

    @asynccontextmanager
    async def lifespan():
        loops.append(asyncio.get_running_loop())
        yield

    with Queue(engine, lifespan=lifespan) as own:

        @own.job(name="decorated", keep=60)
        @passing_on
        async def decorated(context: JobContext, number: int) -> int:
            assert ([asyncio.get_running_loop()], current_job()) == (loops, context)
            await context.step_async("once", lambda: calls.append(number))
            if context.cursor is None:
                await context.checkpoint_async(number)
                raise Retry(delay=0)
            return context.cursor + 1

        pushed = decorated.enqueue_now(1)
        await work_off(own, how)
        assert (own.result(pushed.id), calls) == (2, [1])
    assert (loops[0] is asyncio.get_running_loop()) == (how == "drain_async")


def test_a_decorator_may_run_it_by_itself(queue):
    @queue.job(name="decorated", keep=60)
    @running_it
    async def decorated(context: JobContext) -> int:
        return context.step("plain", lambda: 7)

    pushed = decorated.enqueue_now()
    work_off_in_threads(queue)
    assert queue.result(pushed.id) == 7


@everywhere
async def test_its_timeout_cancels_it(queue, how):
    ended = []

    @queue.job(name="slow", timeout=0.05, max_attempts=1)
    @passing_on
    async def slow():
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            ended.append(True)
            raise

    slow.enqueue_now()
    await work_off(queue, how)
    assert ([job.reason for job in queue.failed.list()], ended) == (["timed_out"], [True])


def test_a_cancel_reaches_it(queue):
    started, ended = threading.Event(), threading.Event()

    @queue.job(name="slow")
    @passing_on
    async def slow():
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    pushed = slow.enqueue_now()
    with working(queue):
        eventually(started.is_set)
        queue.cancel(pushed.id)
        eventually(ended.is_set)


def test_with_an_async_session_it_is_transactional(queue, database):
    engine = create_async_engine(sa.make_url(database.url).set(drivername="sqlite+aiosqlite"))
    with Queue(engine) as own:
        follower = own.job(name="follower", queue="other")(lambda: None)

        @own.job(name="decorated", max_attempts=1)
        @passing_on
        async def decorated(session: AsyncSession, fails: bool):
            await follower.push_async(session)
            assert not fails

        for fails in (False, True):
            decorated.enqueue_now(fails)
        work_off_in_threads(own, queues="default")
        assert (own.size("other"), own.failed.count()) == (1, 1)


def test_with_a_plain_session_it_fails(queue):
    @queue.job(name="decorated", max_attempts=1)
    @passing_on
    async def decorated(session: Session): ...

    decorated.enqueue_now()
    work_off_in_threads(queue)
    assert ["never run" in job.error_message for job in queue.failed.list()] == [True]


def test_what_it_leaves_in_a_scoped_session_is_not_committed_by_the_next(queue, engine):
    db = scoped_session(sessionmaker(engine))
    follower = queue.job(name="follower", queue="other")(lambda: None)

    @queue.job(name="decorated")
    @passing_on
    async def decorated(commits: bool):
        follower.push(db)
        if commits:
            db.commit()

    for commits in (False, True):
        decorated.enqueue_now(commits)
    work_off_in_threads(queue, queues="default", concurrency=1)
    assert (queue.size("other"), [job.error_class for job in queue.failed.list()]) == (1, ["sqlqueue.errors.NotTransactional"])


async def test_stopping_its_worker_does_not_block_the_loop_that_it_needs(queue):
    started, go = asyncio.Event(), asyncio.Event()

    @queue.job(name="decorated")
    @passing_on
    async def decorated():
        started.set()
        await go.wait()

    decorated.enqueue_now()
    async with Worker(queue) as worker:
        await started.wait()
        worker.stop()
        go.set()
    assert len(queue.find()) == 0
