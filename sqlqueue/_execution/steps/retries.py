"""
The retries of one step, from `JobContext.retrying`.

A step that has failed gets a row of the kind `backoff`, with the errors of its tries. That row is waiting until the
next try is due, done from then on, and failed after the last try.
"""

from datetime import timedelta

from sqlqueue._features.steps.records import DONE, FAILED, WAITING, Step
from sqlqueue._features.steps.tries import Tries
from sqlqueue._model.deliveries.outcomes import Suspension, cause_of
from sqlqueue._model.logs import log
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.steps import Kind, RetryPolicy

from .history import StepHistory
from .stored_errors import store_error
from .suspending import StillWaiting

__all__ = ["StepRetries"]


class StepRetries:
    """
    Counts the failures of a run's steps, and holds each step back for its backoff.
    """

    def __init__(self, run: HandlerRun, history: StepHistory) -> None:
        self._run = run
        self._history = history

    def backoff_of(self, name: str) -> Step | None:
        return self._history.stored.get((Kind.BACKOFF, name))

    def tries_of(self, name: str) -> Tries:
        backoff = self.backoff_of(name)
        return Tries() if backoff is None else Tries.read(backoff.error, backoff.started_at)

    def end_backoff(self, backoff: Step) -> None:
        """
        Store that a step's backoff is over, and its next try begins.

        Raises:
            StillWaiting: it is not due yet.
        """
        ends = self._history.end_of(backoff)
        if self._run.delivery.clock() < ends and not self._run.host.ignores_limits:
            raise StillWaiting(Suspension(Kind.BACKOFF, ends))
        self._history.record(backoff._replace(state=DONE))

    def count_failure(self, step: Step, policy: RetryPolicy, error: Exception) -> Step:
        """
        Store that a try of a step has failed. Returns the step's backoff row.
        """
        tries = self.tries_of(step.name)
        failures = tries.failures + 1
        is_excluded = not policy.covers(error)
        is_sensitive = self._run.is_sensitive
        details = tries.with_another(self._history.database_time(), is_excluded=is_excluded, is_sensitive=is_sensitive)
        stored = store_error(cause_of(error), is_sensitive=is_sensitive, **details)
        backoff = Step(Kind.BACKOFF, step.name, step.started_at, FAILED, error=stored)
        if policy.allows_retry(error, failures):
            self._run.retried_error = type(cause_of(error))
            delay = policy.delay_after(error, failures)
            due_at = self._history.database_time() + timedelta(seconds=delay)
            backoff = backoff._replace(state=WAITING if delay else DONE, due_at=due_at)
            text = "job %d (%s): attempt %d of %d of %s raised %s, again in %.1f s"
            which = "a step" if is_sensitive else f"the step {step.name!r}"  # a name may hold an argument
            values = (failures, policy.max_attempts, which, type(cause_of(error)).__name__, delay)
            log.warning(text, *self._run.held.label, *values, job=self._run.delivery)
        return self._history.record(backoff)
