"""
Middleware for exceptions, and for jobs that need not run: `ThrottlesExceptions`, `FailOn`, `SkipIf`.
"""

import inspect
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial
from typing import Any

from sqlqueue._features.waiting.throttles.breakers import forget_exceptions, note_exception, read_pause, shorten_pause
from sqlqueue._model.deliveries.backoff import MAX_DELAY, seconds
from sqlqueue._model.deliveries.findings import EXCUSED
from sqlqueue._model.deliveries.outcomes import Discard, Fail, NotStarted, Release, Retry, Throttled, cause_of
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.jobs.options import MIN_DURATION, Key, check_integer
from sqlqueue._model.key_kinds import KeyKind
from sqlqueue._model.logs import log
from sqlqueue._model.runs.context import JobContext, run_of
from sqlqueue._model.runs.handler_run import HandlerRun, Store
from sqlqueue._model.runs.middleware import Around
from sqlqueue._model.text.failure import words_of
from sqlqueue._model.text.wording import duration_text
from sqlqueue.errors import OptionError

from .keys import MAX_COUNT, Throttling, released_in_trouble

__all__ = ["FailOn", "SkipIf", "ThrottlesExceptions"]

OUTCOMES = (Release, Fail, Discard, NotStarted)


class ThrottlesExceptions(Throttling):
    """
    A circuit breaker: pauses the jobs of a key after `limit` exceptions in a row within `per` seconds.

    The window begins with the first exception, and a success resets the count. During the pause, jobs are parked,
    and keep their order. An exception uses an attempt of its job, and waiting does not.

    Args:
        limit: the number of exceptions that starts a pause.
        per: the length of the window, in seconds or as a timedelta, at most 30 days.
        key: a string, or a function of the context. Jobs with the same key are counted together. By default each job
            name has its own.
        pause: the length of the pause, in seconds or as a timedelta, at most 30 days. The default is `per`.
        on: the exceptions that count, also in a step with retries of its own.

    Example:
        `@queue.job(middleware=[ThrottlesExceptions(5, per=60, key="payments", pause=300, on=(ConnectionError,))])`
    """

    def __init__(
        self,
        limit: int,
        per: float | timedelta,
        key: str | Callable[[JobContext], str | int | Key] | Key | None = None,
        *,
        pause: float | timedelta | None = None,
        on: type[Exception] | tuple[type[Exception], ...] = Exception,
    ) -> None:
        self._limit = check_integer(limit, "limit", most=MAX_COUNT)
        self._per = seconds(per, "per", minimum=MIN_DURATION, maximum=MAX_DELAY)
        self._pause = self._per if pause is None else seconds(pause, "pause", minimum=MIN_DURATION, maximum=MAX_DELAY)
        super().__init__(Throttle(KeyKind.BREAKER, timedelta(seconds=self._pause)), key)
        self._on = _check_exceptions("on", on if isinstance(on, tuple) else (on,))

    @contextmanager
    def guard(self, context: JobContext, job: HandlerRun, store: Store) -> Iterator[None]:
        breaker = self.throttle_of(context)
        with released_in_trouble("its exceptions cannot be counted", context):
            left, is_outdated = store.read(partial(read_pause, breaker=breaker), autocommit=True)
            if is_outdated:
                store.write(partial(shorten_pause, breaker=breaker))
                left = min(left, self._pause)
        if left:
            job.held.note(wait_reason=breaker.label)
            raise Throttled(breaker, left)
        count = partial(note_exception, breaker=breaker, limit=self._limit, per=self._per)
        try:
            yield
        except OUTCOMES:
            if job.retried_error is not None and issubclass(job.retried_error, self._on):
                self._write(context, store, count)
            raise
        except Exception as error:
            if job.fault not in EXCUSED and (isinstance(error, self._on) or isinstance(cause_of(error), self._on)):
                self._write(context, store, count)
            raise
        self._write(context, store, partial(forget_exceptions, breaker=breaker))

    def _write(self, context: JobContext, store: Store, operation: Callable[[Any, Any], object]) -> None:
        """
        Update the circuit breaker after a run. An error here does not change the job's outcome.
        """
        try:
            if store.write(operation):
                pause = duration_text(self._pause)
                log.warning("%s: %d exceptions; no job of this key runs for %s", context.name, self._limit, pause)
        except Exception as error:
            log.warning(
                "job %d (%s): its circuit breaker could not be updated: %s",
                context.id,
                context.name,
                type(error).__name__,
            )


class SkipIf(Around):
    """
    Discards the job instead of running it when the condition holds: it is neither done nor failed.

    A job that has stored a step, a wait or a checkpoint is under way, and is not skipped.

    Args:
        condition: a plain or async function of the context, or a truth value that is fixed when the job is registered.

    Example:
        `@queue.job(middleware=[SkipIf(lambda context: not feature_is_on(context.arguments["tenant"]))])`
    """

    blocks = True  # the condition may block

    def __init__(self, condition: Callable[[JobContext], object] | bool) -> None:
        if not callable(condition) and not isinstance(condition, bool):
            raise OptionError("condition must be a function of the context, or a bool")
        self._condition = condition

    @contextmanager
    def around(self, context: JobContext) -> Iterator[Awaitable[None] | None]:
        run = run_of(context)
        if run is not None and (run.delivery.has_steps or run.cursor is not None):
            yield None  # the job's own work may have made the condition true
            return
        holds = self._condition(context) if callable(self._condition) else self._condition
        if inspect.isawaitable(holds):
            yield _discard_if(holds)
        elif holds:
            raise Discard
        else:
            yield None


async def _discard_if(condition: Awaitable[object]) -> None:
    if await condition:
        raise Discard


class FailOn(Around):
    """
    Moves the job to the failed table at once, whatever attempts are left, when it raises one of these exceptions.

    Example:
        `@queue.job(middleware=[FailOn(ValueError, LookupError)])`
    """

    def __init__(self, *exceptions: type[Exception]) -> None:
        self._exceptions = _check_exceptions("exceptions", exceptions)

    @contextmanager
    def around(self, context: JobContext) -> Iterator[None]:
        try:
            yield
        except (*OUTCOMES, Retry):
            raise
        except self._exceptions as error:
            run = run_of(context)
            if run is not None and run.fault in EXCUSED:
                raise
            raise Fail(words_of(error)) from error


def _check_exceptions(name: str, kinds: tuple[Any, ...]) -> tuple[type[Exception], ...]:
    if not kinds or not all(isinstance(kind, type) and issubclass(kind, Exception) for kind in kinds):
        raise OptionError(f"{name} must be one or more exception classes")
    return kinds
