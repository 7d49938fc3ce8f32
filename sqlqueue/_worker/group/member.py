"""
One worker process, as the supervising process sees it.
"""

import math
import signal
import time
from collections.abc import Callable

from sqlqueue._model.logs import log
from sqlqueue._model.text.wording import duration_text
from sqlqueue._worker.health import STARTING, Health
from sqlqueue._worker.outages import NOT_READY_AFTER
from sqlqueue._worker.policy.shutdown import STAGE_TIMEOUT
from sqlqueue._worker.process.child_process import ChildProcess
from sqlqueue._worker.process.signals import SHOW_STACKS
from sqlqueue._worker.process.stacks import summarize
from sqlqueue.events import Event

from .messages import Ended, Failed, Heartbeat, Loaded, Log, Logged, LogLine, Shards, Stop

__all__ = ["Member"]

# A stopping worker waits for its last claim, its last outcomes, its event loop, and the threads of its jobs.
EXIT_SECONDS = 4 * STAGE_TIMEOUT


class Member:
    """
    Reads the messages of one worker process, and kills the process if they cease.

    Args:
        crashes: how many of its predecessors have crashed in a row.
    """

    def __init__(
        self,
        process: ChildProcess,
        *,
        lease: float,
        on_event: Callable[[Event], object],
        crashes: int,
        shard: str | None,
    ) -> None:
        self.process = process
        self.shard = shard
        self.found_shards: tuple[str, ...] = ()
        self.crashes = crashes
        self.since = time.monotonic()
        self.has_started = False
        self.was_asked_to_stop = False
        self.has_hung_up = False
        self.reason: str | None = None
        """Why the worker has stopped, if it could tell."""
        self.error: str | None = None
        self.has_log_handlers: bool | None = None
        """None until it has loaded the application."""
        self.awaits_lines = False
        self.owes_confirmation = False
        self._health = STARTING
        self._lease = lease
        self._on_event = on_event
        self._silence: float | None = None
        """Seconds since its last heartbeat. None while it imports the application, and after its worker has ended."""
        self._kill_at = math.inf

    @property
    def can_log(self) -> bool:
        has_ended = self.has_hung_up or self.reason is not None
        return self.has_log_handlers is not None and not (has_ended or self.owes_confirmation)

    @property
    def health(self) -> Health:
        if self._silence is not None and self._silence > NOT_READY_AFTER:
            return Health("the worker process is frozen")  # it is live, as this process will replace it
        return self._health

    def show_stacks(self) -> None:
        # Before and after its run, the signal would kill it.
        if SHOW_STACKS is not None and self.has_started and self.reason is None:
            self.process.send_signal(SHOW_STACKS)

    def send_lines(self, lines: list[LogLine]) -> None:
        self.awaits_lines = False
        self.owes_confirmation = bool(lines)
        self.process.channel.send(Log(lines))

    def stop(self, reason: str, timeout: float | None, *, abort: bool = False) -> None:
        """
        Ask the worker to stop. It is killed if it takes much longer than `timeout`.

        Args:
            timeout: how long the worker will wait for its running jobs.
        """
        self.was_asked_to_stop = True
        self.process.channel.send(Stop(reason, abort))
        if self._silence is None and self.reason is None:
            self.process.send_signal(signal.SIGTERM)  # nothing reads the channel yet
        if timeout is not None:
            self._expect_exit(timeout)

    def poll(self, elapsed: float) -> int | None:
        """
        Read the worker process's messages, and kill it if it hangs. Returns its exit code once it has ended.

        Args:
            elapsed: seconds since the last call.
        """
        code = self.process.wait()  # first, so that its last messages are read
        if self._silence is not None:
            self._silence += elapsed
        self._read()
        if code is not None:
            if stacks := self.process.stacks():
                log.error("worker process %d has crashed at %s", self.process.pid, summarize(stacks))
        elif self._silence is not None and self._silence > self._lease:
            self._log_kill(f"has been frozen for longer than its lease of {duration_text(self._lease)}")
        elif time.monotonic() > self._kill_at:
            self._log_kill("has not exited in time")
        else:
            return None
        return self.process.close()

    def _read(self) -> None:
        try:
            while (message := self.process.channel.receive(0)) is not None:
                match message:
                    case Heartbeat(has_started, events):
                        self.has_started = has_started
                        self._silence = 0.0
                        for event in events:
                            self._on_event(event)
                    case Health():
                        self._health = message
                    case Loaded(has_log_handlers):
                        self.has_log_handlers = has_log_handlers
                        self.awaits_lines = True
                    case Logged():
                        self.owes_confirmation = False
                    case Ended(reason):
                        self.reason = reason
                        self._silence = None
                        self._expect_exit(after=0)
                    case Shards(names):
                        self.found_shards = names
                        self._expect_exit(after=0)
                    case Failed(error):
                        self.error = error
                        self._expect_exit(after=0)
        except EOFError:
            self.has_hung_up = True

    def _expect_exit(self, after: float) -> None:
        self._kill_at = min(self._kill_at, time.monotonic() + after + EXIT_SECONDS)

    def _log_kill(self, why: str) -> None:
        location = summarize(self.process.stacks())
        log.error("worker process %d %s and is killed; it is at %s", self.process.pid, why, location)
