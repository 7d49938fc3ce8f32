"""
Checks that the jobs of a unique key run one after the other, in the order of their replacing pushes.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from tests.support.simulation.history import TWO_SECONDS
from tests.support.simulation.permits.ledger import Call, Job

if TYPE_CHECKING:
    from tests.support.simulation.permits.world import PermitWorld


def note_push(world: PermitWorld, job: Job) -> None:
    same = [one for one in world.ledger.jobs.values() if one.unique == job.unique and one is not job]
    # A cancellation frees the key. So a push finds a cancelled job that may still run only through a replacement that waits for it.
    queued = [one for one in same if one.row is not None]
    job.follows = [one for one in same if one in queued or (holds_up(world, one) and any(one in other.follows for other in queued))]
    world.history.reached["several replacements"] += sum(one.row is not None for one in job.follows) > 1


def check_start(world: PermitWorld, call: Call) -> None:
    job, reached = call.jobs[0], world.history.reached
    for old in job.follows:
        assert old.row is None, f"U1 {job} starts while {old}, which it replaces, is still queued"
        for other in old.calls:
            assert not other.is_running or _may_have_lost_lease(world, other), f"U1 {job} starts while {old}, which it replaces, runs"
        if old.calls:
            reached["replacement"] += 1
            reached["replacement of an abandoned job"] += old.lapses > 0
            reached["replacement of a cancelled job"] += old.cancelled_at < old.calls[-1].ended
            reached["replacement of a transactional job"] += old.calls[-1].kind.is_transactional
    later = [one for one in world.ledger.jobs.values() if one.unique == job.unique and one.number > job.number and one.calls]
    assert not later or _may_have_lost_lease(world, call), f"U1 {job} starts after {later}, which was pushed later"


def check_discard(world: PermitWorld, job: Job) -> None:
    """A settlement has removed a job that was not done."""
    assert _queued_replacements(world, job), f"I1 {job} is gone, and has neither run nor been replaced"
    world.history.reached["replacement of a retried job"] += bool(job.calls)


def check_return(world: PermitWorld, job: Job) -> None:
    """A job is back in the queue after a run."""
    if job.calls and job.calls[-1].entered >= job.leased_at and job.holder.is_healthy(job.leased_at):
        early = [new for new in _queued_replacements(world, job) if new.pushed_at < job.calls[-1].ended < math.inf]
        assert not early, f"U1 {job} is going to run again, although {early} has replaced it"


def _queued_replacements(world: PermitWorld, job: Job) -> list[Job]:
    return [new for new in world.ledger.queued.values() if job in new.follows]


def _may_have_lost_lease(world: PermitWorld, call: Call) -> bool:
    """Nothing can stop the handler of a worker that could not renew its lease."""
    return call.worker.troubled_for(call.entered - world.lease, world.scheduler.now) > world.lease / 2


def holds_up(world: PermitWorld, job: Job) -> bool:
    """Whether a job may still keep its unique key, its order key or its slot from others."""
    if job.row is not None or job.is_running:
        return True
    if job not in world.ledger.cancelled:
        return False
    if not job.holder.is_healthy(job.leased_at):
        return world.scheduler.now < job.cancelled_at + 3 * world.lease
    return not any(call.ended > job.cancelled_at for call in job.calls) and world.scheduler.now < job.cancelled_at + TWO_SECONDS
