"""
Where an error tracker hooks into pushes and runs.

Its SDK is set up once for the process, so this is not a part of a queue.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from typing import Any, Protocol

from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.outcomes import Outcome
from sqlqueue._model.logs import fields_of
from sqlqueue._model.text.failure import shortened

__all__ = [
    "FLUSH_SECONDS",
    "REPORT_SECONDS",
    "RunTrace",
    "Tracer",
    "flush_before_exit",
    "report_failure",
    "tracer",
    "untraced",
]

FLUSH_SECONDS = 2.0
REPORT_SECONDS = 2 * FLUSH_SECONDS  # to build an event and to flush it


class Tracer(Protocol):
    def add_trace(self, headers: Mapping[str, str]) -> Mapping[str, str]:
        """
        Return the headers of a push with the current trace.
        """

    def untraced(self) -> AbstractContextManager[object]:
        """
        Wrap the worker's own work, which belongs to no trace.
        """

    def run(self, delivery: Delivery, *, is_sensitive: bool) -> AbstractContextManager[Callable[[], object]]:
        """
        Wrap one run. Yields a function that marks it as failed.
        """

    def hide_values(self) -> None:
        """
        Treat the rest of the current run as sensitive, in all of its tasks. It must not raise.
        """

    def hide_error(self, error: BaseException) -> None:
        """
        Treat this error as sensitive, also if it is reported outside of its run. It must not raise.
        """

    def report(self, job: Mapping[str, Any], outcome: Outcome, error: BaseException | None) -> bool:
        """
        Report a failed attempt, unless the tracer's settings exclude it. Returns whether it was reported.
        """

    def flush(self) -> None: ...


tracer: Tracer | None = None


@contextmanager
def untraced() -> Iterator[None]:
    with ExitStack() as stack:
        if tracer is not None:
            with suppress(Exception):
                stack.enter_context(tracer.untraced())
        yield


class RunTrace:
    """
    The trace of one run. It begins and ends in the same copy of the context variables.

    Nothing that the tracer raises reaches the caller.
    """

    def __init__(self, tracer: Tracer, delivery: Delivery, *, is_sensitive: bool) -> None:
        self._tracer = tracer
        self._stack = ExitStack()
        self._mark_failed: Callable[[], object] = lambda: None
        with suppress(BaseException):
            self._mark_failed = self._stack.enter_context(tracer.run(delivery, is_sensitive=is_sensitive))

    def hide_values(self) -> None:
        self._tracer.hide_values()

    def end(
        self,
        outcome: Outcome,
        error: BaseException | None = None,
        job: Delivery | None = None,
        *,
        may_be_killed: bool = False,
    ) -> Outcome:
        """
        End the trace and report a failure. Returns the outcome, marked if it was reported.

        Args:
            error: what to report. None if the outcome is not certain to be this job's failure.
            job: whose error it is. A checkpoint may have changed the attempt since the trace began.
            may_be_killed: this is a child process, so a report must not wait in memory.
        """
        with suppress(BaseException), self._stack:
            if outcome.failure is not None:
                self._mark_failed()
                if error is None or job is None:
                    return outcome
                if self._tracer.report(fields_of(job), outcome, shortened(error)):
                    outcome = replace(outcome, is_reported=True)
                    if may_be_killed:
                        self._tracer.flush()
        return outcome


def report_failure(job: Mapping[str, Any], outcome: Outcome) -> None:
    """
    Report a failure that no run has reported: its process was killed, or it did not run at all.
    """
    if tracer is not None and outcome.failure is not None and not outcome.is_reported:
        with suppress(BaseException):
            tracer.report(job, outcome, outcome.error)


def flush_before_exit() -> None:
    """
    Send Sentry's events, also without our integration.

    The SDK does that in an `atexit` handler, which `os._exit` skips.
    """
    if (sdk := sys.modules.get("sentry_sdk")) is not None:
        with suppress(Exception):
            sdk.flush(FLUSH_SECONDS)
