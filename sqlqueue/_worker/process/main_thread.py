"""
The thread that supervises a worker, its shards or a group of processes: how it sleeps, and what a signal does.
"""

import contextlib
import faulthandler
import math
import queue as stdlib_queue  # gevent replaces its classes, maybe after this import
import signal
import threading
import time
from collections.abc import Callable, Iterator

from sqlqueue._model.health_thresholds import UNHEALTHY_AFTER

from .output import outlive_readers
from .signals import SHOW_STACKS, in_main_thread, tuned_interpreter

__all__ = ["MainThread"]

STDERR = 2  # sys.stderr may have been replaced by something without a file descriptor


class MainThread:
    """
    The supervising thread's sleep, signal handling and watchdog. Inside another program it has only the sleep.

    Args:
        stop: called from `sleep` with a reason, and whether to return the running jobs instead of waiting for them.
        show_stacks: called from `sleep` when an operator wants to see where the running jobs are.
    """

    def __init__(self, stop: Callable[[str, bool], object], show_stacks: Callable[[], object]) -> None:
        self._stop = stop
        self._show_stacks = show_stacks
        self._signals: stdlib_queue.SimpleQueue[int | None] = stdlib_queue.SimpleQueue()
        self._was_signalled = False
        self._watchdog: float | None = None
        self._slept_at = math.inf

    @property
    def blocked_reason(self) -> str | None:
        """
        The reason to fail a liveness probe if the supervising thread has not called `sleep` for long.
        """
        return "the supervising thread is held up" if time.monotonic() - self._slept_at > UNHEALTHY_AFTER else None

    @contextlib.contextmanager
    def owning_process(self, watchdog: float | None = None, *, is_hosted: bool = False) -> Iterator[None]:
        """
        Handle the process's signals inside this block.

        Args:
            watchdog: print all stacks and exit 1 if `sleep` is not called for this many seconds, because a handler
                holds the GIL.
            is_hosted: a library's command keeps the main thread and the signals, and leaves the rest to this thread.
        """
        is_owner = is_hosted or threading.current_thread() is threading.main_thread()
        self._watchdog = watchdog if is_owner else None
        if is_owner:
            outlive_readers()
        with tuned_interpreter() if is_hosted else in_main_thread(self._signals):
            self._reset_watchdog()  # before the first job can start
            try:
                yield
            finally:
                self.cancel_watchdog()

    def sleep(self, seconds: float) -> None:
        """
        Sleep until the time is over, a signal arrives or `wake` is called.
        """
        self._reset_watchdog()
        self._slept_at = time.monotonic()
        try:
            number = self._signals.get(timeout=seconds)
        except stdlib_queue.Empty:
            return
        if number is None:
            return
        if number == SHOW_STACKS:
            self._show_stacks()
        else:
            self._stop("second signal" if self._was_signalled else signal.Signals(number).name, self._was_signalled)
            self._was_signalled = True

    def wake(self) -> None:
        self._signals.put(None)

    def cancel_watchdog(self) -> None:
        if self._watchdog is not None:
            faulthandler.cancel_dump_traceback_later()

    def _reset_watchdog(self) -> None:
        if self._watchdog is not None:
            faulthandler.dump_traceback_later(self._watchdog, exit=True, file=STDERR)  # a C thread, which needs no GIL
