"""
A worker of a fleet. It records when it could have started a job, and why it sends statements.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from tests.support.simulation.network import REFUSED, SILENT
from tests.support.simulation.workers import Worker

if TYPE_CHECKING:
    from tests.support.simulation.fleet.plans import Member
    from tests.support.simulation.fleet.world import FleetWorld

CLAIMING = "claiming"
"""The cause of a claimer's statements until its step ends. Then they count for `jobs` or for `polls`."""


class FleetWorker(Worker):
    _world: FleetWorld

    def __init__(self, world: FleetWorld, name: str, member: Member) -> None:
        self.running = 0
        self.free_since = 0.0
        """Since when it has had a free slot. Infinite while it is full."""
        self.after_claim_step: Callable[[], object] = lambda: None
        self._tasks: dict[str, str] = {}
        """The periodic task that each thread is running."""
        self._jitters: dict[str, Random] = {}
        self._claiming_costs: Counter[str] = Counter()
        super().__init__(world, name, world.plan.latency, queues=member.queues, concurrency=member.concurrency, notify=member.notify)
        services = self._services
        services.claimer.step = partial(self._step_claimer, services.claimer.step)
        services.intake.begin_claim = partial(self._begin_claim, services.intake.begin_claim)
        for periodic in (services.steering, services.scheduling, services.heartbeat, services.maintenance):
            periodic.attempt = partial(self._attempt, periodic.attempt)

    @property
    def is_cut_off(self) -> bool:
        now = self._scheduler.now
        return any(trouble.kind in (REFUSED, SILENT) for trouble in self.troubles_in(now, now))

    def available_since(self) -> float:
        """Since when nothing has kept it from starting a job."""
        if not self.is_serving or self._signal:
            return math.inf
        return max(self.free_since, self.started_at, *(trouble.ends for trouble in self.troubles))

    def stop(self) -> None:
        super().stop()
        self._scheduler.touch(self)

    def charge(self, count: str, number: int) -> None:
        """Book round trips or commits of the running thread."""
        cause = self._cause()
        if cause == CLAIMING:
            self._claiming_costs[count] += number
        else:
            self._world.costs[count, cause] += number

    def _cause(self) -> str:
        thread = self._scheduler.current.name
        return self._tasks.get(thread, "jobs")

    def _jitter(self) -> float:
        """Each thread has its own random numbers, so that a change to the claimer does not move the periodic work."""
        thread = self._scheduler.current.name
        if thread not in self._jitters:
            self._jitters[thread] = Random(f"{self._world.seed} {self.name} {thread}")
        return self._jitters[thread].random()

    def _attempt(self, attempt: Callable[..., float | None], name: str, run: Callable[[], Any]) -> float | None:
        thread = self._scheduler.current.name
        self._tasks[thread] = name
        try:
            return attempt(name, run)
        finally:
            del self._tasks[thread]

    def _step_claimer(self, step: Callable[[float], float], now: float) -> float:
        slots = self._services.slots
        given = slots.given
        self._tasks["claim"] = CLAIMING
        next_step = step(now)
        del self._tasks["claim"]
        cause = "jobs" if slots.given > given else "polls"
        for count, number in self._claiming_costs.items():
            self._world.costs[count, cause] += number
        self._claiming_costs.clear()
        self.after_claim_step()
        return next_step

    def _begin_claim(self, begin_claim: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        self._scheduler.note("claims")
        self._world.before_claim(self)
        return begin_claim(*arguments, **options)
