"""
A run with rate limits, circuit breakers or replacing pushes: what is pushed, what operators do, and what happens to workers.
"""

from __future__ import annotations

import math
import os
import re
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from sqlalchemy.orm import Session

from tests.support.internals import journal
from tests.support.simulation import faults
from tests.support.simulation.history import FAIR_KEYS
from tests.support.simulation.network import REFUSED, SILENT
from tests.support.simulation.permits import audits, checks, order, replacements
from tests.support.simulation.permits.application import PermitApplication
from tests.support.simulation.permits.ledger import AFTER, BEFORE, DURING, Bucket, Call, Job, Ledger
from tests.support.simulation.permits.scenarios import SCENARIOS, Kind
from tests.support.simulation.scheduler import Process, VirtualLock
from tests.support.simulation.tables import Tables
from tests.support.simulation.workers import NOTIFIED_POLL, Worker
from tests.support.simulation.world import World

SECONDS = 12.0
"""For which jobs are pushed. After a deploy it is longer."""
RECOVERY = 4.0
"""The "few seconds" after a worker's trouble, a deploy, or the pause of a queue."""
MAX_SECONDS = 120.0
FAULTS = ("kill", "cut-off", "stop", "freeze", "lose_answer")
OPERATORS = ("cancel", "delete", "empty")
TENANTS = ("x", "y", "z")


class PermitWorld(World):
    """
    Producers and operators have no latency here. So each of their calls is atomic, and what it has changed is known exactly.
    """

    application_class = PermitApplication

    def __init__(self, tables: Tables, seed: int) -> None:
        super().__init__(tables, seed)
        self.schedule, self.has_listeners, self._shop, self.lease = None, False, Process("shop"), 3
        self.ledger = Ledger()
        self.is_deployed = self.has_outage = False
        self.is_verbose = "SQLQUEUE_TEST_SEED" in os.environ
        """The trace of a replay has every change of a row."""
        self._kinds = [{kind.name: kind for kind in kinds or ()} for kinds in (self.scenario.kinds, self.scenario.deployed)]
        self._ends_at = math.inf if self.scenario.deployed else SECONDS
        self._aimed: str | None = None
        self.scheduler.trace[0] += f" {self.scenario}"

    def _choose_traffic(self, seed: int) -> None:
        random, name = self.random, list(SCENARIOS)[seed % len(SCENARIOS)]
        self.scenario = SCENARIOS[name](random)
        self.workloads, self._locks_keys = [name], False
        others = ("cancel", "cancel_running", "withdraw") if self.scenario.replaces else OPERATORS
        self.operators = [*self.scenario.operators, *random.sample(others, random.choice((0, 0, 1, 2)))]
        self.faults = random.sample(FAULTS, random.choice((0, 1, 1, 2)))
        self._priorities = random.choice(((0,), (0, 0, 0, 5), (0, 0, -3, 5)))
        self._fair_keys = random.choice(((None,), FAIR_KEYS, FAIR_KEYS[1:]))

    def _replace_real_waits(self, patch: pytest.MonkeyPatch) -> None:
        super()._replace_real_waits(patch)
        time = SimpleNamespace(monotonic=lambda: self.scheduler.now, sleep=self.scheduler.sleep)
        for module in ("middleware._asking", "middleware.rate_limit", "_model.runs.middleware"):
            patch.setattr(f"sqlqueue.{module}.time", time)
        patch.setattr("sqlqueue.middleware._asking.threading", SimpleNamespace(Lock=partial(VirtualLock, self.scheduler)))

    # --- what checks may know

    def kinds(self, is_deployed: bool) -> dict[str, Kind]:
        return self._kinds[is_deployed]

    def all_kinds(self) -> list[Kind]:
        return [kind for kinds in self._kinds for kind in kinds.values()]

    def kind_of(self, job: Job) -> Kind:
        return self._kinds[self.is_deployed and not self.is_unknown(job)][job.name]

    def is_unknown(self, job: Job) -> bool:
        """Whether the deploy has removed its handler."""
        return job.name not in self._kinds[self.is_deployed]

    def job_in(self, payload: str) -> Job:
        return self.ledger.jobs[re.search(r"job\d+", payload)[0]]

    def needs(self, job: Job) -> frozenset[object]:
        """Its rates and its breaker."""
        kind = self.kind_of(job)
        return frozenset([*(Bucket.of(rate, job, None) for rate in kind.rates), *([kind.breaker] if kind.breaker else [])])

    @property
    def era(self) -> int:
        if not self.is_deployed:
            return BEFORE
        return DURING if any(worker.is_alive and not worker.application.is_deployed for worker in self.workers) else AFTER

    def is_calm(self, since: float) -> bool:
        """Whether nothing has disturbed the workers since a few seconds before this time."""
        since -= RECOVERY
        if self.era == DURING or self.ledger.steered_at > since:
            return False
        return not any(
            worker.ended_at > since and (not worker.is_alive or worker.stopping_since < math.inf or worker.troubles_in(since, math.inf))
            for worker in self.workers
        )

    def is_blocked(self, job: Job) -> bool:
        """Whether it has to wait for something other than a permit or a slot, or need not start any more."""
        ledger, limit = self.ledger, self.kind_of(job).limit
        if job.is_running or job.is_done or job.queue == ledger.paused_queue or self._is_abandoned(job):
            return True
        if self._may_wait_for_repair(job) or self.is_unknown(job):
            return True
        ahead = list(job.follows)
        if job.ordered_by or limit:
            others = [one for one in (*ledger.queued.values(), *ledger.cancelled) if one is not job]
            ahead += [one for one in others if job.ordered_by and one.ordered_by == job.ordered_by and (one.id < job.id or not one.row)]
            holders = [
                one for one in others if one.name == job.name and (one.is_leased or (not one.row and replacements.holds_up(self, one)))
            ]
            if limit and len(holders) >= limit:
                return True
        return any(replacements.holds_up(self, one) for one in ahead)

    def _may_wait_for_repair(self, job: Job) -> bool:
        """
        Neither `delete` nor a push that moves a job to another order key passes the turn on. Nor does a claim that fails a
        dead worker's job pass on its slot.
        """
        if not job.row.is_parked:
            return False
        if job.waiting_list is None:
            return self.scheduler.now < self.ledger.vacated_at.get(job.ordered_by, -math.inf) + RECOVERY
        return job.waiting_list.startswith("limit:") and self.scheduler.now < self.ledger.slot_left_at + RECOVERY

    def is_not_yet_found(self, job: Job) -> bool:
        """A worker of another queue has woken it, and the workers of its own find it only in their next complete search."""
        is_due = not job.row.is_parked and not job.is_leased and job.leased_at < job.woken_at
        return is_due and job.is_woken_from_outside and self.scheduler.now < job.woken_at + NOTIFIED_POLL

    def _is_abandoned(self, job: Job) -> bool:
        """It waits for the end of its lease and of the workers' graces, which nothing announces."""
        if not job.is_leased or job.holder is None or job.holder.is_healthy(job.leased_at):
            return False
        graces = (min(worker.grace_ends, worker.ended_at) for worker in self.workers)
        return self.scheduler.now < max(job.row.reserved_until, *graces) + NOTIFIED_POLL

    # --- the run

    def _committed(self, action: str | None = None) -> None:
        self.check(checks.check_commit, action)

    def _audit(self) -> None:
        has_breaker = any(kind.breaker for kind in self.all_kinds())
        while True:
            self.scheduler.sleep(audits.AUDIT_EVERY)
            if has_breaker:
                checks.read_pause(self)
            audits.audit(self)
            order.check_debts(self)
            if self._has_old_snapshot and self.tables.dialect.name == "postgresql" and not self.history.reached["list info in the journal"]:
                rows = self.tables.all_of("keys")
                self.history.reached["list info in the journal"] += any(
                    row.key.startswith("pace:") and row.job_id == journal.FORWARDED for row in rows
                )

    def _direct(self) -> None:
        scheduler = self.scheduler
        for place in range(self._size):
            scheduler.spawn(Process("systemd"), f"unit{place}", partial(self._keep_running, place))
        self.start("producer", partial(self._repeat, 0.4, self._replace if self.scenario.replaces else self._produce))
        for name in dict.fromkeys(self.operators):
            self.start(name, partial(self._operate_as, name))
        for name in self.faults:
            self.start("chaos", partial(self._strike_once, name))
        if self.scenario.kinds[0].breaker:
            self.start("service", self._fail_now_and_then)
        if self.scenario.deployed:
            self.start("deploy", self._deploy)
        scheduler.wait(lambda: all(thread.dead for thread in self._threads))
        self.network.traps.clear()
        self._aimed = None
        while self.ledger.queued or any(call.worker.is_alive for call in self.ledger.in_slots):
            assert scheduler.now < MAX_SECONDS, f"I4 jobs are stranded: {[job.row for job in self.ledger.queued.values()][:3]}"
            scheduler.sleep(0.1)
        until = scheduler.now + 3 * RECOVERY
        while left := checks.leftovers(self):
            assert scheduler.now < until, f"I6 rows are left: {left}"
            scheduler.sleep(0.5)
        self._is_over = True

    def _keep_running(self, place: int) -> None:
        """The first worker serves all queues."""
        random, scheduler = self.random, self.scheduler
        queues = random.choice(((), self.scenario.queues, self.scenario.queues[-1:] if place else ()))
        concurrency, notify = random.choice((1, 2, 3, 4)), random.random() < 0.85
        scheduler.sleep(random.choice((0, 0, random.uniform(0, 4))) if place else 0)
        while True:
            worker = Worker(self, f"w{next(self._numbers)}", self._latency, queues=queues, concurrency=concurrency, notify=notify)
            self.workers.append(worker)
            scheduler.wait(lambda worker=worker: not worker.is_alive)
            scheduler.sleep(random.uniform(0.1, 1))

    def _repeat(self, mean: float, action: Callable[[], object]) -> None:
        while self.scheduler.now < self._ends_at:
            action()
            self.scheduler.sleep(min(self.random.expovariate(1 / mean), 3 * mean))

    def _do(self, action: str, function: Callable[[Session], Any], what: object = "") -> Any:
        self.scheduler.note(f"{action} {what}")
        with Session(self.application.engine) as session, session.begin():
            result = function(session)
        self._committed(action)
        return result

    def _deploy(self) -> None:
        scheduler = self.scheduler
        scheduler.sleep(self.random.uniform(2, 4))
        scheduler.note("deploys")
        self.is_deployed = True
        for worker in list(self.workers):
            worker.stop()
            scheduler.wait(lambda worker=worker: not worker.is_alive)
            scheduler.sleep(self.random.uniform(0, 1.5))
        self._ends_at = scheduler.now + RECOVERY + 2

    def _fail_now_and_then(self) -> None:
        for _ in range(2):
            self.scheduler.sleep(self.random.uniform(0.3, 1.5))
            self.has_outage = True
            self.scheduler.sleep(self.random.uniform(0.5, 1.5))
            self.has_outage = False
            self.scheduler.sleep(self.random.uniform(2, 4))

    # --- producers

    def _plan(self, **options: Any) -> Job:
        random, scenario = self.random, self.scenario
        kind = random.choice(list(self.kinds(self.is_deployed).values()))
        drawn = {
            "name": kind.name,
            "queue": random.choice(scenario.queues),
            "priority": random.choice(self._priorities),
            "fair_by": random.choice((*self._fair_keys, self._fair_keys[-1], self._fair_keys[-1])),
            "tenant": random.choice(TENANTS) if any(rate.key == "function" for rate in kind.rates) else "",
            "ordered_by": random.choice("pqrs") if scenario.has_order_keys else None,
            "seconds": random.choice((0.001, 0.01, 0.04)),
            "max_attempts": 25 if kind.breaker or scenario.replaces else random.choice((1, 3, 25, 25, 25, 25)),
        }
        if scenario.has_queue_for_each_tenant:
            drawn["queue"] = scenario.queues[TENANTS.index(drawn["tenant"]) % len(scenario.queues)]
        if scenario.deployed and kind.name not in self.kinds(is_deployed=True):
            drawn["max_attempts"] = random.choice((1, 2))
        return self.ledger.plan(**drawn | options)

    def _produce(self) -> None:
        backlog = self.scenario.backlog or round(3 / self.scenario.kinds[0].rates[0].interval) + 4
        room = backlog - sum(job.queue != self.ledger.paused_queue for job in self.ledger.queued.values())
        if room > 0 and len(self.ledger.queued) < 3 * backlog:
            jobs = [self._plan() for _ in range(self.random.choice((1, self.random.randint(1, room), room)))]
            self._do("push", lambda session: self.application.queue.push_many(session, map(self.application.bind, jobs)), jobs)

    def _replace(self, key: str | None = None) -> None:
        """Other jobs compete for the slots, the order keys and the permits."""
        random = self.random
        if key is None and random.random() < 0.3 and len(self.ledger.queued) < 10:
            other = self._plan(seconds=random.choice((0.01, 0.3)))
            self._do("push", self.application.bind(other).push, other)
        job = self._plan(
            unique=key or random.choice("kkl"), seconds=random.choice((0.01, 0.3, 0.8, 1.5)), failures=random.choice((0, 0, 0, 1))
        )
        replacements.note_push(self, job)
        self._do("replace", self.application.bind(job).push, f"{job.unique} by {job.label} {job.name} {job.ordered_by}")

    # --- operators

    def _operate_as(self, name: str) -> None:
        self.scheduler.sleep(self.random.uniform(0.5, 2.5))
        if name in ("pause", "restart"):
            getattr(self, f"_{name}")()
        else:
            self._repeat(3 if name in ("empty", "doom") else 1.5, getattr(self, f"_{name}"))

    def _some_queued(self, wanted: Callable[[Job], object] = lambda job: True) -> list[Job]:
        """None or one, and mostly one of the first."""
        jobs = sorted(filter(wanted, self.ledger.queued.values()), key=lambda job: job.rank)
        return jobs and [self.random.choice(jobs[: self.random.choice((1, 3, len(jobs)))])]

    def _remove(self, action: str, jobs: list[Job]) -> None:
        queue = self.application.queue
        table = queue.metadata.tables["sqlqueue_jobs"]
        ids = [job.id for job in jobs]
        ways = {
            "cancel": lambda session: [queue.cancel(id) for id in ids],
            "delete": lambda session: [queue.delete(session, id) for id in ids],
            "clear": lambda session: [queue.clear(name) for name in self.scenario.queues],
            "hand": lambda session: session.execute(table.delete().where(table.c.id.in_(ids), table.c.reserved_until.is_(None))),
        }
        if jobs:
            self._do(action, ways[action], jobs)

    def _cancel(self) -> None:
        self._remove("cancel", self._some_queued())

    def _delete(self) -> None:
        self._remove("delete", self._some_queued())

    def _empty(self) -> None:
        ways = (
            ("clear", "delete", "cancel")
            if self.scenario.has_order_keys or self.scenario.kinds[0].limit
            else ("clear", "delete", "cancel", "hand", "hand")
        )
        self._remove(self.random.choice(ways), list(self.ledger.queued.values()))

    def _doom(self) -> None:
        jobs = [job for job in self.ledger.queued.values() if self.random.random() < 0.85]
        self.scheduler.note(f"dooms {jobs}")
        for job in jobs:
            job.is_doomed = True

    def _cancel_running(self) -> None:
        for job in self._some_queued(lambda job: job.unique and job.is_running):
            self._replace(job.unique)
            self.scheduler.sleep(self.random.choice((0, 0.1)))
            self._remove("cancel", [job])

    def _withdraw(self) -> None:
        """Removes a replacement that waits, and pushes another."""
        for job in self._some_queued(lambda job: not job.is_leased and any(old.row for old in job.follows)):
            self._remove(self.random.choice(("delete", "delete", "cancel", "clear")), [job])
            self.history.reached["push after a deleted replacement"] += 1
            self._replace(job.unique)

    def _pause(self) -> None:
        ledger, queue = self.ledger, self.application.queue
        name = self.random.choice(self.scenario.queues)
        self._do("pause", lambda session: queue.pause(name), name)
        ledger.paused_queue, ledger.steered_at = name, self.scheduler.now
        self.scheduler.sleep(RECOVERY + 4)
        self._do("resume", lambda session: queue.resume(name), name)
        ledger.paused_queue, ledger.steered_at = None, self.scheduler.now

    def _restart(self) -> None:
        """All workers at once, so that no timer is left."""
        ledger = self.ledger
        self.scheduler.sleep(2)
        self.scheduler.note("restarts all workers")
        paused = [job for job in ledger.queued.values() if job.queue == ledger.paused_queue]
        self.history.reached["restart beside paused waiters"] += any(job.row.is_parked for job in paused)
        for worker in self.serving():
            worker.stop()

    # --- faults

    def _strike_once(self, name: str) -> None:
        """Early, so that the recovery is checked while jobs still wait."""
        self.scheduler.sleep(self.random.uniform(1, 5))
        if self.random.random() < 0.6:
            self._aimed = name
        elif workers := self.serving():
            self._hit(name, self.random.choice(workers))

    def enter(self, call: Call) -> None:
        """A job has got a slot. A fault that waits for that strikes while the job asks for its permit, or a little later."""
        self.ledger.in_slots.append(call)
        if self._aimed is not None:
            self.start("fault", partial(self._hit, self._aimed, call.worker, self.random.choice((1, 1, 5)) * self._latency))
            self._aimed = None

    def _hit(self, name: str, worker: Worker, within: float = 0) -> None:
        self.scheduler.sleep(self.random.uniform(0, within))
        if name in ("kill", "stop"):
            getattr(worker, name)()
        elif name == "lose_answer":
            faults.lose_answer(self, worker)
        else:
            self.scheduler.note(f"{worker} has a {name} of {(seconds := faults.some_time(self)):.3f} s")
            self.history.reached[name] += 1
            if name == "freeze":
                self.scheduler.stall(worker, seconds)
            else:
                self.network.cut_off(worker, seconds, self.random.choice((REFUSED, SILENT, SILENT)))
