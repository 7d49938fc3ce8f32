"""
Limits an async handler's steps to one database connection.
"""

import asyncio
from collections.abc import Callable

from sqlqueue._model.runs.handler_run import HandlerRun

__all__ = ["ConnectionLock"]


class ConnectionLock:
    """
    Lets the steps of a run use the database one at a time, so they hold one connection and cannot deadlock each other.
    """

    def __init__(self, run: HandlerRun) -> None:
        self.lock = asyncio.Lock()
        self._run = run

    async def in_thread[T](self, call: Callable[[], T]) -> T:
        async with self.lock:
            return await self._run.in_thread(call)

    async def record[T](self, call: Callable[[], T]) -> T:
        """
        Store how a step has ended, in a thread and under the lock. A cancellation is raised only afterwards.
        """
        cancellation = None
        while True:
            try:
                await self.lock.acquire()
                break
            except asyncio.CancelledError as error:
                cancellation = error
        try:
            result = await self._run.in_thread(call)
        finally:
            self.lock.release()
        if cancellation is not None:
            raise cancellation
        return result
