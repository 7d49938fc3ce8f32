"""
Decides what becomes of a job whose call has raised. Nothing here changes a job or a run.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from sqlqueue._model.deliveries.backoff import InvalidDelay, read_delay
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.findings import EXCUSED, Fault
from sqlqueue._model.deliveries.outcomes import (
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
from sqlqueue._model.jobs.options import HandlerOptions
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.retry_or_fail import retry_for_free, use_attempt
from sqlqueue._model.runs.halting import Halted
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.text.failure import Failure, Reason, chain, is_one_of, one_line
from sqlqueue._model.text.wording import duration_text
from sqlqueue.errors import JobTimeout, StaleDelivery

from .steps.history import StepFailed

__all__ = ["Origin", "Raised", "deciding_error", "ending_after_loss", "ending_after_stop", "error_of_cut_off", "judge"]

ALWAYS_RETRIED = (Retry, Release, InvalidDelay, StaleDelivery)


class Origin(Enum):
    """
    Where an error comes from.
    """

    HANDLER = auto()
    """The handler has raised it. Only then does `retry_on` apply."""
    SURROUNDINGS = auto()
    """The preparation, middleware, a checkpoint or the commit has raised it."""
    FINAL_HALT = auto()
    """A checkpoint or a step has ended the run with an error that another attempt cannot cure."""
    LOST_LEASE = auto()
    """A job that must not be repeated was told that its lease is lost, or has stopped early for a shutdown."""


class Raised(NamedTuple):
    """
    The error of a handler call that has not completed its job, with what is needed to judge it.
    """

    error: BaseException
    origin: Origin
    fault: Fault | None
    """See `HandlerRun.fault`."""
    advice: str | None
    """The handler has raised a step's error that each attempt would repeat. This says what to do instead."""
    failed_steps: Sequence[str]
    """The names of the steps that have raised the error, or its causes."""
    is_sensitive: bool
    """The error's message may quote a `Sensitive` argument."""


def deciding_error(run: HandlerRun, error: BaseException | None) -> BaseException | None:
    """
    The error that decides a run's outcome: the one raised, or the reason why a checkpoint or step has halted it.
    """
    # Such a halt has left work undone, so it counts even if middleware has swallowed or wrapped it.
    if run.is_halt_final or isinstance(run.halted_by, Release | NotStarted):
        return run.halted_by
    if type(error) is Halted:  # from a checkpoint in middleware
        return run.halted_by or error
    return error


def error_of_cut_off(job: HeldJob, options: HandlerOptions) -> Exception:
    """
    The error to assume if the end of the program has cancelled a job's call, which is not the job's fault.
    """
    if job.has_begun and options.on_worker_lost == "fail":
        return Fail("the program has cancelled its handler, and it must not be repeated")
    return Release()


def ending_after_loss(
    error: BaseException | None, origin: Origin, options: HandlerOptions
) -> tuple[BaseException, Origin]:
    """
    The error to assume if a job's code was told that its lease is lost. It may have done any part of its work.
    """
    if options.on_worker_lost == "fail":
        failure = Fail("its handler was told that its lease is lost, and it must not be repeated")
        failure.__cause__ = None if type(error) is Release else error
        return failure, Origin.LOST_LEASE
    if error is None or issubclass(type(error), Discard):  # middleware may have swallowed our Release
        return Release(), Origin.SURROUNDINGS
    return error, origin


def ending_after_stop(options: HandlerOptions, *, has_begun: bool) -> tuple[BaseException, Origin]:
    """
    The error to assume if a job has ended without one after it was told that its worker is stopping.
    """
    if has_begun and options.on_worker_lost == "fail":
        return Fail(
            "its handler has returned after it saw context.stopping, and must not be repeated"
        ), Origin.LOST_LEASE
    return Release(), Origin.SURROUNDINGS


def judge(registry: Registry, jobs: Sequence[HeldJob], raised: Raised) -> Outcome:
    """
    Decide the outcome for the jobs of a handler call that has raised. Only a chunk has several.

    If it is not known which of them is at fault, the outcome is what the first would get alone.
    """
    error = raised.error
    fault = raised.fault
    delivery = jobs[0].delivery
    kind = type(error)  # not isinstance: an exception may lie about its class
    if issubclass(kind, Discard):
        return Outcome(Status.DISCARDED)
    delay = _asked_delay(error) if issubclass(kind, Release | Retry) else None
    if issubclass(kind, Release) and delay is not None and raised.advice is None:
        return _released(delivery, error, delay, _reason_of(raised))
    if issubclass(kind, NotStarted):
        return retry_for_free(registry, jobs, Fault.QUEUE, one_line(str(error)))[0]

    options = registry.handler_options(delivery.name)
    if issubclass(kind, Fail):
        reason = Reason.WORKER_LOST if raised.origin is Origin.LOST_LEASE else Reason.FAILED_BY_JOB
        is_final = True
        fault = None
    elif raised.origin is Origin.FINAL_HALT or raised.advice is not None:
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
        retry_on = options.retry_on if raised.origin is Origin.HANDLER else None
        is_final = retry_on is not None and not is_one_of(error, (*retry_on, *ALWAYS_RETRIED))
    failure = _failure_of(raised, reason)
    if type(error) is Resent:
        note = f"again in {error.delay:.1f} s: {one_line(failure.last_error)}"
        return Outcome(Status.RETRYING, error.delay or 0.0, failure, note, rewrite=error.rewrite)
    if fault in EXCUSED:
        return retry_for_free(registry, jobs, fault, one_line(failure.last_error), delay=delay)[0]
    outcome = use_attempt(registry, delivery, failure, is_final=is_final, delay=delay)
    return replace(outcome, reason=_reason_of(raised)) if issubclass(kind, Retry) else outcome


def _reason_of(raised: Raised) -> str:
    """
    The reason of a `Release` or `Retry`, unless it may quote a secret.
    """
    with contextlib.suppress(BaseException):  # a subclass may do anything
        return "" if raised.is_sensitive else one_line(raised.error.reason)  # type: ignore[attr-defined]
    return ""


def _failure_of(raised: Raised, reason: Reason) -> Failure:
    error = raised.error
    with_message = not raised.is_sensitive or type(error) is StepFailed
    failure = Failure.from_exception(error, reason, with_message=with_message)
    if (cause := cause_of(error)) is not error:
        original = Failure.from_exception(cause, reason, with_message=with_message)
        message = f"{original.message} ({said})" if (said := _reason_of(raised)) else original.message
        failure = replace(original, message=message, traceback=failure.traceback)
    if raised.failed_steps and not raised.is_sensitive:  # a name may hold an argument
        failure = _with_steps(failure, raised.failed_steps)
    if raised.advice is not None:
        failure = replace(failure, message=f"{failure.message} ({raised.advice})".lstrip())
    return failure


def _with_steps(failure: Failure, names: Sequence[str]) -> Failure:
    """
    Put the failed step's name before the failure's message, as lists and log lines show only the beginning.
    """
    others = f" and {len(names) - 1:,} more" if len(names) > 1 else ""
    place = f"in the step {names[0]!r}{others}"
    return replace(failure, message=f"{place}: {failure.message}" if failure.message else place)


def _released(delivery: Delivery, error: BaseException, delay: float, reason: str) -> Outcome:
    if type(error) is Suspended:
        outcome = Outcome(Status.RELEASED, delay, note=str(error), wait=error.wait, throttle=error.wait.throttle)
        # Other waits may end early, and a parked job would not notice its deadline.
        return outcome if outcome.throttle is None else fail_if_too_late(delivery, outcome)
    if type(error) is Throttled:
        return fail_if_too_late(delivery, Outcome(Status.RELEASED, delay, note=str(error), throttle=error.throttle))
    note = f"due again in {duration_text(delay)}" + (f": {reason}" if reason else "")
    return fail_if_too_late(delivery, Outcome(Status.RELEASED, delay, note=note, reason=reason))


def _asked_delay(error: BaseException) -> float | None:
    with contextlib.suppress(BaseException):  # a delay that was changed to nonsense is a failure like any other
        return read_delay(error.delay)  # type: ignore[attr-defined]
    return None
