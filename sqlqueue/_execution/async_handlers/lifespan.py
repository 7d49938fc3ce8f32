"""
The lifespan of a queue: a context manager that is open while async handlers run.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable

from sqlqueue._model.logs import log
from sqlqueue._model.retry_or_fail import SETUP_RETRY_DELAY

__all__ = ["Lifespan", "LifespanFactory"]

OPEN_TIMEOUT = 60.0

type LifespanFactory = Callable[[], contextlib.AbstractAsyncContextManager[object]]


class Lifespan:
    """
    Opens the queue's lifespan, an async context manager, for the first async job, on that job's event loop.
    """

    def __init__(self, factory: LifespanFactory | None) -> None:
        self._factory = factory
        self._reopen_at = 0.0
        self._holder: asyncio.Task[None] | None = None
        self._opened: asyncio.Future[None]

    @property
    def is_open(self) -> bool:
        """
        Whether a job can start without awaiting `open`.
        """
        if self._holder is None:
            return self._factory is None
        return self._opened.done() and self._opened.exception() is None and not self._holder.done()

    async def open(self) -> None:
        """
        Wait until the lifespan is open. If it raises, so does this, and a later call opens it again.
        """
        if self._factory is None:
            return
        if self._holder is None or (self._holder.done() and time.monotonic() >= self._reopen_at):
            self._reopen_at = time.monotonic() + SETUP_RETRY_DELAY
            self._opened = asyncio.get_running_loop().create_future()
            self._holder = asyncio.create_task(_hold(self._factory, self._opened))
        await asyncio.wait_for(asyncio.shield(self._opened), OPEN_TIMEOUT)

    async def close(self) -> None:
        if self._holder is not None:
            self._holder.cancel()
            await asyncio.wait([self._holder])


async def _hold(factory: LifespanFactory, opened: asyncio.Future[None]) -> None:
    """
    Keep the queue's lifespan open until this asyncio task is cancelled.

    It is opened and closed in the same task, as some libraries need that.
    """
    try:
        async with factory():
            opened.set_result(None)
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
    except BaseException as error:
        if opened.done():
            log.error("the lifespan of the queue raised %s when it was closed", type(error).__name__)
        else:
            text = "async jobs are waiting, because the lifespan of the queue cannot be opened: %s: %s"
            log.error(text, type(error).__name__, error)
            opened.set_exception(error if isinstance(error, Exception) else RuntimeError(type(error).__name__))
            opened.exception()  # mark it as retrieved: nobody may be waiting any more
