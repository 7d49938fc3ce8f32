"""
Puts our worker into Dramatiq's `Worker`, which still calls the hooks for its boot and shutdown.
"""

from contextlib import ExitStack
from queue import Empty
from typing import Any, NoReturn, cast

import dramatiq
from sqlqueue._model.telemetry.tracing import flush_before_exit
from sqlqueue._queue import Queue
from sqlqueue._tasks.versions import warn_if_untested

from ._command import find_command
from ._library import DramatiqLibrary
from ._orphans import end_with_main_process
from ._runner import Runner

__all__ = ["Takeover"]


class Takeover:
    """
    Puts our worker into a Dramatiq `Worker`. Our broker calls these methods in order, from the boot and shutdown hooks.
    """

    def __init__(self, worker: dramatiq.Worker, queue: Queue, library: DramatiqLibrary) -> None:
        warn_if_untested("Dramatiq", dramatiq.__version__)
        self._worker = worker
        self._library = library
        self._command = find_command(worker)
        self._runner = Runner(worker, queue, self._command)
        self._threads = worker.worker_threads
        self._stack = ExitStack()
        worker.worker_threads = 0  # they would only idle, but call the hooks for threads

    def replace_threads(self) -> None:
        worker = self._worker
        worker.worker_threads = self._threads
        worker.workers.append(cast(Any, self._runner))
        worker.work_queue = cast(Any, _WorkQueue(self._runner))

    def start(self) -> None:
        self._stack.enter_context(self._library.hosted())
        if self._command is not None:
            self._command.wrap_signal_handlers()
            end_with_main_process(self._runner.abort, ends_forks=self._command.is_first_process)
        self._runner.start()

    def stop_claiming(self) -> None:
        self._runner.stop()

    def close(self) -> None:
        self._stack.close()
        if self._command is not None:
            flush_before_exit()  # multiprocessing may run no exit handlers
            if self._runner.exit_code:
                raise SystemExit(self._runner.exit_code)


class _WorkQueue:
    """
    An empty stand-in for the queue that Dramatiq's `Worker.join` waits on. No `PriorityQueue`: gevent replaces that.
    """

    unfinished_tasks = 0

    def __init__(self, runner: Runner) -> None:
        self._runner = runner

    def qsize(self) -> int:
        return 0

    def get_nowait(self) -> NoReturn:
        raise Empty

    def join(self) -> None:
        self._runner.wait_until_idle()
