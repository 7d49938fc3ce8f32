"""
From a chunk of jobs to an outcome for each.

A call that fails is repeated with halves of its items, until the bad ones stand alone. Only a job that fails alone uses
an attempt. If nothing works, the search stops and goes on after a backoff, with twice as many single items each time.
So an outage costs few calls, and the search ends however many items are bad.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Any

from sqlqueue._features.waiting.gate import Key, lines_of
from sqlqueue._model.arguments.serialization import RESERVED, from_json
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.findings import Fault
from sqlqueue._model.deliveries.outcomes import RETURNED, Outcome, Status, fail_if_too_late
from sqlqueue._model.jobs.chunked import significant_headers
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.retry_or_fail import RETRY_DELAY, count_free_retry, fault_of, retry_for_free
from sqlqueue._model.runs.handler_run import HandlerRun, Host
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.text.failure import Reason, one_line

__all__ = ["into_chunks", "run_chunk"]

FIRST_PROBES = 4
MAX_FAILURES_IN_A_ROW = 64
"""
Once a call has worked, it takes this many failures to suspect an outage. Nine bad items in ten rarely cause as many.
"""


def into_chunks(jobs: Sequence[HeldJob]) -> list[list[HeldJob]]:
    """
    Group claimed jobs into chunks and single jobs, keeping their order.
    """
    runs: dict[int, list[HeldJob]] = {}
    for job in jobs:
        runs.setdefault(job.delivery.chunk or job.delivery.id, []).append(job)
    return list(runs.values())


def run_chunk(
    registry: Registry, jobs: Sequence[HeldJob], host: Host, call: Callable[[HandlerRun], Outcome]
) -> list[Outcome]:
    """
    Run a chunk, and return the outcomes in the order of its jobs.

    Args:
        call: runs the handler once, for the `members` of the run that it is given.
    """
    lines = lines_of([job.delivery for job in jobs])
    run = _ChunkRun(registry, host, call, lines)
    for part in _into_calls(registry, jobs, is_ordered=bool(lines)):
        run.resolve(part)
    return [run.outcomes.get(job, RETURNED) for job in jobs]


def _into_calls(registry: Registry, jobs: Sequence[HeldJob], *, is_ordered: bool) -> Iterator[Sequence[HeldJob]]:
    """
    Split a chunk into handler calls, within the size that earlier failures have set for its items.

    A call has the context of its first job. So if any code gets that context, items are also split by headers and
    batch, or one could run under another's tenant. An item that cannot be decrypted gets a call of its own.
    """
    first = jobs[0].delivery
    has_context = registry.shows_context(first.name, first.queue)
    can_decrypt = registry.keyring.can_decrypt
    unreadable = {job for job in jobs if RESERVED in job.delivery.payload and not can_decrypt(job.delivery.payload)}
    if not (has_context or unreadable or any(job.delivery.findings.max_call for job in jobs)):
        yield jobs
        return

    def kind_of(job: HeldJob) -> tuple[Any, ...]:
        item = job.delivery
        max_call = 1 if job in unreadable else item.findings.max_call
        if not has_context:
            return (max_call,)
        return max_call, significant_headers(item.headers), item.batch or 0, item.callback_of or 0, item.failure_of or 0

    for (max_call, *_), group in groupby(jobs if is_ordered else sorted(jobs, key=kind_of), kind_of):
        part = list(group)
        size = max_call or len(jobs)
        yield from (part[start : start + size] for start in range(0, len(part), size))


class _ChunkRun:
    def __init__(
        self, registry: Registry, host: Host, call: Callable[[HandlerRun], Outcome], lines: Mapping[int, Key]
    ) -> None:
        self.outcomes: dict[HeldJob, Outcome] = {}
        """A job that gets none is returned to the queue."""
        self._registry = registry
        self._host = host
        self._call = call
        self._lines = lines
        self._failures_left = 0
        """How many more calls may fail before an outage is suspected."""
        self._held_up: set[Key] = set()
        """Order keys whose remaining jobs must not run."""

    def resolve(self, jobs: Sequence[HeldJob]) -> None:
        if (error := self._try(jobs)) is not None:
            self._narrow(jobs, error)

    def _narrow(self, jobs: Sequence[HeldJob], error: Outcome) -> None:
        """
        Find the bad items of a failed handler call by bisection.
        """
        runs = self._runs(jobs)
        if len(runs) <= 1:  # within one order key, the second half runs only if the first is done
            for run in runs:
                middle = len(run) // 2
                self.resolve(run[:middle])
                self.resolve(run[middle:])
            return
        middle = len(runs) // 2
        failed = []
        for part in (runs[:middle], runs[middle:]):
            half = [job for run in part for job in run]
            if (outcome := self._try(half)) is not None:
                failed.append((half, outcome))
        for job in _probes([run[0] for run in runs]):
            if self._failures_left <= 0:
                self._try([job])
        if self._failures_left <= 0:
            self._back_off(jobs, error)
        for half, outcome in failed:
            self._narrow(half, outcome)

    def _try(self, jobs: Sequence[HeldJob]) -> Outcome | None:
        """
        Call the handler with the jobs that may run. Returns the outcome if it is unknown which item has caused it.
        """
        if not (members := self._runnable(jobs)):
            return None
        lead = members[0]
        if self.outcomes and self._host.is_stopping:  # a shutdown does not wait for all remaining calls
            self.outcomes.update(dict.fromkeys(members, RETURNED))
            return None
        run = HandlerRun(lead, self._host, members)
        outcome = self._call_with(run)
        # The queue's WithoutOverlapping could park only the first job.
        if lead.report.blocked_by is not None and not outcome.delay:
            outcome = replace(outcome, delay=RETRY_DELAY)
        must_not_repeat = outcome.failure is not None and outcome.failure.reason is Reason.WORKER_LOST
        if (outcome.failure is not None or outcome.status is Status.DISCARDED) and not must_not_repeat:
            for job in members:  # middleware may release the next call, or the worker may stop
                job.learn(max_call=(len(members) + 1) // 2 if len(members) > 1 else min(job.findings.max_call, 1))
            if fault_of(len(members)) is Fault.UNKNOWN:
                for job in members:  # the handler may have changed its items
                    job.delivery = replace(job.delivery, payload=from_json(job.delivery.payload_text))
                self._failures_left -= 1
                return outcome
        if _rules_out_outage(lead.delivery, outcome):
            self._failures_left = MAX_FAILURES_IN_A_ROW
        else:
            self._failures_left -= 1
        self._end_members(run, outcome)
        return None

    def _end_members(self, run: HandlerRun, outcome: Outcome) -> None:
        """
        Give each item of a handler call its outcome.
        """
        members = run.members
        if outcome.status is Status.DONE:
            self.outcomes.update(dict.fromkeys(members, outcome))
            # The jobs that held the turns are gone, so the other jobs of their keys have to be claimed again.
            if outcome.committed:
                self._held_up.update(self._lines[job.delivery.id] for job in members if job.delivery.id in self._lines)
            for index, own in (run.item_outcomes or {}).items():
                self._end(members[index], own)
        else:
            is_released = outcome.status is Status.RELEASED
            for job in members:
                self._end(job, fail_if_too_late(job.delivery, outcome) if is_released else outcome)

    def _call_with(self, run: HandlerRun) -> Outcome:
        lead = run.held
        members = run.members
        lead.is_committing = False

        def has_lock() -> bool:  # the rows share the transaction of the first
            return lead.has_lock()

        for job in members[1:]:
            job.has_lock = has_lock
        outcome = self._call(run)
        for job in members:
            if not outcome.committed:
                job.has_lock = lambda: False
            if lead.report.started is not None:
                job.note(started=lead.report.started, ended=lead.report.ended)
        return outcome

    def _back_off(self, jobs: Sequence[HeldJob], error: Outcome) -> None:
        """
        Retry the jobs later without using an attempt. During an outage, failures say nothing about the items.
        """
        for job in jobs:
            job.learn(max_call=0)
        if waiting := [run[0] for run in self._runs(jobs)]:
            why = "it was discarded" if error.failure is None else one_line(error.failure.last_error)
            outcomes = retry_for_free(self._registry, waiting, Fault.UNKNOWN, why, delay=error.asked_delay)
            for job, outcome in zip(waiting, outcomes, strict=True):
                count_free_retry([job], outcome)
                self._end(job, outcome)

    def _runs(self, jobs: Sequence[HeldJob]) -> list[list[HeldJob]]:
        """
        The jobs that may run, grouped by order key. A job without one is a group of its own.
        """
        runs: dict[Hashable, list[HeldJob]] = {}
        for job in self._runnable(jobs):
            runs.setdefault(self._lines.get(job.delivery.id, job), []).append(job)
        return list(runs.values())

    def _runnable(self, jobs: Sequence[HeldJob]) -> list[HeldJob]:
        found = []
        for job in jobs:
            if job in self.outcomes:
                continue
            if self._lines.get(job.delivery.id) not in self._held_up and job.may_start:
                found.append(job)
            else:
                self._end(job, RETURNED)
        return found

    def _end(self, job: HeldJob, outcome: Outcome) -> None:
        self.outcomes[job] = outcome
        if outcome.status is not Status.DISCARDED and job.delivery.id in self._lines:
            self._held_up.add(self._lines[job.delivery.id])


def _probes(jobs: Sequence[HeldJob]) -> list[HeldJob]:
    """
    The jobs to run alone, to tell an outage from bad items: twice as many after each backoff, and all if that would
    leave few.
    """
    count = FIRST_PROBES << min(max(job.findings.free_retries for job in jobs), len(jobs))
    if len(jobs) <= 3 * count:
        return list(jobs)
    # Spread out, and every other one shifted: bad items may come in blocks, or at regular intervals.
    step = (len(jobs) - 2) // (count - 1) // 2 * 2
    return [jobs[number * step + number % 2] for number in range(count)]


def _rules_out_outage(delivery: Delivery, outcome: Outcome) -> bool:
    """
    Whether a call shows that there is no outage: it has worked, or has failed in a way that is not retried.
    """
    if outcome.failure is None or outcome.failure.reason is Reason.FAILED_BY_JOB:
        return True
    return outcome.status is Status.FAILED and outcome.failure.reason is Reason.EXCEPTION and not delivery.last_attempt
