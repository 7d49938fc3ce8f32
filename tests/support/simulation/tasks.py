"""
Tasks, as the adapters of Celery and Dramatiq store them. A stand-in takes the library's place, whose ids and clocks would not replay.
"""

from __future__ import annotations

import json
import math
from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from sqlqueue import current_job
from tests.support.internals import Bridge, HandBack, MoveReport, StoredTask, TaskRun, parts_of, revocation_key, revoke
from tests.support.simulation.best_effort import best_effort
from tests.support.simulation.history import QUEUES, TASKS, TWO_SECONDS, Act, Job, Lease
from tests.support.simulation.keys import decrypted
from tests.support.simulation.tables import Row
from tests.support.simulation.workloads import eventful, lane, push, quick

if TYPE_CHECKING:
    from tests.support.simulation.application import Application
    from tests.support.simulation.world import World


class Library:
    name = "celery"

    def __init__(self, world: World, application: Application) -> None:
        self._world, self._call = world, application.call
        self._bridge = bridge = Bridge(application.queue, self, self._tell, None)
        secret = {} if world.keys is None else {"sensitive": ("label",)}
        bridge.register([bridge.task(name, lambda label: None, self._run, options | secret) for name, options in TASKS.items()])

    def load(self) -> None:
        return

    def moved_queues(self) -> None:
        return

    def claiming(self) -> nullcontext[None]:
        return nullcontext()

    def bind(self, job: Job, options: dict[str, Any]) -> Any:
        return self._bridge.bind(job.handler, _message(job, 0), options, {})

    def _run(self, task: StoredTask) -> None:
        run, job = TaskRun(task), self._world.history.jobs[task.args[0]]
        act = job.next_act
        if (ending := self._call([job], current_job())) == "resend":
            given = {"queue": act.lane[0], "priority": act.lane[1], "delay": act.delay}
            self._bridge.resend(run, job.handler, _message(job, task.message["retries"] + 1), given, {})
        run.end(ValueError(), is_failure=ending == "told")

    def _tell(self, task: StoredTask) -> None:
        self._call([self._world.history.by_id[current_job().id]], current_job())


def _message(job: Job, retries: int) -> StoredTask:
    return StoredTask([job.label], {}, {"retries": retries}, {"id": job.label, "awaited": True, "revoked_by": [revocation_key(job.label)]})


# --- the workload


def some_task(world: World, **given: Any) -> Job:
    """It fails with its library's knowledge ("told"), or without."""
    random = world.random

    def resend() -> Act:
        return Act(random.choice((0, 0.003, 0.2)), "resend", lane=(random.choice(QUEUES), random.choice((0, 0, 5, 7))), delay=delay)

    delay, last = random.choice((0, 0, 0.3)), Act(random.choice((0, 0.003, 0.4, 2.5)) * random.random(), "told")
    script = (*(resend() for _ in range(random.choice((0, 1, 1, 3)))), *random.choice((quick(world), eventful(world), (last,))))
    options = {"handler": random.choice(list(TASKS)), "max_attempts": random.choice((1, 3, 3)), "script": script}
    return world.history.plan(**lane(world) | options | given)


def tasks(world: World) -> None:
    """With keys of every kind and with deadlines, beside plain jobs that are discarded if they are late. Then some are revoked."""
    random, jobs, where = world.random, [], lane(world)
    for _ in range(random.randint(10, 25)):
        keys = {"ordered_by": random.choice((None, None, "x", "y")), "unique": random.choice((None, None, None, "c", "d"))}
        timing = {"deadline": random.choice((None, None, random.uniform(0.05, 1))), "fair_by": random.choice((None, "ann"))}
        jobs.append(some_task(world, **keys, **timing))
    # Workers prefetch these, hand them over and lease them in series.
    jobs += [some_task(world, **where, handler="task", max_attempts=3, ordered_by=key, script=quick(world)) for key in "z" * 10]
    for job in random.sample(jobs[-10:], 2):
        job.script = (Act(0, "resend", lane=(random.choice(QUEUES), 0)), *quick(world))
    jobs += [world.history.plan(**where, handler="expiring", deadline=random.uniform(0.05, 0.5), script=eventful(world)) for _ in range(4)]
    for job in random.sample(jobs[:-4], 2):
        revoke_task(world, job)
    push(world, *jobs)
    for _ in range(4):
        world.scheduler.sleep(random.choice((0.002, 0.05, 0.4)))
        running = [run.job for run in world.history.running if run.job.is_task]
        revoke_task(world, random.choice(random.choice((running, [])) or jobs[:-4]), terminate=random.random() < 0.5)


def going_back(world: World) -> None:
    """`hand-back` empties a queue while workers take tasks from it."""
    thread = world.scheduler.current
    jobs = [some_task(world) for _ in range(15)]
    revoke_task(world, jobs[0])
    push(world, *jobs)
    world.scheduler.sleep(world.random.choice((0, 0.003, 0.1)))
    broker = SimpleNamespace(has_groups=False, prepare=lambda task: partial(_publish, world, world.history.jobs[task.id]))
    world.history.handing_back.add(thread)
    try:
        HandBack(world.application.queue, Library.name, broker, MoveReport()).run([jobs[0].queue], dry_run=False)
    finally:
        world.history.handing_back.remove(thread)


def _publish(world: World, job: Job) -> None:
    world.check(check_hand_back, job)
    job.has_arrived = True


def revoke_task(world: World, job: Job, *, terminate: bool = False) -> None:
    scheduler, database = world.scheduler, parts_of(world.application.queue).database
    scheduler.note(f"{'terminates' if terminate else 'revokes'} {job}")
    job.revoking_since, job.is_terminated = min(job.revoking_since, scheduler.now), job.is_terminated or terminate
    database.write(lambda connection: revoke(connection, database.tables, [revocation_key(job.label)], terminate=terminate))
    job.revoked_at = min(job.revoked_at, scheduler.now)


# --- checks


def check_hand_back(world: World, job: Job) -> None:
    assert job.lease is None, f"T5 {job} goes to the broker while a worker holds it"
    assert not job.has_arrived, f"T5 {job} goes to the broker again"
    assert (job.ordered_by, job.unique) == (None, None), f"T5 {job} goes to the broker with a key"
    assert job.revoked_at >= world.scheduler.current.resumed_at, f"T5 {job} goes to the broker although it is revoked"


@best_effort
def check_start(world: World, lease: Lease) -> None:
    job, now = lease.job, world.scheduler.now
    assert not (job.is_task and job.has_arrived and job.lease is lease), f"T5 {job} starts after it has gone to the broker"
    if job.handler == "task_once" and job.lease is lease:
        assert job.row.max_attempts == job.row.attempts, f"T4 {job} starts, and would be repeated after a death"
    if job.revoked_at < math.inf:
        assert lease.claimed_at <= job.revoked_at, f"T3 {job} starts although it was revoked before its claim"
        is_late = job.revoked_at < now - TWO_SECONDS and lease.worker.is_healthy(lease.claimed_at)
        assert not is_late, f"W7 {job} starts {now - job.revoked_at:.3f} s after it was revoked"


def check_row(job: Job, row: Row) -> None:
    """After any change it has the message, the lane and the attempts of its last settled retry, and the keys of its push."""
    payload = json.loads(decrypted(row.payload))
    found = payload["$message"]["retries"], row.queue, row.priority, row.max_attempts, row.fair_key
    most = job.max_attempts if job.marked_at is None else row.attempts
    expected = job.retries, job.queue, job.priority, most, job.fair_by and f"{job.queue}/{job.priority}/{job.fair_by}"
    assert found == expected, f"T1 the row of {job} has {found}, not {expected}"
    kept = ("ordered_by", "unique_key", "deadline")
    assert all(getattr(row, name) == getattr(job.row, name) for name in kept), f"T1 {job} has lost a key or its deadline: {row}"


def check_notice(notice: Job, row: Row, untold: dict[Job, list[str]]) -> str:
    """Takes its task out of `untold`, the endings of this transaction that need a notice. Returns the reason."""
    task, reason = notice.notice_of, json.loads(row.payload)["$sqlqueue"]["task"]["ending"]["reason"]
    if task.state == "planned" and task.unique:
        task.state, untold[task] = "duplicate", ["skipped"]
    assert reason in untold.pop(task, ()), f"T2 a notice of {task} is one too many, or has the wrong reason: {reason}"
    return reason
