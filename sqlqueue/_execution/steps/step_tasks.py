"""
Runs each concurrent step in its own asyncio task, so that cancelling its caller does not cut it off.
"""

import asyncio
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any

from sqlqueue._execution.async_handlers.cancellation import anyio_shield
from sqlqueue._model.runs.handler_run import HandlerRun

__all__ = ["StepTasks"]


CHECK_INTERVAL = 0.25
"""Seconds between the checks whether a run has timed out or lost its job, while a cancelled step may finish."""


class StepTasks:
    """
    The asyncio tasks that execute the steps of one run.
    """

    def __init__(self, run: HandlerRun) -> None:
        self._run = run
        self._tasks: set[asyncio.Task[Any]] = set()

    def start[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        flight = asyncio.create_task(work)
        self._tasks.add(flight)
        flight.add_done_callback(self._ended)
        return flight

    async def let_finish(self, flight: asyncio.Task[Any]) -> None:
        """
        Hold up a cancelled caller until its step has ended, because the step may use what the caller would close.

        The step is cancelled after a lease. A TaskGroup's cancellation looks just like the timeout of a hung call.
        """
        loop = asyncio.get_running_loop()
        give_up_at = loop.time() + self._run.delivery.lease_seconds
        while not (flight.done() or self._run.must_end) and loop.time() < give_up_at:
            await _wait_in_spite_of_cancellation(flight)
        flight.cancel()
        while not flight.done():
            await _wait_in_spite_of_cancellation(flight)

    def cancel(self) -> None:
        for flight in self._tasks:
            flight.cancel()

    async def wait(self) -> None:
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _ended(self, flight: asyncio.Task[Any]) -> None:
        self._tasks.discard(flight)
        if not flight.cancelled():
            flight.exception()  # its caller raises it, unless that was cancelled


async def _wait_in_spite_of_cancellation(flight: asyncio.Task[Any]) -> None:
    with suppress(asyncio.CancelledError), anyio_shield():
        await asyncio.wait([flight], timeout=CHECK_INTERVAL)
