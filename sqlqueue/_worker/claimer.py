"""
Decides when to claim jobs, and how many.
"""

from __future__ import annotations

import contextlib
import math
import random
import sys
import threading
import time
from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

from .._consumer.claims import MAX_ROWS_PER_STATEMENT
from .._consumer.consumer import Consumer
from .._consumer.requests import ClaimRequest
from .._consumer.settlements import Settlement
from .._database import database_of
from .._execution.limit_keys import find_limits
from .._jobs.context import RunningJob
from .._jobs.delivery import Delivery
from .._jobs.outcomes import RETURNED, Outcome, Status
from .._jobs.registry import Registry
from ..events import WorkerLooping
from .in_flight import InFlight
from .memory import memory_in_use
from .outages import DATABASE_ERRORS, OutageMonitor
from .settings import Emit, Settings
from .settler import Settler
from .slots import Slots
from .wakeups import ChangeListener

__all__ = ["MAX_JOBS", "Claimer"]

MAX_JOBS = "max jobs"
MAX_GATED_PREFETCH = 300
MAX_UNSETTLED = 3000  # ended jobs that wait for their settlement, and keep their payloads in memory
IN_ORDER_EVERY = 1.0  # seconds during which jobs that may wait for a slot overtake those that may not
LIMITS_EVERY = 1.0  # seconds after which `max_time` and `max_memory` are looked at again
FULL_PAUSE = 0.1  # until the next look for room, if no slot tells before that there is some
HEAD_START = 0.002  # seconds for a claim to send its statement
FIRST_PAUSE = 0.02
NOTIFIED_SILENCE = 0.5
HANDOVER_PAUSE = 0.1
LONGEST_LINGER = 0.05
SMALL_CLAIM = 3  # jobs; while claims are no larger, the worker keeps up with the pushes
LONGEST_IDLE_PAUSE = 3.0
TROUBLE_PAUSE = 0.5
STILL_RUNS_DELAY = 1.0


class Demand(NamedTuple):
    """
    How many jobs a worker has, and how many it wants.
    """

    busy: int
    wanted: int
    free: int
    """How many of the wanted ones would start at once."""
    refill_at: int
    """With so few jobs left, a busy worker claims without a pause."""


class Claimer:
    """
    Claims jobs for free slots, and prefetches so many that no slot is ever idle.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        consumer: Consumer,
        registry: Registry,
        emit: Emit,
        in_flight: InFlight,
        slots: Slots,
        settler: Settler,
        outages: OutageMonitor,
        listener: ChangeListener,
    ) -> None:
        self._settings = settings
        self._consumer = consumer
        self._registry = registry
        self._emit = emit
        self._in_flight = in_flight
        self._slots = slots
        self._settler = settler
        self._outages = outages
        self._listener = listener
        self._stop = threading.Event()
        self._last_found = self._last_handover = self._next_poll = self._prefetch_until = 0.0
        self._not_before = 0.0
        """A wakeup does not bring the next poll forward beyond this."""
        self._search_by = math.inf
        """When an ordinary claim has to follow those of announced jobs, which pass over other lanes and over jobs with keys."""
        self._was_woken = False
        self._is_full = False
        """The last claim brought as many jobs as it asked for, so there are more."""
        self._is_gated = False
        """Most of its jobs have an order key or a limit."""

    def run(self, stop: threading.Event) -> str | None:
        """
        Claim until `stop` is set, or until a limit is reached. Returns which limit.
        """
        began = self._last_found = time.monotonic()
        self._stop = stop
        self._settler.handover = self if self._settings.max_jobs is None else None
        try:
            while not stop.is_set():
                now = time.monotonic()
                if (limit := self._reached_limit(now - began)) is not None:
                    return limit
                self._slots.return_overdue()
                demand = self._demand(now)
                # At once if there are more jobs and few of ours are left, otherwise when it is time.
                if not demand.wanted or (now < self._next_poll and not (self._is_full and demand.busy <= demand.refill_at)):
                    self._wait(demand, now)
                elif not self._poll(demand, now):
                    return "empty"
            return None
        finally:
            self._settler.handover = None

    def _demand(self, now: float) -> Demand:
        """
        How many to claim: a job for each free slot, and some to wait in memory. Half of those have to be gone before more come, so that
        claims are few and large.
        """
        concurrency, busy = self._settings.concurrency, self._busy()
        prefetch = self._slots.prefetch if now < self._prefetch_until else 0
        prefetch = min(prefetch, MAX_GATED_PREFETCH) if self._is_gated else prefetch
        refill_at = concurrency + prefetch // 2
        wanted = concurrency + prefetch - busy if busy <= refill_at and self._settler.backlog < MAX_UNSETTLED else 0
        wanted = min(wanted, MAX_ROWS_PER_STATEMENT, self._jobs_left())
        return Demand(busy, wanted, min(max(concurrency - busy, 0), wanted), refill_at if prefetch else 0)

    def _busy(self) -> int:
        """
        How many jobs this worker has. Those that others wait for count until they are settled: a claim would only park their successors.
        """
        return self._slots.busy + (self._settler.unwritten if self._is_gated else 0)

    def _wait(self, demand: Demand, now: float) -> None:
        """
        Sleep until it is time to poll, slots have room, or a push is announced.
        """
        slots = self._slots
        if self._is_full and (demand.refill_at or demand.free):
            slots.wake_at = demand.refill_at
        else:
            slots.wake_at = -1 if demand.free else self._settings.concurrency - 1
        if self._busy() <= slots.wake_at < demand.busy:
            return  # so few are left by now, and nobody has woken us
        pause = min(self._next_poll - now, LIMITS_EVERY if demand.free else FULL_PAUSE) if demand.wanted else FULL_PAUSE
        if self._listener.wait(pause, has_room=demand.wanted > 0 and not self._is_full):
            self._next_poll = min(self._next_poll, self._not_before)
            self._was_woken = True

    def _poll(self, demand: Demand, began: float) -> bool:
        """
        Claim once. Returns False if the worker has to stop because the queue is empty.
        """
        if self._is_full and demand.busy <= demand.wanted == MAX_ROWS_PER_STATEMENT:
            # The slots outrun the largest claims. They would keep the GIL until they run dry, and only then would the server begin.
            self._slots.pause(HEAD_START)
        try:
            claimed = self.claim(
                demand.free,
                demand.wanted - demand.free,
                self._stop,
                announced=not self._is_full,
                best_effort=True,
                max_jobs=self._jobs_left(),
            )
            if not claimed and self._settings.stop_when_empty and self._is_empty():
                return False
        except DATABASE_ERRORS as error:
            self._outages.failed(error)
            self._is_full = False
            self._next_poll = self._not_before = time.monotonic() + TROUBLE_PAUSE
        else:
            self._slots.put(claimed)
            self._plan_next_poll(claimed, demand, began)
        return True

    def _plan_next_poll(self, claimed: Sequence[RunningJob], demand: Demand, began: float) -> None:
        now = time.monotonic()
        if claimed:
            self._last_found = now
            gated = [one for held in claimed if ((one := held.delivery).ordered_by is not None or one.limits) and one.chunk is None]
            self._is_gated = 2 * len(gated) > len(claimed)
        if demand.free:
            # Prefetching passes over jobs that may not wait. So there has to be a claim without it now and then, and as long as such
            # claims bring any of them nothing overtakes the others.
            self._prefetch_until = now + IN_ORDER_EVERY if all(held.delivery.may_wait for held in claimed) else 0.0
        self._is_full = len(claimed) >= demand.wanted
        silence = now - self._last_found
        self._not_before = now + min(self._linger(len(claimed), now - began, silence), LONGEST_LINGER)
        self._was_woken = False
        if not claimed:  # a notification that arrives during a poll has to wait for it, so poll rarely while pushes notify
            silence = max(silence, min(self._listener.notified_for, NOTIFIED_SILENCE))
        self._next_poll = self._not_before if self._is_full else min(now + self._pause(silence), self._search_by)
        if not claimed and now - self._last_handover < HANDOVER_PAUSE:  # empty polls would only slow the settler down
            self._next_poll = max(self._next_poll, now + HANDOVER_PAUSE)
        if self._listener.polled(bool(claimed)) or self._consumer.lookahead:
            self._next_poll = now

    def _linger(self, found: int, took: float, silence: float) -> float:
        """
        Seconds for which wakeups have to wait after a claim: as long as it took, so that more jobs come together.
        """
        if not found:
            return silence / 20 if self._was_woken else 0.0  # back off after a wakeup for nothing
        # While claims keep up with the notifications, waiting would only delay the next job.
        return 0.0 if found <= SMALL_CLAIM and self._listener.notified_for else took

    def claim(self, free: int, prefetch: int, stop: threading.Event, *, announced: bool = False, **options: Any) -> list[RunningJob]:
        """
        Claim jobs for free slots, and others that are going to wait for one.

        Args:
            announced: try first what a notification has named. After a full claim there may be more urgent jobs.
            options: of the `ClaimRequest`.
        """
        self._emit(WorkerLooping, free=free)
        request = self._request(free, prefetch=prefetch, quarantine=self._in_flight.quarantine(), **options)
        with self._outages.asking():
            deliveries = self._lease(request, announced=announced)
        return self._hold(deliveries, stop)

    def _lease(self, request: ClaimRequest, *, announced: bool) -> list[Delivery]:
        search_by, self._search_by = self._search_by, math.inf
        if announced and time.monotonic() >= search_by:
            return self._consumer.claim(request) or self._listener.claim(request)  # its search may be postponed
        if deliveries := self._listener.claim(request if announced else None):
            self._search_by = min(search_by, time.monotonic() + FIRST_PAUSE)
        return deliveries or self._consumer.claim(request)

    def successor_request(self, count: int, /) -> ClaimRequest | None:
        """
        What a settlement may lease in place of so many jobs. They may have to wait for a slot.
        """
        return None if self._stop.is_set() else self._request(0, prefetch=min(count, MAX_GATED_PREFETCH))

    def start(self, deliveries: Sequence[Delivery], /) -> None:
        """
        Run what a settlement has leased.
        """
        self._last_handover = time.monotonic()
        self._slots.put(self._hold(deliveries, self._stop))

    def _request(self, limit: int, **options: Any) -> ClaimRequest:
        settings = self._settings
        return ClaimRequest(
            settings.queues,
            limit,
            settings.lease,
            settings.name,
            never_rerun=self._registry.not_repeated(),
            count_failed=self._in_flight.count_failed,
            find_limits=partial(find_limits, self._registry),
            held=self._in_flight,
            chunk_sizes=self._registry.chunk_sizes,
            **options,
        )

    def _hold(self, deliveries: Sequence[Delivery], stop: threading.Event) -> list[RunningJob]:
        """
        Add leased jobs to those in flight. Returns those that may start.
        """
        if deliveries and stop.is_set():  # returned here, as the settler may have ended
            with contextlib.suppress(*DATABASE_ERRORS):  # then they come back when their leases end
                results = self._consumer.settle([Settlement(one, RETURNED) for one in deliveries], worker=self._settings.name)
                self._in_flight.count(Status.RETURNED, len(results.settled))
            return []
        claimed: list[RunningJob] = []
        held_up: set[str | None] = set()
        for delivery in deliveries:
            held = RunningJob(delivery, delivery.claimed_at, delivery.lease_seconds)
            earlier = self._in_flight.get(delivery.id)
            # It was lost, but its handler goes on. The jobs behind it in its chunk must not overtake it.
            if (earlier is not None and earlier.outcome is None) or (held_up and delivery.ordered_by in held_up):
                held_up |= {delivery.ordered_by} - {None}
                held.outcome = Outcome(Status.RELEASED, STILL_RUNS_DELAY)
                self._settler.put(held)
            else:
                claimed.append(held)
        self._in_flight.add(*claimed)
        if paused := self._consumer.paused:  # read last: steering has marked only the jobs that were in flight
            for held in claimed:
                held.is_withdrawn |= held.delivery.queue in paused
        return claimed

    def _reached_limit(self, seconds: float) -> str | None:
        """
        Returns the limit that has been reached, in words.
        """
        settings = self._settings
        if settings.max_time is not None and seconds >= settings.max_time:
            return "max time"
        # A job that has not started may still be returned, even during this check. Then another one is claimed in its place.
        if self._jobs_left() <= 0 and all(held.started is not None for held in self._in_flight.running()) and self._jobs_left() <= 0:
            return MAX_JOBS
        return "max memory" if settings.max_memory is not None and memory_in_use() > settings.max_memory else None

    def _jobs_left(self) -> int:
        """
        How many more jobs may be started.
        """
        return sys.maxsize if self._settings.max_jobs is None else self._settings.max_jobs - self._slots.given

    def _is_empty(self) -> bool:
        """
        Whether no job is due, and none is held here or follows from one that was.
        """
        if self._in_flight or self._settler.backlog:
            return False
        due_in = self._consumer.due_in(self._settings.queues)
        return (due_in is None or due_in > 0) and not self._consumer.repair()

    def _pause(self, silence: float) -> float:
        """
        Seconds until the next poll if nothing wakes us: the more, the longer no job was found. Never beyond the next due job.
        """
        consumer = self._consumer
        growth, longest = (0.5, LONGEST_IDLE_PAUSE) if self._listener.is_idle else (0.025, database_of(consumer.engine.dialect).poll_max)
        pause = max(silence * growth, FIRST_PAUSE) * (0.75 + random.random() / 2)
        soonest = consumer.soonest(self._settings.queues)
        return min(pause, self._settings.poll_max or longest, math.inf if soonest is None else max(soonest, 0.001))
