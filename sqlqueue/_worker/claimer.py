"""
Decides when to claim jobs, and how many.
"""

from __future__ import annotations

import contextlib
import math
import os
import random
import sys
import threading
import time
from functools import partial

from .._consumer.claims import ClaimRequest
from .._consumer.consumer import Consumer
from .._consumer.settlements import Settlement
from .._database import database_of
from .._jobs.context import RunningJob
from .._jobs.outcomes import RETURNED, Outcome, Status
from .._jobs.registry import Registry
from ..events import WorkerLooping
from .in_flight import InFlight
from .outages import DATABASE_ERRORS, OutageMonitor
from .settings import Emit, Settings
from .settler import Settler
from .slots import Slots
from .wakeups import ChangeListener

__all__ = ["MAX_JOBS", "Claimer", "memory_in_use"]

MAX_JOBS = "max jobs"
MOST_AT_ONCE = 1000
MOST_ORDERED = 300
MOST_UNSETTLED = 3000  # ended jobs that wait for their settlement, and keep their payloads in memory
IN_ORDER_EVERY = 1.0  # seconds during which jobs that may wait for a slot overtake those that may not
LIMITS_EVERY = 1.0  # seconds after which `max_time` and `max_memory` are looked at again
FULL_PAUSE = 0.1  # until the next look for room, if no slot tells before that there is some
FIRST_PAUSE = 0.02
LONGEST_LINGER = 0.05
LONGEST_IDLE_PAUSE = 3.0
TROUBLE_PAUSE = 0.5
STILL_RUNS_DELAY = 1.0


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

    def run(self, stop: threading.Event) -> str | None:
        """
        Claim until `stop` is set, or until a limit is reached. Returns which limit.
        """
        settings, slots, listener = self._settings, self._slots, self._listener
        began = last_found = time.monotonic()
        next_poll = 0.0
        not_before = 0.0  # what wakes us does not bring the next poll forward beyond this
        prefetch_until = 0.0
        is_full = False  # the last claim brought as many jobs as it asked for, so there are more
        is_ordered = False  # it brought some that are `ordered_by` a key
        while not stop.is_set():
            now = time.monotonic()
            if (limit := self._reached_limit(now - began)) is not None:
                return limit
            slots.return_overdue()

            # How many: a job for each free slot, and some to wait in memory. Half of those have to be gone before more come, so that claims
            # are few and large.
            busy, prefetch = self._load(is_ordered)
            prefetch = prefetch if now < prefetch_until else 0
            refill_at = settings.concurrency + prefetch // 2
            wanted = settings.concurrency + prefetch - busy if busy <= refill_at else 0
            wanted = min(wanted, MOST_AT_ONCE, self._jobs_left()) if self._settler.backlog < MOST_UNSETTLED else 0
            free = min(max(settings.concurrency - busy, 0), wanted)

            # When: at once if there are more jobs and few of ours are left, otherwise when it is time.
            few = refill_at if prefetch else 0
            if not wanted or (now < next_poll and not (is_full and busy <= few)):
                if is_full and (prefetch or free):
                    slots.wake_at = few
                else:
                    slots.wake_at = -1 if free else settings.concurrency - 1
                if self._load(is_ordered)[0] <= slots.wake_at < busy:
                    continue  # so few are left by now, and nobody has woken us
                pause = min(next_poll - now, LIMITS_EVERY if free else FULL_PAUSE) if wanted else FULL_PAUSE
                if listener.wait(pause, has_room=wanted > 0 and not is_full):
                    next_poll = min(next_poll, not_before)
                continue

            try:
                claimed = self.claim(free, wanted - free, stop, announced=not is_full, sparing=True)
                if not claimed and settings.stop_when_empty and self._is_empty():
                    return "empty"
            except DATABASE_ERRORS as error:
                self._outages.failed(error)
                is_full, next_poll = False, time.monotonic() + TROUBLE_PAUSE
                not_before = next_poll
                continue
            slots.put(claimed)
            took, now = time.monotonic() - now, time.monotonic()
            if claimed:
                last_found = now
                is_ordered = any(held.delivery.ordered_by is not None for held in claimed)
            if free:
                # Prefetching passes over jobs that may not wait. So there has to be a claim without it now and then, and as long as such
                # claims bring any of them nothing overtakes the others.
                prefetch_until = now + IN_ORDER_EVERY if all(held.delivery.may_wait for held in claimed) else 0.0
            is_full = len(claimed) >= wanted
            # After a claim more may come together if we wait as long as it took. And wakeups in vain have to become fewer.
            not_before = now + min(took if claimed else (now - last_found) / 20, LONGEST_LINGER)
            next_poll = not_before if is_full else now + self._pause(now - last_found)
            if listener.polled(bool(claimed)):
                next_poll = now
        return None

    def _load(self, is_ordered: bool) -> tuple[int, int]:
        """
        How many jobs this worker has, and how many more than it has slots it should have.

        Args:
            is_ordered: they are `ordered_by` keys. Then a job is claimed in vain as long as another one of its key is not settled.
        """
        slots = self._slots
        if is_ordered:
            return len(self._in_flight) - self._settler.blocked, min(slots.prefetch, MOST_ORDERED)
        return slots.busy, slots.prefetch

    def claim(self, free: int, prefetch: int, stop: threading.Event, *, announced: bool = False, sparing: bool = False) -> list[RunningJob]:
        """
        Claim jobs for free slots, and others that are going to wait for one.

        Args:
            announced: try first what a notification has named. After a full claim there may be more urgent jobs.
            sparing: the caller claims again soon, so this claim may miss a due job.
        """
        settings, consumer = self._settings, self._consumer
        self._emit(WorkerLooping, free=free)
        request = ClaimRequest(
            settings.queues,
            free,
            settings.lease,
            settings.name,
            prefetch=prefetch,
            quarantine=self._in_flight.quarantine(),
            never_rerun=self._registry.not_repeated(),
            count_failed=partial(self._in_flight.count, Status.FAILED),
            held=self._in_flight,
            sparing=sparing,
        )
        with self._outages.asking():
            deliveries = self._listener.claim(free if announced else 0) or consumer.claim(request)
        claimed: list[RunningJob] = []
        late: list[Settlement] = []
        for delivery in deliveries:
            held = RunningJob(delivery, delivery.claimed_at, delivery.lease_seconds)
            earlier = self._in_flight.get(delivery.id)
            if stop.is_set():
                late.append(Settlement(delivery, RETURNED))
            elif earlier is not None and earlier.outcome is None:  # it was lost, but its handler goes on
                held.outcome = Outcome(Status.RELEASED, STILL_RUNS_DELAY)
                self._settler.put(held)
            else:
                claimed.append(held)
                self._in_flight.add(held)
        if late:  # here, as the settler may have ended
            with contextlib.suppress(*DATABASE_ERRORS):  # then they come back when their leases end
                self._in_flight.count(Status.RETURNED, len(consumer.settle(late, worker=settings.name).settled))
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
        return due_in is None or due_in > 0

    def _pause(self, silence: float) -> float:
        """
        Seconds until the next poll if nothing wakes us: the more, the longer no job was found. Never beyond the next due job.
        """
        consumer = self._consumer
        growth, longest = (0.5, LONGEST_IDLE_PAUSE) if self._listener.is_idle else (0.025, database_of(consumer.engine.dialect).poll_max)
        pause = max(silence * growth, FIRST_PAUSE) * (0.75 + random.random() / 2)
        soonest = consumer.soonest(self._settings.queues)
        return min(pause, self._settings.poll_max or longest, math.inf if soonest is None else max(soonest, 0.001))


def memory_in_use() -> float:
    """
    MiB of this process. Some systems only know the highest use so far.
    """
    try:
        with open("/proc/self/statm") as file:
            return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20
    except OSError:
        try:
            import resource  # not on Windows
        except ImportError:
            return 0.0
        used = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return used / (2**20 if sys.platform == "darwin" else 2**10)
