"""
Writes how jobs have ended to the database.
"""

from __future__ import annotations

import contextlib
import logging
import math
import queue as stdlib_queue
import threading
import time
from collections.abc import Sequence
from queue import Empty
from typing import Protocol

from .._consumer.consumer import Consumer
from .._consumer.requests import ClaimRequest
from .._consumer.settlements import Results, Settlement
from .._database import MAX_IDS_PER_STATEMENT, ErrorKind
from .._jobs.context import CANCELLED, RunningJob
from .._jobs.delivery import Delivery
from .._jobs.failure import one_line
from .._jobs.outcomes import RETURNED, Outcome, Status
from .._lifecycle.transition import FollowUp
from .._telemetry.event_bus import Listeners
from .._telemetry.logs import fields_of, job_log, log, log_ended
from .._telemetry.tracing import report_failure
from ..events import SettlementFailed
from .in_flight import InFlight
from .outages import DATABASE_ERRORS, OutageMonitor, error_kind, first_line
from .settings import Settings
from .wakeups import Wakeup

__all__ = ["Settler"]

RETRY_PAUSE = 0.1
PACE, CHAIN_PACE = 0.02, 0.005  # the least seconds from one group to the next, and while the next links of chains wait for it
FOLD_AFTER = 0.05  # seconds from the end of a member until its batch counts, if no other member ends here meanwhile
FOLD_EVERY = 1.0
LINGER = 0.001  # seconds for which an unpaced group waits for the other running jobs
HANDOVER_SECONDS = 0.5
LEVELS = {Status.FAILED: logging.ERROR, Status.RETRYING: logging.WARNING}


class Handover(Protocol):
    """
    Takes the jobs that a settlement leases.
    """

    def successor_request(self, count: int, /) -> ClaimRequest | None: ...
    def start(self, deliveries: Sequence[Delivery], /) -> None: ...


class Settler:
    """
    Settles ended jobs in groups.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        consumer: Consumer,
        listeners: Listeners,
        in_flight: InFlight,
        outages: OutageMonitor,
        wakeup: Wakeup,
    ) -> None:
        self._settings = settings
        self._consumer = consumer
        self._listeners = listeners
        self._in_flight = in_flight
        self._outages = outages
        self._wakeup = wakeup
        self._ended: stdlib_queue.SimpleQueue[RunningJob | None] = stdlib_queue.SimpleQueue()
        self._again: list[RunningJob] = []
        """Jobs whose settlement has to be tried again."""
        self._batches: set[int] = set()
        """Batches that have to count."""
        self._fold_at = self._fold_by = 0.0
        self._writing = 0
        self._pace = PACE
        """0 while other jobs may be parked behind those that end."""
        self.handover: Handover | None = None

    @property
    def backlog(self) -> int:
        """
        How many ended jobs wait for their settlement, and how many batches have to count.
        """
        return self._ended.qsize() + len(self._again) + len(self._batches)

    @property
    def unwritten(self) -> int:
        """
        How many jobs are about to be settled. Not those whose rows others have locked, which may take long.
        """
        return self._ended.qsize() + self._writing

    def put(self, held: RunningJob) -> None:
        """
        Settle a job that has ended, as soon as possible.
        """
        self._ended.put(held)

    def close(self) -> None:
        """
        Let `run` return when everything before this call is settled.
        """
        self._ended.put(None)

    def run(self, give_up: threading.Event) -> None:
        """
        Settle until `close` is called, and then what is left until `give_up` is set.
        """
        is_open = True
        while is_open or (self._again and not give_up.is_set()):
            group = [*self._again]
            is_open = self._collect(group) and is_open
            began = time.monotonic()
            self._again = self._settle(group)
            if self._batches and (not is_open or time.monotonic() >= self._fold_at):
                self._consumer.follow_up(FollowUp(self._batches))
                self._batches = set()
                self._wakeup.set()
            # Groups that follow each other more slowly are larger. Asleep, not at the queue, where each job that ends would wake this
            # thread.
            if self._pace and self.backlog < MAX_IDS_PER_STATEMENT:
                give_up.wait(max(self._pace - (time.monotonic() - began), 0.0))

    def settle_rest(self) -> None:
        """
        The last try, after `run` has ended or failed and the slots start nothing more. Covers all jobs that are not running.

        It reads `InFlight` and not the queue: any thread may have had a job in hand when the worker stopped, or have died with it.
        """
        for held in self._in_flight.running():
            if held.started is None:
                held.outcome = RETURNED
        ended = [held for held in self._in_flight.all() if held.outcome is not None and not held.outcome.committed]
        if rest := list(dict.fromkeys(self._again + ended)):
            self._settle(rest, is_last_try=True)

    def _collect(self, group: list[RunningJob]) -> bool:
        """
        Wait for ended jobs, and add them to a group of those to be tried again. Returns False when no more come.
        """
        most = len(group) + MAX_IDS_PER_STATEMENT  # however many there are that a stranger has locked
        with contextlib.suppress(Empty):
            held = self._ended.get(timeout=RETRY_PAUSE if group else FOLD_AFTER if self._batches else None)
            until = time.monotonic() + LINGER
            while held is not None:
                group.append(held)
                self._writing += 1
                if len(group) >= most:
                    return True
                lingers = not self._pace and len(group) < len(self._in_flight)
                held = self._ended.get(timeout=max(until - time.monotonic(), 0)) if lingers else self._ended.get_nowait()
            return False
        return True

    def _settle(self, group: list[RunningJob], *, is_last_try: bool = False) -> list[RunningJob]:
        """
        Write the outcomes of a group. Returns the jobs that have to be tried again.

        Raises:
            UnusableDatabase: there is no hope.
        """
        first = {held.delivery.id: held for held in reversed(group)}
        if len(first) < len(group):  # a job was returned, and the handler that it was taken from has ended too
            others = [held for held in group if first[held.delivery.id] is not held]
            return self._settle(list(first.values()), is_last_try=is_last_try) + others
        settlements = [
            Settlement(held.delivery, outcome)
            for held in group
            if (outcome := held.outcome) is not None and (not outcome.committed or held.delivery.has_followers)
        ]
        results = Results()
        problem = "came too late: its lease had ended and it is not ours any more"
        try:
            with self._outages.asking():
                results = self._write(settlements, is_last_try=is_last_try)
        except DATABASE_ERRORS as error:
            self._listeners.emit(SettlementFailed, worker=self._settings.name, queues=tuple(self._settings.queues), jobs=len(settlements))
            if error_kind(error) not in (ErrorKind.OTHER, ErrorKind.DUPLICATE):
                self._writing = 0
                self._outages.failed(error)
                return group
            if len(group) > 1:  # something in it cannot be written: find it, so that it does not take the others with it
                return [again for held in group for again in self._settle([held])]
            problem = f"cannot be written and is given up until its lease ends: {first_line(error)}"
        self._writing = 0
        has_failures = any(one.outcome.status is Status.FAILED for one in settlements)
        if results.batches:
            self._fold_later(results.batches, at_once=has_failures)
        self._finish_group(group, results, problem)
        following = sum(1 for one, _ in settlements if one.is_chained or one.ordered_by is not None or one.limits)
        if following > len(results.successors) or results.has_released or (has_failures and results.has_woken):
            self._wakeup.set()  # there may be others to claim now
        return [held for held in group if held.delivery.id in results.blocked]

    def _write(self, settlements: list[Settlement], *, is_last_try: bool) -> Results:
        """
        Settle, and take the successors of quick jobs in the same transaction. After a while they go through a claim again, which puts more
        urgent jobs first.
        """
        gated = [one for one, _ in settlements if one.ordered_by is not None or one.limits]
        began = min((one.handovers_began or one.claimed_at for one in gated), default=-math.inf)
        handover = self.handover if time.monotonic() - began < HANDOVER_SECONDS else None
        request = handover.successor_request(len(gated)) if handover else None
        results = self._consumer.settle(settlements, worker=self._settings.name, is_last_try=is_last_try, handover=request)
        self._pace = 0.0 if gated else CHAIN_PACE if any(one.is_chained for one, _ in settlements) else PACE
        if handover and results.successors:
            for successor in results.successors:
                successor.handovers_began = began
            handover.start(results.successors)
        return results

    def _fold_later(self, batches: set[int], *, at_once: bool) -> None:
        """
        While members end here all the time, none is the last one, and nobody waits for the count. Only a failure counts at once.
        """
        now = time.monotonic()
        self._fold_by = self._fold_by if self._batches else now + FOLD_EVERY
        self._fold_at = now if at_once else min(now + FOLD_AFTER, self._fold_by)
        self._batches |= batches

    def finish(self, held: RunningJob) -> None:
        """
        Report and forget a job whose handler has committed its end.
        """
        self._finish_group([held], Results(), "")

    def _finish_group(self, group: list[RunningJob], results: Results, problem: str) -> None:
        reports_all = bool(self._listeners.kinds) or job_log.speaks(logging.INFO)
        statuses = []
        for held in group:
            if (outcome := held.outcome) is not None and held.delivery.id not in results.blocked:
                is_written = outcome.committed or held.delivery.id in results.settled
                if reports_all or not is_written or outcome.status in LEVELS:
                    self._report(held, outcome, None if is_written else problem)
                statuses.append((held, outcome.status if is_written else Status.LOST))
        self._in_flight.remove(statuses)

    def _report(self, held: RunningJob, outcome: Outcome, problem: str | None) -> None:
        """
        Log how a job has ended, and emit its event.

        Args:
            problem: why the outcome is not written.
        """
        delivery = held.delivery
        if problem is not None and held.lost_because == CANCELLED:
            problem = f"is not written: {CANCELLED}"
        if problem is not None:
            if outcome.failure is not None:  # it is recorded nowhere else
                problem += f"; the attempt had failed with {one_line(outcome.failure.last_error)}"
            text = "the outcome of job %d (%s, attempt %d) %s"
            log.log(logging.WARNING, text, *held.label, delivery.attempt, problem, job=delivery, exc_info=outcome.error)
        elif job_log.speaks(level := LEVELS.get(outcome.status, logging.INFO)):
            attempt = f", attempt {delivery.attempt} of {delivery.max_attempts}" if delivery.max_attempts > 1 else ""
            took = "" if held.started is None else f" in {held.took:.3f} s"
            note = f": {outcome.note}" if outcome.note else ""
            log_ended(level, outcome.status, f"{attempt}{took}{note}", fields_of(delivery), outcome.error)
        if problem is None and outcome.failure is not None:
            report_failure(fields_of(delivery), outcome)
        listeners = self._listeners
        if listeners.kinds and held.started is not None:  # of a job that had not started there is nothing to tell
            listeners.emit_outcome(delivery, self._settings.name, outcome, lost=problem is not None)
