"""
The queue in memory: how jobs enter and leave, and what that does to unique keys, chains and batches.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.simulation.plans import WITH_ON_CANCEL, WITH_ON_FAILURE, WITH_RETRY_ON, JobPlan, Plan

LEASE, BACKOFF = 1.25, 1
"""Hours. A lease ends during its second hour, also with the grace period that SQLite adds."""
ERRORS = {"error": BACKOFF, "other error": BACKOFF, "retry": BACKOFF, "retry now": 0, "retry later": 2}
"""The outcomes that use an attempt, with the hours until the next one. `retry_on` names the first, and not the second."""
MAX_REPLACED = 5


class Time(NamedTuple):
    """The clock only moves by whole hours, so real time does no more than order the steps within an hour."""

    hour: float
    step: int


@dataclass(eq=False)
class Member:
    """A chain, as its batch counts it."""

    batch: Batch
    state: str = "pending"
    """Or done, failed, skipped, or deleted (by SQL, so the batch still counts it as pending)."""


@dataclass(eq=False)
class Batch:
    label: str
    callbacks: dict[str, Plan]
    """Those that have not been pushed."""
    stop_on_failure: bool
    member: Member | None
    rest: Plan
    id: int = 0
    members: list[Member] = field(default_factory=list)
    cancelled: bool = False
    stopped: bool = False
    succeeded: bool = False
    forgotten: bool = False

    def count(self, *states: str) -> int:
        return sum(member.state in states for member in self.members)

    @property
    def pending(self) -> int:
        return self.count("pending", "deleted")


def around(member: Member | None) -> list[Batch]:
    """The batches that contain a member, innermost first, up to one that was forgotten."""
    return [] if member is None or member.batch.forgotten else [member.batch, *around(member.batch.member)]


@dataclass(eq=False)
class Job:
    plan: JobPlan
    member: Member | None = None
    rest: Plan = ()
    callback_of: Batch | None = None
    id: int = 0
    """0 until the database has told it."""
    first_due: Time = Time(0, 0)  # noqa: RUF009  # a tuple
    due: Time = Time(0, 0)  # noqa: RUF009
    deadline: float | None = None
    attempts: int = 0
    key: str | None = None
    until_started: bool = False
    replaces: tuple[Job, ...] = ()
    """The jobs whose key it took after they had started. It waits until they have ended."""
    run: Run | None = None
    """The delivery that has it, also after its lease has ended."""
    retried: bool = False
    has_run: bool = False
    """Since it was pushed, replaced or retried. If it is ordered, it has the turn."""
    may_have_turn: bool = False
    former_turn: str | None = None
    """The order key whose turn it may have had when a push moved it to another one."""
    parked: bool = False
    """As last observed: the queue may park a blocked job at any time."""
    reason: str = ""

    def __repr__(self) -> str:
        return f"{self.plan.label}#{self.id}"


@dataclass(eq=False)
class Run:
    """A delivery that has not been settled."""

    job: Job
    plan: JobPlan
    began: int
    dead: bool = False
    displaced: bool = False
    """Its lease ended and a claim parked the job, so its settlement may or may not count."""


class Model:
    def __init__(self) -> None:
        self.hour = self.step = 0
        self.jobs: list[Job] = []
        self.failed: list[Job] = []
        self.finished: list[tuple[Job, str, int]] = []
        """Each job that left without failing, with its state and the hour."""
        self.follow_ups: list[tuple[int, JobPlan]] = []
        """The `on_failure` jobs that wait, each as the id and the plan of the job that failed."""
        self.batches: list[Batch] = []
        self.runs: list[Run] = []
        self.keys: dict[str, Job] = {}
        self.stale_keys: set[str] = set()
        """The keys that are free, but whose rows a DELETE by SQL has left."""
        self.paused: set[str] = set()
        self.pushes: list[list[Job]] = []
        """The jobs of each push, link and callback of this step, in order."""
        self.deleted: set[int] = set()
        """The ids of rows that were deleted by SQL."""
        self.needs_repair = False
        """Something was freed without a settlement, so its waiters may stay parked until a claim finds nothing."""

    def after(self, hours: float) -> Time:
        return Time(self.hour + hours, self.step)

    # --- entering

    def push(self, plans: Iterable[Plan], batch: Batch | None = None, callback_of: Batch | None = None) -> int:
        """Returns how many were written."""
        self.pushes.append(pushed := [])
        return self._write_all(plans, batch, pushed, callback_of)

    def _write_all(self, plans: Iterable[Plan], batch: Batch | None, pushed: list[Job], callback_of: Batch | None = None) -> int:
        members = [(plan, None if batch is None else Member(batch)) for plan in plans]
        written = [member for plan, member in members if self._write(plan, member, pushed, callback_of)]
        if batch is not None:
            batch.members += filter(None, written)
        return len(written)

    def _write(self, plan: Plan, member: Member | None, pushed: list[Job], callback_of: Batch | None = None) -> bool:
        first, rest = plan[0], plan[1:]
        if isinstance(first, JobPlan):
            return self._write_job(Job(first, member, rest, callback_of), pushed)
        batch = Batch(first.label, dict(first.callbacks), first.stop_on_failure, member, rest)
        batch.cancelled = any(outer.cancelled or outer.stopped for outer in around(member))
        self.batches.append(batch)
        self._write_all(first.members, batch, pushed)
        self._update(batch)
        return True

    def _write_job(self, job: Job, pushed: list[Job]) -> bool:
        plan = job.plan
        holder = self.keys.get(plan.unique or "")
        is_overdue = holder is not None and self._is_overdue(holder)
        if holder is not None and not plan.replace and not is_overdue:
            return False
        if holder is not None and plan.replace and not (holder.run or holder.member or holder.rest):
            job = holder
            if job.may_have_turn and job.plan.ordered_by != plan.ordered_by:
                job.may_have_turn = False
                job.former_turn = job.plan.ordered_by
            job.plan, self.needs_repair = plan, True
        else:
            self.jobs.append(job)
            pushed.append(job)
            if holder is not None and not holder.until_started:
                job.replaces = holder.replaces if is_overdue else (holder, *holder.replaces)[:MAX_REPLACED]
        self._reset(job, plan.delay)
        job.key, job.until_started = plan.unique, plan.until_started
        if job.key:
            self.keys[job.key] = job
            self.stale_keys.discard(job.key)
        return job is not holder

    def _is_overdue(self, job: Job) -> bool:
        return job.run is None and job.deadline is not None and job.deadline < self.hour

    def _reset(self, job: Job, delay: int) -> None:
        job.due = job.first_due = self.after(delay)
        job.deadline = job.plan.deadline and self.hour + job.plan.deadline
        job.attempts, job.has_run, job.parked = 0, False, False

    def retry(self, job: Job) -> bool:
        """Returns False if the job stays failed, because its key is taken."""
        if (holder := self.keys.get(job.key or "")) is not None:
            if holder.replaces or not self._is_overdue(holder):
                return False
            self._free_key(holder)
        self.failed.remove(job)
        self.jobs.append(job)
        self._reset(job, 0)
        job.retried = True
        if job.key:
            self.keys[job.key] = job
        self.stale_keys -= self.keys.keys()
        batches = around(job.member)
        if not batches or any(batch.cancelled for batch in batches):
            job.member = None
        member = job.member
        while member is not None and not member.batch.forgotten:
            member.state, member.batch.stopped = "pending", False
            member = member.batch.member
        return True

    # --- running

    def start(self, job: Job) -> Run:
        for earlier in self.runs:
            earlier.displaced &= earlier.job is not job
        job.run = Run(job, job.plan, self.hour)
        self.runs.append(job.run)
        job.attempts, job.has_run, job.due = job.attempts + 1, True, self.after(LEASE)
        if job.until_started and self._free_key(job):
            job.key = None
        return job.run

    def settle(self, run: Run, outcome: str) -> str:
        """Returns the status of the delivery."""
        self.runs.remove(run)
        job = run.job
        if job.run is not run:
            return "lost"
        if outcome in ("done", "discarded"):
            self.leave(job, outcome, is_settled=True)
            return outcome
        delay = (ERRORS | {"postpone": 1}).get(outcome, 0)
        is_final = job.attempts >= job.plan.max_attempts or (outcome == "other error" and job.plan.handler in WITH_RETRY_ON)
        if outcome == "fail":
            self.fail(job, "failed_by_job", is_settled=True)
        elif outcome in ERRORS and is_final:
            self.fail(job, "exception", is_settled=True)
        elif job.deadline is not None and run.began + delay > job.deadline:  # a running handler does not see the Clock move
            self.fail(job, "deadline_exceeded", is_settled=True)
        elif self._gives_way(job):
            self.leave(job, "discarded", is_settled=True)
            return "discarded"
        else:
            job.run, job.due = None, self.after(delay)
            job.attempts -= outcome not in ERRORS
            return "retrying" if outcome in ERRORS else "released"
        return "failed"

    def _gives_way(self, job: Job) -> bool:
        """Whether a replaced job ends instead of returning to the queue."""
        is_replaced = job.key is not None and self.keys.get(job.key, job) is not job
        has_expired = job.deadline is not None and self.hour > job.deadline
        return is_replaced and not (job.member or job.rest or has_expired)

    # --- leaving

    def fail(self, job: Job, reason: str, *, is_settled: bool = False) -> None:
        job.reason = reason
        self.failed.append(job)
        if job.plan.handler in (WITH_ON_CANCEL if reason == "cancelled" else WITH_ON_FAILURE):
            self.follow_ups.append((job.id, job.plan))
        self.leave(job, "failed", is_settled=is_settled)

    def leave(self, job: Job, state: str, *, is_settled: bool = False) -> None:
        self.jobs.remove(job)
        # Only a job that has lost its key to another one knows that it has to wake that.
        is_replaced = job.key is not None and self.keys.get(job.key, job) is not job
        self.needs_repair |= not is_replaced and any(job in other.replaces for other in self.jobs)
        had_key = self._free_key(job)
        job.until_started &= had_key
        if had_key and state == "deleted":
            self.stale_keys.add(str(job.key))
        job.run, job.may_have_turn = None, False
        if state not in ("failed", "deleted"):
            self.finished.append((job, state, self.hour))
        self._end_link(job, "done" if state == "discarded" else state)
        if not is_settled and state != "deleted":
            self._return_key(job)

    def _return_key(self, job: Job) -> None:
        for old in job.replaces:
            if old in self.jobs and old.key is not None and old.key not in (*self.keys, *self.stale_keys):
                self.keys[old.key], old.until_started = old, False

    def _free_key(self, job: Job) -> bool:
        if job.key is None or self.keys.get(job.key) is not job:
            return False
        del self.keys[job.key]
        return True

    def _end_link(self, link: Job | Batch, state: str) -> None:
        if state == "done" and link.rest:
            self.pushes.append(pushed := [])
            self._write(link.rest, link.member, pushed)
        elif link.member is not None:
            self._end_member(link.member, state)

    def _end_member(self, member: Member, state: str) -> None:
        member.state, batch = state, member.batch
        batch.stopped |= batch.stop_on_failure and state == "failed"
        if member in batch.members and not batch.forgotten:  # else the batch is still being written
            self._update(batch)

    def _update(self, batch: Batch) -> None:
        batch.succeeded = batch.count("done") == len(batch.members) and not batch.cancelled
        for name, is_due in (("on_success", batch.succeeded), ("on_failure", batch.count("failed")), ("on_finish", not batch.pending)):
            if is_due and name in batch.callbacks:
                self.push([batch.callbacks.pop(name)], callback_of=batch)
        if not batch.pending:
            self._end_link(batch, "done" if batch.succeeded else "failed" if batch.count("failed") else "skipped")

    def cancel_batch(self, batch: Batch) -> None:
        unfinished = [one for one in self.batches if one.pending and (one is batch or batch in around(one.member))]
        for one in unfinished:
            one.cancelled = True
        for member in [member for one in unfinished for member in one.members if member.state == "deleted"]:
            self._end_member(member, "skipped")
