"""
Celery tasks that are an `async def`, in threads and in the testing kit. `processes/test_celery_command.py` has the pools.
"""

import asyncio
import functools
import inspect
import threading
import time
from contextlib import asynccontextmanager
from contextvars import ContextVar
from itertools import product

import pydantic
import pytest
import sqlalchemy as sa
from celery import Task, chain, current_task
from celery.exceptions import SoftTimeLimitExceeded, TimeLimitExceeded
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from sqlqueue import Queue
from sqlqueue.celery import attach
from sqlqueue.testing import Clock
from tests.support.workers import eventually, jobs, work_off_in_threads, working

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


class RunsIt(Task):
    def __call__(self, *args, **kwargs):
        assert inspect.iscoroutinefunction(self.run) == inspect.iscoroutinefunction(self.__wrapped__)
        return asyncio.run(self.run(*args, **kwargs))


class AwaitsIt(Task):
    async def __call__(self, *args, **kwargs):
        return await self.run(*args, **kwargs)


@pytest.mark.parametrize(("decorator", "base"), [*product([lambda same: same, passing_on], [Task, AwaitsIt, RunsIt]), (running_it, Task)])
def test_its_result_reaches_the_next_link(app, queue, decorator, base):
    @app.task(name="add", base=base)
    @decorator
    async def add(a, b):
        await asyncio.sleep(0)
        return a + b

    result = chain(add.s(1, 2), add.s(4)).delay()
    work_off_in_threads(queue)
    assert (result.get(timeout=1), queue.failed.count()) == (7, 0)


def test_overlapping_tasks_and_their_asyncio_tasks_each_see_their_own_request(app, queue):
    barrier = asyncio.Barrier(3)
    child = app.task(name="child", bind=True)(lambda self: self.request.parent_id)

    @app.task(name="about", bind=True)
    async def about(self):
        async def inner():
            await barrier.wait()
            return self.request.id, current_task.request.id, child.delay().id

        [found] = await asyncio.gather(inner())
        return [*found, await asyncio.to_thread(lambda: self.request.id)]

    results = [about.delay() for _ in range(3)]
    work_off_in_threads(queue)
    for result in results:
        own, current, sent, in_thread = result.get(timeout=1)
        assert {own, current, in_thread, app.AsyncResult(sent).get(timeout=1)} == {result.id}
    assert not about.request_stack.top


@pytest.mark.parametrize("is_automatic", [False, True])
def test_it_is_retried_as_the_same_job(app, queue, is_automatic):
    @app.task(name="flaky", bind=True, default_retry_delay=0, max_retries=2, autoretry_for=(KeyError,) * is_automatic)
    async def flaky(self, succeeds_at):
        await asyncio.sleep(0)
        if self.request.retries == succeeds_at:
            return "at last"
        raise KeyError if is_automatic else self.retry(exc=KeyError())

    lucky, unlucky = flaky.delay(2), flaky.delay(3)
    assert [run.id for run in queue.drain()] == [1, 2] * 3
    assert (lucky.get(timeout=1), type(unlucky.result)) == ("at last", KeyError)


@pytest.mark.parametrize("runs", ["drain", "drain_async", "worker"])
async def test_a_soft_limit_is_raised_where_it_awaits_and_ends_its_task_group(app, queue, runs):
    cancelled = []

    async def member():
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.append(True)

    @app.task(name="slow", soft_time_limit=0.05)
    async def slow(catches):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(member())
        except SoftTimeLimitExceeded:
            if not catches:
                raise
            async with asyncio.timeout(5):
                await asyncio.sleep(0.01)
            return len(cancelled), asyncio.current_task().cancelling()

    caught, uncaught = slow.delay(True), slow.delay(False)
    if runs == "drain_async":
        await queue.drain_async()
    else:
        await asyncio.to_thread(queue.drain if runs == "drain" else lambda: work_off_in_threads(queue, concurrency=1))
    assert (list(caught.result), type(uncaught.result)) == ([1, 0], SoftTimeLimitExceeded)


@pytest.mark.filterwarnings("default:Exception raised outside body")  # as an error, it would keep Celery from storing the failure
@pytest.mark.parametrize("way", ["raised", "autoretry_for", "in a thread"])
def test_a_soft_limit_does_not_fail_it_while_its_retry_is_stored(app, queue, monkeypatch, way):
    monkeypatch.setattr("sqlqueue.celery._interrupting.TIME_TO_END", 60)
    failures = []
    hooks = {"on_retry": lambda *about: time.sleep(1.2), "on_failure": lambda *about: failures.append(about)}

    @app.task(name="flaky", bind=True, soft_time_limit=1, autoretry_for=(KeyError,), **hooks)
    async def flaky(self):
        if way == "in a thread":
            await asyncio.to_thread(self.retry)
        raise self.retry() if way == "raised" else KeyError

    result = flaky.delay()
    queue.drain(limit=1)
    assert (result.state, failures, len(queue.find())) == ("RETRY", [], 1)


def test_a_soft_limit_reaches_it_when_it_goes_on_after_its_retry(app, queue):
    @app.task(name="slow", bind=True, soft_time_limit=0.3)
    async def slow(self):
        self.retry(throw=False)
        await asyncio.sleep(30)

    result = slow.delay()
    queue.drain(limit=1)
    assert isinstance(result.result, SoftTimeLimitExceeded)


@pytest.mark.parametrize("ending", ["limit", "terminate"])
def test_a_hard_limit_and_a_termination_cancel_it(app, queue, ending):
    started, ended = threading.Event(), threading.Event()

    @app.task(name="stubborn", time_limit=0.1 if ending == "limit" else None)
    async def stubborn():
        started.set()
        try:
            await asyncio.Event().wait()
        except Exception:
            return "caught"
        finally:
            await asyncio.sleep(0)
            ended.set()

    result = stubborn.delay()
    with working(queue, None):
        assert started.wait(30)
        if ending == "terminate":
            result.revoke(terminate=True)
        eventually(result.ready)
        assert ended.wait(30)
    assert result.state == "REVOKED" or type(result.result) is TimeLimitExceeded
    assert [job.reason for job in queue.failed.list()] == ["timed_out" if ending == "limit" else "cancelled"]


def test_it_shares_the_lifespan_with_native_jobs_and_waits_while_that_fails(make_app, engine, queue, observer, monkeypatch):
    monkeypatch.setattr("sqlqueue._execution.async_handlers.lifespan.SETUP_RETRY_DELAY", 0)
    loops = []

    @asynccontextmanager
    async def lifespan():
        loops.append(asyncio.get_running_loop())
        if len(loops) == 1:
            raise ConnectionError
        yield

    async def on_that_loop():
        assert asyncio.get_running_loop() is loops[-1]
        return True

    with Queue(engine, lifespan=lifespan) as own:
        attach(app := make_app(), own)
        errback = app.task(name="errback")(lambda *arguments: loops.append("errback"))
        result = app.task(name="task", autoretry_for=(Exception,))(on_that_loop).apply_async(link_error=errback.s())
        assert own.drain().counts == {"released": 1}
        assert (result.state, [row["attempts"] for row in jobs(observer, own)]) == ("PENDING", [0])
        own.job(name="native")(on_that_loop).enqueue_now()
        Clock(own).advance(60)
        own.drain().assert_all_done()
    assert (result.get(timeout=1), len(loops)) == (True, 2)


def test_it_sees_the_context_variables_of_a_plain_base_class(app, queue):
    """As Flask's recipe for Celery has it."""
    tenant = ContextVar("tenant")

    class InContext(Task):
        def __call__(self, *args, **kwargs):
            with tenant.set("ann"):
                return self.run(*args, **kwargs)

    @app.task(name="read", base=InContext)
    async def read():
        return tenant.get()

    result = read.delay()
    queue.drain().assert_all_done()
    assert result.get(timeout=1) == "ann"


def test_a_model_is_validated_and_dumped(app, queue):
    class Order(pydantic.BaseModel):
        number: int
        note: str = "none"

    @app.task(name="next", pydantic=True, pydantic_dump_kwargs={"exclude": {"note"}})
    async def following(order: Order) -> Order:
        return Order(number=order.number + 1)

    result = following.delay({"number": 1})
    queue.drain().assert_all_done()
    assert result.get(timeout=1) == {"number": 2}


async def test_a_direct_call_is_a_coroutine_and_an_eager_one_runs(app, queue):
    @app.task(name="count", bind=True)
    async def count(self, left):
        return await count(left - 1) + 1 if left else 0

    assert (count.apply((2,)).get(), await count(3), await count.run(1)) == (2, 3, 1)
    result = count.delay(4)
    await queue.drain_async()
    assert result.get(timeout=1) == 4
    app.conf.task_always_eager = True
    assert count.delay(5).get() == 5


def test_writes_that_it_leaves_open_are_rolled_back_and_fail_its_job(app, queue, database, engine):
    async_engine = create_async_engine(sa.make_url(database.url).set(drivername="sqlite+aiosqlite"))
    native = queue.job(name="native", queue="other")(lambda: None)

    @app.task(name="forgetful")
    async def forgetful():
        await native.push_async(AsyncSession(async_engine))

    forgetful.delay()
    work_off_in_threads(queue, queues="celery")
    assert ([job.error_class for job in queue.failed.list()], queue.size("other")) == (["sqlqueue.errors.NotTransactional"], 0)


@pytest.mark.filterwarnings("ignore:coroutine")
@pytest.mark.parametrize("kind", ["hidden", "generator"])
def test_a_task_whose_coroutine_nobody_can_foresee_is_not_done(app, queue, kind):
    async def generator():
        yield

    app.task(name="lazy", ignore_result=True)(generator if kind == "generator" else lambda: asyncio.sleep(0)).delay()
    queue.drain()
    [job] = queue.failed.list()
    assert "functools.wraps" in job.error_message


def test_map_and_chunks_run_it(app, queue):
    @app.task(name="double")
    async def double(number):
        return 2 * number

    mapped, chunked = double.map([1, 2]).delay(), double.chunks([(3,), (4,), (5,)], 2).delay()
    queue.drain().assert_all_done()
    assert (mapped.get(timeout=1), [part.result for part in chunked.results]) == ([2, 4], [[6, 8], [10]])


def test_errbacks_and_hooks_may_be_async_also_those_of_a_plain_task(app, queue):
    calls = []

    class Hooked(Task):
        async def before_start(self, *arguments):
            calls.append(self.request.id)

        async def on_failure(self, error, *arguments):
            calls.append(type(error))

    @app.task(name="errback")
    async def errback(request, error, traceback):
        calls.append(request.id)

    result = app.task(name="fails", base=Hooked)(lambda: 1 / 0).apply_async(link_error=errback.s())
    queue.drain()
    assert calls == [result.id, result.id, ZeroDivisionError]
