"""
Checks that no permit goes unused, and that no replacement waits for longer than it has to.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from tests.support.simulation.audits import AT_ONCE
from tests.support.simulation.best_effort import best_effort
from tests.support.simulation.permits.ledger import AFTER, Bucket, Job

if TYPE_CHECKING:
    from tests.support.simulation.permits.world import PermitWorld
    from tests.support.simulation.workers import Worker

AUDIT_EVERY = 0.05
WINDOW = 2.0
"""See `Scenario.max_unused`."""
WARM_UP = 3.0
"""For a worker that is new, or has parked none of them, to find the jobs that wait for its own rate."""


@best_effort
def audit(world: PermitWorld) -> None:
    ledger, now = world.ledger, world.scheduler.now
    for job in ledger.queued.values():
        if world.is_blocked(job):
            job.blocked_at = now
        job.was_paused |= job.queue == ledger.paused_queue and not job.row.is_parked
    if not any(job.row.is_parked for job in ledger.queued.values()):
        ledger.no_waiters_at = now
    if not world.is_calm(now):
        return
    free = [worker for worker in world.serving() if _has_had_free_slot(world, worker)]
    held_up = {world.needs(job) for job in ledger.queued.values() if world.is_not_yet_found(job) and world.needs(job)}
    could_start = {}
    for job in ledger.queued.values():
        if max(job.noticed_at, job.blocked_at) < now - AT_ONCE and not job.is_doomed and world.needs(job) not in held_up:
            for worker in free:
                if worker.serves(job) and _permitted_since(world, job, worker) < now - 3 * world.slack:  # to wake, claim and ask
                    has_own_rate = any(rate.key == "worker" for rate in world.kind_of(job).rates)
                    could_start.setdefault((world.needs(job), job.unique, worker if has_own_rate else None), (job, worker))
    for group, (job, worker) in could_start.items():
        ledger.unused[group] = audits = [at for at in ledger.unused[group] if at > now - WINDOW] + [now]
        problem = "U2 a replacement is late" if job.follows else "R1 permits go unused"
        unused = len(audits) * AUDIT_EVERY
        assert unused <= world.scenario.max_unused, f"{problem}: {job} could have started on {worker}, also at {audits[0]:.3f}"


def _has_had_free_slot(world: PermitWorld, worker: Worker) -> bool:
    ledger, now = world.ledger, world.scheduler.now
    calls = [call for call in ledger.in_slots if call.worker is worker]
    # A job that is suspected of killing its worker does not run beside another such job.
    if len(calls) >= worker.concurrency or any(job.lapses for call in calls for job in call.jobs):
        ledger.full_at[worker] = now
    return max(ledger.full_at.get(worker, 0), worker.started_at) < now - AT_ONCE


def _permitted_since(world: PermitWorld, job: Job, worker: Worker) -> float:
    kind, ledger = world.kind_of(job), world.ledger
    times = [ledger.usage[Bucket.of(rate, job, worker)].overflows_at(rate) for rate in kind.rates]
    if any(rate.key == "worker" for rate in kind.rates):
        times.append(max(worker.started_at, ledger.no_waiters_at) + WARM_UP)
    if kind.breaker:
        pause = ledger.pause
        times.append(min(pause.until, pause.seen_at + kind.breaker.pause) if world.era == AFTER else pause.until)
    return max(times, default=-math.inf)
