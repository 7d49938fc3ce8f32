"""
Runs in which all workers lose the database for two leases, and get it back one after another. No other fault strikes.
"""

from __future__ import annotations

from tests.support.simulation.history import LIMITS, Act
from tests.support.simulation.network import REFUSED, SILENT
from tests.support.simulation.steps.world import FlowWorld
from tests.support.simulation.tables import Row, Tables
from tests.support.simulation.workers import Worker
from tests.support.simulation.workloads import WORKLOADS, lane, push, quick
from tests.support.simulation.world import World

LEASE = 3


class SharedOutage(World):
    """Any four consecutive seeds have a closed and a silent outage, each with and without a death and a new worker."""

    keeps_leases = True

    def __init__(self, tables: Tables, seed: int) -> None:
        super().__init__(tables, seed)
        self.lease = LEASE
        self.operators = []
        self.faults = []
        self._size = 3
        self._locks_keys = False
        self._kind = (REFUSED, SILENT)[seed % 2]
        self._has_death = seed % 4 >= 2

    def _direct(self) -> None:
        self.start("outage", self._fail_over)
        super()._direct()

    def _await_moment(self) -> None:
        raise NotImplementedError

    def _fail_over(self) -> None:
        scheduler = self.scheduler
        scheduler.wait(lambda: len(self.serving()) == self._size)
        self._await_moment()
        scheduler.note(f"the outage begins: {self._kind}")
        self.history.reached[f"{self._kind} outage"] += 1
        for worker in self.workers:
            self.network.cut_off(worker, 2 * LEASE + self.random.uniform(0, 1.5 * LEASE), self._kind)
        # The successor of a dead worker starts within two seconds, so it may be the first to reach the database.
        scheduler.sleep(2 * LEASE)
        if self._has_death:
            self._kill(self.random.choice(self.workers))

    def _kill(self, worker: Worker) -> None:
        self.history.reached["death with jobs"] += any(row.reserved_by == worker.name for row in self.tables.read(Row).values())
        worker.kill()


class JobsInOutage(SharedOutage):
    def _choose_traffic(self, seed: int) -> None:
        super()._choose_traffic(seed)
        self.workloads = ["tasks", "ordered", "limited", self.random.choice(list(WORKLOADS))]

    def _await_moment(self) -> None:
        """Push jobs that end during the outage or after it, and wait for one that has a long run within a series."""
        random = self.random
        plan = self.history.plan

        def long() -> tuple[Act, ...]:
            return Act(random.choice((1, 4 * LEASE)), heeds_lost=random.random() < 0.2), *quick(self)

        where = lane(self)
        gate = random.choice(({"ordered_by": "series"}, {"handler": min(LIMITS, key=LIMITS.get)}))
        slow = plan(**where, **gate, script=(Act(4 * LEASE), *quick(self)))
        before = [plan(**where, **gate, script=quick(self)) for _ in range(15)]
        after = [plan(**where, **gate, script=quick(self)) for _ in range(3)]
        others = [plan(**where, handler=name, script=long()) for name in ("task_once", random.choice(("plain", "once", *LIMITS)))]
        push(self, *others, *before, slow, *after)
        self.scheduler.wait(lambda: slow.runs)
        self.scheduler.sleep(random.uniform(0, 0.7))
        for run in self.history.running:
            self.history.reached["task in an outage"] += run.job.is_task
            self.history.reached["order key in an outage"] += run.job.ordered_by is not None
            self.history.reached["limit in an outage"] += run.job.handler in LIMITS
            self.history.reached["series in an outage"] += run.lease.follows is not None


class StepsInOutage(SharedOutage, FlowWorld):
    _awaited: str | None = None

    def _await_moment(self) -> None:
        """Wait until the function of a step runs that takes no session."""
        self._awaited = "call"
        while self._awaited:
            self._push()
            self.scheduler.wait(lambda: not self._awaited, self.scheduler.now + 0.5)
        self.history.reached["step in an outage"] += 1

    def interrupt(self, flow, step) -> float:
        if step.kind != self._awaited:
            return 0
        self._awaited = None
        return 0.1
