"""
What operators do. Each function is one intervention, and may take its time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from tests.support.internals import reencrypt_all
from tests.support.simulation.history import QUEUES, Job, Pause
from tests.support.simulation.keys import SPARE, deploy

if TYPE_CHECKING:
    from tests.support.simulation.world import World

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
        to_queue = (None, *QUEUES)[sum(one.id for one in jobs) % 3]
        world.scheduler.note(f"retries {jobs} {to_queue=}")
        for one in jobs:
            one.retried_to[world.scheduler.current] = to_queue
        world.application.queue.failed.retry(id=[one.id for one in jobs], to_queue=to_queue)


@operator
def rotate_keys(world: World, job: Job | None = None) -> None:
    """As the manual says. If the old key goes too early, a job never ends."""
    keys, scheduler = world.keys, world.scheduler
    if keys is None or keys.is_rotating or not keys.unused:
        return
    keys.is_rotating, new = True, keys.unused.pop()
    scheduler.note("rotates the keys")
    deploy(world, [new, *keys.deployed])
    began_before = set(keys.open_pushes)
    scheduler.wait(lambda: not began_before & keys.open_pushes)
    while not (report := reencrypt_all(world.application.queue)).old_keys[0].can_go:
        scheduler.sleep(0.5)
    assert not report.unreadable, f"I1 reencrypt cannot read {report.unreadable}"
    scheduler.note("removes the old key")
    old = f"{report.old_keys[0].id}:"
    left = [row for table in world.tables for row in world.tables.all_of(table) if old in " ".join(map(str, row))]
    assert not left, f"I7 reencrypt says that the old key can go, and these need it: {left}"
    deploy(world, [new, SPARE])
    keys.is_rotating = False
