"""
A scheduler whose switches take the same time however many workers there are.
"""

from __future__ import annotations

import heapq
import math
from collections import defaultdict
from collections.abc import Callable
from itertools import count
from random import Random

from tests.support.simulation.scheduler import Process, Scheduler, Thread


class FleetScheduler(Scheduler):
    """
    Tests a thread's condition only after a thread of the same process has run, or after `touch`.
    """

    def __init__(self, random: Random) -> None:
        super().__init__(random)
        self._numbers = count()
        self._timers: list[tuple[float, int, Thread]] = []
        self._valid_timers: dict[Thread, int] = {}
        self._waiting: defaultdict[Process, dict[Thread, None]] = defaultdict(dict)
        """The threads that have a condition. Dictionaries serve as sets, because their order is repeatable."""
        self._touched: dict[Process, None] = {}
        self._last: Thread | None = None

    def touch(self, process: Process) -> None:
        """Another process has done something that this one may be waiting for."""
        self._touched[process] = None

    def spawn(self, process: Process, name: str, function: Callable[[], object]) -> Thread:
        thread = Thread(process, name, function, self._main)
        stalls = [one.ends for one in process.troubles if one.kind == "stall"]
        thread.stalled_until = max(stalls, default=0.0)
        self._threads.append(thread)
        self._set_timer(thread, self.now)
        return thread

    def _set_timer(self, thread: Thread, at: float) -> None:
        number = next(self._numbers)
        self._valid_timers[thread] = number
        if at < math.inf:
            heapq.heappush(self._timers, (at, number, thread))

    def _next(self) -> Thread:
        if (last := self._last) is not None:
            self.touch(last.process)
            if not last.dead:
                self._set_timer(last, last.wake_at)
                if last.condition is not None:
                    self._waiting[last.process][last] = None
        self._test_conditions()
        self._last = self._pop_timer()
        return self._last

    def _test_conditions(self) -> None:
        for process in self._touched:
            waiting = self._waiting[process]
            for thread in [thread for thread in waiting if thread.condition()]:
                del waiting[thread]
                self._set_timer(thread, self.now)
        self._touched.clear()

    def _pop_timer(self) -> Thread:
        while True:
            assert self._timers, "all threads wait for each other"
            at, number, thread = heapq.heappop(self._timers)
            if number != self._valid_timers[thread] or not thread.process.is_alive:
                continue
            if thread.stalled_until > max(at, self.now):
                self._set_timer(thread, thread.stalled_until)
                continue
            if at > self.now:
                self.now = max(math.ceil(at * 1e6) / 1e6, at)
            self._waiting[thread.process].pop(thread, None)
            return thread
