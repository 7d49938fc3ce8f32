"""
A worker's alarms for the throttles whose waiters it wakes.

The worker that begins a waiting list sets an alarm, and sets the next one whenever that rings. If it stops or dies, a
worker that parks another job takes over, or else the repair of any worker. Every worker has its own alarm for a rate
that applies to each worker.
"""

from __future__ import annotations

import heapq
import math
import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from datetime import timedelta
from typing import NamedTuple

from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.jobs.registry import Registry

from .pacing import PATIENCE, LastRound, Timing
from .permits import AHEAD_OF_WAITERS
from .precedence import QueueOrder, TurnsSoFar
from .throttle_rows import digest_of

__all__ = ["MAX_PER_ROUND", "Alarm", "Pacer", "ServedQueues", "Viewpoint"]

RING_AGAIN = 1.0  # seconds, if the round fails or the worker has no free slot for it
MAX_PER_ROUND = 50  # throttles in one transaction
MAX_MET = 1000  # settings that a worker remembers from refusals


class Alarm(NamedTuple):
    throttle: Throttle
    delay: float
    """Seconds from the start of the transaction that has set it until it rings."""
    woken: int | None
    """The last job that was woken. If the tables name another, some other worker has taken over."""
    last: LastRound = LastRound()
    turns: TurnsSoFar = TurnsSoFar()
    is_backup: bool = False
    """It does not replace an alarm that is up to date, and wakes no job while another worker does that."""
    missed: int = 0
    """How often a backup has found that a permit was taken although no other waiter was woken."""
    rests: bool = False
    """The woken job stays unclaimed. The alarm rings seldom, because the repair notices when that ends."""


class Viewpoint(NamedTuple):
    """
    What differs from worker to worker.
    """

    worker: str | None
    """None in the testing kit, where only the repair wakes jobs."""
    queues: QueueOrder
    paused: Callable[[], Set[str]]
    declared: Callable[[], Iterable[Throttle]]
    """The throttles in its code. One with a key function has only its kind as its key."""
    wake: Callable[[], object]
    """Tells the claimer that `next_at` has changed."""


class ServedQueues:
    """
    The queues from which a worker claims at present. It contains their digests, because a pace has no names.
    """

    def __init__(self, viewpoint: Viewpoint | None) -> None:
        self._has_all = viewpoint is not None and not viewpoint.queues.names
        self._named = set(map(digest_of, viewpoint.queues.names if viewpoint else ()))
        self._paused = set(map(digest_of, viewpoint.paused() if viewpoint else ()))

    def __contains__(self, digest: str) -> bool:
        return (self._has_all or digest in self._named) and digest not in self._paused


class Pacer:
    """
    Keeps the alarms of one consumer. Only a worker's consumer has a `viewpoint`, and any alarms.
    """

    def __init__(self, registry: Registry, clock: Callable[[], float]) -> None:
        self.registry = registry
        self.clock = clock
        self.viewpoint: Viewpoint | None = None
        self.timing = Timing()
        self.next_at = math.inf
        """When to call `ring`."""
        self.for_claim: set[str] = set()
        """
        The keys of this worker's own rates that have a permit. Its next claim wakes their waiters in its transaction,
        so that no worker without a permit takes them.
        """
        self._lock = threading.Lock()
        self._alarms: dict[str, tuple[float, Alarm]] = {}
        self._times: list[tuple[float, str]] = []
        """A heap, which also has times that no longer apply."""
        self._met: set[Throttle] = set()
        """The settings that have refused jobs of this worker. Middleware may create a throttle for each run."""

    @property
    def worker(self) -> str | None:
        return self.viewpoint.worker if self.viewpoint else None

    @property
    def queues(self) -> QueueOrder:
        return self.viewpoint.queues if self.viewpoint else QueueOrder()

    def alarm_of(self, key: str) -> Alarm | None:
        found = self._alarms.get(key)
        return found[1] if found else None

    def length_of_rest(self) -> float:
        """
        The seconds between two rounds for a list that rests. All such lists together cost no more than one.
        """
        with self._lock:
            return PATIENCE * max(sum(alarm.rests for _, alarm in self._alarms.values()), 1)

    def ring(self, now: float) -> set[str]:
        """
        Returns the keys of the shared throttles that are due for a round, and adds others to `for_claim`.
        """
        keys: set[str] = set()
        with self._lock:
            while self._times and self._times[0][0] <= now and len(keys) < MAX_PER_ROUND:
                at, key = heapq.heappop(self._times)
                if key in self._alarms and self._alarms[key][0] == at:
                    alarm = self._alarms[key][1]
                    (self.for_claim if alarm.throttle.is_per_worker else keys).add(key)
                    self._schedule(alarm, now + RING_AGAIN)
            self.next_at = self._times[0][0] if self._times else math.inf
        return keys

    def update(self, alarms: Iterable[Alarm], ended: Iterable[Alarm], *, began: float | None = None) -> None:
        """
        Apply what a committed transaction has decided.

        Args:
            began: when it began, if it was the round of an alarm.
        """
        if self.viewpoint is None:
            return
        now = self.clock()
        with self._lock:
            if began is not None:
                self.timing = self.timing.after(now - began)
            before = self.next_at
            for alarm in ended:
                if self.alarm_of(alarm.throttle.key) is alarm:  # another thread may have begun a new list
                    del self._alarms[alarm.throttle.key]
            for alarm in alarms:
                known = self.alarm_of(alarm.throttle.key)
                is_current = known is not None and (alarm.throttle.is_per_worker or known.woken == alarm.woken)
                # A round in another thread may have committed after the transaction of this backup.
                is_current |= known is not None and now - known.last.at < PATIENCE
                if not (alarm.is_backup and is_current):
                    self._schedule(alarm, (now if began is None else began) + alarm.delay)
                elif known is not None and known.rests:  # the new waiter may be more urgent than the woken job
                    self._schedule(known._replace(rests=False), now + alarm.delay)
            self.next_at = self._times[0][0] if self._times else math.inf
        if self.next_at < before:
            self.viewpoint.wake()

    def _schedule(self, alarm: Alarm, at: float) -> None:
        self._alarms[alarm.throttle.key] = at, alarm
        heapq.heappush(self._times, (at, alarm.throttle.key))
        if len(self._times) > 2 * len(self._alarms) + MAX_PER_ROUND:
            self._times = sorted((at, key) for key, (at, _) in self._alarms.items())

    def note_refusals(self, throttles: Collection[Throttle]) -> None:
        """
        These throttles have refused jobs of this worker, so its code has them.
        """
        known = self._known()
        met = {_settings_of(throttle) for throttle in throttles if _settings_of(throttle) not in known.of(throttle)}
        if met:
            self._met = met | self._met if len(self._met) < MAX_MET else met

    def doubts(self, waits: Mapping[Throttle, float]) -> set[Throttle]:
        """
        Those of the stored throttles whose settings, or whose wait in seconds, this worker's code does not explain.

        A deploy has probably changed them. That is not certain, so only a job that asks may shorten a wait.
        """
        if self.worker is None or not waits:
            return set()
        known = self._known()
        doubted = set()
        for stored, wait in waits.items():
            possible = known.of(stored)
            longest = max((throttle.interval for throttle in possible), default=timedelta()) + 2 * AHEAD_OF_WAITERS
            if _settings_of(stored) not in possible or wait > longest.total_seconds():
                doubted.add(stored)
        return doubted

    def _known(self) -> _Known:
        return _Known([*(self.viewpoint.declared() if self.viewpoint else ()), *self._met])


class _Known:
    """
    The throttles in a worker's code.
    """

    def __init__(self, throttles: Iterable[Throttle]) -> None:
        self._by_key: dict[str, set[Throttle]] = {}
        for throttle in throttles:
            self._by_key.setdefault(throttle.key, set()).add(_settings_of(throttle))

    def of(self, stored: Throttle) -> set[Throttle]:
        """
        The settings of those that may have this key.
        """
        return self._by_key.get(stored.key, set()) | self._by_key.get(stored.kind, set())


def _settings_of(throttle: Throttle) -> Throttle:
    return throttle._replace(key=throttle.kind)
