"""
Claims jobs when `policy/claiming.py` says so.
"""

import sys
from collections.abc import Callable
from dataclasses import dataclass
from operator import attrgetter

from sqlqueue._admin.workers.worker_rows import Idle
from sqlqueue._consumer.consumer import Consumer
from sqlqueue._consumer.requests import ClaimRequest
from sqlqueue._database import DATABASE_ERRORS, database_of, first_line
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._features.waiting.gate import gated
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.news import News
from sqlqueue._model.logs import log
from sqlqueue._worker.idle.change_listener import ChangeListener
from sqlqueue._worker.idle.status_query import StatusQuery
from sqlqueue._worker.outages import OutageMonitor
from sqlqueue._worker.policy.claiming import (
    ClaimJobs,
    ClaimPolicy,
    Found,
    Load,
    ReturnWaiting,
    Stop,
    StopIdling,
    WaitToClaim,
    WakeOthers,
)
from sqlqueue._worker.policy.grace import OutageGrace
from sqlqueue._worker.process.memory import memory_in_use
from sqlqueue._worker.settings import Environment, Settings

from .intake import Intake
from .settler import Settler
from .slots import Slots

__all__ = ["Claimer"]

# An estimate of the starts in which every fair key is served. With more, a few large jobs could prevent prefetching.
ROUND_OF_KEYS = 50


@dataclass(eq=False)
class Claimer:
    """
    Claims jobs for the worker's slots. Calls `finish` with the reason when the worker should stop, as at `max_jobs`.
    """

    _settings: Settings
    _environment: Environment
    _database: QueueDatabase
    _consumer: Consumer
    _intake: Intake
    _slots: Slots
    _settler: Settler
    _outages: OutageMonitor
    _grace: OutageGrace
    _listener: ChangeListener
    _status_query: StatusQuery
    _finish: Callable[[str], object]

    def __post_init__(self) -> None:
        settings = self._settings
        self.wakeup = self._listener.wakeup
        self._policy = ClaimPolicy(settings.concurrency, settings.max_time, settings.max_memory, settings.poll_max)
        self._waits_for_pushes = False
        self._known_news = News.NONE
        self._last_queues: set[str] = set()
        """The queues of the jobs of the last claim, if the worker was listening."""

    def step(self, now: float) -> float:
        """
        Carry out one decision of `ClaimPolicy`. Returns the time of the next pass, unless `wakeup` is set before.
        """
        if self.wakeup.clear():
            self._policy.observe_wakeup()
        timer_set = self._consumer.timer_set
        if now >= timer_set.next_at:
            self._wake_throttled_jobs(now)
            now = self._environment.clock()
        load = self._load()
        match self._policy.decide(now, load):
            case ClaimJobs() as claim:
                self._claim(now, claim, load)
            case WaitToClaim(until, wake_at, for_pushes, known, for_settlement):
                self._waits_for_pushes = for_pushes
                self._known_news = known
                self._slots.wake_at(wake_at)
                self._settler.is_awaited = for_settlement
                # Check both again, to avoid a lost wakeup.
                if self._slots.busy <= wake_at < load.busy or (for_settlement and not self._settler.unwritten):
                    return now
                return until if until < timer_set.next_at else timer_set.next_at
            case ReturnWaiting():
                self._slots.return_waiting()
            case StopIdling():
                self._listener.stop_idling()
            case WakeOthers():
                self._listener.wake_others(self._last_queues)
            case Stop(reason):
                self._finish(reason)
        return now

    def sleep(self, seconds: float) -> None:
        """
        Sleep between two passes. A notification of a push also ends the sleep.
        """
        if news := self._listener.wait(seconds, for_pushes=self._waits_for_pushes, known=self._known_news):
            self._policy.observe_news(self._environment.clock(), news)

    def _wake_throttled_jobs(self, now: float) -> None:
        """
        Wake the next waiters of throttles, also while no slot is free here: other workers may have some.
        """
        timer_set = self._consumer.timer_set
        try:
            has_woken = bool(keys := timer_set.fire(now)) and self._consumer.repairs.tick(keys)
        except DATABASE_ERRORS as error:  # the timers fire again, and claims report an outage
            log.info("jobs wait longer for their rate limits and circuit breakers: %s", first_line(error))
            return
        if has_woken or timer_set.for_claim:
            self._policy.observe_unparked()

    def _load(self) -> Load:
        settings = self._settings
        slots = self._slots
        idle = self._listener.idle
        # Read before `slots.given`, because a job may be returned in between.
        may_return_jobs = settings.max_jobs is not None and slots.has_unstarted()
        return Load(
            *slots.load(),
            unwritten=self._settler.unwritten,
            unsettled=self._settler.backlog,
            jobs_left=sys.maxsize if settings.max_jobs is None else settings.max_jobs - slots.given,
            may_return_jobs=may_return_jobs,
            memory=0.0 if settings.max_memory is None else memory_in_use(),
            is_idle=self._listener.is_listening or idle is not Idle.NO,
            place=self._status_query.place(idle),
            settler_held_up=self._settler.held_up_for,
        )

    def _claim(self, began: float, claim: ClaimJobs, load: Load) -> None:
        settings = self._settings
        listener = self._listener
        listener.free_connections()
        request = self._intake.begin_claim(
            claim.free, claim.prefetch, best_effort=True, is_poll=claim.is_poll, max_jobs=load.jobs_left
        )
        try:
            with self._outages.asking("claim"), self._grace.watching(ends_outage=True):
                lane = listener.take_announced()
                deliveries, was_announced = self._lease(request, claim, lane)
            if not deliveries and settings.stop_when_empty and self._is_empty():
                self._finish("empty")
                return
        except DATABASE_ERRORS as error:
            self._outages.failed(error)
            self._policy.observe_error(self._environment.clock())
            return
        self._intake.start(deliveries)
        took = self._environment.clock() - began
        has_begun_to_listen = not deliveries and listener.start_idling(request, has_peers=self._status_query.has_peers)
        if listener.is_listening:
            self._last_queues = {job.queue for job in deliveries}
        due_in, retry_in = self._consumer.finder.timers(settings.queues)
        has_fair_keys = any(job.fair_key is not None for job in deliveries)
        found = Found(
            len(deliveries),
            took,
            gated=len([job for job in gated(deliveries) if job.chunk is None]),
            all_may_wait=all(map(attrgetter("may_wait"), deliveries)),
            was_announced=was_announced,
            may_have_more=has_begun_to_listen or self._consumer.finder.lookahead > 0,
            due_in=due_in,
            retry_in=retry_in,
            is_listening=listener.is_listening,
            poll_max=database_of(self._database.engine.dialect).poll_max,
            jitter=self._environment.random(),
            round=max(sum(settings.weights.values()), ROUND_OF_KEYS if has_fair_keys else 0),
        )
        self._policy.observe(self._environment.clock(), claim, found)

    def _lease(
        self, request: ClaimRequest, claim: ClaimJobs, lane: tuple[str, int] | None
    ) -> tuple[list[Delivery], bool]:
        """
        Claim jobs. Returns them, and whether the search for lanes was skipped.
        """
        if claim.announced and lane is not None:
            deliveries = self._listener.claim(lane, request)
            if deliveries:
                return deliveries, True
        deliveries = self._consumer.source.claim(request)
        # The finder may have skipped a costly search, so try the announced lane.
        if not deliveries and request.is_wanted():
            deliveries = self._listener.claim(None if claim.announced else lane, request)
        return deliveries, False

    def _is_empty(self) -> bool:
        """
        Whether no job is due, this worker holds none, and none is about to follow from one that it held.
        """
        if not self._settler.is_idle or self._consumer.locked.keys:
            return False
        if self._consumer.repairs.repair():  # first, or both reads could miss a callback that another worker pushes
            return False
        due_in = self._consumer.source.due_in(self._settings.queues)
        return due_in is None or due_in > 0
