"""
Blocking calls for coroutines, outside of their event loop.
"""

import asyncio
import contextlib
import contextvars
import queue as stdlib_queue
from collections.abc import Callable

from sqlqueue._model.threads import start_thread

from .cancellation import anyio_shield

__all__ = ["BlockingCalls"]


MAX_THREADS = 4


class BlockingCalls:
    """
    Makes blocking calls for coroutines, in a few threads that start on demand, or in the thread that calls `serve`.

    The threads are daemons, as a database that does not answer must not keep the process from ending. They are few, as
    each may hold a connection.
    """

    def __init__(self, max_threads: int = MAX_THREADS) -> None:
        self._max_threads = max_threads
        self._threads = 0
        self._under_way = 0
        self._is_closed = False
        self._calls: stdlib_queue.SimpleQueue[Callable[[], None] | None] = stdlib_queue.SimpleQueue()

    async def run[T](self, call: Callable[[], T], *, on_cancel: Callable[[], object] = lambda: None) -> T:
        """
        Await a blocking call in another thread, with a copy of the context variables.

        A task that is cancelled meanwhile still waits for the end of the call, which is never left half done.
        `on_cancel` can hurry it.
        """
        if self._is_closed:  # no thread would answer, and the task could not be cancelled
            raise RuntimeError("the worker has stopped")
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[None] = loop.create_future()
        context = contextvars.copy_context()
        results: list[T] = []
        errors: list[BaseException] = []

        def work() -> None:
            try:
                results.append(context.run(call))
            except BaseException as error:
                errors.append(error)
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(ended.set_result, None)

        self._under_way += 1
        try:
            if self._threads < min(self._under_way, self._max_threads):
                self._threads += 1
                start_thread("sqlqueue-blocking-calls", self.serve)
            self._calls.put(work)
            is_cancelled = False
            while not ended.done():
                try:
                    with anyio_shield() if is_cancelled else contextlib.nullcontext():
                        await asyncio.wait((ended,))
                except asyncio.CancelledError as error:
                    is_cancelled = True
                    errors.insert(0, error)
                    on_cancel()
            if errors:
                raise errors[0]
            return results[0]
        finally:
            self._under_way -= 1
            errors.clear()  # they hold on to this frame

    def serve(self) -> None:
        """
        Make the calls that coroutines pass to `run`, in this thread, until `close`.
        """
        while (call := self._calls.get()) is not None:
            call()
            del call  # or this idle thread would keep the job's data alive

    def close(self) -> None:
        self._is_closed = True
        for _ in range(max(self._threads, 1)):
            self._calls.put(None)
