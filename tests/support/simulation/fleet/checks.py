"""
What must hold in every fleet.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.simulation.best_effort import best_effort
from tests.support.simulation.tables import Row

if TYPE_CHECKING:
    from tests.support.simulation.fleet.application import Job
    from tests.support.simulation.fleet.workers import FleetWorker
    from tests.support.simulation.fleet.world import FleetWorld

TAKEOVER = 1.0
"""Seconds within which an idle worker starts a job, whatever has happened to the others."""
NOTIFIED_BURST = 0.2
POLLED_BURST = 1.2
"""Seconds within which a burst fills all idle workers."""
TRANSACTIONS = 5
"""The simulated latency of so many comes on top of each limit."""


def slack(world: FleetWorld) -> float:
    return TRANSACTIONS * 2 * world.plan.latency


@best_effort
def check_waits(world: FleetWorld) -> None:
    now = world.scheduler.now
    since = now - TAKEOVER - slack(world)
    for job in world.unfinished:
        if job.due_at < since:
            idle = [worker for worker in world.workers if worker.serves(job) and worker.available_since() < since]
            is_overdue = idle and not _is_held_by_a_victim(world, job)
            assert not is_overdue, f"W7 {job} has waited for {now - job.due_at:.3f} s, while {idle} had a free slot"


def _is_held_by_a_victim(world: FleetWorld, job: Job) -> bool:
    """A worker has leased it or its predecessor, and has then been killed, frozen or cut off."""
    victims = {worker.name for worker in world.workers if worker.has_had_trouble}
    for row in world.tables.read(Row).values():
        is_ours = row.payload == job.payload or (job.order_key is not None and row.ordered_by == job.order_key)
        if is_ours and row.reserved_by in victims:
            return True
    return False


def burst_limit(world: FleetWorld, worker: FleetWorker) -> float:
    if not worker.notify or world.tables.dialect.name != "postgresql":
        return POLLED_BURST + slack(world)
    may_name_a_victim = any(other.has_had_trouble for other in world.workers)
    return NOTIFIED_BURST + TAKEOVER * may_name_a_victim + slack(world)


@best_effort
def check_filled(world: FleetWorld, workers: list[FleetWorker], waited: float) -> None:
    """These workers were idle when a burst was pushed, so many seconds ago."""
    late = [worker for worker in workers if worker.running < worker.concurrency and waited >= burst_limit(world, worker)]
    assert not late, f"W7 a burst has not filled {late} in {waited:.3f} s"
