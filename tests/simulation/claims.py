"""
What a claim may do and what it must do. The queue has some choice here, so the model judges a claim instead of predicting it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from tests.simulation.plans import JobPlan
from tests.simulation.state import LEASE, Job, Model, Run, around
from tests.simulation.system import Snapshot


def leased(model: Model) -> list[Run]:
    """The deliveries that hold their turn and slots, those of cancelled jobs and dead workers included."""
    return [run for run in model.runs if run.began + LEASE > model.hour]


def is_due(model: Model, job: Job) -> bool:
    return job.due.hour <= model.hour


def has_slots(job: Job, runs: Sequence[Run]) -> bool:
    return all(sum(name in run.plan.limits for run in runs) < size for name, size in job.plan.limits.items())


def is_key_busy(job: Job, runs: Sequence[Run]) -> bool:
    return job.plan.ordered_by is not None and any(run.plan.ordered_by == job.plan.ordered_by for run in runs)


def may_wait_for_old_job(model: Model, job: Job) -> bool:
    return any(old in model.jobs or any(run.job is old for run in leased(model)) for old in job.replaces)


def must_wait_for_old_job(model: Model, job: Job, runs: Sequence[Run]) -> bool:
    """An old job that waits for its turn holds up no other."""
    return any(any(run.job is old for run in runs) or (old in model.jobs and old.plan.ordered_by is None) for old in job.replaces)


def offer_turns(model: Model) -> None:
    """Mark the jobs that may have a turn: the one that has run, or else each one that has been the lowest due id while the key was free."""
    alive = [run for run in leased(model) if not run.dead]
    for key in {job.plan.ordered_by for job in model.jobs} - {None}:
        jobs = [job for job in model.jobs if job.plan.ordered_by == key]
        due = [job for job in jobs if is_due(model, job)]
        if any(job.has_run for job in jobs):
            for job in jobs:
                job.may_have_turn = job.has_run
        elif due and not is_key_busy(due[0], alive):
            min(due, key=lambda job: job.id).may_have_turn = True


def unblocked(model: Model) -> list[list[Job]]:
    """Groups of due jobs. One job of each group waits for nothing: not for its turn, a slot, or a job that it replaces."""
    runs = leased(model)
    # Until the next repair, the turn of its old key names a job that a push has moved. If that is cancelled, its hold keeps both turns.
    held = [run for run in runs if run.job.former_turn is not None and run.job.run is not run]
    # A job that was cancelled, retried and then replaced with another key may still wait for its own first handler.
    runs += [replace(run, plan=JobPlan("", ordered_by=run.job.plan.ordered_by)) for run in runs if run.plan is not run.job.plan]
    runs += [replace(run, plan=JobPlan("", ordered_by=run.job.former_turn)) for run in held]
    groups: dict[object, list[Job]] = {}
    for job in model.jobs:
        if is_due(model, job) and (job.plan.ordered_by is None or (job.may_have_turn and not is_key_busy(job, runs))):
            groups.setdefault(job.plan.ordered_by or job, []).append(job)
    with_slots = [group for group in groups.values() if all(has_slots(job, runs) for job in group)]
    return [group for group in with_slots if not any(may_wait_for_old_job(model, job) for job in group)]


def reasons_to_fail(model: Model, job: Job) -> set[str]:
    reasons = {"worker_lost": job.attempts >= job.plan.max_attempts, "deadline_exceeded": (job.deadline or model.hour) < model.hour}
    return {reason for reason, applies in reasons.items() if applies and is_due(model, job)}


def is_halted(job: Job, *, ignore_stop: bool) -> bool:
    return any(batch.cancelled or (batch.stopped and not ignore_stop) for batch in around(job.member))


def accept_removals(model: Model, seen: Snapshot) -> None:
    """Remove the jobs that a claim has failed or skipped, each for a valid reason. One removal can be the reason for the next."""
    for job in [job for job in model.jobs if job.plan.label in seen.failed]:
        reason = str(seen.failed[job.plan.label].reason)
        assert reason in reasons_to_fail(model, job), f"A1 a job failed without cause: {job}, {reason}"
        model.fail(job, reason)
    while gone := [job for job in model.jobs if job.id and job.plan.label not in seen.jobs]:
        skipped = [job for job in gone if is_due(model, job) and is_halted(job, ignore_stop=job.retried or job.has_run)]
        assert skipped, f"I1 a {'retried ' * gone[0].retried}job vanished: {gone}"
        model.leave(skipped[0], "skipped")


def accept_parking(model: Model, seen: Snapshot) -> bool:
    """An abandoned job may have lost its slot to another one, and then waits like any other. Returns whether one has."""
    has_parked = False
    for job in model.jobs:
        info = seen.jobs[job.plan.label]
        if job.run and (job.plan.limits or job.replaces) and is_due(model, job) and info.state == "waiting":
            job.run.displaced, job.run = True, None
            has_parked = True
    return has_parked


def check_start(
    model: Model, job: Job, queues: Sequence[str], seen: Snapshot, *, removed: Iterable[Job], was_unhalted: bool, has_reclaimed: bool
) -> None:
    alive = [run for run in leased(model) if not run.dead]
    assert job.run not in leased(model), f"C1 a leased job was claimed: {job}"
    assert is_due(model, job), f"I4 a job started before it was due: {job}"
    assert job.plan.queue in queues, f"C2 a job of another queue started: {job}"
    assert not reasons_to_fail(model, job), f"C4 C5 a job started without attempts or past its deadline: {job}"
    # A failure stops its batch after the commit, so the claim that fails one member may still deliver another.
    assert was_unhalted or not is_halted(job, ignore_stop=job.retried or job.has_run), (
        f"I5 a member of a cancelled or stopped batch started: {job}"
    )
    assert has_slots(job, alive), f"I3 a limit was exceeded: {job}"
    assert not is_key_busy(job, alive), f"I3 two jobs of an order key run at once: {job}"
    assert not must_wait_for_old_job(model, job, alive), f"U1 a job started before the one that it replaces had ended: {job}"
    assert job.plan.ordered_by is None or job.may_have_turn, f"O1 a job started out of turn: {job}"
    # A job that was parked between two attempts may come back with either of its due times.
    rank = queues.index(job.plan.queue), -job.plan.priority, job.first_due if may_be_parked(job) else job.due
    handed_on = {one.plan.ordered_by for one in removed} - {None}  # their jobs may have been blocked when this claim passed them
    for other in model.jobs:
        if has_reclaimed and other.run:  # the quarantine may leave further abandoned jobs to the next claim
            continue
        was_ready = is_due(model, other) and other.due.step < model.step and not other.parked and other.plan.ordered_by not in handed_on
        if was_ready and other.plan.queue in queues and seen.jobs[other.plan.label].available_at is not None:
            other_rank = queues.index(other.plan.queue), -other.plan.priority, other.due
            assert rank <= other_rank, f"C2 {kind_of(other)} job lost its place: {other} to {job}"


def check_nothing_can_start(model: Model, queues: Sequence[str]) -> None:
    for group in unblocked(model):
        assert not all(job.plan.queue in queues for job in group), f"I4 {kind_of(group[0])} job waits for nothing: {group}"


def check_waiters_are_woken(model: Model) -> None:
    """Whatever ends a job brings the next one back itself. Without this check the repair would hide a lost wakeup."""
    if model.needs_repair:
        return
    wanted = {name for job in model.jobs if is_due(model, job) and not job.parked for name in job.plan.limits}
    for group in unblocked(model):
        assert any(not job.parked or wanted & set(job.plan.limits) for job in group), f"I4 {kind_of(group[0])} job was not woken: {group}"


def check_waking_order(model: Model, seen: Snapshot) -> None:
    """After a settlement: the waiters of a limit come back by priority, then id."""
    waiters = [job for job in model.jobs if job.parked and job.plan.ordered_by is None and len(job.plan.limits) == 1 and not job.replaces]
    passed_over: dict[str, Job] = {}
    for job in sorted(waiters, key=lambda job: (-job.plan.priority, job.id)):
        (name,) = job.plan.limits
        if seen.jobs[job.plan.label].available_at is not None:
            assert name not in passed_over, f"C2 waiters came back out of order: {job} before {passed_over[name]}"
        elif job.plan.queue not in model.paused:
            passed_over[name] = job


def may_be_parked(job: Job) -> bool:
    return bool(job.plan.limits or job.plan.ordered_by or job.replaces)


def kind_of(job: Job) -> str:
    return "a limited" if job.plan.limits else "an ordered" if job.plan.ordered_by else "a replacing" if job.replaces else "a plain"
