"""
A transaction outside the workers holds the rows of order keys and limits, as that of a worker that was cut off does.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.simulation.scheduler import Trouble

if TYPE_CHECKING:
    from tests.support.simulation.world import World

LAG = 4.0
"""A worker looks again after two seconds, and may have postponed a job by two more."""


def lock_keys(world: World) -> None:
    """The locks are real. A worker's wait for one ends with its lock timeout, and takes no virtual time."""
    history, scheduler, tables = world.history, world.scheduler, world.tables
    jobs = [job for job in history.queued.values() if job.gates]
    rows = {f"order key {job.ordered_by}": ("turns", job.row.ordered_by) for job in jobs if job.ordered_by is not None}
    for row in tables.all_of("keys"):
        rows |= {gate: ("keys", row.key) for job in jobs for gate in job.gates if row.key.endswith(f"{gate.removeprefix('limit ')}/lock")}
    seconds = world.random.choice((0.5, 3, 5))
    with tables.outside_transaction() as lock:
        gates = [gate for gate in world.random.sample(sorted(rows), min(len(rows), world.random.randint(1, 3))) if lock(*rows[gate])]
        for gate in gates:
            scheduler.note(f"locks the {gate} for {seconds:g} s")
            history.reached[f"locked {gate.rpartition(' ')[0]}"] += 1
            history.locked.append(Trouble(gate, scheduler.now, scheduler.now + seconds + LAG))
        scheduler.sleep(seconds if gates else 0.1)
