"""
Adapts plain middleware to async handlers, and async middleware to plain ones. Each adapter costs a thread switch.
"""

import asyncio
from collections.abc import Awaitable
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from typing import Any

from sqlqueue._model.runs.context import CallNext, JobContext, Layer
from sqlqueue._model.runs.middleware import call_layer, call_layer_async, is_async_layer

from .blocking_calls import BlockingCalls
from .event_loop import HandlerLoop

__all__ = ["adapted", "await_on"]


def adapted(layer: Layer, *, is_async: bool, loop: HandlerLoop | None) -> Layer:
    """
    Return the middleware as async for an async handler, and as plain for a plain one.

    Args:
        loop: where async middleware of plain handlers runs. Without it, on a loop that lasts for one job.
    """
    if is_async_layer(layer) in (None, is_async):
        return layer
    return partial(_in_thread, layer) if is_async else partial(_on_loop, loop, layer)


async def _in_thread(layer: Layer, context: JobContext, call_next: CallNext) -> Any:
    loop = asyncio.get_running_loop()
    tasks: list[asyncio.Task[None]] = []
    is_cancelled = False

    def start(result: Future[Any]) -> None:
        task = asyncio.create_task(_resolve(result, call_next))
        tasks.append(task)
        task.add_done_callback(lambda task: _cancel_unresolved(result))
        if is_cancelled:
            task.cancel()

    def call_on_loop() -> Any:
        result: Future[Any] = Future()
        loop.call_soon_threadsafe(start, result)
        return result.result()

    def cancel() -> None:
        nonlocal is_cancelled
        is_cancelled = True
        for task in tasks:
            task.cancel()

    # A thread of its own: it is blocked for as long as the handler runs.
    with closing(BlockingCalls(1)) as calls:
        return await calls.run(partial(call_layer, layer, context, call_on_loop), on_cancel=cancel)


def _on_loop(loop: HandlerLoop | None, layer: Layer, context: JobContext, call_next: CallNext) -> Any:
    calls = BlockingCalls(max_threads=0)  # the handler stays in this thread
    return await_on(loop, call_layer_async(layer, context, partial(calls.run, call_next)), calls)


def await_on(loop: HandlerLoop | None, work: Awaitable[Any], calls: BlockingCalls | None = None) -> Any:
    """
    Await something on an event loop in another thread, and make its blocking `calls` in this one meanwhile.
    """
    if loop is None:
        with closing(HandlerLoop()) as own:
            return await_on(own, work, calls)
    served = calls or BlockingCalls(max_threads=0)
    result: Future[Any] = Future()
    loop.start(partial(_resolve, result, lambda: work), lambda task: served.close())
    served.serve()
    _cancel_unresolved(result)
    return result.result()


async def _resolve(result: Future[Any], call: CallNext) -> None:
    try:
        result.set_result(await call())
    except BaseException as error:  # a SystemExit would end the loop
        result.set_exception(error)


def _cancel_unresolved(result: Future[Any]) -> None:
    """
    Set CancelledError on the future of an asyncio task that was cancelled before it started.
    """
    if not result.done():
        result.set_exception(asyncio.CancelledError())
