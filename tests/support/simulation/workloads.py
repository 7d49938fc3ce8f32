"""
What producers push. Each workload is a function that plans jobs and pushes them, and a run uses a few of them again and again.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from tests.support.simulation.history import DAMAGED, FAIR_KEYS, LIMITS, MISSPELT, QUEUES, UNKNOWN, Act, Batch, Job
from tests.support.simulation.scheduler import Trouble

if TYPE_CHECKING:
    from tests.support.simulation.world import World

WORKLOADS: dict[str, Callable[[World], None]] = {}


def workload(function: Callable[[World], None]) -> Callable[[World], None]:
    WORKLOADS[function.__name__] = function
    return function


def push(world: World, *works: Job | Batch) -> None:
    """In one transaction, sometimes in the process of a worker."""
    world.scheduler.note(f"pushes {', '.join(work.label for work in works)}")
    worker = world.random.choice([None, None, None, *world.serving()])
    for job in works:
        job.pushed_in = worker
    open_pushes = set() if world.keys is None else world.keys.open_pushes
    open_pushes.add(works)
    (worker or world).application.push(works)
    open_pushes.remove(works)


def lane(world: World) -> dict[str, Any]:
    return {"queue": world.random.choice(QUEUES), "priority": world.random.choice((0, 0, 0, 5))}


def quick(world: World) -> tuple[Act]:
    return (Act(world.random.uniform(0, 0.004)),)


def eventful(world: World) -> tuple[Act, ...]:
    """A script with any durations and endings."""
    random = world.random

    def act(*endings: str) -> Act:
        return Act(random.choice((0, 0.003, 0.003, 0.05, 0.4)) * random.random(), random.choice(endings))

    setbacks = [act("raise", "release") for _ in range(random.choice((0, 0, 0, 1, 1, 2)))]
    return (*setbacks, act(*["done"] * 7, "raise", "fail", "discard"))


def some_job(world: World, **given: Any) -> Job:
    random = world.random
    handler = random.choice(("plain", "plain", "plain", "transactional"))
    options = {**lane(world), "handler": handler, "max_attempts": random.choice((1, 2, 3, 3)), "script": eventful(world)}
    return world.history.plan(**options | given)


def some_chain(world: World, length: int, **given: Any) -> Job:
    links = [some_job(world, **given) for _ in range(length)]
    for first, second in pairwise(links):
        first.next_link, second.follows = second, first
    return links[0]


@workload
def burst(world: World) -> None:
    """Quick jobs, which workers prefetch."""
    where = lane(world)
    push(world, *(world.history.plan(**where, script=quick(world)) for _ in range(world.random.randint(20, 80))))


@workload
def slow_after_quick(world: World) -> None:
    """The estimate for prefetching is wrong."""
    where, random = lane(world), world.random
    scripts = [quick(world) for _ in range(random.randint(15, 40))] + [(Act(random.uniform(0.3, 3)),) for _ in range(random.randint(4, 12))]
    push(world, *(world.history.plan(**where, script=script) for script in scripts))


@workload
def backlog(world: World) -> None:
    """Keeps workers busy for seconds, with last attempts and urgent jobs in between."""
    random, plan = world.random, world.history.plan
    queue, seconds = random.choice(QUEUES), random.choice((0.04, 0.12))
    jobs = [plan(queue=queue, max_attempts=1 if random.random() < 0.05 else 3, script=(Act(seconds),)) for _ in range(100)]
    push(world, *jobs)
    for _ in range(3):
        world.scheduler.sleep(random.uniform(0, 0.5))
        push(world, plan(queue=queue, priority=random.randint(1, 9), max_attempts=random.choice((1, 3))))


@workload
def tenants(world: World) -> None:
    """Newcomers behind one key's backlog. In such a run the jobs of all workloads have fair keys."""
    random, plan, where = world.random, world.history.plan, lane(world)
    large, *small = random.sample(FAIR_KEYS, 3)
    push(world, *(plan(**where, fair_by=large, script=(Act(0.25),)) for _ in range(120)))
    for key in small:
        push(world, *(plan(**where, fair_by=key, script=quick(world)) for _ in range(random.randint(1, 10))))
        world.scheduler.sleep(random.uniform(0, 0.5))


@workload
def weighted_queues(world: World) -> None:
    """A backlog in the first queue, and some jobs in the other. In such a run the workers that serve both have weights."""
    queues = [QUEUES[0]] * 120 + [QUEUES[1]] * 15
    push(world, *(world.history.plan(queue=queue, script=(Act(0.25),)) for queue in queues))


@workload
def trickle(world: World) -> None:
    """Single pushes to workers that may be idle."""
    for _ in range(world.random.randint(2, 8)):
        push(world, some_job(world))
        world.scheduler.sleep(world.random.choice((0.001, 0.03, 0.6)))


@workload
def long_jobs(world: World) -> None:
    """They outlast a short lease."""
    random = world.random
    for _ in range(random.randint(1, 3)):
        script = (Act(random.uniform(2, 9), heeds_lost=random.random() < 0.4), *eventful(world))
        push(world, some_job(world, script=script, handler=random.choice(("plain", "plain", "once", "transactional", *LIMITS))))


@workload
def retries(world: World) -> None:
    push(world, *(some_job(world) for _ in range(world.random.randint(5, 25))))


@workload
def delays_and_deadlines(world: World) -> None:
    random, where, jobs = world.random, lane(world), []
    for _ in range(random.randint(5, 30)):
        delay = random.choice((0, 0, random.uniform(0, 3)))
        jobs.append(some_job(world, **where, delay=delay, deadline=delay + random.choice((0.05, 0.3, 0.6, 2)) * random.uniform(0.5, 1)))
    push(world, *jobs)


@workload
def ordered(world: World) -> None:
    """Mostly quick jobs of one lane, which a settlement hands over."""
    random, where = world.random, lane(world)
    keys = random.choices("xyz"[: random.randint(1, 3)], k=random.randint(10, 40))
    usual = {**where, "handler": "plain", "max_attempts": 3, "script": quick(world)}
    push(world, *(some_job(world, ordered_by=key, **usual if random.random() < 0.8 else {}) for key in keys))


@workload
def limited(world: World) -> None:
    random, where = world.random, lane(world)
    handler, keys = random.choice(list(LIMITS)), random.choices((None, None, None, None, "x"), k=random.randint(10, 30))
    usual = {**where, "max_attempts": 3, "script": quick(world)}
    push(world, *(some_job(world, handler=handler, ordered_by=key, **usual if random.random() < 0.8 else {}) for key in keys))


@workload
def series(world: World) -> None:
    """A long run of quick jobs at one gate, which workers lease together. A few differ, and more urgent ones come later."""
    random, where = world.random, lane(world)
    gates = [{"handler": "single"}, *({"handler": handler, "ordered_by": "x"} for handler in ("plain", "transactional"))]
    for gate in gates[:2] if world.is_opening else [random.choice(gates)]:
        usual = [{**where, "max_attempts": 3, "script": quick(world)} for _ in range(random.randint(30, 60))]
        for number in random.sample(range(len(usual)), 3):
            usual[number] = random.choice((where, {**usual[number], "script": (Act(random.choice((0.7, 2.5))),)}, {}))
        push(world, *(some_job(world, **gate, **options) for options in usual))
        for _ in range(3):
            world.scheduler.sleep(random.uniform(0, 0.15))
            push(world, some_job(world, **gate, queue=where["queue"], priority=9, script=quick(world)))


@workload
def unique(world: World) -> None:
    random = world.random
    for _ in range(random.randint(3, 12)):
        deadline = random.choice((None, None, 0.01, 0.1))
        push(world, some_job(world, unique=random.choice("ab"), until_started=random.random() < 0.4, deadline=deadline))
        world.scheduler.sleep(random.choice((0.001, 0.02, 0.2)))


@workload
def chains(world: World) -> None:
    push(world, *(some_chain(world, world.random.randint(2, 5)) for _ in range(world.random.randint(1, 5))))


@workload
def batches(world: World) -> None:
    random = world.random
    skipping = [some_job(world, script=(Act(0, "fail"),)), some_job(world, delay=3)] if world.is_opening else []
    usual = random.choice(({}, {"script": quick(world)}, {"script": (Act(0.3),), **lane(world)}))
    members = skipping + [some_chain(world, random.choice((1, 1, 1, 2)), **usual) for _ in range(random.randint(1, 25))]
    callbacks = {name: some_job(world) for name in ("on_success", "on_failure", "on_finish")}
    stops = bool(skipping) or random.random() < 0.25
    batch = Batch(f"batch{len(world.history.batches) + 1}", members, callbacks, stop_on_failure=stops)
    for job in (link for member in members for link in member.links()):
        job.batch = batch
    for job in callbacks.values():
        job.callback_of = batch
    world.history.batches.append(batch)
    push(world, batch)


@workload
def chunks(world: World) -> None:
    random = world.random
    options = {**lane(world), "handler": random.choice(("chunked", "chunked_transactional"))}
    keys = random.choices(random.choice(((None,), (None, "x", "y"))), k=random.randint(5, 50))
    seconds = random.choice((0.002, 0.002, 0.3))
    push(world, *(world.history.plan(**options, ordered_by=key, script=(Act(seconds),)) for key in keys))


def some_items(world: World, handler: str, count: int, keys: tuple[str, ...], **given: Any) -> list[Job]:
    """With any share of bad ones, and often with trouble outside while they run."""
    random, now = world.random, world.scheduler.now
    if random.random() < 0.5:
        kind, began = (
            random.choice(("outage", "restart", "breaks") if "relay" in handler else ("outage",)),
            now + random.uniform(-0.02, 0.05),
        )
        world.scheduler.note(f"expects trouble outside: {kind}")
        world.history.outside.append(Trouble(kind, began, began + random.uniform(0.1, 1)))
    share, keys = random.choice((0, 0.03, 0.2, 0.5, 0.9)), random.choice(((None,), (None, None, None, *keys), keys))
    options = {**lane(world), "handler": handler, "script": quick(world), "max_attempts": random.choice((1, 2, 2)), **given}
    return [world.history.plan(**options, ordered_by=random.choice(keys), is_bad=random.random() < share) for _ in range(count)]


@workload
def bad_items(world: World) -> None:
    handler = world.random.choice(("chunked", "chunked_wide", "chunked_wide", "chunked_transactional"))
    push(world, *some_items(world, handler, world.random.randint(5, 40), tuple("xyzuvw")))


@workload
def behind_middleware(world: World) -> None:
    """The queue's middleware releases calls in the middle of a search for bad items, or makes a handler wait."""
    both = world.is_opening
    if (is_throttled := world.random.random() < 0.6) or both:
        push(world, *some_items(world, "chunked_throttled", world.random.randint(2, 8) + 6 * both, ("x", "y")))
    if not is_throttled or both:
        push(world, *(some_job(world, handler="delayed", deadline=world.random.choice((None, None, 2))) for _ in range(2)))


@workload
def conflicts(world: World) -> None:
    """On PostgreSQL all transactional handlers of such a run are SERIALIZABLE. SQLite has one writer, and no conflicts."""
    counts = [0] if world.application.is_sqlite else world.random.choices((0, 1, 3, 12), (4, 4, 2, 1), k=6)
    scripts = [(*[Act(0.002, "conflict")] * count, *eventful(world)) for count in counts]
    push(world, *(some_job(world, handler="conflicting_transactional", script=script) for script in scripts))


@workload
def messages(world: World) -> None:
    is_opening = world.is_opening
    jobs = some_items(world, "chunked_relay", world.random.randint(5, 30), ("a", "b", "c"))
    if is_opening or world.random.random() < 0.3:
        misspelt = world.random.choice(jobs[1:])
        misspelt.topic = MISSPELT
        if is_opening:  # a bad message is refused before its topic is looked up
            misspelt.is_bad = False
    if is_opening:
        jobs[0].is_bad = True
        world.history.outside.append(Trouble("outage", world.scheduler.now, world.scheduler.now + 0.5))
    push(world, *jobs)


@workload
def secrets(world: World) -> None:
    """All jobs of such a run are encrypted. These are in every place where one can be stored."""
    for push_some in (batches, chains, chunks):
        push_some(world)


@workload
def broken_rows(world: World) -> None:
    push(world, some_job(world, handler=world.random.choice((DAMAGED, UNKNOWN))))


@workload
def killer(world: World) -> None:
    """One job kills each worker that runs it. Once in a run, as each death costs a lease."""
    if world.lease > 10 or any(job.next_act.ending == "kill" for job in world.history.jobs.values()):
        return
    plan, where = world.history.plan, lane(world)
    scripts = [(Act(0.05),)] * 3 + [(Act(0.01, "kill"),)] + [(Act(0.05),)] * 12
    push(world, *(plan(**where, max_attempts=2, script=script) for script in scripts))
