"""
What happens to workers. Each function is one fault, and may take its time.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from tests.support.simulation.keys import SPARE
from tests.support.simulation.network import REFUSED, SILENT, Trap
from tests.support.simulation.operators import OPERATORS
from tests.support.simulation.scheduler import Thread
from tests.support.simulation.workers import THREADS, Worker

if TYPE_CHECKING:
    from tests.support.simulation.world import World

FAULTS: dict[str, Callable[[World, Worker], None]] = {}
WRITERS = (("claim",), ("settle",), ("claim", "settle", "renew", "slot"))


def fault(function: Callable[[World, Worker], None]) -> Callable[[World, Worker], None]:
    FAULTS[function.__name__] = function
    return function


def strike(world: World, worker: Worker, action: Callable[[], object]) -> None:
    """Now, or at a moment that chance rarely hits: right after a COMMIT that changes jobs, or as soon as jobs are prefetched."""

    def when_prefetched(thread: Thread) -> None:
        if sum(job.lease is not None and job.lease.worker is worker for job in world.history.queued.values()) > 2 * worker.concurrency:
            world.start("fault", later)
        else:
            world.network.traps.append(Trap(worker, ("claim",), when_prefetched))

    def later() -> None:
        world.scheduler.sleep(world.random.uniform(1, 2) * worker.latency)
        action()

    match world.random.randrange(3):
        case 0:
            action()
        case 1:
            world.network.traps.append(Trap(worker, world.random.choice(WRITERS), lambda thread: action()))
        case _:
            world.network.traps.append(Trap(worker, ("claim",), when_prefetched))


def some_time(world: World) -> float:
    """Short, most of what a lease has to survive, or longer than a lease."""
    if world.lease > 10:
        return 0.45 * world.lease
    return world.random.choice((world.random.uniform(0.1, 1), 0.45 * world.lease, 1.5 * world.lease))


@fault
def stop(world: World, worker: Worker) -> None:
    strike(world, worker, worker.stop)


@fault
def stop_twice(world: World, worker: Worker) -> None:
    worker.stop()
    world.scheduler.sleep(world.random.choice((0.001, 0.05, 1)))
    worker.hand_back()


@fault
def crash(world: World, worker: Worker) -> None:
    """A thread ends with an error, and so does the worker."""
    strike(world, worker, partial(worker.crash, world.random.choice(("claim", "settle", "renew"))))


@fault
def kill(world: World, worker: Worker) -> None:
    strike(world, worker, worker.kill)


@fault
def stall(world: World, worker: Worker) -> None:
    def action() -> None:
        thread, seconds = world.random.choice((None, None, None, "claim", "settle", "settle", *THREADS)), some_time(world)
        world.scheduler.note(f"{worker}/{thread or '*'} stalls for {seconds:.3f} s")
        world.history.reached["stall"] += 1
        world.scheduler.stall(worker, seconds, thread)

    strike(world, worker, action)


@fault
def cut_off(world: World, worker: Worker) -> None:
    def action() -> None:
        kind, seconds = world.random.choice((REFUSED, SILENT)), some_time(world)
        world.scheduler.note(f"{worker} is cut off for {seconds:.3f} s: {kind}")
        world.history.reached["cut-off"] += 1
        world.network.cut_off(worker, seconds, kind)

    strike(world, worker, action)


@fault
def lose_answer(world: World, worker: Worker) -> None:
    def note(thread: Thread, is_applied: bool) -> None:
        world.scheduler.note(f"gets no answer to its COMMIT, which was {'applied' if is_applied else 'not applied'}")
        world.history.reached[f"lost answer in {thread.name.rstrip('0123456789')}"] += 1
        world.history.reached["lost answer, applied" if is_applied else "lost answer, not applied"] += 1

    for threads in world.random.choices([("claim",), ("settle",), ("renew",), ("slot",)], (3, 3, 1, 1), k=4):
        is_applied = world.random.random() < 0.7
        world.network.traps.append(Trap(worker, threads, partial(note, is_applied=is_applied), is_answered=False, is_applied=is_applied))


@fault
def slow_claim(world: World, worker: Worker) -> None:
    """An operator aims at jobs that are leased, while the answer to their claim is under way."""

    def action(thread: Thread) -> None:
        if jobs := [job for job in world.history.queued.values() if job.lease and job.lease.worker is worker and not job.lease.runs]:
            name, seconds = world.random.choice(("pause", "pause", "cancel", "cancel_batch")), world.random.uniform(2.1, 2.8)
            world.scheduler.note(f"gets its answer in {seconds:.3f} s")
            world.history.reached["slow claim"] += 1
            world.scheduler.stall(worker, seconds, thread.name)
            world.start(name, partial(OPERATORS[name], world, jobs[-1]))

    world.network.traps.append(Trap(worker, ("claim", "settle"), action))


@fault
def lack_keys(world: World, worker: Worker) -> None:
    """Its configuration is out of date for a while."""
    application, scheduler = worker.application, world.scheduler
    if not application.lacks_keys:
        scheduler.note(f"{worker} lacks the keys")
        application.lacks_keys, application.lacked_keys_until = True, math.inf
        application.use_keys([SPARE])
        scheduler.sleep(world.random.uniform(0.1, 2))
        application.lacks_keys, application.lacked_keys_until = False, scheduler.now
        application.use_keys(world.keys.deployed)
