"""
The model of tenants whose numbers change, and its checks. It knows what the functions have answered, and what handlers have done.
"""

import math
from dataclasses import dataclass, field
from itertools import pairwise

from tests.support.simulation.permits.checks import CLOCK_STEP
from tests.support.token_bucket import Taking, find_excess

STOCK_SECONDS = 0.2
"""So long before a job asks, its worker may have taken its permits."""
BOOKED_WITHIN = 0.25
"""What a healthy worker may take to book a `spend`."""
RETRIED_WITHIN = 2.0
"""And one whose trouble is over."""
PER = 600


@dataclass(eq=False)
class Plan:
    """A tenant's numbers from one change to the next."""

    limit: int
    """Permits in `PER` seconds."""
    burst: int
    at_once: int
    since: float
    until: float = math.inf


@dataclass(eq=False)
class Request:
    """A job asks for permits, or spends some, with the numbers of this plan."""

    plan: Plan
    worker: object
    began: float
    permits: int = 0
    is_spend: bool = False
    is_granted: bool = False
    ended: float = math.inf

    @property
    def is_over_at(self):
        """From then on it changes nothing."""
        ended = self.ended
        if self.is_spend:
            ended = self.began + BOOKED_WITHIN
            for trouble in self.worker.troubles:
                if trouble.began <= ended:
                    ended = max(ended, trouble.ends + RETRIED_WITHIN)
        return min(ended, self.worker.ended_at)

    def taking(self):
        if not self.is_spend:
            return Taking(self.began - STOCK_SECONDS, self.ended, self.permits, self.plan.burst)
        worker, booked = self.worker, self.began + BOOKED_WITHIN
        is_lost = (worker.was_killed and worker.ended_at <= booked) or worker.troubles_in(self.began - RETRIED_WITHIN, booked)
        return Taking(self.began, math.inf if is_lost else booked, self.permits, None)


@dataclass
class Tenant:
    plans: list[Plan] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)


def check_rate(world, name, tenant):
    """
    No stretch of time has more permits than the rates that may have been stored in it. So a debt is paid before the next start.
    """
    requests, reached = tenant.requests, world.history.reached
    granted = [one for one in requests if one.is_granted]
    # Parked jobs call nothing. So a plan may stay stored until a request gets through that has begun after its last use.
    stored_until = {}
    for plan in tenant.plans:
        if uses := [one.is_over_at for one in requests if one.plan is plan]:
            stored_until[plan] = min((one.ended for one in granted if one.began - STOCK_SECONDS > max(uses)), default=math.inf)
    late = [one for one in requests if one.is_over_at > one.plan.until]

    def allowed(since, until):
        until += CLOCK_STEP
        plans = [plan for plan, end in stored_until.items() if plan.since <= until and end >= since]
        times = sorted({since, until, *(at for plan in plans for at in (plan.since, stored_until[plan]) if since < at < until)})
        rates = (max((plan.limit for plan in plans if plan.since <= a and b <= stored_until[plan]), default=0) for a, b in pairwise(times))
        earned = sum(rate * (b - a) / PER for rate, (a, b) in zip(rates, pairwise(times), strict=True))
        # A larger bucket comes with its further permits. A late request changes the size back and forth.
        changes = len(plans) - 1 + sum(one.began <= until and one.is_over_at >= since for one in late)
        bursts = [plan.burst for plan in plans]
        return earned + max(bursts) + changes * (max(bursts) - min(bursts))

    takings = [one.taking() for one in requests if one.is_granted or one.is_spend]
    for one in granted:
        excess = find_excess(takings, one.ended, allowed)
        assert excess is None, f"R2 {name} has started during a debt, or a debt was forgiven: {excess}"
    for before, after in pairwise(granted):
        reached["debt under another plan"] += before.permits > before.plan.burst and before.plan.limit != after.plan.limit


def check_holders(world, call):
    """A job starts only while the holders are below a limit that its function has had since its claim."""
    (job,) = call.jobs
    plans = world.tenants[job.tenant].plans
    limit = max(plan.at_once for plan in plans if plan.until >= job.leased_at - world.slack)
    holders = [
        other.jobs[0]
        for other in world.ledger.in_slots
        if other.is_running and other.kind is call.kind and other.jobs[0].tenant == job.tenant
        if other.worker.is_healthy(other.entered - world.lease)  # else it may outlast its lease
    ]
    if call.worker.is_healthy(call.entered - world.lease):
        assert len(holders) < limit, f"I3 {job} starts beside {holders}, with a limit of {limit}"
    world.history.reached["start under a raised limit"] += len(holders) >= min(plan.at_once for plan in plans)


def check_passed_over(world, job, request):
    """
    While the tenant's next job is parked, those behind it get at most what two buckets hold.

    Jobs that are woken together race, and one may be prefetched behind a slow job. Each such loss counts as half a bucket.
    """
    waiting = [one for one in world.ledger.queued.values() if one.tenant == job.tenant and one in world.wanted]
    first = min(waiting, key=lambda one: one.rank, default=job)
    if first.rank < job.rank and world.is_calm(request.began):
        if first.row.is_parked and first.parked_at < job.leased_at and not -math.inf < job.woken_at <= first.woken_at:
            world.passed_over[first] += min(request.permits, request.plan.burst) / request.plan.burst
        elif (first, first.woken_at) not in world.lost_races:
            world.lost_races.add((first, first.woken_at))
            world.passed_over[first] += 0.5
        assert world.passed_over[first] <= 2, f"I4 {first} is starved: it needs {world.wanted[first]} permits, and {job} passes it too"
