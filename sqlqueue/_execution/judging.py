"""
Decides what becomes of a job: `judge` turns the result of a call into an outcome.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple, TypeAlias

from sqlqueue._database.errors import is_lack_of_connection
from sqlqueue._model.deliveries.backoff import InvalidDelay, read_delay
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.findings import EXCUSED, Fault
from sqlqueue._model.deliveries.outcomes import (
    DONE,
    Discard,
    Fail,
    NotStarted,
    Outcome,
    Release,
    Resent,
    Retry,
    Status,
    Suspended,
    Throttled,
    cause_of,
    fail_if_too_late,
)
from sqlqueue._model.faults import blame, retry_for_free, use_attempt
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.logs import log
from sqlqueue._model.runs.halting import Halted
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.text.failure import Failure, Reason, chain, is_one_of, one_line
from sqlqueue._model.text.wording import duration_text
from sqlqueue.errors import JobTimeout, StaleDelivery

from .steps.history import StepFailed

__all__ = [
    "COMMITTED_IN_TIME",
    "RETURNED_IN_TIME",
    "CallResult",
    "Raised",
    "Refused",
    "Returned",
    "blame_connection",
    "judge",
    "lacked_connection",
]

ALWAYS_RETRIED = (Retry, Release, InvalidDelay, StaleDelivery)
COMMITTED = Outcome(Status.DONE, committed=True)


class Returned(NamedTuple):
    """
    The call has returned.
    """

    is_committed: bool
    """The transaction of a transactional handler has completed the job."""
    timed_out: bool
    """The timeout ended while the handler ran."""


class Refused(NamedTuple):
    """
    The handler was not allowed to start. Nothing that middleware does afterwards changes the outcome.
    """

    outcome: Outcome


@dataclass(frozen=True, kw_only=True, eq=False, repr=False)
class Raised:
    """
    The call has raised, or a checkpoint or a step has halted it.
    """

    registry: Registry
    jobs: Sequence[HeldJob]
    """The jobs of the call. Only a chunk has several."""
    error: BaseException | None
    """What came out of the call. None if middleware has swallowed a halt."""
    halted_by: Exception | None
    """Why a checkpoint or a step has ended the run."""
    is_halt_final: bool
    """That error fails the job, whatever attempts are left."""
    advice: str | None
    """The handler has raised a step's error that each attempt would repeat. This says what to do instead."""
    failed_steps: Sequence[str]
    """The names of the steps that have raised `error`, or its causes."""
    fault: Fault | None
    """See `HandlerRun.fault`."""
    has_begun: bool
    """The handler was called."""
    has_raised: bool
    """The handler itself has raised, rather than the code before its call or at its commit."""
    has_advanced: bool
    """A checkpoint has moved the cursor."""
    is_committed: bool
    is_cut_off: bool
    """The end of the program has cancelled the call, which is not the job's fault."""
    is_sensitive: bool
    """The error's message may quote a `Sensitive` argument."""
    timed_out: bool

    @cached_property
    def deciding_error(self) -> BaseException | None:
        """
        The error by which the job is judged. None if the job is done in spite of what was raised.
        """
        if self.is_committed:
            return None
        if self.is_cut_off and not self.timed_out:
            job = self.jobs[0]
            if job.has_begun and self.registry.handler_options(job.delivery.name).on_worker_lost == "fail":
                return Fail("the program has cancelled its handler, and it must not be repeated")
            return Release()
        if self.error is None or self.unfinished_halt is not None:
            return self.unfinished_halt
        if type(self.error) is Halted:  # from a checkpoint in middleware
            return self.halted_by or self.error
        return self.error

    @property
    def unfinished_halt(self) -> Exception | None:
        """
        A halt that has left work undone, so that it counts even if middleware has swallowed or wrapped it.
        """
        return self.halted_by if self.is_halt_final or isinstance(self.halted_by, Release | NotStarted) else None


CallResult: TypeAlias = Returned | Refused | Raised

# Shared, so that a job that succeeds allocates neither a result nor an outcome.
RETURNED_IN_TIME = Returned(is_committed=False, timed_out=False)
COMMITTED_IN_TIME = Returned(is_committed=True, timed_out=False)


def judge(result: CallResult) -> Outcome:
    """
    Decide what becomes of the job. A retry that uses no attempt is counted in the job's findings.

    If it is not known which of several jobs is at fault, the outcome is what the first would get alone.
    """
    if isinstance(result, Returned):
        outcome = COMMITTED if result.is_committed else DONE
        return replace(outcome, timed_out=True) if result.timed_out else outcome
    if isinstance(result, Refused):
        return result.outcome

    error = result.deciding_error
    if error is None:
        _log_error_after_commit(result)
        return judge(Returned(result.is_committed, result.timed_out))
    fault = result.fault
    is_lacking = lacked_connection(error)
    if is_lacking:  # the call has checked the handler's error, but this may be one of middleware
        fault = blame_connection(
            result.registry, result.jobs, fault, has_begun=result.has_begun, has_advanced=result.has_advanced
        )
    outcome = _judge_error(result, error, fault)
    return replace(outcome, timed_out=result.timed_out, lacked_connection=is_lacking)


def lacked_connection(error: BaseException) -> bool:
    """
    Whether the error, or one of its causes, says that no database connection was available.
    """
    return any(map(is_lack_of_connection, chain(error)))


def blame_connection(
    registry: Registry, jobs: Sequence[HeldJob], known: Fault | None, *, has_begun: bool, has_advanced: bool
) -> Fault | None:
    """
    Decide whose fault it is that a run got no connection. A conflict or failover that is already `known` stands.
    """
    if known in (Fault.CONFLICT, Fault.FAILOVER):
        return known
    if has_advanced:
        jobs[0].learn(free_retries=0)
    return blame(registry, jobs, Fault.NO_CONNECTION) if has_begun else Fault.QUEUE


def _log_error_after_commit(result: Raised) -> None:
    error = result.unfinished_halt if result.error is None else result.error
    if error is not None:
        job = result.jobs[0]
        name = type(error).__name__
        log.warning("job %d (%s) is done; then its middleware raised %s", *job.label, name, job=job.delivery)


def _judge_error(result: Raised, error: BaseException, fault: Fault | None) -> Outcome:
    registry = result.registry
    jobs = result.jobs
    delivery = jobs[0].delivery
    kind = type(error)  # not isinstance: an exception may lie about its class
    if issubclass(kind, Discard):
        return Outcome(Status.DISCARDED)
    delay = _asked_delay(error) if issubclass(kind, Release | Retry) else None
    if issubclass(kind, Release) and delay is not None and result.advice is None:
        return _released(delivery, error, delay)
    if issubclass(kind, NotStarted):
        return retry_for_free(registry, jobs, Fault.QUEUE, one_line(str(error)))[0]

    options = registry.handler_options(delivery.name)
    if issubclass(kind, Fail):
        reason = Reason.FAILED_BY_JOB
        is_final = True
        fault = None
    elif result.is_halt_final or result.advice is not None:
        reason = Reason.EXCEPTION
        is_final = True
        fault = None
    # Drivers raise errors of their own in place of a JobTimeout, because it is a TimeoutError.
    elif any(issubclass(type(link), JobTimeout) for link in chain(error)):
        reason = Reason.TIMED_OUT
        is_final = bool(options.fail_on_timeout) and not issubclass(kind, Retry)
        fault = None
    else:
        reason = Reason.EXCEPTION
        is_from_handler = result.has_raised and result.halted_by is None  # a failed checkpoint is not its error
        retry_on = options.retry_on if is_from_handler else None
        is_final = retry_on is not None and not is_one_of(error, (*retry_on, *ALWAYS_RETRIED))
    with_message = not result.is_sensitive or kind is StepFailed
    failure = Failure.from_exception(error, reason, with_message=with_message)
    if (origin := cause_of(error)) is not error:
        original = Failure.from_exception(origin, reason, with_message=with_message)
        failure = replace(original, traceback=failure.traceback)
    if result.failed_steps and not result.is_sensitive:  # a name may hold an argument
        failure = _with_steps(failure, result.failed_steps)
    if result.advice is not None:
        failure = replace(failure, message=f"{failure.message} ({result.advice})".lstrip())
    if type(error) is Resent:
        note = f"again in {error.delay:.1f} s: {one_line(failure.last_error)}"
        return Outcome(Status.RETRYING, error.delay or 0.0, failure, note, rewrite=error.rewrite)
    if fault in EXCUSED:
        return retry_for_free(registry, jobs, fault, one_line(failure.last_error), delay=delay)[0]
    return use_attempt(registry, delivery, failure, is_final=is_final, delay=delay)


def _with_steps(failure: Failure, names: Sequence[str]) -> Failure:
    """
    Name the step before the message, because lists and log lines show only its beginning.
    """
    others = f" and {len(names) - 1:,} more" if len(names) > 1 else ""
    place = f"in the step {names[0]!r}{others}"
    return replace(failure, message=f"{place}: {failure.message}" if failure.message else place)


def _released(delivery: Delivery, error: BaseException, delay: float) -> Outcome:
    if type(error) is Suspended:  # not too late for its deadline: the wait may end early
        return Outcome(Status.RELEASED, delay, note=str(error), wait=error.wait)
    if type(error) is Throttled:
        return fail_if_too_late(delivery, Outcome(Status.RELEASED, delay, note=str(error), throttle=error.throttle))
    return fail_if_too_late(delivery, Outcome(Status.RELEASED, delay, note=f"due again in {duration_text(delay)}"))


def _asked_delay(error: BaseException) -> float | None:
    with contextlib.suppress(BaseException):  # a delay that was changed to nonsense is a failure like any other
        return read_delay(error.delay)  # type: ignore[attr-defined]
    return None
