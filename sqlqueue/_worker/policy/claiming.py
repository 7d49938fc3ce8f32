"""
When a worker claims, and how many jobs.

How many (`_wanted`): one for each free slot, and as many more as it can start in `PREFETCH_SECONDS`.
When (`observe`): that depends on how the last claim went, which is its `Mode`. `polling.py` has the intervals.

A worker gets jobs in one other way: a settlement may lease the successors of its jobs. See `settling.may_hand_over`.
"""

import math
import sys
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from sqlqueue._model.deliveries.news import News

from .fleet import ALONE, Place
from .polling import MIN_POLL, PollPolicy

__all__ = [
    "ERROR_PAUSE",
    "MAX_GATED_PREFETCH",
    "MAX_HELD_UP",
    "MAX_WAIT",
    "REACHED_MAX_JOBS",
    "REACHED_MAX_MEMORY",
    "REACHED_MAX_TIME",
    "ClaimJobs",
    "ClaimPolicy",
    "Found",
    "Load",
    "Mode",
    "ReturnWaiting",
    "Stop",
    "StopIdling",
    "WaitToClaim",
    "WakeOthers",
]

REACHED_MAX_JOBS = "max jobs"
REACHED_MAX_MEMORY = "max memory"
REACHED_MAX_TIME = "max time"

MAX_CLAIM_SIZE = 999  # the rows of one statement
PREFETCH_SECONDS = 0.1
MAX_PREFETCHED = 3000
MAX_GATED_PREFETCH = 300
MAX_UNSETTLED = 3000  # no claim while so many ended jobs keep their payloads in memory
MAX_HELD_UP = 0.2  # no claim once the log or a listener has kept the settler for so many seconds
MAX_WAIT = 0.5  # seconds after which a job that has not started is returned, because the estimate was wrong
MIN_SAMPLES = 6
# Prefetching skips jobs that may not wait, so a claim goes without it at this interval, in seconds.
PLAIN_CLAIM_EVERY = 1.0

WAKEUP_DELAY_GROWTH = 0.05  # the pause after a wakeup that found nothing, as a fraction of the time without a job
MAX_WAKEUP_DELAY = 0.05
BUSY_AFTER = 0.25  # seconds without an empty claim after which a worker does not count as idle
ERROR_PAUSE = 0.5
MIN_TIMER = 0.001  # seconds, so that a job that is due but locked causes no busy loop
# The longest sleep without and with free slots, for changes that send no wakeup.
RECHECK_BUSY = 0.1
RECHECK_FREE = 1.0


class Mode(Enum):
    """
    How the last claim went.
    """

    IDLE = auto()
    """It found nothing. Claim after a wakeup, when the next known job is due, and at intervals that grow."""
    POLLING = auto()
    """It found fewer jobs than it asked for. As above, and the interval starts over."""
    SATURATED = auto()
    """It found all that it asked for. Claim when half of the prefetched jobs are gone, or else when a slot is free."""
    BACKING_OFF = auto()
    """It failed. Claim after a pause that no wakeup shortens."""


class Load(NamedTuple):
    """
    A worker's current load, from which claims are decided. A chunk counts as one for `busy`.
    """

    busy: int = 0
    """Jobs that have a slot or wait for one."""
    start_by: float = math.inf
    """When the first of those that wait will have waited for `MAX_WAIT`."""
    runs: int = 0
    """All runs that have ended so far."""
    run_seconds: float = 0.0
    """How long they took together."""
    unwritten: int = 0
    """Ended jobs that are about to be settled."""
    unsettled: int = 0
    """`unwritten`, plus the jobs whose settlement has to be repeated."""
    jobs_left: int = sys.maxsize
    """How many more jobs `max_jobs` allows."""
    may_return_jobs: bool = False
    """Some jobs that count towards `max_jobs` have not started yet."""
    memory: float = 0.0
    is_idle: bool = False
    """It is registered as idle: pushes may notify it, and other idle workers count on its polls."""
    place: Place = ALONE
    """Its place in its fleet. It is alone unless it is idle."""
    settler_held_up: float = 0.0
    """For how many seconds the settler has been busy with something other than the database."""


class Found(NamedTuple):
    """
    The result of a claim.
    """

    jobs: int
    took: float = 0.0
    gated: int = 0
    """How many have an order key or a limit."""
    all_may_wait: bool = True
    was_announced: bool = False
    """The search for lanes was left out."""
    may_have_more: bool = False
    """Claim again at once, whatever was found."""
    due_in: float | None = None
    """Seconds until the next known job is due."""
    retry_in: float | None = None
    """Seconds until a search that was put off may run, or a locked key is tried again."""
    is_listening: bool = False
    """Pushes notify this worker or another one of its fleet."""
    poll_max: float = math.inf
    """The longest interval on this database, if pushes do not notify."""
    jitter: float = 0.5
    """Random, from 0 to 1."""
    round: int = 0
    """In how many starts each weighted queue or fair key is served once."""


@dataclass(slots=True)
class ClaimJobs:
    free: int
    prefetch: int
    announced: bool = False
    """Try the lane that a notification has named, before a search."""
    is_poll: bool = False
    """It will probably find nothing, so it should search before it opens a transaction."""


@dataclass(slots=True)
class WaitToClaim:
    until: float
    wake_at: int = -1
    """Or until `busy` has dropped to this number. Never if it is negative."""
    for_pushes: bool = False
    known: News = News.NONE
    """Only a more urgent notification ends the wait."""
    for_settlement: bool = False
    """Ended jobs take up room, so their settlement ends the wait."""


@dataclass(slots=True)
class ReturnWaiting:
    """
    Return the prefetched jobs.

    Other workers can take the jobs then, and the next claim applies pauses, priorities and cancelled batches afresh.
    """


@dataclass(slots=True)
class StopIdling:
    """
    Register as busy.

    Then pushes do not pay for notifications to a worker that claims all the time anyway, and no job waits for the poll
    of a worker that is full.
    """


@dataclass(slots=True)
class WakeOthers:
    """
    Wake more idle workers. A push has named only one, and there may be more jobs than that one could take.
    """


@dataclass(slots=True)
class Stop:
    reason: str


type Action = ClaimJobs | WaitToClaim | ReturnWaiting | StopIdling | WakeOthers | Stop


class ClaimPolicy:
    """
    Decides when and how much a worker claims. Call `decide`, act on it, and report each claim and wakeup.
    """

    def __init__(
        self,
        concurrency: int,
        max_time: float | None = None,
        max_memory: int | None = None,
        poll_max: float | None = None,
    ) -> None:
        self.mode = Mode.IDLE
        self._concurrency = concurrency
        self._max_time = math.inf if max_time is None else max_time
        self._max_memory = math.inf if max_memory is None else max_memory
        self._polls = PollPolicy(poll_max)
        self._average: float | None = None
        """The moving average of a job's duration, in seconds."""
        self._window = concurrency + MIN_SAMPLES
        self._sampled = Load()
        self._began: float | None = None
        self._last_found = 0.0
        self._claim_at = -math.inf
        """When to claim, whoever's time slice it is."""
        self._not_before = -math.inf
        """How early a wakeup or a poll may bring the next claim."""
        self._prefetch_until = -math.inf
        self._could_wait = 0
        """How many jobs have come since the last one that may not wait."""
        # These three are infinite while they do not apply.
        self._busy_since = math.inf
        self._listening_since = math.inf
        self._search_by = math.inf
        self._was_woken = False
        self._wakes_others = False
        self._is_gated = False
        """Most jobs of the last claim have an order key or a limit."""

    def decide(self, now: float, load: Load) -> Action:
        if self._began is None:
            self._began = now
            self._last_found = now
        if (reason := self._reached_limit(now - self._began, load)) is not None:
            return Stop(reason)
        self._update_average(load)
        if now >= load.start_by:
            # The estimate was wrong. Start over from one at which nothing is prefetched.
            self._average = 2 * self._concurrency * PREFETCH_SECONDS
            return ReturnWaiting()
        polls = self._polls
        if load.place is not polls.place:
            polls.move(max(now, self._not_before), load.place)

        prefetch = self._prefetch(now)
        # A gated job counts until it is settled: a claim would only park its successor.
        busy = load.busy + (load.unwritten if self._is_gated else 0)
        free, wanted = self._wanted(busy, prefetch, load)
        if not wanted:  # a full worker does not poll, so it may miss jobs that are more urgent than the announced ones
            self._search_by = -math.inf
        is_saturated = self.mode is Mode.SATURATED
        idle_until = self._idle_until(is_full=is_saturated or not wanted) if load.is_idle else math.inf
        if now >= idle_until:
            self.observe_wakeup()  # the interval was chosen for a worker that is notified
            if polls.place.size > 1:
                self._average = None  # these jobs may be long, so leave the rest to the others until one has ended
            return StopIdling()
        if self._wakes_others:
            self._wakes_others = False
            return WakeOthers()

        claim_at = min(self._claim_at, polls.next_at) if wanted else math.inf
        if now >= claim_at or (wanted and is_saturated and (prefetch or not busy)):
            # After a full claim there may be more urgent jobs than the announced ones.
            announced = not is_saturated and now < self._search_by
            return ClaimJobs(free, wanted - free, announced, is_poll=not is_saturated and now < self._claim_at)
        recheck_at = now + (RECHECK_FREE if free else RECHECK_BUSY)
        until = min(recheck_at, load.start_by, idle_until, claim_at)
        for_pushes = wanted > 0 and not is_saturated
        for_settlement = not for_pushes and busy > load.busy
        return WaitToClaim(until, self._wake_at(free, prefetch), for_pushes, polls.news, for_settlement)

    def _idle_until(self, *, is_full: bool) -> float:
        """
        When a worker that is registered as idle must register as busy, unless a claim finds nothing first.
        """
        if self._polls.place.size == 1:
            return self._busy_since + BUSY_AFTER
        # In a fleet, no empty claim may mean that it has not had a time slice.
        is_busy = is_full or self._last_found >= self._busy_since + BUSY_AFTER
        return -math.inf if is_busy else math.inf

    def _wanted(self, busy: int, prefetch: int, load: Load) -> tuple[int, int]:
        """
        How many jobs would start at once, and how many to claim in all.

        Half of the prefetched ones have to be gone before more come, so that claims are few and large.
        """
        if busy > self._concurrency + prefetch // 2 or load.unsettled >= MAX_UNSETTLED:
            return 0, 0
        if load.settler_held_up > MAX_HELD_UP:  # the reports of further jobs would pile up
            return 0, 0
        wanted = min(self._concurrency + prefetch - busy, MAX_CLAIM_SIZE, load.jobs_left)
        return min(max(self._concurrency - busy, 0), wanted), wanted

    def _prefetch(self, now: float) -> int:
        """
        How many jobs should wait in memory, so that no slot is ever idle.

        A worker in a fleet leaves them to the other workers.
        """
        if self._average is None or now >= self._prefetch_until or self._polls.place.size > 1:
            return 0
        size = int(self._concurrency * PREFETCH_SECONDS / max(self._average, 1e-6))
        return min(size, MAX_GATED_PREFETCH if self._is_gated else MAX_PREFETCHED)

    def _wake_at(self, free: int, prefetch: int) -> int:
        if self.mode is Mode.SATURATED and prefetch:
            return self._concurrency + prefetch // 2
        if not free:
            return self._concurrency - 1
        return 0 if self.mode is Mode.SATURATED else -1  # more slots only matter if there are more jobs

    def observe(self, now: float, claim: ClaimJobs, found: Found) -> None:
        polls = self._polls
        polls.restart()
        if polls.place.size > 1 and now - self._last_found > 2 * MIN_POLL:  # alone, it would have had an empty poll
            self._busy_since = math.inf
        self._busy_since = min(self._busy_since, now) if found.jobs else math.inf
        self._listening_since = min(self._listening_since, now) if found.is_listening else math.inf
        if found.was_announced:
            # Such claims skip other lanes and jobs with keys, so they do not postpone the next poll.
            self._search_by = polls.poll_at(min(self._search_by, now + MIN_POLL))
        else:
            self._search_by = math.inf
        # In a large claim, a few jobs wait long for the GIL.
        self._window = max(self._concurrency, found.jobs) + MIN_SAMPLES
        if found.jobs:
            self._last_found = now
            self._is_gated = 2 * found.gated > found.jobs
        if claim.free:  # as long as plain claims bring jobs that may not wait, nothing overtakes those
            self._could_wait = self._could_wait + found.jobs if found.all_may_wait else 0
            may_prefetch = found.all_may_wait and self._could_wait >= found.round
            self._prefetch_until = now + PLAIN_CLAIM_EVERY if may_prefetch else -math.inf

        self._claim_at = math.inf
        if found.jobs >= claim.free + claim.prefetch:
            self._wakes_others = found.is_listening and self.mode is not Mode.SATURATED
            self.mode = Mode.SATURATED
            # Slots that become free meanwhile share the next claim.
            delay = min(found.took, MAX_WAKEUP_DELAY)
            self._claim_at = now + delay
        else:
            self.mode = Mode.POLLING if found.jobs else Mode.IDLE
            silence = now - self._last_found
            delay = min(silence * WAKEUP_DELAY_GROWTH, MAX_WAKEUP_DELAY) if self._was_woken else 0.0
            self._plan_poll(now, silence, found)
        self._not_before = now + delay
        self._was_woken = False
        if found.may_have_more:
            self._claim_at = now

    def _plan_poll(self, now: float, silence: float, found: Found) -> None:
        polls = self._polls
        if found.jobs:
            polls.poll_soon(now, jitter=found.jitter)
        elif found.is_listening:
            listening_for = now - self._listening_since
            polls.back_off_notified(now, silence, jitter=found.jitter, listening_for=listening_for)
        else:
            polls.back_off(now, silence, jitter=found.jitter, poll_max=found.poll_max)
        if found.due_in is not None:
            polls.poll_at(now + max(found.due_in, MIN_TIMER))
        if found.retry_in is not None:
            self._claim_at = now + max(found.retry_in, MIN_TIMER)

    def observe_error(self, now: float) -> None:
        self.mode = Mode.BACKING_OFF
        self._polls.restart()
        self._not_before = now + ERROR_PAUSE
        self._claim_at = self._not_before

    def observe_wakeup(self) -> None:
        """
        Bring the next claim forward, because a push, a settlement or a free slot may have made it worthwhile.
        """
        self._claim_at = min(self._claim_at, self._not_before)
        self._was_woken = True

    def observe_news(self, now: float, news: News) -> None:
        """
        Note a notification that the worker has received while it slept.
        """
        if news is News.FOR_US or (news is News.FOR_ANY and self._polls.place.size == 1):
            self.observe_wakeup()
        elif news:
            self._polls.hear(max(now, self._not_before), news)

    def observe_unparked(self) -> None:
        """
        Claim at once, with a full search: a throttle has woken jobs for imminent permits, and only that finds them.
        """
        if self.mode is not Mode.BACKING_OFF:
            self._claim_at = -math.inf
            self._search_by = -math.inf

    def _update_average(self, load: Load) -> None:
        before = self._sampled
        self._sampled = load
        if runs := load.runs - before.runs:
            mean = (load.run_seconds - before.run_seconds) / runs
            weight = 1 - (1 - 1 / self._window) ** runs
            self._average = mean if self._average is None else self._average + (mean - self._average) * weight

    def _reached_limit(self, seconds: float, load: Load) -> str | None:
        if seconds >= self._max_time:
            return REACHED_MAX_TIME
        if load.jobs_left <= 0 and not load.may_return_jobs:
            return REACHED_MAX_JOBS
        return REACHED_MAX_MEMORY if load.memory > self._max_memory else None
