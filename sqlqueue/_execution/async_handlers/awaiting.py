"""
Awaits a coroutine that a plain call has returned, on the event loop of async handlers. The run's thread waits for it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from contextvars import Context, copy_context
from functools import partial
from typing import Any

from sqlqueue._database.patches.session_scopes import separate_scopes
from sqlqueue._execution.time_limits.timeouts import awaiting_leases
from sqlqueue._model.deliveries.outcomes import Release
from sqlqueue._model.retry_or_fail import SETUP_RETRY_DELAY
from sqlqueue._model.runs.collaborators import BlockingCaller
from sqlqueue._model.runs.halting import halt
from sqlqueue._model.runs.handler_run import HandlerRun

from .blocking_calls import BlockingCalls
from .event_loop import HandlerLoop
from .greenlets import GREENLET_CALLS, await_, can_await
from .lifespan import Lifespan

__all__ = ["LoopCall", "in_task"]


class LoopCall[T]:
    """
    One such wait, inside the queue's lifespan.

    What would interrupt the thread cancels the asyncio task instead, with that error as the cancellation's message. The
    thread raises it once the task has ended, so the coroutine never outlives its run.
    """

    def __init__(self, run: HandlerRun, work: Callable[[], Awaitable[T]]) -> None:
        self._run = run
        self._work = work
        self._result: Future[T] = Future()
        self._task: asyncio.Task[Any] | None = None
        self._interruptions: list[BaseException] = []

    def wait(self, loop: HandlerLoop) -> T:
        """
        Raises:
            Halted: the lifespan cannot be opened, so the job is released.
        """
        run = self._run
        try:
            awaiting_leases[run.held.lease] = self._interrupt
            if run.host.lifespan is not None and can_await():
                await_(in_task(self._await(run.host.lifespan, GREENLET_CALLS), copy_context()))
            else:
                self._serve(loop)
        except BaseException as error:
            self._interrupt(error)
            raise
        finally:
            awaiting_leases.pop(run.held.lease, None)
            run.blocking_calls = None
        raised = self._result.exception()
        for interruption in reversed(self._interruptions):
            # A coroutine may handle an ordinary exception, as a function can.
            if isinstance(raised, asyncio.CancelledError) or not isinstance(interruption, Exception):
                raise interruption from raised
        return self._result.result()

    def _serve(self, loop: HandlerLoop) -> None:
        calls = BlockingCalls(max_threads=0)  # they are made in this thread, as the connection may be a test's

        def end(task: object) -> None:
            if not self._result.done():  # it was cancelled before it started
                self._result.set_exception(asyncio.CancelledError())
            calls.close()

        loop.start(partial(self._await, loop.lifespan, calls), end)
        while not self._result.done():
            try:
                calls.serve()
            except BaseException as error:  # from a signal handler, or from gevent
                self._interrupt(error)

    def _interrupt(self, error: BaseException) -> None:
        self._interruptions.append(error)
        if (task := self._task) is not None:
            with suppress(RuntimeError):  # the loop is closed
                task.get_loop().call_soon_threadsafe(task.cancel, error)

    async def _await(self, lifespan: Lifespan, calls: BlockingCaller) -> None:
        run = self._run
        self._task = asyncio.current_task()
        try:
            if self._interruptions:
                raise asyncio.CancelledError
            try:
                await lifespan.open()
            except Exception:  # logged there
                halt(run, Release(SETUP_RETRY_DELAY))
            run.blocking_calls = calls
            if not run.host.serves_caller:
                separate_scopes()
            self._result.set_result(await self._work())
        except BaseException as error:  # a SystemExit would end the loop
            self._result.set_exception(error)
        finally:
            self._task = None


async def in_task(work: Coroutine[Any, Any, None], variables: Context | None = None) -> None:
    """
    Run a job in its own asyncio task, so that its context variables and cancellations do not reach the caller.
    """
    async with asyncio.TaskGroup() as group:
        group.create_task(work, context=variables)
