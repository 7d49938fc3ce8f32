"""
Soft time limits, and the termination of a task that runs in a thread. A hard limit is the job's timeout.
"""

import math
import signal
import threading
import time
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any

from celery.exceptions import SoftTimeLimitExceeded

from sqlqueue._execution.time_limits.gevent_timeouts import GreenletWatch, threads_are_greenlets
from sqlqueue._execution.time_limits.timeouts import BUSY_PAUSE, ThreadWatch, Timeouts, Watch, spared_leases
from sqlqueue._model.jobs.tasks import Interrupted
from sqlqueue._model.threads import start_thread
from sqlqueue._tasks.runs import TaskRun, current_task

__all__ = ["Interruptions", "holding_soft_limit", "protect_chords"]


TIME_TO_END = 1.0
"""Seconds for which a soft limit spares a task that is ending anyway."""

_soft_limit: ContextVar[_SoftLimit | None] = ContextVar("sqlqueue_soft_limit", default=None)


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

    def call[T](self, call: Callable[[], T], run: TaskRun, soft_limit: float | None) -> T:
        kind = GreenletWatch if threads_are_greenlets() else ThreadWatch
        if soft_limit:
            takes_signals = kind is ThreadWatch and threading.current_thread() is threading.main_thread()
            soft_kind = _SignalWatch if takes_signals and hasattr(signal, "SIGUSR1") else kind  # not on Windows
            soft = soft_kind(self._timeouts, soft_limit, run.delivery, SoftTimeLimitExceeded)
            soft.stuck_at = math.inf  # a task may catch it and go on
            _soft_limit.set(_SoftLimit(soft, run))
            run.soft_deadline = time.monotonic() + soft_limit
            call = partial(soft.run, call)
        if run.run.host.is_child:  # a cancellation kills its process
            return _call_in_child(call, run.run.watch)
        watch = kind(self._timeouts, math.inf, run.delivery, Interrupted)
        has_ended = False

        def interrupt() -> None:
            while not has_ended and (watch.is_pending or not watch.fired):
                watch.interrupt()
                time.sleep(BUSY_PAUSE)

        run.run.held.interrupt = partial(start_thread, "sqlqueue-terminate", interrupt)
        try:
            return watch.run(call)
        finally:
            has_ended = True


def _call_in_child[T](call: Callable[[], T], hard_limit: object) -> T:
    """
    Run a task so that its hard time limit also interrupts blocking calls, and `finally` blocks run before the kill.
    """
    if not isinstance(hard_limit, ThreadWatch) or threading.current_thread() is not threading.main_thread():
        return call()
    previous = signal.signal(signal.SIGWINCH, lambda number, frame: None)  # it has no terminal, so this signal is free
    hard_limit.wake_signal = signal.SIGWINCH
    try:
        return call()
    finally:
        signal.signal(signal.SIGWINCH, previous)


def holding_soft_limit[T](send: Callable[[], T], run: TaskRun) -> T:
    """
    Call `send`, and defer a soft time limit until it has returned.

    The limit is an ordinary exception, which connection pools, drivers and callers of listeners would swallow.
    """
    limit = _soft_limit.get()
    if limit is None or limit.run is not run or limit.is_sending:
        return send()
    return limit.hold_during(send) if limit.thread == threading.get_ident() else limit.hold_after_retry(send)


class _SoftLimit:
    def __init__(self, watch: Watch, run: TaskRun) -> None:
        self.run = run
        self.thread = threading.get_ident()
        self.is_sending = False
        self._watch = watch

    def hold_during[T](self, send: Callable[[], T]) -> T:
        earlier_retry = self.run.resent
        self._watch.shielded(self._hold)()
        try:
            return send()
        finally:
            self._release(is_ending=self.run.has_returned or self.run.resent is not earlier_retry)

    def hold_after_retry[T](self, send: Callable[[], T]) -> T:
        """
        Call `send` outside the task's thread, as an async task does, and defer the limit if it was the task's retry.
        """
        earlier_retry = self.run.resent
        try:
            return send()
        finally:
            if self.run.resent is not earlier_retry:
                self._allow_time_to_end()

    def _allow_time_to_end(self) -> None:
        """
        Defer the limit, so that Celery can record how the task has ended.

        It would take the limit for a failure, and reject the task, fail its chord or call the errbacks of a retry.
        """
        self.run.soft_deadline = max(self.run.soft_deadline, time.monotonic() + TIME_TO_END)
        self._watch.held_until = max(self._watch.held_until, self.run.soft_deadline)

    def _hold(self) -> None:
        self.is_sending = True
        self._watch.held_until = math.inf
        if self._watch.was_raised_here():
            self.run.soft_deadline = math.inf

    def _release(self, *, is_ending: bool) -> None:
        self.is_sending = False
        if is_ending:
            self._allow_time_to_end()
        elif time.monotonic() >= self.run.soft_deadline:
            self.run.soft_deadline = math.inf
            raise SoftTimeLimitExceeded
        self._watch.held_until = self.run.soft_deadline


class _SignalWatch(ThreadWatch):
    """
    Enforces a soft time limit with SIGUSR1, as Celery's prefork pool does.

    Unlike an exception that another thread sets, a signal also ends a sleep or a read.
    """

    def run[T](self, call: Callable[[], T]) -> T:
        previous = signal.signal(signal.SIGUSR1, self._raise)
        try:
            return super().run(call)
        finally:
            signal.signal(signal.SIGUSR1, previous)

    def _send(self) -> None:
        signal.pthread_kill(self._thread, signal.SIGUSR1)

    def _raise(self, *signal_and_frame: Any) -> None:
        if self._is_running:
            raise self.error


def protect_chords(backend: Any) -> None:
    """
    Defer time limits and terminations while a result backend counts a chord's member, and so may send the chord's body.

    Celery marks the chord as done in a `finally` block, even if the body was not sent. A kill is safe, as it skips
    that block. Celery has no hook here, so `on_chord_part_return` is wrapped, once.
    """
    count = backend.on_chord_part_return
    if getattr(count, "func", None) is not _call_spared:
        backend.on_chord_part_return = partial(_call_spared, count)


def _call_spared(count: Callable[..., object], /, *args: Any, **kwargs: Any) -> object:
    task = current_task()
    if task is None:
        return count(*args, **kwargs)
    lease = task.run.held.lease
    try:
        spared_leases.append(lease)  # inside, because an exception that is on its way may arrive after this call
        return count(*args, **kwargs)
    finally:
        spared_leases.remove(lease)
