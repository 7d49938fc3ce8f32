"""
One run of a fleet: its workers start, jobs trickle in while a fault strikes, and a burst comes last.
"""

from __future__ import annotations

import math
import statistics
from collections import Counter
from collections.abc import Callable
from functools import cache, partial
from random import Random
from types import SimpleNamespace

import pytest

from tests.support.internals import database_of
from tests.support.simulation.fleet import checks
from tests.support.simulation.fleet.application import DELAY, FleetApplication, Job
from tests.support.simulation.fleet.listeners import Switchboard
from tests.support.simulation.fleet.plans import Plan, choose_plan
from tests.support.simulation.fleet.scheduler import FleetScheduler
from tests.support.simulation.fleet.workers import FleetWorker
from tests.support.simulation.history import History
from tests.support.simulation.network import REFUSED, SILENT, Effects, Network
from tests.support.simulation.scheduler import Process
from tests.support.simulation.tables import Tables
from tests.support.simulation.world import World

AUDIT_EVERY = 0.02
LONG = 1000.0
"""Seconds. No run lasts until such a job or such a fault ends."""
BURST = 300
SETTLING = 3.0
"""Seconds in which idle workers learn of a change in their fleet."""


class FleetWorld(World):
    """
    Args:
        plan: by default the seed chooses it.
        shares_queue: all workers use one `Queue` and its pool. That saves connections, and the time to compile statements.
    """

    application_class = FleetApplication
    workers: list[FleetWorker]

    def __init__(self, tables: Tables, seed: int, plan: Plan | None = None, *, shares_queue: bool = True) -> None:
        self.tables = tables
        self.seed = seed
        self.replay = f"seed {seed}"
        self.plan = plan or choose_plan(seed)
        self.random = Random(seed)
        self.scheduler = FleetScheduler(Random(self.random.random()))
        self.notifications = Switchboard(self.scheduler, tables.dialect.name)
        # Statements take no time. Only one runs at once, so a large fleet would wait for the database.
        self.network = Network(self.scheduler, Random(self.random.random()), 0.0, lambda: None, self._publish)
        self.workers = []
        self.applications = []
        self.jobs: list[Job] = []
        self.unfinished: list[Job] = []
        self.costs: Counter[tuple[str, str]] = Counter()
        """By count and cause: the workers' `transactions`, and what a meter passes to `charge`."""
        self.trickle_costs: Counter[tuple[str, str]] = Counter()
        self.history = History()
        self.workloads = []
        self.lease = 60
        self.schedule = None
        self.preemption = 0
        self._locks_keys = False
        self._has_old_snapshot = False
        self._shares_queue = shares_queue
        self._shop = Process("shop", self.plan.latency)
        self._threads = []
        self._traffic = Random(f"traffic {seed}")
        """Fleets of different sizes get the same jobs at the same intervals."""
        self._strikes_at = math.inf
        """The first worker that claims after this time is struck."""
        self._victims: list[FleetWorker] = []
        self.scheduler.note(f"{self.plan}")

    def _replace_real_waits(self, patch: pytest.MonkeyPatch) -> None:
        kind = type(database_of(self.tables.dialect))
        oldest_snapshot = kind.oldest_snapshot
        super()._replace_real_waits(patch)

        def ask_and_pretend(*arguments: object) -> tuple[int, int]:
            oldest_snapshot(*arguments)  # its statement has to be counted
            return self._oldest_snapshot()

        patch.setattr(kind, "oldest_snapshot", ask_and_pretend)
        patch.setattr("sqlqueue._database.patches.pools.time", SimpleNamespace(monotonic=lambda: self.scheduler.now))
        patch.setattr("sqlqueue._database.patches.connection_reuse.time", SimpleNamespace(monotonic=lambda: self.scheduler.now))
        patch.setattr("sqlqueue._database.schema.lru_cache", lambda maxsize: cache)  # each worker has statements of its own
        self.notifications.install(patch)

    def new_application(self) -> FleetApplication:
        """The first one is the producer's, so that no push wakes a worker directly."""
        if self._shares_queue and len(self.applications) > 1:
            return self.applications[-1]
        return super().new_application()

    def charge(self, count: str, number: int) -> None:
        thread = self.scheduler.current
        if thread is not None and isinstance(thread.process, FleetWorker):
            thread.process.charge(count, number)

    def _publish(self, effects: Effects) -> None:
        self.charge("transactions", 1)
        self.notifications.publish(effects)

    def _audit(self) -> None:
        while True:
            self.scheduler.sleep(AUDIT_EVERY)
            checks.check_waits(self)

    def _direct(self) -> None:
        plan = self.plan
        self.start_workers(within=1.0)
        self.scheduler.sleep(SETTLING + self._traffic.random())
        if plan.fault in ("full", "stopping"):
            self._occupy()
        if plan.fault is not None and plan.spares_one:
            self._strike_all_but_one()
        if plan.fault is not None:
            self.scheduler.sleep(plan.pause_after_fault)
        self.trickle_costs = self._costs_of(self._trickle)
        self.scheduler.sleep(DELAY + checks.TAKEOVER + 0.5)
        if plan.has_burst:
            self._burst()

    def _costs_of(self, action: Callable[[], object]) -> Counter[tuple[str, str]]:
        before = self.costs.copy()
        action()
        return self.costs - before

    # --- workers

    def start_workers(self, *, within: float) -> None:
        members = self.plan.members
        for number, member in enumerate(members, 1):
            self.workers.append(FleetWorker(self, f"w{number:04}", member))
            self.scheduler.sleep(within / len(members))

    def _occupy(self) -> None:
        """Push long jobs: for all slots but a few, or about one for each worker, so that a stopping one stays registered."""
        workers = self.workers
        slots = sum(worker.concurrency for worker in workers)
        if self.plan.fault == "stopping":
            wanted = min(len(workers), slots - 1)
        elif self.plan.spares_one:
            wanted = slots - 1
        else:
            wanted = slots // 2
        for _ in range(wanted):
            self.push("plain", self.random.choice(self.plan.queues), LONG)
            self.scheduler.sleep(min(0.1, 1 / wanted))

    def _strike_all_but_one(self) -> None:
        spared = min(self.workers, key=lambda worker: (worker.running - worker.concurrency, self.random.random()))
        for worker in self.workers:
            if worker is not spared:
                self._strike(worker)

    def before_claim(self, worker: FleetWorker) -> None:
        if self.scheduler.now >= self._strikes_at and worker not in self._victims and len(self._victims) < len(self.workers) - 1:
            self._strikes_at = math.inf
            self._strike(worker)

    def _strike(self, worker: FleetWorker) -> None:
        fault = self.plan.fault
        if fault == "full":  # `_occupy` has seen to that
            self.history.reached[fault] += any(other.running == other.concurrency for other in self.workers)
            return
        self._victims.append(worker)
        self.history.reached[fault] += 1
        self.scheduler.note(f"strikes {worker}: {fault}")
        if fault == "frozen":
            self.scheduler.stall(worker, LONG)
        elif fault == "stopping":
            worker.stop()
        elif fault == "killed":
            worker.kill()
        else:
            self.network.cut_off(worker, LONG, {"refused": REFUSED, "silent": SILENT}[fault])

    # --- jobs

    def median_wait(self, queue: str | None = None) -> float:
        """Of the last attempts of the trickle's jobs, in this queue or in all."""
        return statistics.median(job.waits[-1] for job in self.jobs if job.waits and job.seconds < LONG and queue in (None, job.queue))

    def push(self, kind: str, queue: str, seconds: float, count: int = 1) -> Job:
        """Returns the first job."""
        jobs = [Job(len(self.jobs) + number, kind, queue, seconds) for number in range(count)]
        self.jobs += jobs
        self.start("producer", partial(self.application.push, jobs))
        return jobs[0]

    def _trickle(self) -> None:
        plan = self.plan
        traffic = self._traffic
        until = self.scheduler.now + plan.seconds
        while self.scheduler.now < until:
            job = self.push(traffic.choice(plan.kinds), traffic.choice(plan.queues), plan.job_seconds)
            if plan.fault is not None and self._strikes_at == math.inf and self.random.random() < plan.interval:
                self._strikes_at = self.scheduler.now + (DELAY if job.kind == "delayed" else 0)
            self.scheduler.sleep(plan.interval * (1 + plan.irregularity * traffic.uniform(-1, 1)))
        self._strikes_at = math.inf

    def _burst(self) -> None:
        scheduler = self.scheduler
        queue = self.random.choice(self.plan.queues)
        first = self.push("plain", queue, LONG, BURST)
        idle = [worker for worker in self.workers if worker.serves(first) and worker.available_since() < scheduler.now]
        began = scheduler.now
        while any(worker.running < worker.concurrency for worker in idle):
            scheduler.sleep(AUDIT_EVERY / 2)
            checks.check_filled(self, idle, scheduler.now - began)
        self.history.reached["burst"] += len(idle) > 1
