"""
From the exception that has ended a run to its outcome.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import replace

from .._jobs.backoff import InvalidDelay, read_delay
from .._jobs.delivery import Delivery
from .._jobs.failure import Failure, Reason, chain, one_line
from .._jobs.faults import retry_for_free, use_attempt
from .._jobs.findings import EXCUSED, Fault
from .._jobs.outcomes import Discard, Fail, NotStarted, Outcome, Release, Resent, Retry, Status, Suspended, cause_of, fail_if_too_late
from .._jobs.registry import Registry
from .._runs.held_job import HeldJob
from ..errors import JobTimeout, StaleDelivery

__all__ = ["judge_error"]

ALWAYS_RETRIED = (Retry, Release, InvalidDelay, StaleDelivery)


def judge_error(
    registry: Registry, jobs: Sequence[HeldJob], error: BaseException, fault: Fault | None, *, is_handlers: bool, is_sensitive: bool
) -> Outcome:
    """
    If it is not known which of several jobs is at fault, the outcome is what the first would get alone.

    Args:
        jobs: the jobs of the call.
        fault: see `HandlerRun.fault`.
        is_handlers: the handler has raised, so `retry_on` applies. It does not to errors before its call or at its commit.
        is_sensitive: the error's message may quote a `Sensitive` argument.
    """
    delivery, kind = jobs[0].delivery, type(error)  # not isinstance: an exception may lie about its class
    if issubclass(kind, Discard):
        return Outcome(Status.DISCARDED)
    delay = _asked_delay(error) if issubclass(kind, Release | Retry) else None
    if issubclass(kind, Release) and delay is not None:
        return _released(delivery, error, delay)
    if issubclass(kind, NotStarted):
        return retry_for_free(registry, jobs, Fault.QUEUE, one_line(str(error)))[0]

    options = registry.handler_options(delivery.name)
    if issubclass(kind, Fail):
        reason = Reason.FAILED_BY_JOB
        is_final = True
        fault = None
    # Drivers raise errors of their own in place of a JobTimeout, because it is a TimeoutError.
    elif any(issubclass(type(link), JobTimeout) for link in chain(error)):
        reason = Reason.TIMED_OUT
        is_final = bool(options.fail_on_timeout) and not issubclass(kind, Retry)
        fault = None
    else:
        reason = Reason.EXCEPTION
        is_final = is_handlers and options.retry_on is not None and not _is_one_of(error, (*options.retry_on, *ALWAYS_RETRIED))
    failure = Failure.from_exception(error, reason, with_message=not is_sensitive)
    if (origin := cause_of(error)) is not error:
        failure = replace(Failure.from_exception(origin, reason, with_message=not is_sensitive), traceback=failure.traceback)
    if type(error) is Resent:
        note = f"again in {error.delay:.1f} s: {one_line(failure.last_error)}"
        return Outcome(Status.RETRYING, error.delay or 0.0, failure, note, rewrite=error.rewrite)
    if fault in EXCUSED:
        return retry_for_free(registry, jobs, fault, one_line(failure.last_error), delay=delay)[0]
    return use_attempt(registry, delivery, failure, is_final=is_final, delay=delay)


def _released(delivery: Delivery, error: BaseException, delay: float) -> Outcome:
    if type(error) is Suspended:  # not too late for its deadline: the wait may end early
        return Outcome(Status.RELEASED, delay, note=str(error), wait=error.wait)
    return fail_if_too_late(delivery, Outcome(Status.RELEASED, delay, note=f"due again in {delay:g} s"))


def _asked_delay(error: BaseException) -> float | None:
    with contextlib.suppress(BaseException):  # a delay that was changed to nonsense is a failure like any other
        return read_delay(error.delay)  # type: ignore[attr-defined]
    return None


def _is_one_of(error: BaseException, kinds: tuple[type[BaseException], ...]) -> bool:
    """
    A group, as a TaskGroup raises it, counts if all its members do.
    """
    with contextlib.suppress(BaseException):  # an application's exception may override any attribute
        is_group = issubclass(type(error), BaseExceptionGroup)
        return issubclass(type(error), kinds) or (is_group and all(_is_one_of(member, kinds) for member in error.exceptions))  # type: ignore[attr-defined]
    return False
