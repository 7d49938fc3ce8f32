"""
Checks that fair keys and weighted queues get their shares: none is passed over for long by a worker that starts many jobs of the others.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from tests.support.simulation.best_effort import best_effort
from tests.support.simulation.history import TWO_SECONDS, Job

if TYPE_CHECKING:
    from tests.support.simulation.workers import Worker
    from tests.support.simulation.world import World

MAX_PASSED = 12
"""Starts. Three rounds of four keys, or of queues with the weights 3 and 1."""


def check_start(world: World, worker: Worker, job: Job) -> None:
    worker.starts.append((world.scheduler.now, job))
    if world.history.fair_keys:
        _check(world, worker, job, "fair key", lambda one: (one.queue, one.priority), lambda one: (one.queue, one.priority, one.fair_by))
    if worker.weights:
        _check(world, worker, job, "weighted queue", lambda one: None, lambda one: one.queue)


@best_effort
def _check(world: World, worker: Worker, job: Job, kind: str, contest_of, party_of) -> None:
    history, now, waiting = world.history, world.scheduler.now, defaultdict(list)
    for other in history.queued.values():
        if other.lease is None and other.row.available_at <= now and contest_of(other) == contest_of(job):
            waiting[party_of(other)].append(other)
    waiting.pop(party_of(job), None)
    for party, jobs in waiting.items():
        # Others may be parked instead, or passed over by prefetching.
        if all(one.may_wait and not one.gates for one in jobs):
            history.reached[kind] += 1
            leases = [lease for one in history.jobs.values() if party_of(one) == party for lease in one.leases[-1:]]
            served = [now if lease is lease.job.lease else lease.claimed_at for lease in leases]
            served += [one.changed_at for one in history.jobs.values() if party_of(one) == party and _was_cleared(one)]
            since = max(*served, min(max(one.changed_at, one.row.available_at) for one in jobs), history.open_since(jobs[0].queue))
            passed = sum(at > since and contest_of(one) == contest_of(job) for at, one in worker.starts)
            is_starved = passed > MAX_PASSED and since < now - TWO_SECONDS
            assert not is_starved, (
                f"C13 the {kind} {party} has not been served since {since:.3f}, while {worker} started {passed} other jobs"
            )


def _was_cleared(job: Job) -> bool:
    """A claim has removed it in its key's turn."""
    return job.state == "skipped" or (job.failure is not None and job.failure.reason in ("deadline_exceeded", "worker_lost", "damaged"))
