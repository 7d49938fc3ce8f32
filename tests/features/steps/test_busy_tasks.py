"""
A job is suspended only when no task of its handler can reach another step, however that task is written.
"""

from __future__ import annotations

import asyncio
import contextvars
import time

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

from sqlqueue import JobContext
from tests.support.steps import each_way, failing, in_anyio_group, in_group, start_async, statuses
from tests.support.workers import work_off_in_threads

pytestmark = pytest.mark.any_database

MOMENT = 0.15
BUSY_LIMIT = "sqlqueue._execution.steps.branches.BUSY_LIMIT"


def soon(call, *arguments):
    asyncio.get_running_loop().call_later(MOMENT, call, *arguments)


def task_of_another_job(work):
    return asyncio.create_task(work, context=contextvars.Context())


async def for_a_queue():
    items = asyncio.Queue()
    soon(items.put_nowait, 1)
    await items.get()


async def for_a_lock(lock):
    await lock.acquire()
    soon(lock.release)
    await lock.acquire()


async def for_a_pool():
    engine = create_async_engine("sqlite+aiosqlite://", poolclass=sa.AsyncAdaptedQueuePool, pool_size=1, max_overflow=0)
    taken = await engine.connect()
    soon(task_of_another_job, taken.close())
    async with engine.connect():
        pass
    await engine.dispose()


def in_executor():
    return asyncio.get_running_loop().run_in_executor(None, time.sleep, MOMENT)


async def for_many_short_groups():
    """A group wakes its parent one turn of the loop after its last task has ended."""
    until = time.monotonic() + 0.6
    while time.monotonic() < until:
        await in_group(asyncio.sleep(0))


DELAYS = {
    "time": lambda: asyncio.sleep(MOMENT),
    "a queue": for_a_queue,
    "a lock": lambda: for_a_lock(asyncio.Lock()),
    "a semaphore": lambda: for_a_lock(asyncio.Semaphore()),
    "a pool": for_a_pool,
    "a shared task": lambda: task_of_another_job(asyncio.sleep(MOMENT)),
    "gathered threads": lambda: asyncio.gather(in_executor()),
    "asyncio.wait": lambda: asyncio.wait([in_executor()]),
    "a group": lambda: in_anyio_group(asyncio.sleep(MOMENT)),
    "many short groups": for_many_short_groups,
}


@pytest.fixture
def sent():
    return []


@pytest.fixture
def ask(sent):
    """Calls its step through a helper, after a delay."""

    async def helper(context):
        await context.step_async("ask", sent.append, "question")

    async def ask(context, delay="time"):
        await DELAYS[delay]()
        await helper(context)

    return ask


@pytest.mark.parametrize("delay", DELAYS)
def test_a_suspension_waits_for_a_task_on_its_way_to_a_step(shop, ask, sent, caplog, delay):
    start_async(shop, lambda context: asyncio.gather(ask(context, delay), context.wait_for_async("answer")))
    assert (statuses(shop.drain()), sent, caplog.text) == (["released"], ["question"], "")


@each_way
def test_tasks_that_only_await_waits_do_not_delay_it(shop, ask, sent, caplog, together):
    async def nested(context):
        await context.step_async("first", str)
        await asyncio.ensure_future(together(context.wait_for_async("answer"), context.sleep_async("nap", 60)))

    start_async(shop, lambda context: together(nested(context), ask(context, "a pool")))
    assert (statuses(shop.drain()), sent, caplog.text) == (["released"], ["question"], "")


@pytest.mark.parametrize("together", [asyncio.gather, in_group, in_anyio_group])
@pytest.mark.integration
def test_the_error_of_a_task_is_not_missed_in_any_turn_of_the_loop(shop, monkeypatch, together):
    monkeypatch.setattr("sqlqueue._execution.steps.branches.PAUSE", 0.01)

    async def fail(turns):
        await asyncio.sleep(0.03)
        time.sleep(0.02)  # makes the next check for busy tasks due
        for _ in range(turns):
            await asyncio.sleep(0)
        raise ConnectionError

    @shop.job(name="ask", max_attempts=1)
    async def ask(context: JobContext, turns: int) -> None:
        await together(fail(turns), context.sleep_async("nap", 60))

    for turns in range(20):
        ask.enqueue_now(turns)
    assert statuses(shop.drain()) == ["failed"] * 20


def test_a_task_counts_before_the_handler_awaits_it(shop, ask, sent):
    async def flow(context):
        asking = asyncio.create_task(ask(context))
        await context.wait_for_async("answer")
        await asking

    start_async(shop, flow)
    assert (statuses(shop.drain()), sent) == (["released"], ["question"])


@each_way
@pytest.mark.integration
def test_jobs_that_compete_for_a_pool_all_send_before_they_wait(shop, sent, together):
    engine = create_async_engine("sqlite+aiosqlite://", poolclass=sa.AsyncAdaptedQueuePool, pool_size=1, max_overflow=0)

    async def send(context, number):
        async with engine.connect() as connection:
            await asyncio.sleep(0.1)
            await connection.invalidate()  # so that none outlives the worker's loop
        await context.step_async("send", sent.append, number)

    @shop.job(name="ask")
    async def ask(context: JobContext, number: int) -> None:
        await together(send(context, number), context.wait_for_async(f"reply:{number}"))

    for number in range(8):
        ask.enqueue_now(number)
    worker = work_off_in_threads(shop, concurrency=8)
    assert (sorted(sent), worker.counts["released"]) == ([*range(8)], 8)


async def with_heartbeat(context):
    heartbeat = asyncio.create_task(asyncio.sleep(600))
    try:
        await context.sleep_async("nap", 3600)
        await context.sleep_async("second nap", 3600)
    finally:
        heartbeat.cancel()


@pytest.mark.slow
def test_a_heartbeat_delays_a_suspension_by_ten_seconds(shop, caplog):
    start_async(shop, with_heartbeat)
    began = time.monotonic()
    assert statuses(shop.drain()) == ["released"]
    assert time.monotonic() - began >= 10
    assert "still busy outside of a step" in caplog.text


def test_a_busy_task_costs_one_warning_for_each_job_name_and_no_run(shop, clock, caplog, monkeypatch):
    monkeypatch.setattr(BUSY_LIMIT, 0)
    start_async(shop, with_heartbeat, name="one")
    start_async(shop, with_heartbeat, name="other")
    for status in ("released", "released", "done"):
        assert statuses(shop.drain()) == [status] * 2
        clock.advance(3601)
    assert [record.job_name for record in caplog.records if "still busy" in record.message] == ["one", "other"]


@pytest.mark.integration
def test_a_busy_task_does_not_make_a_job_time_out(shop):
    start_async(shop, with_heartbeat, timeout=2)
    assert statuses(shop.drain()) == ["released"]


def test_the_tasks_of_middleware_and_of_steps_do_not_count(shop, caplog):
    tasks = []

    def connect() -> None:
        tasks.append(asyncio.create_task(asyncio.sleep(600)))

    async def beating(context, call_next):
        connect()
        return await asyncio.wait_for(asyncio.create_task(call_next()), 60)

    async def flow(context):
        await context.step_async("connect", connect)
        await context.sleep_async("nap", 60)

    start_async(shop, flow, middleware=[beating])
    assert (statuses(shop.drain()), caplog.text) == (["released"], "")


def test_a_handler_that_has_returned_waits_only_for_busy_tasks_that_have_called_a_step(shop, ask, sent, caplog):
    tasks = []

    async def after_a_step(context, name, then):
        await context.step_async(name, str)
        await then

    async def flow(context):
        idle = after_a_step(context, "idle", asyncio.Queue().get())
        busy = after_a_step(context, "busy", ask(context))
        tasks.extend(map(asyncio.create_task, (idle, busy, asyncio.sleep(600))))
        await asyncio.sleep(0)

    start_async(shop, flow)
    assert (statuses(shop.drain()), sent, caplog.text) == (["done"], ["question"], "")


def test_an_error_ends_the_gathered_tasks_but_not_that_of_a_library(shop, ask, sent):
    tasks = {}
    running = []

    async def lingering(context, call_next):
        try:
            await call_next()
        finally:
            go.set()
            await asyncio.wait([tasks["late"]])
            running.extend(name for name, task in tasks.items() if not task.done())

    async def late(context):
        await go.wait()
        await ask(context)

    async def flow(context):
        tasks["library"] = asyncio.create_task(asyncio.sleep(600))
        tasks["gathered"] = asyncio.create_task(asyncio.sleep(600))
        tasks["late"] = asyncio.create_task(late(context))
        await asyncio.gather(tasks["gathered"], context.step_async("fail", failing(1)))

    go = asyncio.Event()
    start_async(shop, flow, middleware=[lingering])
    assert (statuses(shop.drain(limit=1)), running, sent) == (["retrying"], ["library"], [])
