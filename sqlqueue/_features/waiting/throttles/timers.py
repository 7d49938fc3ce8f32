"""
A worker's timers, one for each throttle whose waiters it wakes.

The worker that parks a throttle's first job sets a timer, and each tick sets the next one. If that worker stops or
dies, another worker's standby timer or repair takes over. For a per-worker rate, every worker has its own timer.
"""

import heapq
import math
import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from typing import NamedTuple

from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.jobs.registry import Registry

from .permits import AHEAD_OF_WAITERS
from .throttle_rows import digest_of
from .wake_order import QueueOrder, RoundRobin
from .wake_policy import PERMIT_TIMEOUT, LastTick, Timing

__all__ = ["MAX_PER_TICK", "ServedQueues", "Timer", "TimerSet", "WorkerView"]

TICK_RETRY = 1.0  # seconds, if a tick fails or the worker has no free slot for it
MAX_PER_TICK = 50  # throttles in one transaction
MAX_SEEN = 1000  # settings that a worker remembers from refusals


class Timer(NamedTuple):
    throttle: Throttle
    delay: float
    """Seconds from the start of the transaction that has set it until it fires."""
    woken: int | None
    """The last job that was woken. If the tables name another, some other worker has taken over."""
    last: LastTick = LastTick()
    rotation: RoundRobin = RoundRobin()
    is_standby: bool = False
    """A standby timer wakes no job while another worker does, and does not replace a timer that is up to date."""
    missed: int = 0
    """How often a standby timer has seen a permit taken although no waiter was woken."""
    is_stuck: bool = False
    """The woken job stays unclaimed. The timer fires seldom, because the repair notices when that ends."""
    is_contested: bool = False
    """Another throttle has refused a job that this timer has woken."""


class WorkerView(NamedTuple):
    """
    What the timers need to know about their worker.
    """

    worker: str | None
    """The worker's name. None in the testing kit, where only the repair wakes jobs."""
    queues: QueueOrder
    paused: Callable[[], Set[str]]
    declared: Callable[[], Iterable[Throttle]]
    """The throttles in its code. If a function computes a throttle's key, the key here is only its kind."""
    notify: Callable[[], object]
    """Tells the claimer that `TimerSet.next_at` has changed."""
    asks_functions: Callable[[], bool] = bool
    """Whether its code has rates that only `TimerSet.answers` can judge."""


class ServedQueues:
    """
    The queues from which a worker claims at present. It contains their digests, as a `ListInfo` stores them.
    """

    def __init__(self, view: WorkerView | None) -> None:
        self._has_all = view is not None and not view.queues.names
        self._named = set(map(digest_of, view.queues.names if view else ()))
        self._paused = set(map(digest_of, view.paused() if view else ()))

    def __contains__(self, digest: str) -> bool:
        return (self._has_all or digest in self._named) and digest not in self._paused


class TimerSet:
    """
    Keeps the timers of one consumer. A consumer without a worker has no `view`, and sets no timers.
    """

    def __init__(self, registry: Registry, clock: Callable[[], float]) -> None:
        self.registry = registry
        self.clock = clock
        self.view: WorkerView | None = None
        self.timing = Timing()
        self.next_at = math.inf
        """When to call `fire`."""
        self.for_claim: set[str] = set()
        """
        The keys of the per-worker rates whose timers have fired. The worker's next claim wakes their waiters in its
        transaction, so that no worker without a permit takes them.
        """
        self._lock = threading.Lock()
        self._timers: dict[str, tuple[float, Timer]] = {}
        self._times: list[tuple[float, str]] = []
        """A heap, which also has times that no longer apply."""
        self._seen: set[Throttle] = set()
        """The settings that have refused jobs of this worker. Middleware may create a throttle for each run."""
        self.answers: dict[Throttle, bool | None] = {}
        """
        By stored settings, whether a function gives the first waiter other ones. None if no function has that key.
        """

    @property
    def worker(self) -> str | None:
        return self.view.worker if self.view else None

    @property
    def queues(self) -> QueueOrder:
        return self.view.queues if self.view else QueueOrder()

    def timer_of(self, key: str) -> Timer | None:
        found = self._timers.get(key)
        return found[1] if found else None

    def stuck_interval(self) -> float:
        """
        The polling interval while a woken job stays unclaimed. It grows with the number of such stuck lists.
        """
        with self._lock:
            return PERMIT_TIMEOUT * max(sum(timer.is_stuck for _, timer in self._timers.values()), 1)

    def fire(self, now: float) -> set[str]:
        """
        Return the keys of the shared throttles that are due for a tick. Those of per-worker rates go to `for_claim`.
        """
        keys: set[str] = set()
        with self._lock:
            while self._times and self._times[0][0] <= now and len(keys) < MAX_PER_TICK:
                at, key = heapq.heappop(self._times)
                if key in self._timers and self._timers[key][0] == at:
                    timer = self._timers[key][1]
                    (self.for_claim if timer.throttle.is_per_worker else keys).add(key)
                    self._schedule(timer, now + TICK_RETRY)
            self.next_at = self._times[0][0] if self._times else math.inf
        return keys

    def update(self, timers: Iterable[Timer], ended: Iterable[Timer], *, began: float | None = None) -> None:
        """
        Set the new timers of a committed transaction, and remove those that it has ended.

        Args:
            began: when it began, if it was a timer's tick.
        """
        if self.view is None:
            return
        now = self.clock()
        with self._lock:
            if began is not None:
                self.timing = self.timing.after(now - began)
            before = self.next_at
            for timer in ended:
                if self.timer_of(timer.throttle.key) is timer:  # another thread may have begun a new list
                    del self._timers[timer.throttle.key]
            for timer in timers:
                known = self.timer_of(timer.throttle.key)
                is_current = known is not None and (timer.throttle.is_per_worker or known.woken == timer.woken)
                # A tick in another thread may have committed after the transaction of this standby timer.
                is_current |= known is not None and now - known.last.at < PERMIT_TIMEOUT
                if not (timer.is_standby and is_current):
                    self._schedule(timer, (now if began is None else began) + timer.delay)
                elif known is not None and known.is_stuck:  # the new waiter may be more urgent than the woken job
                    self._schedule(known._replace(is_stuck=False), now + timer.delay)
            self.next_at = self._times[0][0] if self._times else math.inf
        if self.next_at < before:
            self.view.notify()

    def _schedule(self, timer: Timer, at: float) -> None:
        self._timers[timer.throttle.key] = at, timer
        heapq.heappush(self._times, (at, timer.throttle.key))
        if len(self._times) > 2 * len(self._timers) + MAX_PER_TICK:
            self._times = sorted((at, key) for key, (at, _) in self._timers.items())

    def note_refusals(self, throttles: Collection[Throttle]) -> None:
        """
        Remember that these throttles have refused jobs of this worker, so its code has them.
        """
        known = self._known()
        seen = {_settings_of(throttle) for throttle in throttles if _settings_of(throttle) not in known.of(throttle)}
        if seen:
            self._seen = seen | self._seen if len(self._seen) < MAX_SEEN else seen

    def find_outdated(self, waits: Mapping[Throttle, float]) -> set[Throttle]:
        """
        The stored throttles whose settings do not match this worker's code, given the seconds that their waiters wait.

        That only wakes a waiter early. Its request converts the bucket to the settings that it really has.
        """
        outdated = {stored for stored in waits if self.answers.get(stored)}
        if self.view is None or self.worker is None or not waits:
            return outdated
        known = self._known()
        unasked = False if self.view.asks_functions() else None
        for stored, wait in waits.items():
            if stored.is_breaker or self.answers.get(stored, unasked) is None:
                is_old_pause = stored.is_breaker and wait > (stored.interval + 2 * AHEAD_OF_WAITERS).total_seconds()
                if is_old_pause or _settings_of(stored) not in known.of(stored):
                    outdated.add(stored)
        return outdated

    def _known(self) -> _Known:
        return _Known([*(self.view.declared() if self.view else ()), *self._seen])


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
        The settings of the throttles that may have this key.
        """
        return self._by_key.get(stored.key, set()) | self._by_key.get(stored.kind, set())


def _settings_of(throttle: Throttle) -> Throttle:
    return throttle._replace(key=throttle.kind, cost=1)
