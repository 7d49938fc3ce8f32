"""
Checks each call of a handler, and the events that follow it.
"""

from __future__ import annotations

import math
from itertools import cycle
from typing import TYPE_CHECKING

from sqlqueue import JobContext
from sqlqueue.events import FinalEvent, JobDiscarded, JobProcessed, JobSettlementLost
from tests.support.simulation import fairness, tasks
from tests.support.simulation.best_effort import best_effort
from tests.support.simulation.history import TWO_SECONDS, Job, Lease, Run

if TYPE_CHECKING:
    from tests.support.simulation.workers import Worker
    from tests.support.simulation.world import World

RESOLUTION = 0.001


def begin(world: World, jobs: list[Job], context: JobContext | None) -> list[Run]:
    history, now, thread = world.history, world.scheduler.now, world.scheduler.current
    worker, call = thread.process, object()
    world.scheduler.note(f"starts {' '.join(map(repr, jobs))}")
    assert thread.step_began <= worker.stopping_since, f"W4 {worker} starts {jobs} after it was asked to stop"
    runs: list[Run] = []
    for job in jobs:
        # To free a unique key is part of the run, and takes a transaction.
        began = thread.step_began if job.until_started else now
        lease = _lease_of(worker, job, began - 3 * world.preemption)
        assert context is None or context.attempt == lease.attempt, f"C3 {job} starts as attempt {context.attempt}, not {lease.attempt}"
        assert began <= (lease.row.deadline or math.inf) + RESOLUTION + 3 * world.preemption, f"W12 {job} starts after its deadline"
        _check_steering(world, lease, began)
        _check_neighbours(world, lease, call)
        _check_series(world, lease)
        tasks.check_start(world, lease)
        if worker.is_healthy(now - TWO_SECONDS) and not lease.runs and job is jobs[0]:  # a chunk is filled by name
            _check_precedence(world, worker, job)
            fairness.check_start(world, worker, job)
        runs.append(run := Run(lease, context, call, len(jobs), now, job.next_act))
        for kept in (lease.runs, job.runs, history.running):
            kept.append(run)
        job.ready_since = math.inf
    history.reached["chunk"] += len(jobs) > 1
    history.reached["transactional"] += jobs[0].is_transactional
    worker.idle_since = now if len({run.call for run in worker.runs()}) < worker.concurrency else math.inf
    return runs


def end(world: World, runs: list[Run], *endings: str) -> None:
    """With one ending for all, or one for each."""
    now, worker = world.scheduler.now, runs[0].lease.worker
    if worker.is_alive:
        world.scheduler.note(f"ends {' '.join(repr(run.job) for run in runs)}: {', '.join(endings)}")
        world.history.reached.update(f"ended as {ending}" for ending in set(endings))
        for run, ending in zip(runs, cycle(endings)):
            run.ended, run.ending = now, ending
            world.history.running.remove(run)
        worker.idle_since = now if runs[0].lease.is_reclaim else min(worker.idle_since, now)
        worker.last_end = now


def _lease_of(worker: Worker, job: Job, began: float) -> Lease:
    leases = [lease for lease in job.leases if lease.worker is worker and lease.settled_as is None]
    leases = [lease for lease in leases if job.is_chunked or all(run.ending == "waited" for run in lease.runs)]
    assert leases, f"C1 {worker} starts {job} without a lease of its own"
    lease = leases[-1]
    is_locked = job.is_transactional and lease is job.lease and worker.application.locks_first(job)  # then nobody can take it
    assert is_locked or lease.cancelled_at is not None or began <= lease.until + RESOLUTION, f"C1 {job} starts after the end of {lease}"
    return lease


@best_effort
def _check_steering(world: World, lease: Lease, began: float) -> None:
    """A worker learns of pauses and cancellations in a thread of its own, so it does not matter how slow the others are."""
    job, since = lease.job, began - TWO_SECONDS
    if lease.worker.is_healthy(since, ("steer",)):
        for pause in world.history.pauses:
            is_paused = pause.queue == job.queue and pause.confirmed < since and began < pause.lifting
            assert not is_paused, f"W7 {job} starts {began - pause.confirmed:.3f} s after its queue was paused"
        assert (lease.cancelled_at or math.inf) > since, f"W7 {job} starts {began - lease.cancelled_at:.3f} s after it was cancelled"
    if job.batch is not None and lease.worker.is_healthy(since):
        assert job.batch.cancelled_at > since, f"W7 {job} starts {began - job.batch.cancelled_at:.3f} s after {job.batch} was cancelled"


def _check_neighbours(world: World, lease: Lease, call: object) -> None:
    job, worker = lease.job, lease.worker
    others = [run for run in world.history.running if run.call is not call]
    beside = [run for run in others if run.lease.worker is worker]
    assert all(run.job is not job for run in beside), f"C1 {worker} starts {job} beside its own earlier run"
    assert len({run.call for run in beside}) < worker.concurrency, f"I3 {worker} runs more handlers than it has slots"
    if lease.is_reclaim and (suspects := [run.lease for run in beside if run.lease.is_reclaim and run.lease is run.job.lease]):
        is_last = any(one.attempt >= one.job.max_attempts for one in (lease, *suspects))
        assert not is_last, f"C4 abandoned jobs run together, one on its last attempt: {job} and {[one.job for one in suspects]}"
    if not _counts(world, lease):
        return
    for gate, size in job.gates.items():
        holders = {run.call: run.job for run in others if gate in run.job.gates and _counts(world, run.lease)}
        assert len(holders) < size, f"I3 O1 {job} starts beside {list(holders.values())} in spite of its {gate}"
    if job.ordered_by is not None and lease.cancelled_at is None:
        for other in world.history.queued.values():
            if other.ordered_by == job.ordered_by and other.id < job.id and not other.was_retried:
                in_same_chunk = other.lease is not None and other.lease.token == lease.token and other.lease.runs
                assert in_same_chunk, f"O1 {job} starts before {other} has ended"


def _check_series(world: World, lease: Lease) -> None:
    if (before := lease.follows) is None:
        return
    job, history = lease.job, world.history
    assert before.settled_as == "done", f"I3 O1 {job} starts before {before.job}, which it follows in a series, is committed as done"
    for other in history.queued.values() if job.ordered_by is None else ():
        waits = other.row.is_parked and other.handler == job.handler and other.row.reserved_by is not None
        if waits and other.changed_at < before.runs[-1].ended:
            assert other.priority <= job.priority, f"C2 {job} starts in a series although {other} waits for the same limit"


def _counts(world: World, lease: Lease) -> bool:
    """Whether its handler counts for order keys and limits. That of a cancelled job does as long as its worker can renew the lease."""
    worker = lease.worker
    if worker.has_handed_back:
        return False
    if world.keeps_leases and lease.cancelled_at is None:
        return True
    return lease.is_unbroken(world.scheduler.now) or (lease.cancelled_at is not None and worker.is_healthy(lease.claimed_at))


@best_effort
def _check_precedence(world: World, worker: Worker, job: Job) -> None:
    """Prefetching passes over jobs that must not wait in memory, and a handover over all. Then the two seconds begin at the first time."""
    history, now = world.history, world.scheduler.now
    rank, position = worker.precedence(job), min((job.leases[-1].due, job.id), job.leases[-1].in_place_of)
    overtaken: dict[Job, float] = {}
    for other in history.queued.values():
        if other.lease is None and other.row.available_at <= now and not other.is_abandoned and worker.serves(other):
            is_alike = (other.queue, other.priority, other.fair_by) == (job.queue, job.priority, job.fair_by)
            is_urgent = worker.precedence(other) < rank and (other.queue == job.queue or not worker.weights)
            if is_urgent or (is_alike and (other.row.available_at, other.id) < position):
                overtaken[other] = first = worker.overtaken.get(other, now)
                since = 0 if other.may_wait and not job.leases[-1].is_handover else first
                waited = now - max(since, other.changed_at, other.row.available_at, history.open_since(other.queue))
                assert waited < TWO_SECONDS, f"W7 {job} starts before {other}, which has precedence and has waited for {waited:.3f} s"
    worker.overtaken = overtaken


def check_arrival(world: World, job: Job) -> None:
    """A message is stored only after those before it in its key, unless they have failed."""
    if job.ordered_by is not None and not job.has_arrived and job.lease is not None and job.lease.is_unbroken(world.scheduler.now):
        for other in world.history.queued.values():
            if other.ordered_by == job.ordered_by and other.id < job.id:
                may_be_missing = other.is_bad or other.was_retried
                assert other.has_arrived or may_be_missing, f"O1 {job} first arrives before {other}"
    job.has_arrived = True


def check_event(world: World, event: FinalEvent) -> None:
    job, worker = world.history.by_id[event.id], world.scheduler.current.process
    leases = [lease for lease in job.leases if lease.worker is worker and lease.attempt == event.attempt and lease.settled_as != "queued"]
    if isinstance(event, JobProcessed | JobDiscarded):
        # After a lost answer a row that is gone passes for the settlement's own work.
        assert job.state in ("done", "skipped"), f"C7 {job} is reported as done, and is {job.state}"
    if isinstance(event, JobSettlementLost) and not job.is_transactional and not job.was_retried:
        is_applied = len(job.handler_runs) == event.attempt and leases and all(lease.settled_as for lease in leases)
        assert not is_applied, f"C9 the outcome of {job} is reported as lost, although {worker} has written it"
    world.history.reached["stale settlement"] += isinstance(event, JobSettlementLost)
