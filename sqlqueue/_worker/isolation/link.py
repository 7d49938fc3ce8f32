"""
A child's side of its link to the worker.
"""

from __future__ import annotations

import math
import os
import threading
import time
from functools import partial

from ..._execution.timeouts import Timeouts, Watch
from ..._jobs.context import Progress, RunningJob
from ..._jobs.delivery import Delivery
from ..channel import Channel
from ..child_process import die_with_subprocesses
from .messages import AskLease, Finished, Run, RunState

__all__ = ["ReportedTimeouts", "WorkerLink"]

SYNC_SECONDS = 0.1


class WorkerLink:
    """
    Keeps the child's copy of the running job in step with the worker's. Any thread of the handler may use it.
    """

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._pid = os.getpid()
        self._lock = threading.RLock()
        self._running: RunningJob | None = None
        self._reported: RunState | None = None
        self._timeout_at = math.inf
        self._next_progress = 0.0
        self._is_busy = threading.Event()
        threading.Thread(target=self._sync, name="sqlqueue-sync", daemon=True).start()

    def next_job(self) -> RunningJob:
        """
        Raises:
            EOFError: there are no more.
        """
        run: Run = self._channel.receive()
        running = RunningJob(Delivery(*run.delivery), run.confirmed, run.lease_seconds, renew=self._ask, on_change=self._report)
        running.emit_progress = partial(self._note_progress, 0.0 if run.wants_all_progress else SYNC_SECONDS)
        self._timeout_at, self._next_progress = math.inf, 0.0
        self._reported, self._running = RunState.of(running, math.inf), running
        if not self._is_busy.is_set():
            self._is_busy.set()
        return running

    def finish(self, message: Finished) -> None:
        if os.getpid() != self._pid:  # the handler has forked, and returned in both processes
            os._exit(0)
        with self._lock:
            if self._reported is not None:  # the end of the timeout is not worth a message now
                self._timeout_at = self._reported.timeout_at
            self._report()
            self._running = None
            self._channel.send(message)

    def send(self, message: object) -> bool:
        """
        Returns False if the worker is not listening: between jobs, and in a process that the handler has forked.
        """
        if os.getpid() != self._pid:
            return False
        with self._lock:
            if self._running is not None:
                self._channel.send(message)
            return self._running is not None

    def set_timeout(self, at: float) -> None:
        self._timeout_at = at
        self._report()

    def clear_timeout(self) -> None:
        self._timeout_at = math.inf  # the next sync comes before the kill would

    def _note_progress(self, interval: float, progress: Progress) -> None:
        if (now := time.monotonic()) >= self._next_progress:  # otherwise the next sync sends it
            self._next_progress = now + interval
            self._report()

    def _report(self) -> None:
        if os.getpid() != self._pid:
            return
        with self._lock:
            if (running := self._running) is None:
                return
            if (state := RunState.of(running, self._timeout_at)) != self._reported:
                self._channel.send(state)
                self._reported = state
            if (progress := running.progress) is not running.written_progress:
                running.written_progress = progress
                self._channel.send(progress)

    def _ask(self, running: RunningJob, *, renew: bool = True) -> bool:
        with self._lock:
            if running is not self._running or not self.send(AskLease(renew)):
                return False
            while (state := self._channel.receive(SYNC_SECONDS)) is None:
                if running.lease_left < 0 and not running.has_lock():  # the worker may be frozen
                    running.lost_because, running.lost = "its lease could not be confirmed in time", True
            state.apply(running)
            return bool(state.renewed)

    def _sync(self) -> None:
        try:
            while self._is_busy.wait():
                time.sleep(SYNC_SECONDS)
                self._is_busy.clear()
                if (running := self._running) is not None:
                    self._is_busy.set()
                    self._report()
                    self._ask(running, renew=False)
        except EOFError:
            die_with_subprocesses()


class ReportedTimeouts(Timeouts):
    """
    Interrupts handlers as in a thread, so that they can clean up, and tells the worker when to kill the process.
    """

    def __init__(self, link: WorkerLink) -> None:
        super().__init__()
        self._link = link

    def add(self, watch: Watch) -> None:
        self._link.set_timeout(watch.due)
        super().add(watch)

    def discard(self, watch: Watch) -> None:
        super().discard(watch)
        if not watch.fired:
            self._link.clear_timeout()
