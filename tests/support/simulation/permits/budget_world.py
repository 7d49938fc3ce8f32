"""
A run with costs, `spend` and `acquire`, in which tenants change their plans. `budgets.py` has its checks.
"""

import math
from collections import Counter
from functools import partial
from types import SimpleNamespace

from sqlqueue import JobContext, Release
from sqlqueue.middleware import RateLimited
from tests.support.simulation.permits import budgets
from tests.support.simulation.permits.application import PermitApplication
from tests.support.simulation.permits.budgets import PER, Plan, Request, Tenant
from tests.support.simulation.permits.scenarios import Kind, Scenario
from tests.support.simulation.permits.world import FAULTS, SECONDS, PermitWorld
from tests.support.simulation.scheduler import VirtualLock

MIXES = (("ask",), ("ask", "agent"), ("export",), ("ask", "ask", "agent", "export", "both"))
"""Consecutive seeds go through these. "export" has a limit, "ask" a rate, "both" both, and "agent" calls `acquire`."""
TURNS = 2


class BudgetApplication(PermitApplication):
    def _register(self):
        world = self._world
        self._requests = {}
        """The last one of each slot."""
        self._tokens = RateLimited(
            self._ask,
            PER,
            self._tenant,
            burst=lambda context: self._plan(context).burst,
            cost=lambda context: world.costs[self._job(context)],
        )
        return super()._register()

    def _register_kind(self, kind):
        def handler(context: JobContext, label: str) -> None:
            self._handle(context)

        has_rate = kind.name in ("ask", "both")
        limit = {"limit": lambda context: self._plan(context).at_once, "limit_key": self._tenant} if kind.limit else {}
        middleware = [self._observe, self._note_refusal, self._tokens] if has_rate else [self._observe]
        return self.queue.job(name=kind.name, middleware=middleware, **limit)(handler)

    def _job(self, context):
        return self._world.ledger.jobs[context.arguments["label"]]

    def _tenant(self, context):
        return self._job(context).tenant

    def _plan(self, context):
        return self._world.tenants[self._tenant(context)].plans[-1]

    def _ask(self, context):
        """The repair calls this too, but only a job in a slot goes on to a request."""
        world, plan = self._world, self._plan(context)
        if (thread := world.scheduler.current) in self._calls:
            self._requests[thread] = request = Request(plan, thread.process, world.scheduler.now, world.costs[self._job(context)])
            world.tenants[self._tenant(context)].requests.append(request)
        return plan.limit

    def _end_request(self):
        scheduler = self._world.scheduler
        if (request := self._requests.get(scheduler.current)) is not None:
            request.ended = min(request.ended, scheduler.now)
        return request

    def _note_refusal(self, context, call_next):
        try:
            return call_next()
        except Release:
            self._world.wanted[self._job(context)] = self._world.costs[self._job(context)]
            raise
        finally:
            self._end_request()

    def _grant(self, job, how):
        world, request = self._world, self._end_request()
        request.is_granted = True
        world.scheduler.note(f"{job} of {job.tenant} gets {request.permits} permits for its {how}")
        world.passed_over.pop(job, None)
        if world.wanted.pop(job, None) is not None:
            cost = "no cost" if not request.permits else "a cost" if request.permits <= request.plan.burst else "a cost above the burst"
            world.history.reached[f"{how} with {cost} after a wait"] += 1
        world.check(budgets.check_passed_over, job, request)

    def _handle(self, context):
        world, call = self._world, self._call
        (job,) = call.jobs
        if call.kind.limit:
            world.check(budgets.check_holders, call)
        world.check(_check_attempt, job, context.attempt)
        world.scheduler.note(f"starts {job} {job.name} of {job.tenant}")
        call.started = world.scheduler.now
        job.calls.append(call)
        try:
            if job.name == "agent":
                for turn in range(TURNS):
                    self._acquire(context, job, turn)
            else:
                if job.name != "export":
                    self._grant(job, "start")
                    self._spend(context, job)
                world.scheduler.sleep(job.seconds)
            call.has_succeeded = True
        finally:
            call.ended = world.scheduler.now

    def _acquire(self, context, job, turn):
        """A replay asks no function. If a worker's trouble has hidden that the permits were taken, the model leaves them out."""
        world, thread = self._world, self._world.scheduler.current
        self._requests.pop(thread, None)
        try:
            context.acquire(f"budget {turn}", self._tokens, cost=world.costs[job])
        except BaseException:
            world.wanted[job] = world.costs[job]
            raise
        finally:
            request = self._end_request()
        if request is None:
            world.history.reached["replay of acquire"] += 1
            world.wanted.pop(job, None)
            return
        world.check(_check_first_time, job, turn)
        self._grant(job, "acquire")
        world.scheduler.sleep(job.seconds)
        self._spend(context, job)

    def _spend(self, context, job):
        world, thread = self._world, self._world.scheduler.current
        if permits := world.spends[job]:
            world.scheduler.note(f"{job} of {job.tenant} spends {permits}")
            world.history.reached["spend"] += 1
            spend = Request(self._requests[thread].plan, thread.process, world.scheduler.now, permits, is_spend=True)
            world.tenants[job.tenant].requests.append(spend)
            context.spend(self._tokens, permits)


def _check_attempt(world, job, attempt):
    assert attempt == 1 or world.faults, f"R2 waiting has used attempts: {job} starts with attempt {attempt}"


def _check_first_time(world, job, turn):
    assert (job, turn) not in world.acquired, f"D1 {job} takes the permits of turn {turn} again"
    world.acquired.add((job, turn))


class BudgetWorld(PermitWorld):
    application_class = BudgetApplication

    def _choose_traffic(self, seed):
        random = self.random
        self._mix = MIXES[seed % len(MIXES)]
        kinds = [Kind(name, limit=3 if name in ("export", "both") else None) for name in dict.fromkeys(self._mix)]
        self.scenario = Scenario(kinds, backlog=12, longest_state=math.inf)
        self.workloads, self._locks_keys = ["budgets"], False
        self.operators = ["change_plan", *random.sample(("cancel", "delete"), random.choice((0, 0, 1)))]
        self.faults = random.sample(FAULTS, random.choice((0, 1, 1, 2)))
        self._priorities = random.choice(((0,), (0, 0, 0, 5)))
        self._unit = random.choice((1, 1, 1000))
        """With many permits a second, workers take stocks."""
        self._bursts = random.choice(((4,), (4,), (1, 4, 8)))
        self.tenants = {name: Tenant() for name in random.choice(("x", "xy"))}
        self.costs, self.spends, self.acquired = {}, {}, set()
        self.wanted = {}
        """The costs of the jobs that were refused, until they get their permits."""
        self.passed_over = Counter()
        """For each of those, how many buckets have gone to jobs behind it."""
        self.lost_races = set()
        for name in self.tenants:
            self._set_plan(name, 10)

    def _replace_real_waits(self, patch):
        super()._replace_real_waits(patch)
        scheduler = self.scheduler
        time = SimpleNamespace(monotonic=lambda: scheduler.now, sleep=scheduler.sleep)
        for module in ("spending", "steps.permit_waits", "steps.history", "write_retries"):
            patch.setattr(f"sqlqueue._execution.{module}.time", time)
        patch.setattr("sqlqueue._execution.spending.threading", SimpleNamespace(Lock=partial(VirtualLock, scheduler)))
        patch.setattr("sqlqueue._execution.spending.start_thread", lambda *task: scheduler.spawn(scheduler.current.process, *task))

    def _set_plan(self, name, per_second):
        random, plans, now = self.random, self.tenants[name].plans, self.scheduler.now
        if plans:
            plans[-1].until = now
        limit = max(per_second * PER * self._unit, 1)
        plans.append(Plan(limit, random.choice(self._bursts) * self._unit, random.choice((1, 1, 2, 3)), since=now))
        self.scheduler.note(f"{name} gets {plans[-1]}")

    def _change_plan(self):
        """At the slowest rate no parked job would ever ask again. So the last plans are fast."""
        if self.random.random() < 0.6:
            self._set_plan(self.random.choice(list(self.tenants)), self.random.choice((0, 5, 10, 10, 20)))

    def _upgrade_all(self):
        self.scheduler.sleep(SECONDS)
        for name, tenant in self.tenants.items():
            self.history.reached["waiters at a raised rate"] += tenant.plans[-1].limit == 1
            self._set_plan(name, 20)

    def _plan(self):
        random, name = self.random, self.random.choice(self._mix)
        seconds = random.choice((0.1, 0.4, 1.5) if name == "export" else (0.001, 0.04, 0.3))
        job = self.ledger.plan(
            name=name, queue="high", priority=random.choice(self._priorities), tenant=random.choice(list(self.tenants)), seconds=seconds
        )
        self.costs[job] = random.choice((0, 1, self._unit, self._unit, self._unit, self._unit, 4 * self._unit, 12 * self._unit))
        self.spends[job] = random.choice((0, 0, 0, 0, 0, 0, 2, 10)) * self._unit
        return job

    def _audit(self):
        """The audits of `PermitWorld` know only permits of one size."""

    def _direct(self):
        self.start("billing", self._upgrade_all)
        super()._direct()
        for name, tenant in self.tenants.items():
            budgets.check_rate(self, name, tenant)
