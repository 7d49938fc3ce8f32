"""
The supervising process: keeps a number of workers running, and stops them together.
"""

import math
import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import partial
from multiprocessing.connection import wait
from queue import SimpleQueue

from sqlqueue._model.logs import log
from sqlqueue._model.stalled_logs import impatient_logging
from sqlqueue._worker.health import Health
from sqlqueue._worker.policy.claiming import REACHED_MAX_TIME
from sqlqueue._worker.process.channel import Channel
from sqlqueue._worker.process.child_process import ChildProcess, describe_exit
from sqlqueue._worker.process.main_thread import MainThread
from sqlqueue._worker.settings import Settings
from sqlqueue.events import Event

from .log_relay import LogRelay
from .member import Member

__all__ = ["Group"]

POLL_SECONDS = 0.1
# A longer poll means that this process was suspended, probably along with its workers.
SUSPENDED_AFTER = 5 * POLL_SECONDS
FIRST_BACKOFF = 0.5
MAX_BACKOFF = 30.0
# A worker that has lived this long crashes less often than the backoff allows, and resets it.
STABLE_SECONDS = 2 * MAX_BACKOFF
WRONG_USAGE = 2


class Group:
    """
    Supervises worker processes. It runs no jobs and never waits for the database, so it always reacts to signals.

    Args:
        shards: empty if there are none, or they are not known yet.
        work: runs a worker with a `Reporter` for a shard or None, in a child process.
        on_event: called with the events that the workers forward.
        relays_log: the workers log this process's lines, because it has not imported the application.
    """

    def __init__(
        self,
        settings: Settings,
        processes: int,
        shards: Sequence[str],
        work: Callable[[str | None, Channel], object],
        on_event: Callable[[Event], object],
        *,
        reloads: bool,
        relays_log: bool = False,
    ) -> None:
        self._settings = settings
        self._processes = processes
        self._reloads = reloads
        self._relay = LogRelay() if relays_log else None
        self._work = work
        self._on_event = on_event
        self._members: list[Member] = []
        self._vacancies = [(0.0, 0, shard) for shard in shards or (None,)] * processes
        """For each missing worker: when to start it, how many of its predecessors crashed in a row, and its shard."""
        self._shards: Sequence[str | None] = shards or [None]
        self._untried_shards = set(shards)
        """The shards on which no worker has failed yet."""
        self._main = MainThread(self._stop, self._show_stacks)
        self._changes: SimpleQueue[str] = SimpleQueue()
        self._has_started = False
        self._is_stopping = False
        self._knows_shards = False
        self._exit_code = 0
        self.error: str | None = None
        """Why no worker could start."""

    @property
    def health(self) -> Health:
        """
        The group is ready while each shard has a ready process, and live unless all its processes are held up.

        Any thread may read it.
        """
        reports = [(member.shard, member.health) for member in list(self._members)]
        held_up = [health.not_live for _, health in reports]
        not_live = self._main.blocked_reason or (held_up[0] if held_up and all(held_up) else None)
        for shard in self._shards:
            reasons = [health.not_ready for served, health in reports if served == shard]
            if self._is_stopping:  # its workers may not have heard that yet
                reasons = [reason for reason in reasons if reason] or ["stopping"]
            if all(reasons):
                reason = reasons[0] if reasons else "no worker process is running"
                return Health(reason if shard is None else f"shard {shard}: {reason}", not_live)
        return Health(None, not_live)

    @impatient_logging()
    def run(self) -> int:
        """
        Supervise until all workers have exited and none is to be replaced. Returns the exit code.
        """
        settings = self._settings
        last = time.monotonic()
        stop_at = math.inf if settings.max_time is None else last + settings.max_time
        with self._main.owning_process(), self._relay or nullcontext():
            noun = "process" if len(self._vacancies) == 1 else "processes"
            log.info("supervising %d worker %s", len(self._vacancies), noun)
            try:
                while self._members or self._vacancies:
                    self._fill_vacancies()
                    channels = [member.process.channel.fileno() for member in self._members if not member.has_hung_up]
                    wait(channels, POLL_SECONDS)
                    self._main.sleep(0)
                    self._reload_if_changed()
                    now = time.monotonic()
                    if now >= stop_at:
                        self._stop(REACHED_MAX_TIME)
                    self._poll(min(now - last, SUSPENDED_AFTER))
                    if self._relay is not None:
                        self._relay.deliver(self._members, [start for start, _, _ in self._vacancies])
                    last = now
            finally:
                for member in self._members:
                    member.process.close()
        return self._exit_code

    def reload(self, changed: str) -> None:
        """
        Replace all workers because this file has changed. Any thread may call it.
        """
        self._changes.put(changed)

    def _fill_vacancies(self) -> None:
        for vacancy in [vacancy for vacancy in self._vacancies if vacancy[0] <= time.monotonic()]:
            self._vacancies.remove(vacancy)
            _, crashes, shard = vacancy
            title = f"sqlqueue worker of shard {shard}" if shard else "sqlqueue worker"
            try:
                process = ChildProcess(partial(self._work, shard), title)
            except OSError as error:
                self._back_off(f"a worker process could not be started: {error}", crashes, shard)
            else:
                lease = self._settings.lease
                member = Member(process, lease=lease, on_event=self._on_event, crashes=crashes, shard=shard)
                self._members.append(member)

    def _reload_if_changed(self) -> None:
        while not self._changes.empty() and not self._is_stopping:
            log.info("%s has changed: reloading", self._changes.get())
            self._vacancies = [(0.0, 0, shard) for _, _, shard in self._vacancies]
            self._stop_members("reload")

    def _stop(self, reason: str, abort: bool = False) -> None:
        self._is_stopping = True
        self._vacancies.clear()
        self._stop_members(reason, abort)

    def _show_stacks(self) -> None:
        for member in self._members:
            member.show_stacks()

    def _stop_members(self, reason: str, abort: bool = False) -> None:
        for member in self._members:
            if abort or not member.was_asked_to_stop:
                member.stop(reason, 0 if abort else self._settings.shutdown_timeout, abort=abort)

    def _poll(self, elapsed: float) -> None:
        for member in list(self._members):
            code = member.poll(elapsed)
            self._has_started |= member.has_started
            if code is not None:
                self._members.remove(member)
                self._handle_exit(member, code)

    def _handle_exit(self, member: Member, code: int) -> None:
        detail = "" if member.error is None else f": {member.error}"
        what = f"worker process {member.process.pid} {describe_exit(code)}{detail}"
        shard = member.shard
        what = what if shard is None else f"shard {shard}: {what}"
        if self._is_stopping:
            if code and member.has_started:
                log.warning("%s", what)
                self._exit_code = self._exit_code or 1
        elif member.found_shards:
            if not self._knows_shards:
                message = "the queue has shards: supervising %d worker processes in all, %d for each shard"
                log.info(message, len(member.found_shards) * self._processes, self._processes)
            self._knows_shards = True
            self._shards = member.found_shards
            self._vacancies += [(0.0, 0, name) for name in member.found_shards]
            self._untried_shards.update(member.found_shards)
        elif member.reason == "restart":  # the deploy may have replaced this program, its directory or its environment
            self._exit_code = 1 if code else 0
            self._stop("restart")
        elif member.was_asked_to_stop or (code == 0 and member.reason is not None):
            if member.reason != "empty":
                self._vacancies.append((member.since + FIRST_BACKOFF, 0, shard))
        elif self._reloads and code == WRONG_USAGE and not member.has_started:
            log.error("%s; waiting for a file to change", what)
            self._vacancies.append((math.inf, 0, shard))
        elif shard is not None and self._settings.stop_when_empty and not member.has_started:
            # The workers of the other shards finish their work.
            self.error = f"shard {shard}: {member.error}" if member.error else what
            self._exit_code = max(code, 1)
        elif self._has_started or self._reloads or self._others_may_start(shard):
            self._back_off(what, member.crashes if time.monotonic() - member.since < STABLE_SECONDS else 0, shard)
        else:  # a wrong setting: fail as a single worker would
            self.error = member.error or what
            self._exit_code = max(code, 1)
            self._stop("error")

    def _others_may_start(self, failed: str | None) -> bool:
        self._untried_shards -= {failed}
        return bool(self._untried_shards)

    def _back_off(self, what: str, crashes: int, shard: str | None) -> None:
        pause = min(FIRST_BACKOFF * 2**crashes, MAX_BACKOFF)
        log.error("%s; starting another in %g s", what, pause)
        self._vacancies.append((time.monotonic() + pause, crashes + (pause < MAX_BACKOFF), shard))
