"""
What operators do. Each function is one intervention, and may take its time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from tests.model.simulation.history import QUEUES, Job, Pause

if TYPE_CHECKING:
    from tests.model.simulation.world import World

OPERATORS: dict[str, Callable[..., None]] = {}


def operator(function: Callable[..., None]) -> Callable[..., None]:
    """It takes the world, and may be given the job to aim at."""
    OPERATORS[function.__name__] = function
    return function


def some_queued(world: World, wanted: Callable[[Job], object] = lambda job: True) -> Job | None:
    """Mostly one that a worker holds."""
    jobs = [job for job in world.history.queued.values() if wanted(job)]
    held = [job for job in jobs if job.lease is not None and world.random.random() < 0.8]
    return world.random.choice(held or jobs or [None])


@operator
def pause(world: World, job: Job | None = None) -> None:
    scheduler, queue = world.scheduler, world.application.queue
    name = world.random.choice(QUEUES) if job is None else job.queue
    if world.history.open_since(name) > scheduler.now:
        return
    world.history.pauses.append(pause := Pause(name, scheduler.now))
    scheduler.note(f"pauses {name}")
    queue.pause(name)
    pause.confirmed = scheduler.now
    scheduler.sleep(world.random.choice((0.3, 3, 4.5)) if job is None else 4.5)
    scheduler.note(f"resumes {name}")
    pause.lifting = scheduler.now
    queue.resume(name)
    pause.lifted = scheduler.now


@operator
def cancel(world: World, job: Job | None = None) -> None:
    if job := job or some_queued(world):
        world.scheduler.note(f"cancels {job}")
        world.application.queue.cancel(job.id)


@operator
def cancel_and_retry(world: World, job: Job | None = None) -> None:
    """The job is due again while its handler may still run."""
    if job := job or world.random.choice([run.job for run in world.history.running] or [None]):
        cancel(world, job)
        retry(world, job)


@operator
def cancel_batch(world: World, job: Job | None = None) -> None:
    job = job or some_queued(world, lambda job: job.batch)
    if job is not None and (batch := job.batch) is not None and batch.cancelling_since > world.scheduler.now:
        world.scheduler.note(f"cancels {batch}")
        batch.cancelling_since = world.scheduler.now
        if world.application.queue.batches.cancel(batch.id):
            batch.is_cancelled, batch.cancelled_at = True, world.scheduler.now


@operator
def retry(world: World, job: Job | None = None) -> None:
    failed = [world.history.by_id[id] for id in sorted(world.history.failed)]
    jobs = [job] if job else [one for one in failed if world.random.random() < 0.5]
    if jobs := [one for one in jobs if one.next_act.ending != "kill"]:
        world.scheduler.note(f"retries {jobs}")
        world.application.queue.failed.retry(id=[one.id for one in jobs])
