"""
Checks that what has to happen does: several times a second, and at the end of a run.
"""

from __future__ import annotations

import math
from collections import Counter
from typing import TYPE_CHECKING

from tests.support.internals import is_lost
from tests.support.simulation.best_effort import best_effort
from tests.support.simulation.history import LIMITS, TWO_SECONDS, Batch, Job, Lease, Run

if TYPE_CHECKING:
    from tests.support.simulation.workers import Worker
    from tests.support.simulation.world import World

AT_ONCE = 0.25
"""For a job whose push wakes the worker."""
STANDING_IN = 1.0
"""For a job whose notification has named a dead worker."""
WITHIN_SECONDS = 5.0
"""For what a worker that has died or lost an answer has left undone."""


def audit(world: World) -> None:
    for run in world.history.running:
        _check_lost(world, run)
    for worker in world.workers:
        if worker.is_alive:
            _check_renewals(world, worker)
            _check_stop(world, worker)
            _check_followers(world, worker)
    if serving := [worker for worker in world.serving() if worker.is_healthy(world.scheduler.now - TWO_SECONDS)]:
        for worker in serving:
            _check_free_slots(world, worker)
        _check_schedule(world, serving)
    _check_parked(world)
    for batch in world.history.batches:
        _check_callbacks(world, batch)


@best_effort
def _check_lost(world: World, run: Run) -> None:
    lease, now = run.lease, world.scheduler.now
    worker, since = lease.worker, now - TWO_SECONDS
    if run.context is None or worker.has_handed_back:
        return
    if is_lost(run.context):
        assert lease.cancelled_at or not worker.is_healthy(lease.claimed_at - worker.lease), f"W1 context.lost is set during {lease}"
    elif lease.cancelled_at is not None:
        assert lease.cancelled_at > since or not worker.is_healthy(since), f"W7 the handler of {run.job} is not told of its cancellation"
    elif lease is not run.job.lease:
        assert lease.until > since or not worker.is_healthy(since, ("main",)), f"W1 context.lost is not set after {lease}"


def _check_renewals(world: World, worker: Worker) -> None:
    now = world.scheduler.now
    for run in worker.runs():
        if (lease := run.lease) is run.job.lease and worker.is_healthy(lease.confirmed_at) and not worker.has_handed_back:
            assert now - max(lease.confirmed_at, run.started) < worker.lease / 3 + AT_ONCE, f"W1 more than a third is over of {lease}"


@best_effort
def _check_followers(world: World, worker: Worker) -> None:
    for job in world.history.queued.values():
        if (lease := job.lease) and lease.follows and lease.worker is worker and not lease.runs and worker.is_healthy(lease.claimed_at):
            assert world.scheduler.now - lease.claimed_at < TWO_SECONDS, f"W7 {job} still waits in a series: {lease}"


def _check_stop(world: World, worker: Worker) -> None:
    now = world.scheduler.now
    if worker.stopping_since < now - TWO_SECONDS and worker.is_healthy(now - TWO_SECONDS) and not worker.runs():
        assert worker.last_end > now - TWO_SECONDS, f"W4 H4 {worker} has no jobs left, and does not exit"


def check_exit(world: World, worker: Worker) -> None:
    """It leaves no lease behind, unless it could not reach the database."""
    for job in world.history.queued.values():
        lease = job.lease
        if lease is not None and lease.worker is worker and worker.is_healthy(min(lease.claimed_at, worker.stopping_since)):
            is_cut_short = worker.has_crashed or (worker.has_handed_back and "once" in job.handler)
            assert is_cut_short and _was_running(world, lease), f"W4 {worker} exits, and leaves {lease} behind"  # noqa: PT018
    assert worker.has_handed_back or worker.has_crashed or not worker.runs(), f"W4 {worker} exits while its handlers run"


def _was_running(world: World, lease: Lease) -> bool:
    """Whether the job still ran when its worker last tried to record outcomes."""
    may_go_on = lease.job.is_chunked or lease.job.is_transactional  # after a call of its handler
    return bool(lease.runs) and (may_go_on or lease.runs[-1].ended >= lease.worker.last_try_at - 3 * world.preemption)


@best_effort
def _check_free_slots(world: World, worker: Worker) -> None:
    """A worker with a free slot has started nothing for a while."""
    history, now = world.history, world.scheduler.now
    idle_since = max(worker.idle_since, worker.started_at, worker.application.lacked_keys_until)  # its slots refuse jobs
    if idle_since > now - AT_ONCE:
        return
    is_quarantined = any(run.lease.is_reclaim for run in worker.runs())
    for job in filter(worker.serves, history.queued.values()):
        lease, since = job.lease, job.ready_since
        if lease is not None and lease.until < now:
            since = job.row.available_at
        elif lease is not None and not lease.worker.is_healthy(lease.claimed_at - TWO_SECONDS):
            continue
        if job.row.reserved_until is not None and job.row.reserved_until < now:
            since = max(since, *(min(one.grace_ends, one.ended_at) for one in world.workers))  # idle workers stagger their polls
        if (is_quarantined and (job.is_abandoned or lease is not None)) or any(run.job is job for run in worker.runs()):
            continue
        waited = now - max(since, idle_since, history.unlocked_since(job.gates), open_since := history.open_since(job.queue))
        assert waited < worker.patience(job), f"W7 {job} has waited for {waited:.3f} s, while {worker} had a free slot"
        is_untouched = job.changed_at == job.pushed_at and lease is None  # a claim may push a callback and lease it too
        if is_untouched and job.pushed_at >= max(idle_since, open_since + TWO_SECONDS) and worker.is_woken_by(job):
            allowed = STANDING_IN if _was_dead_worker_named(world, job) else AT_ONCE
            is_in_time = waited < allowed or _is_due_time_hidden(world, job) or _has_claimed_another(world, worker, job)
            assert is_in_time, f"W7 the push of {job} has not woken {worker} in {waited:.3f} s"


def _was_dead_worker_named(world: World, job: Job) -> bool:
    named_at = world.notifications.named_at
    return any(not one.is_alive and named_at.get(one.name, -math.inf) >= job.pushed_at for one in world.workers)


def _has_claimed_another(world: World, worker: Worker, job: Job) -> bool:
    """The worker has woken, but the job that it has found is still on its way to the slot."""
    leases = [other.lease for other in world.history.queued.values() if other.lease and other is not job]
    return any(lease.worker is worker and lease.claimed_at >= job.pushed_at and not lease.runs for lease in leases)


def _is_due_time_hidden(world: World, job: Job) -> bool:
    """A search sees only the first row of a lane. While that is an expired lease in a grace, a delayed job has to wait for a poll."""
    lane = [other.row for other in world.history.queued.values() if (other.queue, other.row.priority) == (job.queue, job.row.priority)]
    return job.ready_since > job.pushed_at and any((row.reserved_until or math.inf) < job.ready_since for row in lane)


def _check_parked(world: World) -> None:
    """Some job has to be on its way that lets the parked ones go on."""
    history, now = world.history, world.scheduler.now
    gated = [job for job in history.queued.values() if job.row.is_parked or job.gates]
    on_way = {gate for job in gated if not job.row.is_parked for gate in job.gates}
    on_way |= {gate for lease in history.cancelled if lease.may_go_on(now) for gate in lease.job.gates}
    in_grace = any(now < worker.grace_ends for worker in world.serving())
    on_way |= {gate for lease in history.cancelled if in_grace and _is_abandoned(world, lease) for gate in lease.job.gates}
    # The hold of a series lasts until its worker says that it has ended, or as long as a lease.
    for leases in history.handovers:
        worker, renewed = leases[0].worker, max(lease.until for lease in leases)
        if (in_grace or now < renewed + worker.lease / 3) and not (worker.is_alive and worker.is_healthy(leases[0].claimed_at)):
            on_way |= {gate for lease in leases for gate in lease.job.gates}
    for _ in range(2 * len(LIMITS)):  # a job that waits for a limit may have the turn of its key
        on_way |= {gate for job in gated if on_way & job.gates.keys() for gate in job.gates}
    stalled = {gate for job in gated for gate in job.gates} - on_way if world.has_been_served(now - TWO_SECONDS) else set()
    stalled = {gate for gate in stalled if history.unlocked_since([gate]) <= now}
    history.stalled_since = {gate: history.stalled_since.get(gate, now) for gate in sorted(stalled)}
    for gate, since in history.stalled_since.items():
        assert since > now - WITHIN_SECONDS, f"I4 the jobs of {gate} have been parked since {since:.3f}, and wait for no job"


def _check_callbacks(world: World, batch: Batch) -> None:
    since = world.scheduler.now - WITHIN_SECONDS
    if batch.id is not None and any(job.state == "planned" for job in batch.callbacks.values()) and batch.changed_at() < since:
        missing = [job for job in batch.due_callbacks() if job.state == "planned"]
        assert not (missing and world.has_been_served(since)), f"B2 callbacks of {batch} are not pushed: {missing}, {batch.states()}"


def _check_schedule(world: World, serving: list[Worker]) -> None:
    if every := world.schedule:
        due = (world.scheduler.now - TWO_SECONDS) // every * every
        if any(worker.started_at < due and worker.is_healthy(due) for worker in serving):
            assert due in world.history.ticks, f"S1 the schedule has not fired at {due:g}"


def check_batches(world: World) -> None:
    for batch in world.history.batches:
        if batch.id is not None:
            info, states = world.application.queue.batches.get(batch.id), batch.states()
            found = {"total": info.total, "queued": info.pending, "failed": info.failed, "skipped": info.skipped}
            expected = {"total": len(batch.members), **{state: states[state] for state in ("queued", "failed", "skipped")}}
            assert found == expected, f"I5 B3 the counts of {batch} are {found}, and its members {expected}"
            assert not (info.finished and states["queued"]), f"I5 {batch} is finished with pending members"


def check_end(world: World) -> None:
    """All jobs have ended, and all workers have stopped."""
    history, tables = world.history, world.tables
    for job in history.jobs.values():
        may_be_duplicate = job.unique and not job.is_task  # that of a task has a notice
        assert job.state != "planned" or may_be_duplicate or job.follows or job.callback_of, f"I1 {job} was pushed and never seen"
    written = Counter(row.label for row in tables.all_of("effects"))
    done = Counter(job.label for job in history.jobs.values() if job.is_transactional and _has_committed(job))
    assert written == done, f"C12 transactional handlers have not written exactly once: {(written - done) + (done - written)}"
    check_batches(world)
    for table in tables:
        left = [row for row in tables.all_of(table) if not _is_retained(world, table, row._asdict())]
        assert not left, f"I6 rows are left in {table}: {left}"


def _has_committed(job: Job) -> bool:
    return job.state == "done" and job.leases[-1].runs[-1].ending == "done"


def has_retention(key: str) -> bool:
    """A revocation stays for a month, and so does the cancel note of a job whose name no worker knows."""
    return key.startswith(("revoked:", "cancelled:"))


def _is_abandoned(world: World, lease: Lease) -> bool:
    """Whether its worker could not report that the handler has stopped, so that the lease has to expire."""
    return lease.worker.has_had_trouble or (lease.worker.has_handed_back and _was_running(world, lease))


def _is_retained(world: World, table: str, row: dict[str, object]) -> bool:
    if table == "controls":
        name, history = str(row["name"]), world.history
        if name.startswith("stopping:") and not name.endswith("journal"):  # a hold. That of a cancelled job without keys just expires
            leases = [lease for lease in history.by_id[int(name.split(":")[1])].leases if name.endswith(lease.token)]
            return any(not lease.job.gates or _is_abandoned(world, lease) for lease in leases)
        return not name.startswith("pause")
    if table == "workers":
        return any(worker.name == row["id"] and (worker.was_killed or worker.troubles) for worker in world.workers)
    if table == "jobs":  # fired while the workers were stopping
        return row["name"] == "tick"
    if table == "batches":
        return row["finished_at"] is not None
    is_kept = table == "keys" and has_retention(row["key"])
    return is_kept or table in ("failed_jobs", "effects", "contested", "schedules", "history", "job_stats")
