"""
Compares the tables before and after each COMMIT. Every change of a row needs a reason, and goes into the history.
"""

from __future__ import annotations

import math
from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING

from tests.support.simulation import tasks
from tests.support.simulation.history import (
    BACKOFF,
    DAMAGED,
    FREE_RETRIES,
    LONGEST_CONFLICT_DELAY,
    RELEASE_DELAY,
    TOPIC_WAIT,
    UNKNOWN,
    Job,
    Lease,
)
from tests.support.simulation.keys import decrypted
from tests.support.simulation.tables import FailedRow, Row
from tests.support.simulation.workers import Worker

if TYPE_CHECKING:
    from tests.support.simulation.world import World

RESOLUTION = 0.002
"""SQLite's clock counts milliseconds, and delays are rounded up."""
HAND_BACK_DELAY = 5.0
LOCKED_KEY_DELAY = 2.0
FREE_DELAY = 1.0
"""Until a job that could not start is due again, more or less a quarter."""
LONGEST_DEPLOY_DELAY = 60.0
UP_TO = "released within"
"""A settlement whose delay may be shorter."""


def check_commit(world: World) -> None:
    Commit(world).apply()


class Commit:
    def __init__(self, world: World) -> None:
        self.world, self.history, self.now = world, world.history, world.scheduler.now
        self.thread = world.scheduler.current
        self.process = self.thread.process
        self.began = self.thread.resumed_at - RESOLUTION
        """Its statements have read the clock between then and now."""
        self.rows: dict[int, Row] = world.tables.read(Row)
        self.failed: dict[int, FailedRow] = self.history.failed
        self.is_announced = self.thread.is_in_autocommit and self.thread.name == "claim"
        self.claimed: list[Lease] = []
        self.parked: dict[Job, tuple[float, int]] = {}
        """With the positions that they had."""
        self.untold: dict[Job, list[str]] = {}
        """The tasks that have ended without their library and have no notice yet, each with the reasons that it may name."""
        self.events: dict[str, list[Job]] = {}

    def apply(self) -> None:
        history, rows = self.history, self.rows
        gone, new = sorted(history.queued.keys() - rows.keys()), sorted(rows.keys() - history.queued.keys())
        changed = [job for id, job in history.queued.items() if id in rows and job.row != rows[id]]
        if gone or new:
            self.failed = self.world.tables.read(FailedRow)
        assert not (both := rows.keys() & self.failed.keys()), f"C8 jobs are in both tables: {both}"
        assert self.failed.keys() - history.failed.keys() <= set(gone), "C8 a job has failed that was not queued"
        assert history.failed.keys() - self.failed.keys() <= set(new), "I1 a failed job has vanished"
        keys = Counter(row.unique_key for row in rows.values() if row.unique_key is not None and not row.is_overdue(self.now))
        assert max(keys.values(), default=0) <= 1, f"P3 two jobs hold one unique key: {keys}"
        left = [history.queued.pop(id) for id in gone]
        for job in left:
            self._leave(job, self.failed.get(job.id))
        for job in changed:
            self._change(job, rows[job.id])
        # A retry first folds its batch, which may finish it. So those callbacks come before the jobs that reopen it.
        for id in sorted(new, key=lambda id: id in history.failed):
            self._enter(history.job_of(rows[id]), rows[id], left)
        for job in left:
            assert job.state != "done" or not job.next_link or job.next_link.state != "planned", f"B1 {job} is done without its next link"
        assert not self.untold, f"T2 tasks have ended without a notice: {self.untold}"
        history.failed = self.failed
        if self.claimed:
            self._check_claim(self.process)
        if self.events:
            self.world.scheduler.note("; ".join(f"{what} {' '.join(map(repr, jobs))}" for what, jobs in self.events.items()))

    def _note(self, what: str, job: Job) -> None:
        self.events.setdefault(what, []).append(job)
        self.history.reached[what] += 1

    def _keep(self, job: Job, row: Row) -> None:
        job.row, job.changed_at = row, self.now
        if row.is_parked or job.ready_since == math.inf:
            job.ready_since = max(self.now, row.available_at) if job.lease is None else math.inf

    # --- into the table

    def _enter(self, job: Job, row: Row, left: list[Job]) -> None:
        history = self.history
        if job.state == "failed":
            assert not isinstance(self.process, Worker), f"C4 a worker has brought back the failed {job}"
            assert row.id == job.id, f"F2 {job} is retried as #{row.id}"
            job.was_retried, job.failure, job.pushed_in = True, None, None
            if (to_queue := job.retried_to.get(self.thread)) not in (None, job.queue):
                job.queue = to_queue
                self._note("moved", job)
            if job.batch is not None and row.batch_id is None:
                job.batch.left.add(job)
                for link in job.links():
                    link.batch = None
        else:
            promise = "S1" if job.handler == "tick" else "B2" if job.callback_of else "B1" if job.follows else "P1"
            assert job.state == "planned", f"{promise} {job} is pushed for the second time"
            assert row.id not in history.by_id, f"I6 the id of {history.by_id[row.id]} is used again"
            self._check_cause(job, row, left)
        self._note("pushed" if job.state == "planned" else "retried", job)
        if row.unique_key is not None and any(other.row.unique_key == row.unique_key for other in history.queued.values()):
            self._note("key of an overdue job", job)
        job.id, job.state, job.pushed_at, job.ready_since = row.id, "queued", self.now, math.inf
        history.by_id[row.id] = history.queued[row.id] = job
        if job.batch is not None:
            job.batch.id = job.batch.id or row.batch_id
        found = row.queue, row.priority, row.max_attempts, row.ordered_by is None, row.deadline is None, row.batch_id
        planned = job.queue, job.priority, job.max_attempts, job.ordered_by is None, job.deadline is None, job.batch and job.batch.id
        assert found == planned, f"I2 {job} has other options than it was pushed with: {row}"
        assert row.fair_key == (job.fair_by and f"{job.queue}/{job.priority}/{job.fair_by}"), f"I2 {job} has another fair key: {row}"
        assert job.was_retried or row.due_at >= self.began + job.delay - self.world.slack, f"I4 {job} is due too early: {row}"
        self._keep(job, row._replace(attempts=0, reserved_until=None, available_at=row.due_at))
        if job.row != row:  # the same transaction has gone on with it
            self._change(job, row)

    def _check_cause(self, job: Job, row: Row, left: list[Job]) -> None:
        """Links, callbacks, notices and the runs of a schedule are written when they are due."""
        if (link := job.follows) is not None:
            assert link in left, f"B1 {job} is not written in the transaction that completes {link}"
            assert link.state == "done", f"B1 {job} is written although {link} is {link.state}"
        if (batch := job.callback_of) is not None:
            self.history.reached["callback"] += 1
            assert job in batch.due_callbacks(), f"B2 a callback of {batch} is pushed too early: {job}, members {batch.states()}"
        if job.notice_of is not None:
            self.history.reached[f"notice: {tasks.check_notice(job, row, self.untold)}"] += 1
        if job.handler == "tick":
            self.history.reached["schedule"] += 1
            assert float(job.label.removeprefix("tick")) <= self.now, f"S1 {job} is pushed before its time"

    # --- within the table

    def _change(self, job: Job, row: Row) -> None:
        before, lease = job.row, job.lease
        if row.payload != before.payload and not (job.is_task and isinstance(self.process, Worker)):
            assert decrypted(row.payload) == decrypted(before.payload), f"I2 the arguments of {job} have changed"
            assert row._replace(payload=before.payload) == before, f"I2 reencrypt has changed more of {job} than its payload"
            assert before.reserved_until is None, f"C7 reencrypt has changed {job} while it is leased"
            job.row = row
            self._note("reencrypted", job)
            return
        is_leased = row.reserved_until is not None and not row.reserved_token.endswith("-returned")
        if lease is not None and is_leased and row.reserved_token == lease.token:
            if self.process is not lease.worker and row == before._replace(available_at=row.available_at):
                self._postpone(lease, row)
            elif row.max_attempts != before.max_attempts:
                self._mark(lease, row)
            else:
                self._renew(lease, row)
            job.row = row
            return
        attempts = row.attempts - is_leased
        if lease is not None:
            self._end_lease(lease, attempts - before.attempts, None if is_leased or row.is_parked else row.available_at)
        else:
            assert attempts == before.attempts, f"C3 the attempts of {job} have changed from {before.attempts} to {row.attempts}"
        if job.is_task:
            tasks.check_row(job, row)
        if row.is_parked != before.is_parked:
            assert job.gates, f"I4 {job} is parked, and has nothing to wait for"
            self._note("parked" if row.is_parked else "unparked", job)
            if row.is_parked:
                self.parked[job] = before.available_at, job.id
        if is_leased:
            self._claim(job, row, is_reclaim=job.is_abandoned)
        self._keep(job, row)

    def _postpone(self, lease: Lease, row: Row) -> None:
        """A claim that finds a key of an abandoned job locked leaves the job for later."""
        assert self.thread.name == "claim", f"C7 {self.process} has changed {lease}"
        assert lease.until <= self.now, f"C7 {self.process} has postponed {lease.job} within {lease}"
        assert lease.job.gates or row.unique_key is not None, f"I4 {lease.job} is postponed, and has no key that could be locked"
        assert row.available_at <= self.now + LOCKED_KEY_DELAY + RESOLUTION, f"I4 {lease.job} is postponed for too long: {row}"
        self._check_expiry(lease)
        self._note("postponed", lease.job)

    def _mark(self, lease: Lease, row: Row) -> None:
        job = lease.job
        assert self.process is lease.worker, f"C7 {self.process} has changed {lease}"
        assert job.handler == "task_once", f"T4 {job} is marked, and may be repeated"
        assert row == job.row._replace(max_attempts=row.attempts), f"T4 the mark of {job} has changed more: {row}"
        assert self.began <= job.revoked_at, f"T3 {job} is marked after it was revoked"
        job.marked_at = self.now
        self._note("marked", job)

    def _renew(self, lease: Lease, row: Row) -> None:
        assert self.process is lease.worker, f"C7 {self.process} has changed {lease}"
        assert row.attempts == lease.attempt, f"C3 a renewal has changed the attempts of {lease.job}"
        assert row.reserved_until >= lease.until, f"W1 a renewal has shortened {lease}"
        if row.reserved_until == lease.until:  # its unique key was freed
            return
        if lease.until < self.now:
            self._check_expiry(lease)
            lease.has_lapsed = True
        lease.confirmed_at, lease.until = self.began, row.reserved_until
        self._note("renewed", lease.job)

    def _claim(self, job: Job, row: Row, *, is_reclaim: bool) -> None:
        worker, before = self.process, job.row
        assert row.reserved_by == worker.name, f"C1 {worker} has leased {job} for {row.reserved_by}"
        assert job.queue in worker.queues or not worker.queues, f"C2 {worker} has claimed {job} of a queue that it does not serve"
        assert row.attempts <= row.max_attempts, f"C4 {job} is delivered after its last attempt"
        if is_announced := self.is_announced:  # one statement, after which the worker puts back what must not run
            self.history.reached["announced"] += 1
        else:
            assert row.deadline is None or row.deadline > self.began, f"C5 {job} is delivered after its deadline"
            assert job.handler != DAMAGED, f"C6 the damaged {job} is delivered"
        assert not (is_reclaim and job.is_not_repeated), f'C4 {job} is delivered again in spite of on_worker_lost="fail"'
        is_handover = self.thread.name == "settle"
        # A job that waited for another is leased by its id, also while it is parked.
        due = row.due_at if before.is_parked or (job.gates and before.reserved_until is not None) else before.available_at
        assert due <= self.now, f"I4 {job} is claimed before it is due: {before}"
        job.lease = Lease(job, worker, row, due, is_reclaim, is_handover, is_announced, self.began, self.began, row.reserved_until)
        job.leases.append(job.lease)
        self.claimed.append(job.lease)
        self._note("handed over" if is_handover else "reclaimed" if is_reclaim else "claimed", job)

    def _check_claim(self, worker: Worker) -> None:
        self._note_series()
        began = self.thread.step_began
        assert began <= worker.stopping_since, f"W4 {worker} claims after it was asked to stop"
        free = worker.concurrency - len({run.call for run in worker.runs() if run.started < began})
        singles = [lease.job for lease in self.claimed if not lease.job.is_chunked]
        self.history.reached["prefetched"] += max(len(singles) - worker.concurrency, 0)
        precious = [job for job in singles if not job.may_wait]
        assert len(precious) <= free, f"C3 {worker} has {free} free slots, and claims jobs that must not wait in memory: {precious}"
        reached = self.parked | {lease.job: (lease.due, lease.job.id) for lease in self.claimed}
        for lease in self.claimed:
            if lease.job.is_chunked:
                items = [job for job in reached if _kind(job) == _kind(lease.job)]
                has_one_key = len({job.fair_by for job in items}) == 1  # otherwise it may be another key's turn
                lease.in_place_of = min(map(reached.get, items)) if has_one_key else (-math.inf, 0)
        # Between two searches a claim may miss a job that was due earlier. Among those of one due time the order is exact.
        last = {_position(job): job for job in sorted(singles, key=lambda job: job.id) if not (job.gates or len(job.leases) > 1)}
        for job in self.history.queued.values():
            if self.is_announced and (job.row.unique_key or job.row.batch_id):  # a claim on a notification leaves these
                continue
            if not (job.leases or job.gates or job.is_chunked) and job.may_wait and (later := last.get(_position(job))):
                assert job.id > later.id, f"C2 {later} is claimed before {job}"

    def _note_series(self) -> None:
        """Single jobs that share a turn or the only slot of a limit."""
        for gate in sorted({gate for lease in self.claimed for gate, size in lease.job.gates.items() if size == 1}):
            members = sorted((one for one in self.claimed if gate in one.job.gates and not one.job.is_chunked), key=lambda one: one.job.id)
            for before, lease in pairwise(members):
                lease.follows = before
                self.history.reached[f"series of {'an order key' if lease.job.ordered_by else 'a limit'}"] += 1
        if len(members := [lease for lease in self.claimed if lease.job.gates and lease.is_handover]) > 1:
            self.history.handovers.append(members)

    # --- out of the table

    def _leave(self, job: Job, failure: FailedRow | None) -> None:
        lease, row = job.lease, job.row
        state = "failed" if failure else "done"
        is_seen, reasons = False, [failure.reason if failure else "discarded"]
        is_hand_back = self.thread in self.history.handing_back
        if is_hand_back and job.has_arrived:
            state = "on the broker"
            is_seen = True
        elif self.thread.name == "tasks" and failure is None and job.unique is not None and job.revoking_since <= self.now:
            state, reasons = "skipped", ["skipped"]  # a send deletes the revoked holder of its key
        elif not (isinstance(self.process, Worker) or is_hand_back) or (self.thread.name == "steer" and job.is_terminated):
            self.history.reached["terminated"] += self.thread.name == "steer"
            assert failure is not None, f"I1 {job} has vanished"
            assert failure.reason == "cancelled", f"F1 the cancelled {job} has failed as {failure.reason}"
            if lease is not None:
                lease.cancelled_at = self.now
                self.history.cancelled.append(lease)
        elif lease is not None and self.process is lease.worker and self._settles(lease, failure.reason if failure else "done"):
            lease.settled_as, is_seen = state, bool(lease.runs) and lease.runs[-1].ending in ("done", "told")
            self.history.reached["completed alone"] += self.thread.is_in_autocommit
        else:
            if lease is not None:
                self._take_away(lease, failure.reason if failure else "deleted")
            state = "failed" if failure else "skipped"
            self._check_rejection(job, failure)
            if failure is None:
                reasons = ["deadline_exceeded"] * ((row.deadline or math.inf) <= self.now) + ["cancelled"] * (job.revoking_since < math.inf)
        if job.marked_at is not None and lease is not None and lease.settled_as is None:  # nobody has taken its mark back
            job.max_attempts = row.attempts
        job.marked_at = None
        if job.is_task and not is_seen:
            self.untold[job] = reasons
        if failure is not None:
            assert failure.payload == row.payload, f"F1 C6 the payload of {job} has changed in the failed table"
            if job.batch is not None:
                job.batch.has_failed = True
        assert not (job.is_message and state == "done") or job.has_arrived, f"W13 {job} is done, and has never arrived"
        job.state, job.failure, job.row, job.lease, job.is_abandoned, job.changed_at = state, failure, None, None, False, self.now
        self._note(f"failed as {failure.reason}" if failure else state, job)

    def _check_rejection(self, job: Job, failure: FailedRow | None) -> None:
        """A claim removes jobs that must not run."""
        row, batch = job.row, job.batch
        match failure and failure.reason:
            case None if job.revoking_since <= self.now:
                self.history.reached["revoked"] += 1
            case None if job.is_discarded_if_late and (row.deadline or math.inf) <= self.now:
                self.history.reached["discarded as late"] += 1
            case None:
                is_stopped = batch is not None and (batch.cancelling_since <= self.now or (batch.stop_on_failure and batch.has_failed))
                assert is_stopped, f"I1 {job} has vanished"
            case "worker_lost":
                assert job.is_abandoned, f"C4 {job} has failed as worker_lost, and no worker has lost it"
                assert row.attempts >= row.max_attempts or job.is_not_repeated, f"C4 {job} has failed with attempts left"
            case "deadline_exceeded":
                assert not job.is_discarded_if_late, f'C5 {job} has failed in spite of on_deadline="discard"'
                assert (row.deadline or math.inf) <= self.now, f"W12 {job} has failed for a deadline that it could still meet"
            case reason:
                assert reason == job.handler == DAMAGED, f"I1 {job} has failed as {reason} without a run"

    # --- the end of a lease

    def _end_lease(self, lease: Lease, attempts: int, due: float | None) -> None:
        """
        The job stays in the table.

        Args:
            attempts: -1 if it has got its attempt back.
            due: None if the same transaction has leased or parked it.
        """
        job, how = lease.job, {0: "retrying", -1: "released"}.get(attempts, f"attempts {attempts:+}")
        if self.process is lease.worker and self._settles(lease, how, due):
            lease.settled_as, job.marked_at = "queued", None
            is_returned = not lease.runs and how == "released" and (due is None or due <= self.now)
            self._note("returned" if is_returned else how, job)
            self.history.reached["follower returned"] += is_returned and lease.follows is not None
            self.history.reached["missing key"] += lease.worker.application.lacks_keys and not (lease.runs or is_returned)
            job.is_abandoned &= is_returned
            if how == "retrying" and lease.runs and lease.runs[-1].ending == "resend":
                (job.queue, job.priority), job.retries, job.max_attempts = lease.runs[-1].act.lane, job.retries + 1, job.max_attempts + 1
                self._note("rewritten in a series" if lease.follows else "rewritten", job)
            if not is_returned or not lease.worker.is_healthy(lease.claimed_at) or lease.worker.stopping_since < math.inf:
                job.ready_since = math.inf
        else:
            self._take_away(lease, how if due is None else f"{how}, due in {due - self.now:.3f} s")
            assert attempts == 0, f"C3 the attempts of {job} have changed by {attempts} without a settlement"
            job.ready_since = math.inf
        job.lease = None

    def _settles(self, lease: Lease, how: str, due: float | None = None) -> bool:
        """Whether this is how the worker has to settle the job."""
        if self.thread.name == "claim" and (lease.runs or how != "released"):
            return False  # a claim only gives back what has not started

        def is_due_in(delay: float) -> bool:
            """A job that is returned is due as it was before."""
            jitter = delay / 4 if delay == FREE_DELAY else 0
            return due is None or (self.began + delay - jitter if delay else 0) <= due <= self.now + delay + jitter + RESOLUTION

        def is_it(expected: str, delay: float) -> bool:
            if expected == UP_TO:
                return how == "released" and (due is None or due <= self.now + delay + RESOLUTION)
            return how == expected and is_due_in(delay)

        return any(is_it(expected, delay) for expected, delay in self._settlements(lease))

    def _settlements(self, lease: Lease) -> list[tuple[str, float]]:
        """Those that are right, each with the delay of a job that stays."""
        job, worker, run = lease.job, lease.worker, lease.runs[-1] if lease.runs else None
        is_troubled = not worker.is_healthy(lease.claimed_at)

        def again(how: str, delay: float) -> list[tuple[str, float]]:
            """A job fails at once if it could not be due again before its deadline."""
            earliest, latest = (run.ended, run.ended) if run and run.ending else (lease.claimed_at, self.now)
            deadline = lease.row.deadline or math.inf
            # The worker reckons the deadline from the time before it sent its claim.
            margin = self.world.slack + worker.troubled_for(lease.claimed_at - self.world.slack - 30, lease.claimed_at)
            options = [(how, delay)] if earliest + delay < deadline + self.world.slack else []
            return options + [("done" if job.is_discarded_if_late else "deadline_exceeded", 0)] * (latest + delay > deadline - margin)

        failed_attempt = [("exception", 0)] if lease.attempt >= job.max_attempts else again("retrying", BACKOFF)
        options: list[tuple[str, float]] = [("released", HAND_BACK_DELAY)] if worker.has_handed_back else []
        waits_for_broker = [(UP_TO, max(BACKOFF, TOPIC_WAIT))] * job.is_message
        options += [(UP_TO, BACKOFF)] * (run is None and worker.application.lacked_keys_until >= lease.claimed_at)
        match run.ending if run else "not started":
            case "not started" | "waited":
                options += [("released", 0), ("released", FREE_DELAY), *waits_for_broker]
                options += self._after_unknown_name(job, failed_attempt) if job.handler == UNKNOWN else []
            case "done" | "discard":
                options += [("done", 0)]
            case "raise" | "told" | "resend":  # only its library retries a task
                options += [("retrying", run.act.delay) if run.ending == "resend" else ("exception", 0)] if job.is_task else failed_attempt
            case "shared":  # it is not known to be at fault
                options += [("released", 0), ("released", BACKOFF)]
            case "conflict":
                options += self._after_conflict(job, failed_attempt)
            case "release" | "throttled":
                options += again("released", RELEASE_DELAY)
            case "lost":
                options += [("worker_lost", 0)] if job.is_not_repeated else again("released", 0)
            case "fail":
                options += [("failed_by_job", 0)] * (job.is_bad or not job.is_message)
            case "confirmed":  # it is sent again if one before it in its key has no answer
                options += [("done", 0), *waits_for_broker * (job.ordered_by is not None)]
            case "unanswered":
                options += waits_for_broker
            case "unknown topic":
                first = next(one for one in job.leases if one.runs and one.runs[-1].ending in ("unknown topic", "unanswered"))
                has_waited = self.now - first.claimed_at >= TOPIC_WAIT - self.world.slack
                options += waits_for_broker + [("failed_by_job", 0)] * has_waited
        if job.is_transactional and (is_troubled or job.is_chunked):  # its transaction, or that of its chunk, may have failed
            is_alone = run is None or run.size == 1
            options += [("released", 0), ("released", FREE_DELAY), *(failed_attempt if is_alone else [("released", BACKOFF)])]
            may_start_again = job.max_attempts > 1 and not job.is_not_repeated and not job.is_task
            options += [("released", BACKOFF)] * (is_troubled and may_start_again)  # a lost connection uses no attempt
        return options

    def _after_unknown_name(self, job: Job, failed_attempt: list[tuple[str, float]]) -> list[tuple[str, float]]:
        """It uses no attempt before it has had all its free retries."""
        return [(UP_TO, LONGEST_DEPLOY_DELAY)] + failed_attempt * (len(job.leases) > FREE_RETRIES)

    def _after_conflict(self, job: Job, failed_attempt: list[tuple[str, float]]) -> list[tuple[str, float]]:
        """A conflict is free a limited number of times, but gives a job with one attempt no second start."""
        conflicts = [lease for lease in job.leases if lease.runs and lease.runs[-1].ending == "conflict"]
        settled = sum(lease.settled_as is not None for lease in conflicts)
        may_be_free = job.max_attempts > 1 and (settled < FREE_RETRIES or job.was_retried)
        return [(UP_TO, LONGEST_CONFLICT_DELAY)] * may_be_free + failed_attempt * (job.max_attempts == 1 or settled >= FREE_RETRIES)

    def _take_away(self, lease: Lease, how: str) -> None:
        """The lease ends without the settlement that its run asks for."""
        job, worker = lease.job, lease.worker
        if lease.until > self.now:
            ending = lease.runs[-1].ending or "running" if lease.runs else "not started"
            assert self.process is not worker, f"W2 C3 C9 A1 {job} is {ending} on attempt {lease.attempt}, and is settled as: {how}"
            raise AssertionError(f"C1 C7 {self.process} ends {lease}: {how}")
        is_unknown = lease.is_announced and not lease.runs  # its worker may never have got the answer
        assert is_unknown or not (self.world.keeps_leases and worker.is_alive), f"W10 {self.process} ends {lease}: {how}"
        if lease.runs:
            assert self.now >= lease.confirmed_at + worker.lease, f"C1 {job} has started, and is taken away within the lease: {lease}"
        self._check_expiry(lease)
        job.is_abandoned = True
        self.history.reached["expired lease"] += 1

    def _check_expiry(self, lease: Lease) -> None:
        """A lease outlasts trouble of half its length."""
        worker = lease.worker
        if lease.is_announced and not lease.runs and not worker.is_healthy(lease.claimed_at):
            return  # without the answer the worker does not know which jobs it has
        # Until a job starts, any thread may have it in hand: renewal does not know of it before the answer to its claim.
        started = min(max(lease.runs[0].started, lease.confirmed_at), lease.until) if lease.runs else lease.until
        troubled = worker.troubled_for(lease.confirmed_at, started) + worker.troubled_for(started, lease.until, ("renew",))
        if worker.ended_at > lease.until and troubled < (lease.until - lease.confirmed_at) / 2:
            assert lease.runs, f"C3 C9 {worker} has neither started nor returned {lease.job}, which loses an attempt: {lease}"
            raise AssertionError(f"W1 {worker} has not renewed {lease}")


def _kind(job: Job) -> tuple[str, str, int]:
    return job.handler, job.queue, job.priority


def _position(job: Job) -> tuple[str, int, str | None, float]:
    return job.queue, job.priority, job.fair_by, job.row.due_at
