"""
A child's side of its link to the worker.
"""

import math
import os
import threading
import time
from collections.abc import Callable

from sqlqueue._execution.checkpoints import save_checkpoint
from sqlqueue._execution.time_limits.timeouts import Timeouts, Watch
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.runs.handler_run import HandlerRun, Host, Store
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.threads import start_thread
from sqlqueue._worker.process.channel import Channel
from sqlqueue._worker.process.child_process import die_with_subprocesses

from .messages import SYNC_SECONDS, AskLease, Finished, Run, RunState

__all__ = ["ReportedTimeouts", "WorkerLink"]

IDLE_SECONDS = 2.0  # how often an idle child checks for connections to close


class WorkerLink(Host):
    """
    The host in a child process. Keeps the child's copy of the running job in sync with the worker's.

    Any thread of the handler may use it.
    """

    is_child = True
    save_checkpoint = staticmethod(save_checkpoint)

    def __init__(self, channel: Channel, store: Store | None) -> None:
        self.store = store
        self._channel = channel
        self.pid = os.getpid()
        self._lock = threading.RLock()
        self._held: HeldJob | None = None
        self._reported: RunState | None = None
        self.timeout_at = math.inf
        """When the timeout of the running handler ends. The worker learns of it with the next `report_state`."""
        self._next_progress = 0.0
        self._progress_interval = 0.0
        self._is_busy = threading.Event()
        start_thread("sqlqueue-sync", self._sync)

    def next_run(self, while_idle: Callable[[], object]) -> HandlerRun:
        """
        Wait for the next job from the worker.

        Raises:
            EOFError: the worker has closed the channel.
        """
        run: Run | None
        while (run := self._channel.receive(IDLE_SECONDS)) is None:
            while_idle()
        held = HeldJob(Delivery(*run.delivery), run.confirmed)
        self.is_stopping = False
        self.expects_deploys = run.expects_deploys
        self._progress_interval = 0.0 if run.wants_all_progress else SYNC_SECONDS
        self.timeout_at = math.inf
        self._next_progress = 0.0
        self._reported = RunState.of(held, math.inf)
        self._held = held
        if not self._is_busy.is_set():
            self._is_busy.set()
        return HandlerRun(held, self)

    def finish(self, message: Finished) -> None:
        if os.getpid() != self.pid:  # the handler has forked, and returned in both processes
            os._exit(0)
        with self._lock:
            if self._reported is not None:  # the end of the timeout is not worth a message now
                self.timeout_at = self._reported.timeout_at
            self.report_state()
            self._held = None
            self._channel.send(message)

    def send(self, message: object) -> bool:
        """
        Send a message. Returns False if the worker is not listening: between jobs, and in a fork of the handler.
        """
        if os.getpid() != self.pid:
            return False
        with self._lock:
            if self._held is not None:
                self._channel.send(message)
            return self._held is not None

    def report_progress(self, held: HeldJob, /) -> None:
        if (now := time.monotonic()) >= self._next_progress:  # otherwise the next sync sends it
            self._next_progress = now + self._progress_interval
            self.report_state()

    def postpone_kill(self, seconds: float) -> None:
        self.timeout_at = time.monotonic() + seconds
        self.report_state()

    def report_state(self) -> None:
        if os.getpid() != self.pid:
            return
        with self._lock:
            if (held := self._held) is None:
                return
            if (state := RunState.of(held, self.timeout_at)) != self._reported:
                self._channel.send(state)
                self._reported = state
            if (progress := held.progress) is not held.written_progress:
                held.written_progress = progress
                self._channel.send(progress)

    def renew(self, held: HeldJob, /) -> bool:
        return self._ask(held, renew=True)

    def _ask(self, held: HeldJob, *, renew: bool) -> bool:
        with self._lock:
            if held is not self._held or not self.send(AskLease(renew)):
                return False
            while (state := self._channel.receive(SYNC_SECONDS)) is None:
                if held.lease_left < 0 and not held.has_lock():  # the worker may be frozen
                    held.lost_because = "its lease could not be confirmed in time"
                    held.lost = True
            state.apply(held)
            self.is_stopping = state.is_stopping
            return bool(state.renewed)

    def _sync(self) -> None:
        try:
            while self._is_busy.wait():
                time.sleep(SYNC_SECONDS)
                self._is_busy.clear()
                if (held := self._held) is not None:
                    self._is_busy.set()
                    self.report_state()
                    self._ask(held, renew=False)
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
        self._link.timeout_at = watch.due
        self._link.report_state()
        super().add(watch)

    def discard(self, watch: Watch) -> None:
        super().discard(watch)
        if not watch.fired:
            self._link.timeout_at = math.inf  # the next sync comes before the kill would
