"""
Soft time limits, and the termination of a task that runs in a thread. Hard limits are the job's timeout.
"""

from __future__ import annotations

import math
import signal
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

from celery.exceptions import SoftTimeLimitExceeded

from .._execution.gevent_timeouts import GreenletWatch, threads_are_greenlets
from .._execution.timeouts import BUSY_PAUSE, ThreadWatch, Timeouts
from .._jobs.tasks import Interrupted
from .._tasks.runs import TaskRun

__all__ = ["Interruptions"]

T = TypeVar("T")


class Interruptions:
    def __init__(self) -> None:
        self._timeouts = Timeouts()

    def close(self) -> None:
        """
        End the thread that watches the clock. The next task starts another.
        """
        ending = self._timeouts
        self._timeouts = Timeouts()
        ending.close()

    def call(self, call: Callable[[], T], run: TaskRun, soft_limit: float | None) -> T:
        kind = GreenletWatch if threads_are_greenlets() else ThreadWatch
        if soft_limit and kind is ThreadWatch and threading.current_thread() is threading.main_thread():
            call = partial(_until_signal, call, soft_limit)
        elif soft_limit:
            soft = kind(self._timeouts, soft_limit, run.delivery, SoftTimeLimitExceeded)
            soft.stuck_at = math.inf  # a task may catch it and go on
            call = partial(soft.run, call)
        if run.run.host.is_child:  # a cancellation kills its process
            return call()
        watch = kind(self._timeouts, math.inf, run.delivery, Interrupted)
        has_ended = False

        def interrupt() -> None:
            while not has_ended and (watch.is_pending or not watch.fired):
                watch.interrupt()
                time.sleep(BUSY_PAUSE)

        def start_interrupting() -> None:
            threading.Thread(target=interrupt, name="sqlqueue-terminate", daemon=True).start()

        run.run.held.interrupt = start_interrupting
        try:
            return watch.run(call)
        finally:
            has_ended = True


def _until_signal(call: Callable[[], T], seconds: float) -> T:
    """
    Enforce a soft limit with a signal, as Celery's prefork pool does.

    Unlike an exception that another thread sets, a signal also ends a sleep or a read.
    """
    is_running = True

    def interrupt(*signal_and_frame: Any) -> None:
        if is_running:
            raise SoftTimeLimitExceeded

    previous = signal.signal(signal.SIGUSR1, interrupt)
    timer = threading.Timer(seconds, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))
    try:
        timer.start()
        return call()
    finally:
        is_running = False
        timer.cancel()
        timer.join()  # so that no signal comes after the handler is gone
        signal.signal(signal.SIGUSR1, previous)
