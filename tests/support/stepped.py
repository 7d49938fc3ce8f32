"""
A real worker without threads, on a clock that the test moves.
"""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from sqlqueue import Queue, Worker
from tests.support.internals import Environment, SocketWakeup, Wakeup, services_for, serving_libraries

SERVICES = ("settler", "renewer", "steering", "claimer", "scheduling", "heartbeat", "maintenance")
MAX_STEPS = 1_000_000


class SteppedWorker:
    """
    Takes the options of `Worker`, and is a context manager. Its clock stands still until the worker has nothing left to do, so the load of
    the machine changes none of its decisions. The database keeps its own clock.

    Handlers run one after another, on the caller's stack. One that calls `advance` takes so long: the other services and slots go on.

    With `listens` it registers for pushes of other processes, see `hear`. With `is_embedded` it outlasts any outage, as after `start()`.
    """

    def __init__(
        self, queue: Queue, queues: Any = None, *, listens: bool = False, is_embedded: bool = False, name: str = "", **options: Any
    ) -> None:
        self.now = 1000.0
        self.worker = Worker(queue, queues, **options)
        self.worker.name = name or self.worker.name
        environment = Environment(lambda: self.now, random.Random(0).random, SocketWakeup if listens else Wakeup)
        self.services = services_for(self.worker, environment, **({"patience": math.inf} if is_embedded else {}))
        self.deadlines = dict.fromkeys(SERVICES, -math.inf)
        self.stalled: set[str] = set()
        """Names of services, or "slots", that do nothing for now."""
        self._running = 0
        self._stepping: set[str] = set()
        self._serving, self._claiming = ExitStack(), ExitStack()

    @property
    def counts(self) -> Counter[str]:
        return self.services.in_flight.counts

    def __enter__(self) -> SteppedWorker:
        self._serving.enter_context(serving_libraries(self.worker))
        if self.services.start():
            self.services.register()
            self._claiming.enter_context(self.services.claiming())
        return self

    def __exit__(self, *error: object) -> None:
        services = self.services
        services.stop("asked to")
        self._claiming.close()
        services.settler.close()
        self.stalled = set(SERVICES) - {"settler"}
        if error[0] is None:
            self.advance(0)
        services.settler.settle_rest()
        services.host.close()
        services.deregister()
        services.withdraw_schedules()
        self._serving.close()

    def run(self) -> Counter[str]:
        """From the start until it stops by itself, as with `stop_when_empty`."""
        with self:
            self.run_until(lambda: not self.services.is_claiming and self.services.settler.is_idle)
        return self.counts

    def step(self, name: str) -> None:
        """One step of one service, due or not."""
        self._stepping.add(name)  # a listener or a hook of the test may call `advance` inside it
        try:
            self.deadlines[name] = getattr(self.services, name).step(self.now)
        finally:
            self._stepping.remove(name)

    def hear(self, timeout: float) -> None:
        """Sleep in real time until something wakes the claimer, and step it. The worker's clock stands still, so no poll becomes due."""
        self.services.claimer.sleep(timeout)
        self.step("claimer")

    def run_slot(self) -> bool:
        """Run the next waiting job or chunk, if a slot is free."""
        if self._running >= self.worker.concurrency or (waiting := self.services.slots.take()) is None:
            return False
        self._running += 1
        try:
            self.services.slots.run(waiting)
        finally:
            self._running -= 1
        return True

    def advance(self, seconds: float) -> None:
        """Do all that is due until so much later."""
        self._run(self.now + seconds, lambda: False)

    def maintain(self, seconds: float) -> None:
        """Skip so much time, and do the maintenance that is due by then. `advance` would poll all the while."""
        for name in ("heartbeat", "maintenance"):
            self.step(name)  # its first step starts the intervals
        self.now += seconds
        for name in ("heartbeat", "maintenance"):
            while self.deadlines[name] <= self.now:
                self.step(name)

    def run_until(self, condition: Callable[[], Any], within: float = 600.0) -> None:
        assert self._run(self.now + within, condition), f"it did not come true within {within} s of the worker's clock"

    def _run(self, until: float, condition: Callable[[], Any]) -> bool:
        for _ in range(MAX_STEPS):
            if condition():
                return True
            if "slots" not in self.stalled and self.run_slot():
                continue
            if not self.services.is_claiming:
                self._claiming.close()
                self.stalled.add("claimer")
            due = {name: self._due(name) for name in SERVICES if name not in self.stalled and name not in self._stepping}
            name = min(due, key=due.__getitem__, default=None)
            if name is None or due[name] > until:
                self.now = max(self.now, until)
                return bool(condition())
            self.now = due[name]
            self.step(name)
            if name == "settler" and self.services.settler.is_closed:
                self.stalled.add(name)
        raise AssertionError("the worker never comes to rest")

    def _due(self, name: str) -> float:
        wakeup = getattr(getattr(self.services, name), "wakeup", None)
        return self.now if wakeup is not None and wakeup.is_set else max(self.deadlines[name], self.now)
