"""
From the exception that has ended a run to its outcome.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from .._jobs.backoff import delay_after, seconds
from .._jobs.delivery import Delivery
from .._jobs.failure import Failure, Reason, chain, one_line
from .._jobs.outcomes import Discard, Fail, NotStarted, Outcome, Release, Retry, Status, cause_of, fail_if_too_late
from .._jobs.registry import Registry
from ..errors import JobTimeout, StaleDelivery

__all__ = ["judge_error", "retry_or_fail"]

NOT_STARTED_DELAY = 1.0


def judge_error(registry: Registry, delivery: Delivery, error: BaseException, *, is_handlers: bool, is_sensitive: bool) -> Outcome:
    """
    Args:
        is_handlers: the handler has raised, so `retry_on` applies. It does not to errors before its call or at its commit.
        is_sensitive: the error's message may quote a `Sensitive` argument.
    """
    kind = type(error)  # not isinstance: an exception may lie about its class
    if issubclass(kind, Discard):
        return Outcome(Status.DISCARDED)
    delay = _asked_delay(error) if issubclass(kind, Release | Retry) else None
    if issubclass(kind, Release) and delay is not None:
        return fail_if_too_late(delivery, Outcome(Status.RELEASED, delay, note=f"due again in {delay:g} s"))
    if issubclass(kind, NotStarted):
        note = f"again in {NOT_STARTED_DELAY:g} s, there was no transaction for it: {one_line(str(error))}"
        return Outcome(Status.RETRYING, NOT_STARTED_DELAY, note=note)

    options = registry.code(delivery.name)
    if issubclass(kind, Fail):
        reason, is_final = Reason.FAILED_BY_JOB, True
    # Drivers raise errors of their own in place of a JobTimeout, because it is a TimeoutError.
    elif any(issubclass(type(link), JobTimeout) for link in chain(error)):
        reason, is_final = Reason.TIMED_OUT, bool(options.fail_on_timeout) and not issubclass(kind, Retry)
    else:
        reason = Reason.EXCEPTION
        is_final = is_handlers and options.retry_on is not None and not _is_one_of(error, (*options.retry_on, Retry, StaleDelivery))
    failure = Failure.from_exception(error, reason, with_message=not is_sensitive)
    if (cause := cause_of(error)) is not error:
        failure = replace(Failure.from_exception(cause, reason, with_message=not is_sensitive), traceback=failure.traceback)
    return retry_or_fail(registry, delivery, failure, is_final=is_final, delay=delay)


def retry_or_fail(registry: Registry, delivery: Delivery, failure: Failure, *, is_final: bool, delay: float | None = None) -> Outcome:
    """
    The outcome of a failed attempt.

    Args:
        delay: until the next attempt, instead of the backoff.
    """
    text = one_line(failure.message if failure.reason is Reason.FAILED_BY_JOB else failure.last_error)
    if is_final or delivery.last_attempt:
        return Outcome(Status.FAILED, failure=failure, note=text, asked_delay=delay)
    pause = delay_after(registry.backoff(delivery.name), delivery.attempt) if delay is None else delay
    return fail_if_too_late(delivery, Outcome(Status.RETRYING, pause, failure, f"again in {pause:.1f} s: {text}", asked_delay=delay))


def _asked_delay(error: BaseException) -> float | None:
    with contextlib.suppress(BaseException):  # a delay that was changed to nonsense is a failure like any other
        return seconds(error.delay, "delay")  # type: ignore[attr-defined]
    return None


def _is_one_of(error: BaseException, kinds: tuple[type[BaseException], ...]) -> bool:
    """
    A group, as a TaskGroup raises it, counts if all its members do.
    """
    with contextlib.suppress(BaseException):  # a stranger's attributes may do anything
        is_group = issubclass(type(error), BaseExceptionGroup)
        return issubclass(type(error), kinds) or (is_group and all(_is_one_of(one, kinds) for one in error.exceptions))  # type: ignore[attr-defined]
    return False
