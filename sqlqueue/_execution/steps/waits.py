"""
The waits of a handler: for a time, a signal, a value in a mailbox, children, or permits.
"""

from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import delete_by_keys
from sqlqueue._database.schema import Tables
from sqlqueue._features.steps import signals
from sqlqueue._features.steps.mailboxes import take_value
from sqlqueue._features.steps.records import DONE, TIMED_OUT, WAITING, Step, end_step, insert_step
from sqlqueue._model.deliveries.outcomes import Suspension
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.logs import log
from sqlqueue._model.runs.halting import fail_job
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.steps import DELAYS, Kind, WaitRequest, check_wait_time
from sqlqueue._producer.pusher import Pusher
from sqlqueue.errors import JoinFailed, NotConfigured, OptionError, SignalTimeout

from .drift import warn_of_drift
from .errors import StepErrors
from .history import StepHistory
from .joins import Joins
from .permit_waits import wait_for_permits
from .results import StepResults
from .suspending import StillWaiting
from .uncommitted import UncommittedSteps

__all__ = ["Waits"]

SKIPPED_BY_CLOCK = (
    "job %d (%s) does not wait for its %s, because Clock.advance() has passed that date: "
    "if it was computed from datetime.now(), use context.now()"
)
NEEDS_TABLES = "a job that waits needs the queue's tables, also in inline(): queue.metadata.create_all(engine)"


class Waits:
    """
    Performs the waits of one run: `sleep`, `wait_for`, `receive`, `join` and `acquire`.

    The first call stores when the wait ends, and later runs keep to that time.
    """

    def __init__(
        self,
        run: HandlerRun,
        registry: Registry,
        pusher: Pusher,
        *,
        history: StepHistory,
        errors: StepErrors,
        uncommitted: UncommittedSteps,
    ) -> None:
        self.uses_now = False
        """The handler has called `context.now()` in this run."""
        self._run = run
        self._history = history
        self._errors = errors
        self._uncommitted = uncommitted
        self._results = StepResults(history, errors)
        self._joins = Joins(run, registry, pusher, history, errors)
        self._first_in_line: dict[str, str] = {}
        """The oldest open wait for each key. Gathered receives must not overtake it."""

    def check(self, request: WaitRequest, step: Step) -> Any:
        """
        Store a wait if it is new, and return its result.

        Raises:
            StillWaiting: it has not ended.
        """
        if request.kind in DELAYS and self._run.host.ignores_limits:  # queue.inline() skips them
            self._due_at(request, step)
            return None
        if self._run.host.store is None:
            fail_job(self._run, NotConfigured(NEEDS_TABLES))
        is_replay = step.state != WAITING
        if request.find_throttle is not None:
            if not is_replay:
                wait_for_permits(self._run, self._history, step, request.find_throttle)
                self._uncommitted.halt_if_stopping()
            return None
        if not step.id:
            step = self._store(request, step._replace(due_at=self._due_at(request, step), mailbox=request.mailbox))
        elif step.mailbox != request.mailbox:
            warn_of_drift(self._run, f"passes another key to the receive {step.name!r}, which keeps its first one")
        if step.has_outlasted_retry:
            self._history.begin_again(step)
        result = self._result(request, step)
        if not is_replay and type(result) is JoinFailed:  # which is not stored yet
            raise self._errors.lasting(result, self._advice(step), join=step.name)
        if not is_replay:
            self._uncommitted.halt_if_stopping()
        if isinstance(result, Exception):
            raise self._errors.lasting(result, self._advice(step)) if is_replay else result
        return result

    def _result(self, request: WaitRequest, step: Step) -> Any:
        """
        The value of a stored wait, or the error to raise.
        """
        if request.kind is Kind.JOIN:
            return self._joins.collect(step, request.jobs)
        if step.state == WAITING:
            step = self._end_sleep(step) if request.kind is Kind.SLEEP else self._take(step)
        if step.state != TIMED_OUT:
            return self._results.restore(step.name, step.result)
        if step.mailbox is None:
            return SignalTimeout(f"the signal {step.name!r} did not come in time")
        return SignalTimeout(f"nothing was posted to the mailbox {step.mailbox!r} in time")

    def _advice(self, step: Step) -> str:
        if step.kind == Kind.SIGNAL:
            return "a signal's timeout is final: catch SignalTimeout, or use context.receive(), which can wait again"
        return f"this error is stored: catch it, or wait again with {self._errors.rewind_command(step.name)}"

    def _due_at(self, request: WaitRequest, step: Step) -> datetime | None:
        if request.time is None and request.kind is not Kind.SLEEP:
            return None
        try:
            time = check_wait_time(request.time, "duration" if request.kind is Kind.SLEEP else "timeout")
        except OptionError as error:
            fail_job(self._run, error)
        if not isinstance(time, datetime):
            return step.started_at + timedelta(seconds=time)
        left = time - step.started_at - timedelta(seconds=self._run.delivery.clock_offset)
        if -self._history.lag < left.total_seconds() <= 0:  # the date may still lie ahead
            left = timedelta.resolution
        if left <= timedelta(0) and time > step.started_at and not self.uses_now:
            log.warning(SKIPPED_BY_CLOCK, *self._run.held.label, step.kind, job=self._run.delivery)
        return step.started_at + max(left, timedelta(0))

    def _store(self, request: WaitRequest, step: Step) -> Step:
        if request.kind is Kind.JOIN:
            return self._joins.push(step, request.jobs)
        return self._history.write(partial(insert_step, job_id=self._run.delivery.id, step=step))

    def _end_sleep(self, step: Step) -> Step:
        ends = self._history.end_of(step)
        if self._run.delivery.clock() < ends:
            raise StillWaiting(Suspension(Kind.SLEEP, ends))
        return self._history.write(partial(end_step, step=step._replace(state=DONE)))

    def _take(self, step: Step) -> Step:
        """
        End the wait for a signal or a mailbox, with its value or its timeout.
        """
        key = _stored_key(step)
        for returned in self._history.returned:
            if _stored_key(returned) == key:
                self._history.returned.remove(returned)
                return self._history.write(partial(_take_returned, step, returned))
        is_first = self._first_in_line.setdefault(key, step.name) == step.name
        if is_first or self._run.delivery.clock() >= self._history.end_of(step):
            with suppress(signals.KeyIsLocked):
                step = self._history.write(partial(self._take_sent, step))
        if is_first and step.state != WAITING:
            del self._first_in_line[key]
        if step.state == WAITING:
            kind = "signal" if step.mailbox is None else "mailbox"
            raise StillWaiting(Suspension(kind, self._history.end_of(step), keys=(key,)))
        return step

    def _take_sent(self, step: Step, connection: sa.Connection, tables: Tables) -> Step:
        job = self._run.delivery
        gives_up = job.clock() >= self._history.end_of(step)
        if step.mailbox is None:
            value = signals.take_signal(connection, tables, step.name, job.id, gives_up=gives_up)
        else:
            value = take_value(connection, tables, step.mailbox, job.id)
        if value is None and not gives_up:
            return step
        return end_step(connection, tables, step._replace(state=TIMED_OUT if value is None else DONE, result=value))


def _stored_key(step: Step) -> str:
    return signals.signal_key(step.name) if step.mailbox is None else signals.mailbox_key(step.mailbox)


def _take_returned(step: Step, returned: Step, connection: sa.Connection, tables: Tables) -> Step:
    delete_by_keys(connection, tables.steps, [returned.id])
    return end_step(connection, tables, step._replace(state=DONE, result=returned.result))
