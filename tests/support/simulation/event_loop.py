"""
Async handlers in virtual time. Each run has an event loop of its own, in a simulated thread.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Callable
from copy import copy
from functools import partial
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest
from sqlalchemy.ext.asyncio import AsyncSession

from tests.support.internals import RETURNED, AsyncJobs, BlockingCalls, HandlerRun, Outcome, QueueSessions
from tests.support.simulation.scheduler import Scheduler, Thread

CLOSING_TURNS = 1000


def simulate_async_jobs(patch: pytest.MonkeyPatch, scheduler: Scheduler) -> None:
    def run_and_wait(jobs: AsyncJobs, run: HandlerRun) -> Outcome:
        loop = VirtualLoop(scheduler)
        jobs = copy(jobs)
        jobs._run_delivery = partial(jobs._run_delivery, blocking_calls=loop.blocking_calls)
        outcomes: list[Outcome] = []
        task = loop.create_task(jobs._run(run, outcomes))
        loop.start()
        scheduler.wait(task.done)
        return outcomes[0] if outcomes else RETURNED

    patch.setattr(AsyncJobs, "run_and_wait", run_and_wait)
    patch.setattr(QueueSessions, "new_async_session", _session_on_sync_driver)


async def _session_on_sync_driver(sessions: QueueSessions, kind: type[AsyncSession]) -> AsyncSession:
    """An async driver would answer in real time."""
    return kind(sync_session_class=lambda **options: sessions.new_session())


class _NumberedTask(asyncio.Task):
    """A TaskGroup cancels its tasks in the order of a set, which must not depend on their addresses."""

    def __init__(self, loop: VirtualLoop, coroutine: Any, **options: Any) -> None:
        self._number = next(loop.task_numbers)
        super().__init__(coroutine, loop=loop, **options)
        loop.tasks.add(self)
        self.add_done_callback(loop.tasks.discard)

    def __hash__(self) -> int:
        return self._number


class VirtualLoop(asyncio.BaseEventLoop):
    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__()
        self.task_numbers = count()
        self.tasks: set[asyncio.Task[Any]] = set()
        self.blocking_calls = BlockingCalls(max_threads=0)
        self.blocking_calls._calls = SimpleNamespace(put=self._call_in_thread)
        self._scheduler = scheduler
        self._slot = scheduler.current
        self._selector = SimpleNamespace(select=self._wait)
        self._unstarted_calls: deque[Callable[[], None]] = deque()
        self._skipped = 0.0
        self.set_task_factory(_NumberedTask)

    def start(self) -> None:
        self._spawn("loop", self._serve)
        self._scheduler.after_closing.append(self._unwind)

    def time(self) -> float:
        return self._scheduler.now + self._skipped

    def _spawn(self, name: str, function: Callable[[], None]) -> Thread:
        return self._scheduler.spawn(self._slot.process, f"{self._slot.name} {name}", function)

    def _call_in_thread(self, call: Callable[[], None]) -> None:
        self._unstarted_calls.append(call)
        if not self._scheduler.is_closed:
            self._spawn("call", self._make_call)

    def _make_call(self) -> None:
        self._unstarted_calls.popleft()()

    def _serve(self) -> None:
        while self.tasks and not self._scheduler.is_closed:
            self._turn()

    def _turn(self) -> None:
        asyncio._set_running_loop(self)
        try:
            self._run_once()
        finally:
            asyncio._set_running_loop(None)

    def _wait(self, seconds: float | None) -> None:
        if self._scheduler.is_closed:
            self._skipped += seconds or 0
        elif seconds != 0:
            until = math.inf if seconds is None else self.time() + seconds
            self._scheduler.wait(lambda: self._ready, until)

    def _unwind(self) -> None:
        """End the tasks of a dead worker, so that they give their connections back."""
        self.set_exception_handler(lambda loop, context: None)
        for task in self.tasks:
            task.cancel()
        for _ in range(CLOSING_TURNS if self.tasks else 0):
            while self._unstarted_calls:
                self._make_call()
            self._turn()
        self.close()

    def _process_events(self, events: object) -> None:
        """There are no sockets."""

    def _write_to_self(self) -> None:
        """The scheduler sees new callbacks by itself."""
