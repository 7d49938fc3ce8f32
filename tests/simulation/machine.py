"""
The core of the state machine: producers, workers and time. Other operations are subclasses in files of their own.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from hypothesis import note
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from sqlqueue.testing import Clock
from tests.simulation import checks, claims
from tests.simulation.plans import QUEUES, JobPlan, Planner, jobs_in, labels_in
from tests.simulation.state import ERRORS, Model, Run
from tests.simulation.system import WAYS, Handler, Snapshot, System

OUTCOMES = (*["done"] * 6, "discarded", *ERRORS, "other error", "fail", "fail", "release", "postpone", "died", "died")
MAX_BACKLOG = 8
OPERATIONS: dict[str, Callable[[Any], object]] = {}
"""The precondition of each operation, by its name."""


def operation(when: Callable[[Any], object] = lambda machine: True) -> Callable[[Callable[[Any], None]], Any]:
    """A rule that is followed by some traffic. Hypothesis weighs all rules alike, which alone would leave too few jobs running."""

    def decorate(method: Callable[[Any], None]) -> Any:
        def with_traffic(self: Machine) -> None:
            method(self)
            self.traffic(self.random.randint(0, 4))

        with_traffic.__name__ = method.__name__
        OPERATIONS[method.__name__] = when
        return precondition(lambda machine: bool(when(machine)))(rule()(with_traffic))

    return decorate


class Machine(RuleBasedStateMachine):
    def __init__(self, system: System, new_system: Callable[[], Any], seed: str) -> None:
        super().__init__()
        self.system = system
        self.new_system = new_system
        """Returns a context manager with a System on an empty database."""
        self.cleanup = ExitStack()
        self.cleanup.callback(system.reset)
        self.model = Model()
        self.handlers: dict[Run, Handler] = {}
        self.random = Random(seed)
        self.planner = Planner(self.random)
        self._highest_ids: Counter[type] = Counter()
        self._seen: Snapshot | None = None

    # Hypothesis mixes constants from the imported modules into larger ranges, so any edit could change the runs.
    @initialize(variant=st.integers(0, 99))
    def begin(self, variant: int) -> None:
        self.random.seed(self.random.getrandbits(64) + variant)
        self.planner = Planner(self.random)
        self.traffic(5)

    def teardown(self) -> None:
        with self.cleanup:
            if sys.exception() is None:  # after a failure the model no longer matches
                self.wind_down()
                self.check_end()

    # --- checking

    def note(self, text: str) -> None:
        note(f"  # {text}")

    @contextmanager
    def step(self, description: str) -> Iterator[None]:
        """Change both the queue and the model inside the block. They are compared after it."""
        self.note(description)
        for machine in self.machines():
            machine.model.step += 1
            machine._seen = None
        yield
        for machine in self.machines():
            machine.check(machine.observe())

    def machines(self) -> Sequence[Machine]:
        """Those that each step checks."""
        return [self]

    def observe(self) -> Snapshot:
        self._seen = self._seen or self.system.snapshot()
        checks.learn_ids(self.model, self._seen, self._highest_ids)
        claims.offer_turns(self.model)
        return self._seen

    def check(self, seen: Snapshot) -> None:
        checks.check_jobs(self.model, seen)
        checks.check_batches(self.model, seen)
        if self.model.step % 3 == 0:  # the slowest report
            checks.check_stats(self.model, self.system)
        claims.check_waiters_are_woken(self.model)
        if "unique" in self.planner.features:
            checks.check_keys(self.model, self.system)
        if self.model.batches:
            checks.check_secrets(self.model, self.system, ["batches"])

    def wind_down(self) -> None:
        """Let every job end."""
        self.stop_workers()
        while True:
            while self.start(outcome="done"):
                pass
            if not self.model.jobs:
                return
            assert not all(claims.is_due(self.model, job) for job in self.model.jobs), f"I4 jobs wait for each other: {self.model.jobs}"
            self.advance(2)

    def check_end(self) -> None:
        checks.check_secrets(self.model, self.system, self.system.tables)
        with self.step("forget all failed jobs"):
            assert self.system.queue.failed.forget(all=True) == len(self.model.failed)
            self.model.failed.clear()
        for batch in self.model.batches:
            assert self.system.queue.batches.forget(batch.id), f"I6 a batch never finished: {batch.label}"
        self.model.batches.clear()
        checks.check_nothing_is_left(self.model, self.system)

    # --- producers

    def traffic(self, steps: int) -> None:
        for _ in range(steps):
            backlog = len(self.model.jobs)
            may_start = any(claims.is_due(self.model, job) and not job.parked for job in self.model.jobs)
            weights = (6 if backlog < 3 else 2 if backlog < MAX_BACKLOG else 0, 6 if may_start else 0.3, 2 * len(self.handlers))
            self.random.choices((self.push_any, self.start, self.finish_any), weights)[0]()

    def push_any(self) -> None:
        pushes = [self.push_one, self.push_many, *[self.push_workflow] * 4 * ("workflows" in self.planner.features)]
        self.random.choice(pushes)()

    def push_one(self, plan: JobPlan | None = None) -> None:
        plan = plan or self.planner.job()
        with self.step(f"{(way := self.random.choice(WAYS))} {plan}"):
            pushed = self.system.push(plan, way)
            assert pushed.created == self.model.push([(plan,)]), f"P3 a push has a wrong `created`: {pushed}"
        assert pushed.id == (self.model.keys[plan.unique] if plan.unique else self.model.jobs[-1]).id, "P3 a push returned a wrong id"

    def push_many(self) -> None:
        plans = [self.planner.job() for _ in range(self.random.randint(2, 4))]
        with self.step(f"push_many {plans}"):
            written = self.system.push_many(plans)
            assert written == self.model.push((plan,) for plan in plans), f"P3 push_many returned a wrong count: {written}"

    def push_workflow(self) -> None:
        plan = self.planner.workflow()
        if any(labels_in(plan)):  # without a job it belongs to no queue
            with self.step(f"{(way := self.random.choice(WAYS))} {plan}"):
                self.system.push(plan, way)
                self.model.push([plan])

    @operation(lambda self: self.model.keys)
    def replace_holder(self) -> None:
        key = self.random.choice(sorted(self.model.keys))
        self.push_one(replace(self.planner.job(), unique=key, replace=True, delay=self.random.choice((0, 1))))

    @operation()
    def roll_back(self) -> None:
        plan = self.random.choice((self.planner.job, self.planner.workflow))()
        with self.step(f"{(way := self.random.choice(WAYS))} and roll back {plan}"):
            self.system.push(plan, way, commit=False)
            if way == "enqueue_now" and any(labels_in(links := plan if isinstance(plan, tuple) else (plan,))):
                self.model.push([links])

    def running_members(self) -> list[Run]:
        return [run for run in self.handlers if run.job.run is run and run.job.member and not run.job.member.batch.forgotten]

    @operation(running_members)
    def add_members(self) -> None:
        run, plans = self.random.choice(self.running_members()), [self.planner.workflow(1)]
        while any(job.delay and job.unique and job.unique == run.job.plan.unique for job in jobs_in(*plans)):
            plans = [self.planner.workflow(1)]  # that job would be the run's successor, which the model lacks
        assert run.job.member is not None
        batch = run.job.member.batch
        add = partial(self.system.add, batch.id, plans)
        with self.step(f"{run.job} adds {plans}"):
            assert self.system.call(self.handlers[run], add) == self.model.push(plans, batch), "P3 batches.add returned a wrong count"

    # --- workers

    def start(self, outcome: str | None = None) -> bool:
        """Let a worker claim one job. Without an outcome its handler keeps running."""
        model, queues = self.model, [name for name in QUEUES if name not in self.model.paused]
        with self.step("claim"):
            handler = self.system.start(list(QUEUES))
            self.note(f"  -> {handler and handler.label}")
            self._seen = self.system.snapshot()
            before = set(model.jobs)
            unhalted = {job for job in before if not claims.is_halted(job, ignore_stop=job.retried or job.has_run)}
            claims.accept_removals(model, self._seen)
            seen = self.observe()
            has_reclaimed = claims.accept_parking(model, seen)
            if handler is None:
                claims.check_nothing_can_start(model, queues)
                model.needs_repair = bool(model.paused)
                return False
            (job,) = (job for job in model.jobs if job.plan.label == handler.label)
            claims.check_start(
                model, job, queues, seen, removed=before - set(model.jobs), was_unhalted=job in unhalted, has_reclaimed=has_reclaimed
            )
            self.handlers[run := model.start(job)] = handler
            checks.compare("C3 a context", handler.label, handler.context, id=job.id, attempt=job.attempts, shard=self.system.shard)
            checks.check_delivery(handler, job.plan, timeout=job.plan.timeout)
            checks.compare("a context", handler.label, handler.context, failure_of=None)
            if job.callback_of is not None:
                checks.compare("B2 a context", handler.label, handler.context, callback_of=job.callback_of.id)
        if outcome or job.plan.handler == "transactional":  # on SQLite its transaction would lock all other steps out
            self.finish(run, outcome or self.random.choice(OUTCOMES))
        return True

    def finish(self, run: Run, outcome: str) -> None:
        with self.step(f"{run.job} ends: {outcome}"):
            if run.plan.handler == "transactional":
                self.work_in_transaction(run, is_committed=outcome == "done")
            status = self.system.finish(self.handlers.pop(run), outcome)
            if outcome == "died":
                run.dead = True
                return
            if run.displaced and status != "lost" and run.job.has_run and run.job in self.model.jobs:
                run.job.run, run.job.parked = run, False
            expected = self.model.settle(run, outcome)
            assert status == expected, f"W2 C7 a delivery has a wrong status: {status}, not {expected}"
            claims.check_waking_order(self.model, self.observe())
            if outcome in ERRORS and status not in ("lost", "discarded"):
                checks.check_error(run.job, self.observe(), "ValueError" if outcome == "error" else "KeyError")

    def work_in_transaction(self, run: Run, *, is_committed: bool) -> None:
        """What a transactional handler does before it ends."""
        if self.random.random() < 0.3:
            plan = self.planner.job(may_be_unique=False)
            self.note(f"  enqueues {plan}")
            self.system.call(self.handlers[run], self.system.application.bind(plan).enqueue)
            if is_committed:
                self.model.push([(plan,)])

    def finish_any(self) -> None:
        self.finish(self.random.choice(list(self.handlers)), self.random.choice(OUTCOMES))

    def stop_workers(self) -> None:
        for run in list(self.handlers):
            self.finish(run, self.random.choice(OUTCOMES))
        if claims.leased(self.model):
            self.advance(2)

    @operation(lambda self: self.model.jobs)
    def start_all(self) -> None:
        while len(self.handlers) < MAX_BACKLOG and self.start():
            pass

    @operation(lambda self: self.handlers)
    def kill_worker(self) -> None:
        self.finish(self.random.choice(list(self.handlers)), "died")

    # --- time

    @operation()
    def pass_time(self) -> None:
        self.advance(self.random.choice((1, 1, 2)))

    def advance(self, hours: int) -> None:
        with self.step(f"{hours} h pass"):
            Clock(self.system.queue).advance(hours=hours)
            self.age(hours)

    def age(self, hours: int) -> None:
        leased = claims.leased(self.model)
        self.model.hour += hours
        self.model.needs_repair |= leased != claims.leased(self.model)
