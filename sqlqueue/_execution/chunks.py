"""
From a chunk of jobs to an outcome for each.

A call that fails is repeated with halves of its items, until the bad ones stand alone. Only they use an attempt. If both halves and a few
single items fail as well, it is an outage, and the search ends.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby

from .._arguments.serialization import from_json
from .._jobs.chunked import ItemOutcomes, significant_headers
from .._jobs.delivery import Delivery
from .._jobs.failure import Failure, Reason, one_line
from .._jobs.outcomes import RETURNED, Discard, Fail, Outcome, Release, Status, fail_if_too_late
from .._jobs.registry import Registry
from .._runs.handler_run import HandlerRun, Host
from .._runs.held_job import HeldJob
from .errors import retry_or_fail

__all__ = ["into_runs", "run_chunk"]

BLOCKED_DELAY = 1.0


def into_runs(jobs: Sequence[HeldJob]) -> list[list[HeldJob]]:
    """
    Claimed jobs as chunks and single jobs, in order.
    """
    runs: dict[int, list[HeldJob]] = {}
    for job in jobs:
        runs.setdefault(job.delivery.chunk or job.delivery.id, []).append(job)
    return list(runs.values())


def run_chunk(registry: Registry, jobs: Sequence[HeldJob], host: Host, call: Callable[[HandlerRun], Outcome]) -> list[Outcome]:
    """
    Returns the outcomes in the order of the jobs.

    Args:
        call: runs the handler once, for the `members` of the run that it is given.
    """
    run = _ChunkRun(registry, host, call)
    for part in _by_headers(registry, jobs):
        run.resolve(part)
    return [run.outcomes.get(job, RETURNED) for job in jobs]


def _by_headers(registry: Registry, jobs: Sequence[HeldJob]) -> Iterator[Sequence[HeldJob]]:
    """
    The context is that of a call's first job. If any code can read it, one tenant's items must not run under another's headers.
    """
    first = jobs[0].delivery
    if not registry.splits_by_headers(first.name, first.queue):
        yield jobs
        return

    def headers_of(job: HeldJob) -> list[tuple[str, str]]:
        return significant_headers(job.delivery.headers)

    is_ordered = any(job.delivery.ordered_by is not None for job in jobs)
    for _, part in groupby(jobs if is_ordered else sorted(jobs, key=headers_of), headers_of):
        yield list(part)


class _ChunkRun:
    def __init__(self, registry: Registry, host: Host, call: Callable[[HandlerRun], Outcome]) -> None:
        self.outcomes: dict[HeldJob, Outcome] = {}
        """A job that gets none is returned to the queue."""
        self._registry = registry
        self._host = host
        self._call = call
        self._answers = 0
        """How many calls have shown that there is no outage."""
        self._held_up: set[str] = set()
        """Order keys whose remaining jobs must not run."""

    def resolve(self, jobs: Sequence[HeldJob]) -> None:
        if (error := self._try(jobs)) is not None:
            self._narrow(jobs, error)

    def _narrow(self, jobs: Sequence[HeldJob], error: Outcome) -> None:
        """
        Find the bad items of a call that has failed.
        """
        runs = self._runs(jobs)
        if len(runs) <= 1:  # of one order key, the second half runs only if the first is done
            for half in (half for run in runs for half in (run[: len(run) // 2], run[len(run) // 2 :])):
                self.resolve(half)
            return
        answers = self._answers
        halves = [[job for run in part for job in run] for part in (runs[: len(runs) // 2], runs[len(runs) // 2 :])]
        failed = [(half, outcome) for half in halves if (outcome := self._try(half)) is not None]
        for index in sorted({0, 1, len(runs) // 2, len(runs) - 1}):  # two neighbours, as bad items may come at regular intervals
            if self._answers == answers:
                self._try(runs[index][:1])
        if self._answers == answers:
            self._give_up(jobs, error)
        for half, outcome in failed:
            self._narrow(half, outcome)

    def _try(self, jobs: Sequence[HeldJob]) -> Outcome | None:
        """
        Call the handler with those of the jobs that may run. Returns the outcome if it is not known which of several has caused it.
        """
        if not (members := self._runnable(jobs)):
            return None
        lead = members[0]
        if self.outcomes and self._host.is_stopping:  # a shutdown does not wait for all remaining calls
            self.outcomes.update(dict.fromkeys(members, RETURNED))
            return None
        outcome = self._call_with(run := HandlerRun(lead, self._host, members))
        if lead.delivery.blocked_by is not None and not outcome.delay:  # the queue's WithoutOverlapping could park only the first job
            outcome = replace(outcome, delay=BLOCKED_DELAY)
        is_bad = outcome.failure is not None or outcome.status is Status.DISCARDED
        if is_bad and len(members) > 1:
            for job in members:  # the handler may have changed its items
                job.delivery.payload = from_json(job.delivery.payload_text)
            return outcome
        self._answers += _is_answer(lead.delivery, outcome)
        if outcome.status is Status.DONE:
            self.outcomes.update(dict.fromkeys(members, outcome))
            if outcome.committed:  # the jobs that had the turns are gone, so the rest of their keys has to be claimed again
                self._held_up.update(key for job in members if (key := job.delivery.ordered_by) is not None)
            for index, verdict in (run.item_outcomes or ItemOutcomes()).items():
                self._end(members[index], _outcome_of(members[index].delivery, verdict))
        else:
            for job in members:
                self._end(job, fail_if_too_late(job.delivery, outcome) if outcome.status is Status.RELEASED else outcome)
        return None

    def _call_with(self, run: HandlerRun) -> Outcome:
        lead, members = run.held, run.members
        lead.is_committing = False

        def has_lock() -> bool:  # the rows share the transaction of the first
            return lead.has_lock()

        for job in members[1:]:
            job.has_lock = has_lock
        outcome = self._call(run)
        for job in members:
            job.has_lock = job.has_lock if outcome.committed else lambda: False
            job.delivery.started, job.delivery.ended = lead.delivery.started, lead.delivery.ended
        return outcome

    def _give_up(self, jobs: Sequence[HeldJob], error: Outcome) -> None:
        """
        Nothing works. If nothing has worked before either, that is a failed attempt of all. Otherwise they start over in a new chunk.
        """
        retries: dict[int, Outcome] = {}  # one for each attempt, or jitter would scatter the chunk
        for job, *_ in self._runs(jobs):
            if self._answers or error.failure is None:
                self._end(job, RETURNED)
                continue
            failure = replace(error.failure, reason=Reason.TIMED_OUT if error.timed_out else Reason.EXCEPTION)
            is_final = error.timed_out and bool(self._registry.code(job.delivery.name).fail_on_timeout)
            outcome = retry_or_fail(self._registry, job.delivery, failure, is_final=is_final, delay=error.asked_delay)
            if outcome.status is Status.RETRYING and job.delivery.deadline is None:
                outcome = retries.setdefault(job.delivery.attempt, outcome)
            self._end(job, outcome)

    def _runs(self, jobs: Sequence[HeldJob]) -> list[list[HeldJob]]:
        """
        The jobs that may run, in groups that are independent of each other.
        """
        runs: dict[Hashable, list[HeldJob]] = {}
        for job in self._runnable(jobs):
            runs.setdefault(job.delivery.ordered_by or job, []).append(job)
        return list(runs.values())

    def _runnable(self, jobs: Sequence[HeldJob]) -> list[HeldJob]:
        found = []
        for job in jobs:
            if job in self.outcomes:
                continue
            if job.delivery.ordered_by not in self._held_up and job.may_start:
                found.append(job)
            else:
                self._end(job, RETURNED)
        return found

    def _end(self, job: HeldJob, outcome: Outcome) -> None:
        self.outcomes[job] = outcome
        if outcome.status is not Status.DISCARDED and job.delivery.ordered_by is not None:
            self._held_up.add(job.delivery.ordered_by)


def _is_answer(delivery: Delivery, outcome: Outcome) -> bool:
    """
    Whether a call shows that there is no outage: it has worked, or has failed in a way that is not retried.
    """
    if outcome.failure is None or outcome.failure.reason is Reason.FAILED_BY_JOB:
        return True
    return outcome.status is Status.FAILED and outcome.failure.reason is Reason.EXCEPTION and not delivery.last_attempt


def _outcome_of(delivery: Delivery, verdict: Release | Fail | Discard) -> Outcome:
    if isinstance(verdict, Release):
        return fail_if_too_late(delivery, Outcome(Status.RELEASED, verdict.delay, note=f"due again in {verdict.delay:g} s"))
    if isinstance(verdict, Fail):
        failure = Failure.from_exception(verdict, Reason.FAILED_BY_JOB)
        return Outcome(Status.FAILED, failure=failure, note=one_line(failure.message))
    return Outcome(Status.DISCARDED)
