"""
Event loops in threads, and blocking calls beside them.
"""

from __future__ import annotations

import asyncio
import threading

import anyio
import pytest

from tests.support.internals import BlockingCalls, HandlerLoop
from tests.support.workers import PATIENCE, Gate, eventually


def threads_named(name: str) -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if thread.name == name]


async def test_blocking_calls_are_made_in_a_few_threads_that_start_when_they_are_needed() -> None:
    calls, gate = BlockingCalls(3), Gate()
    assert await calls.run(lambda: 1) == 1
    assert await calls.run(lambda: 2) == 2
    assert len(threads_named("sqlqueue-blocking-calls")) == 1
    many = [asyncio.create_task(calls.run(gate.pass_through)) for _ in range(10)]
    await asyncio.to_thread(gate.await_arrivals, 3)
    assert len(threads_named("sqlqueue-blocking-calls")) == 3
    gate.open()
    await asyncio.gather(*many)
    with pytest.raises(ZeroDivisionError):
        await calls.run(lambda: 1 / 0)
    calls.close()
    eventually(lambda: not threads_named("sqlqueue-blocking-calls"))


async def test_who_is_cancelled_during_a_blocking_call_is_so_when_it_has_ended() -> None:
    calls, gate, ended = BlockingCalls(), Gate(), threading.Event()

    def call() -> None:
        gate.pass_through()
        ended.set()

    task = asyncio.create_task(calls.run(call))
    await asyncio.to_thread(gate.await_arrivals)
    for _ in range(3):
        task.cancel()
        await asyncio.sleep(0.01)
        assert not task.done()
    gate.open()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert ended.is_set()
    calls.close()


async def test_a_blocking_call_that_anyio_has_cancelled_leaves_the_loop_idle():
    calls, gate, scope = BlockingCalls(), Gate(), anyio.CancelScope()
    cancellations = []

    async def call():
        with scope:
            await calls.run(gate.pass_through, on_cancel=lambda: cancellations.append("cancelled"))

    task = asyncio.create_task(call())
    await asyncio.to_thread(gate.await_arrivals)
    scope.cancel()
    for _ in range(100):
        await asyncio.sleep(0)
    assert not task.done()
    gate.open()
    await task
    calls.close()
    assert scope.cancelled_caught
    assert len(cancellations) == 1  # anyio cancels in each turn of the loop, which would spin


def test_a_loop_that_nobody_needs_has_no_thread() -> None:
    loop = HandlerLoop()
    before = threads_named("sqlqueue-loop")
    loop.close()
    assert threads_named("sqlqueue-loop") == before


def test_closing_a_loop_cancels_its_tasks_and_then_those_that_they_have_left() -> None:
    loop, gate = HandlerLoop(), threading.Event()
    log: list[str] = []

    async def left() -> None:
        try:
            await asyncio.sleep(3600)
        finally:
            log.append("left")

    async def work() -> None:
        work.task = asyncio.create_task(left())  # type: ignore[attr-defined]
        gate.set()
        try:
            await asyncio.sleep(3600)
        finally:
            log.append("work")

    loop.start(work, lambda task: log.append("ended"))
    assert gate.wait(PATIENCE)
    loop.close(PATIENCE)
    assert log == ["work", "ended", "left"]
