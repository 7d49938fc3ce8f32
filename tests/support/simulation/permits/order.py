"""
Checks that each permit goes to the job that would be next anyway, and that chunks are full.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from tests.support.simulation.best_effort import best_effort
from tests.support.simulation.permits.ledger import Bucket, Call, Debt, Job

if TYPE_CHECKING:
    from tests.support.simulation.permits.world import PermitWorld

SWAP = 0.25
"""Jobs whose permits are so close may swap, and a job that was parked so late may be passed."""
FAST_RATE_AHEAD = 0.02
"""At more than ten starts a second, a permit counts as due so much earlier."""
AFTER_PAUSE = 1.0
"""For so long, the jobs that a breaker wakes together may swap. Other workers see the oldest only in their next search."""
STARVATION = 3.0


def check_start(world: PermitWorld, call: Call) -> None:
    ledger, job, now = world.ledger, call.jobs[0], world.scheduler.now
    needs = world.needs(job)
    if not needs or not world.is_calm(call.entered - SWAP):
        return
    # After a pause, the jobs of that queue ask in the order of their claims.
    is_new = job.queued_at == math.inf
    if job.was_paused or (is_new and (_takes_unused_permit(world, call) or _follows_pause(world, call))):
        ledger.passed_at[needs] = now
        return
    waiters = [
        one for one in ledger.queued.values() if one not in call.jobs and one.queue == job.queue and _waits(world, one, call.entered)
    ]
    if job.queued_at < math.inf:  # the choice was made when it was woken
        waiters = [one for one in waiters if one.parked_at < job.woken_at]
    if any(rate.key == "worker" for rate in call.kind.rates):  # a job that another worker holds is next for the permits of that one
        waiters = [one for one in waiters if not one.is_leased or one.holder is call.worker]
    share_all = len({tuple(kind.rates) for kind in world.scenario.kinds}) == 1
    # Jobs with two rates wait for one or the other, among jobs that need only that one. They only must not starve.
    rivals = [one for one in waiters if world.needs(one) == needs and (share_all or len(needs) == 1)]
    rivals = [one for one in rivals if not _may_miss_turns(world, one)]
    if len(call.kind.rates) + bool(call.kind.breaker) > 1:
        # Each limit wakes its own waiters. So jobs of two lists meet in any order, also among the prefetched jobs of a worker.
        rivals = [one for one in rivals if one.row.is_parked and job.waiting_list in (None, one.waiting_list)]
    if call.kind.breaker and call.entered < job.woken_at + AFTER_PAUSE:
        rivals = [one for one in rivals if one.woken_at != job.woken_at]
    for rival in rivals:
        is_older = rival.fair_by == job.fair_by and rival.rank < job.rank and not rival.calls
        if rival.priority > job.priority or is_older:
            ledger.debts.append(Debt([rival], now, f"R1 {job} has overtaken {rival}"))
    reached = world.history.reached
    reached["permit by priority"] += any(rival.priority < job.priority and rival.id < job.id for rival in rivals)
    reached["permit by turn"] += any(rival.priority == job.priority and rival.id < job.id for rival in rivals)
    if size := call.kind.chunk_size:
        _check_chunk(world, call, size, [rival for rival in rivals if rival.priority == job.priority])
    elif share_all and _has_exact_turns(world, call):  # without `share_all` other jobs have turns of these keys too
        _check_turns(world, call, [rival for rival in rivals if rival.priority == job.priority])
    _check_starvation(world, job, [one for one in waiters if world.needs(one) != needs and world.needs(one) & needs])


def _takes_unused_permit(world: PermitWorld, call: Call) -> bool:
    """A job that has not waited may take a permit that is due, if the woken job is late for it. It may not reserve one."""
    rates, usage = call.kind.rates, world.ledger.usage
    due = [usage[Bucket.of(rate, call.jobs[0], call.worker)].next_at(rate) for rate in rates]
    if call.first_permit_at is not None:
        due[0] = call.first_permit_at
    ahead = FAST_RATE_AHEAD if any(rate.interval < 0.1 for rate in rates) else 0
    return bool(rates) and max(due) <= call.entered + ahead + 4 * world.slack


def _follows_pause(world: PermitWorld, call: Call) -> bool:
    """A breaker lets every job through after its pause, also one that was claimed before the worker could see the waiters."""
    return not call.kind.rates and call.jobs[0].leased_at < world.ledger.pause.until + AFTER_PAUSE


def _waits(world: PermitWorld, job: Job, at: float) -> bool:
    """Whether it had been parked for a while at this time, and needed only a permit."""
    return max(job.queued_at, job.blocked_at) < at - SWAP and not job.is_doomed and not world.is_blocked(job)


def _may_miss_turns(world: PermitWorld, job: Job) -> bool:
    """A job that was parked before any job with a fair key gets its turn only at the head of its list."""
    if not job.is_before_fair_keys:
        return False
    keyed = (one for one in world.ledger.jobs.values() if one.fair_by and one.waiting_list == job.waiting_list)
    return any(one.rank < job.rank and one.parked_at >= job.parked_at for one in keyed)


def _has_exact_turns(world: PermitWorld, call: Call) -> bool:
    """Other tenants have turns at a shared rate too. Two workers with several rates of their own may claim each other's woken jobs."""
    keys = {rate.key for rate in call.kind.rates}
    return keys != {"function", "text"} and not ("worker" in keys and len(world.scenario.kinds) > 1)


def _check_turns(world: PermitWorld, call: Call, rivals: list[Job]) -> None:
    """Between two turns of a fair key, each key that has waited all the time has one."""
    job = call.jobs[0]
    lane = [one for one in world.ledger.started[-100:] if _lane(world, one) == _lane(world, call)]
    last = next((one for one in reversed(lane) if one.jobs[0].fair_by == job.fair_by), None)
    if last is None or last.jobs[0].woken_at < last.entered - 1 or not world.is_calm(last.entered - SWAP):
        return
    if world.ledger.passed_at.get(world.needs(job), -math.inf) > last.entered - SWAP:  # the woken job has lost its turn
        return
    served = {one.jobs[0].fair_by for one in lane if one.started > last.started - SWAP}
    # A key has also had its turn if its job was woken, and then skipped or parked again.
    served |= {one.fair_by for one in world.ledger.jobs.values() if one.woken_at > last.entered - SWAP and not one.calls}
    for key in sorted({rival.fair_by for rival in rivals if _waits(world, rival, last.entered)} - served, key=str):
        jobs = [one for one in world.ledger.queued.values() if one.fair_by == key and world.needs(one) == world.needs(job)]
        world.ledger.debts.append(Debt(jobs, call.started, f"R1 {job} has had the turn of the fair key {key}, after {last.jobs}"))


def _lane(world: PermitWorld, call: Call) -> tuple[object, ...]:
    job = call.jobs[0]
    return job.queue, job.priority, world.needs(job), call.worker if any(rate.key == "worker" for rate in call.kind.rates) else None


@best_effort
def _check_chunk(world: PermitWorld, call: Call, size: int, rivals: list[Job]) -> None:
    # New items that are claimed together with woken ones split their chunk.
    is_mixed = any(call.entered - SWAP < max(job.pushed_at, job.refused_at) for job in world.ledger.jobs.values())
    # A worker that remembers where a lane begins may miss an old item, which the worker that has woken it then claims.
    # A woken item may also be deleted.
    is_split = any(job.woken_at == call.jobs[0].woken_at > -math.inf and job not in call.jobs for job in world.ledger.jobs.values())
    if len(rivals) >= 2 * size and not (is_mixed or is_split):
        world.history.reached["full chunk"] += 1
        assert len(call.jobs) == size, f"R1 the chunk {call.jobs} is not full, while {len(rivals)} items wait"


@best_effort
def _check_starvation(world: PermitWorld, job: Job, others: list[Job]) -> None:
    """Jobs that share only some of their rates have no exact order, but the earlier ones have to advance."""
    since = world.scheduler.now - STARVATION
    if world.is_calm(since):
        advancing = {need for call in world.ledger.started[-200:] if call.started > since for need in [world.needs(call.jobs[0])]}
        for other in others:
            is_ahead = other.priority > job.priority or (other.rank < job.rank and other.fair_by == job.fair_by)
            if is_ahead and _waits(world, other, since) and world.needs(other) > world.needs(job):
                is_outranked = any(call.jobs[0].rank < other.rank and call.started > since for call in world.ledger.started[-200:])
                assert world.needs(other) in advancing or is_outranked, f"R1 {other} starves, while {job} takes one of its permits"


@best_effort
def check_debts(world: PermitWorld) -> None:
    ledger, now = world.ledger, world.scheduler.now
    due = [debt for debt in ledger.debts if debt.since < now - SWAP]
    ledger.debts = [debt for debt in ledger.debts if debt.since >= now - SWAP]
    for debt in due:
        is_paid = any(_has_started(job, debt) or _is_excused(job, debt) for job in debt.jobs)
        assert is_paid or not world.is_calm(debt.since), f"{debt.complaint}, at {debt.since:.3f}"


def _is_excused(job: Job, debt: Debt) -> bool:
    """It could not start, or it had been woken too and was on its way to being parked again."""
    if job.max_attempts == 1 and job.row is not None and not job.row.is_parked:  # prefetching may pass a job on its last attempt
        return True
    return job.row is None or job.is_doomed or job.blocked_at >= debt.since or job.refused_at > debt.since - SWAP


def _has_started(job: Job, debt: Debt) -> bool:
    return any(call.started >= debt.since for call in job.calls)
