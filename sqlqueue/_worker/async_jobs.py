"""
Hands async jobs from the slots to the event loop.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue

from .._execution.event_loop import HandlerLoop, current_task_canceller
from .._execution.runner import Application, run_delivery_async
from .._execution.timeouts import Timeouts
from .._jobs.context import RunningJob
from .._jobs.outcomes import RETURNED, Outcome
from .settings import Settings

__all__ = ["AsyncJobs"]


class AsyncJobs:
    """
    Runs at most `async_concurrency` jobs on the loop.

    Args:
        max_wait: seconds for which a claimed job may wait for its start.
        end: called on the loop with a job, its outcome, and the part of a slot that it has needed.
        fail: called with an error of the worker's own.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        app: Application,
        timeouts: Timeouts,
        loop: HandlerLoop,
        max_wait: float,
        end: Callable[[RunningJob, Outcome, float], None],
        fail: Callable[[BaseException], None],
    ) -> None:
        self._app = app
        self._timeouts = timeouts
        self._loop = loop
        self._in_thread = loop.blocking_calls.run
        self._max_wait = max_wait
        self._end = end
        self._fail = fail
        self._share = settings.concurrency / settings.async_concurrency
        self._last_start = 0.0
        self._places: SimpleQueue[None] = SimpleQueue()
        """A semaphore for jobs that run without a slot. threading.Semaphore is written in Python, and is slow for every job."""
        for _ in range(settings.async_concurrency - settings.concurrency):
            self._places.put(None)

    def start(self, held: RunningJob, start_by: float) -> None:
        """
        Start a job. Returns when the calling slot is free again: at once while there is room on the loop, otherwise when some async job
        has ended.

        A transactional job keeps its slot until it has a connection. Otherwise the worker would hoard jobs that only wait for the pool,
        and the application's requests would wait behind them.
        """
        outcomes: list[Outcome] = []
        held.is_async = True
        connected = None
        if self._app.registry.find(held.delivery.name).signature.session_type is not None:
            connected = threading.Event()
            held.on_connected = connected.set
        self._loop.start(partial(self._run, held, outcomes, start_by), partial(self._finish, held, outcomes))
        if connected is not None:
            connected.wait()
        self._places.get()

    def run_and_wait(self, held: RunningJob) -> Outcome:
        """
        Run a job that keeps the calling slot until it has ended.
        """
        outcomes, ended = list[Outcome](), threading.Event()
        self._loop.start(partial(self._run, held, outcomes), lambda task: ended.set())
        ended.wait()
        return outcomes[0] if outcomes else RETURNED

    async def _run(self, held: RunningJob, outcomes: list[Outcome], start_by: float | None = None) -> None:
        if start_by is not None:
            # It may have waited for the loop, behind handlers that block it. The first in line runs, however slow the loop is.
            now = time.monotonic()
            if not held.may_start or (now > start_by and self._last_start > start_by - self._max_wait):
                return
            self._last_start = now
        held.interrupt = current_task_canceller()
        try:
            await run_delivery_async(
                self._app, held, ended=outcomes.append, timeouts=self._timeouts, lifespan=self._loop.lifespan, in_thread=self._in_thread
            )
        except GeneratorExit:  # one that reaches the task is raised again in each coroutine around the handler, after the job's outcome
            return

    def _finish(self, held: RunningJob, outcomes: list[Outcome], task: asyncio.Task[None]) -> None:
        self._places.put(None)
        held.on_connected()  # it may have ended without a connection
        if not task.cancelled() and (error := task.exception()) is not None:
            self._fail(error)
        else:  # without an outcome it has not begun: it was overdue, or another job's handler has cancelled all tasks that it found
            self._end(held, outcomes[0] if outcomes else RETURNED, self._share)
