"""
The waits of a handler: for a time, for a signal, and for children. A wait that has not ended suspends the job.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, NoReturn

import sqlalchemy as sa

from .._database import now
from .._database.schema import Tables
from .._jobs.backoff import MAX_DURATION
from .._jobs.delivery import Lineage
from .._jobs.job import BoundJob
from .._jobs.outcomes import Suspended, Suspension
from .._jobs.own_headers import CHILD
from .._jobs.registry import Registry
from .._jobs.steps import Kind, WaitTime, check_wait_time
from .._jobs.stored_keys import stored_order
from .._jobs.workflows import NAME_LENGTH, Batch, checked_part, with_headers
from .._producer.pusher import Pusher
from .._runs.handler_run import HandlerRun
from .._steps import signals
from .._steps.children import BATCH_PREFIX, insert_children, read_children, unfinished_batches
from .._steps.records import DONE, FAILED, TIMED_OUT, WAITING, Step, end_step, insert_step
from .._telemetry.logs import log
from .._workflows.batches import mark_stopped
from ..errors import JoinFailed, JoinTimeout, NotConfigured, OptionError, SignalTimeout
from .run_writes import fail_job, halt, halt_if_stopping
from .step_history import Operation, StepHistory

__all__ = ["Waits"]

MAX_CHILDREN = 10_000
SKIPPED_BY_CLOCK = (
    "job %d (%s) does not wait for its %s, because Clock.advance() has passed that date: "
    "if it was computed from datetime.now(), use context.now()"
)


class Waits:
    """
    `sleep`, `wait_for` and `join` of one run.

    The first call stores when the wait ends, and later runs keep to that time.
    """

    def __init__(self, run: HandlerRun, history: StepHistory, registry: Registry, pusher: Pusher) -> None:
        self._run = run
        self._history = history
        self._registry = registry
        self._pusher = pusher

    def current_time(self) -> datetime:
        """
        The time with which this job's dates are compared.
        """
        if self._run.host.store is None:
            return datetime.now(UTC)
        return self._history.read(_read_time) + timedelta(seconds=self._run.delivery.clock_offset)

    def sleep(self, name: str, duration: WaitTime, /) -> None:
        with self._history.running(name):
            if self._run.host.ignores_limits:  # queue.inline() skips all delays
                self._checked_time(duration, "duration")
                return
            step, ends = self._begin(Kind.SLEEP, name, duration)
            if step.state == WAITING:
                if self._run.delivery.clock() < ends:
                    self._suspend(Suspension(Kind.SLEEP, ends))
                self._end(partial(end_step, step=step._replace(state=DONE)))

    def wait_for(self, key: str, timeout: WaitTime | None, /) -> Any:
        def take_signal(connection: sa.Connection, tables: Tables) -> Step:
            state, value = signals.take_signal(connection, tables, key, job.id, gives_up=job.clock() >= ends)
            if state == signals.WAITING:
                return step
            ended = step._replace(state=DONE if state == signals.TAKEN else TIMED_OUT, result=value)
            return end_step(connection, tables, ended)

        job = self._run.delivery
        with self._history.running(key):
            step, ends = self._begin(Kind.SIGNAL, key, timeout)
            if step.state == WAITING:
                with suppress(signals.KeyIsLocked):
                    step = self._end(take_signal)
            if step.state == WAITING:
                self._suspend(Suspension(Kind.SIGNAL, ends, key=key))
            if step.state == TIMED_OUT:
                raise SignalTimeout(f"the signal {key!r} did not come in time")
            return self._history.restore(key, step.result, None)

    def join(self, name: str, jobs: Iterable[Any], timeout: WaitTime | None, /) -> list[Any]:
        job = self._run.delivery
        with self._history.running(name):
            step, ends = self._begin(Kind.JOIN, name, timeout, jobs)
            if step.batch is None:
                return []
            is_over, children = self._history.read(partial(self._read_join, step))
            if step.state == WAITING and not is_over and job.clock() < ends:
                self._suspend(Suspension(Kind.JOIN, ends, batch=step.batch))
            if step.state == WAITING:
                step = self._end_join(step, children, is_over=is_over)
            # As they were when the join ended: a child may have been retried since.
            failures = {int(index): text for index, text in json.loads(step.error or "{}").items()}
            results = [None if index in failures else self._result(name, child) for index, child in enumerate(children)]
            if step.state != DONE:
                raise (JoinFailed if step.state == FAILED else JoinTimeout)(name, failures, results)
            return results

    def _begin(self, kind: Kind, name: str, time: WaitTime | None, jobs: Iterable[Any] = ()) -> tuple[Step, float]:
        """
        Find a wait or store it. Also returns when it ends at the latest, by the clock of the delivery.

        A stored wait ignores `time`, which the handler may have computed anew.
        """
        if self._run.host.store is None:
            raise NotConfigured(
                "a job that waits needs the queue's tables, also in inline(): queue.metadata.create_all(engine)"
            )
        step = self._history.find(kind, name)
        since = self._history.read_at
        if step is None:
            step = self._new_wait(kind, name, time)
            since = self._run.delivery.clock()
            if kind is Kind.JOIN:
                step = self._push(step, list(jobs))
            else:
                step = self._write(partial(insert_step, job_id=self._run.delivery.id, step=step))
            if step.due_at is None:  # a duration counts from the INSERT
                since = self._run.delivery.clock()
        return step, since + (MAX_DURATION if step.timeout is None else step.timeout)

    def _new_wait(self, kind: Kind, name: str, time: WaitTime | None) -> Step:
        if time is None and kind is not Kind.SLEEP:
            return Step(kind, name)
        time = self._checked_time(time, "duration" if kind is Kind.SLEEP else "timeout")
        if not isinstance(time, datetime):
            return Step(kind, name, timeout=time)
        database_time = self._history.read(_read_time)
        left = time - database_time - timedelta(seconds=self._run.delivery.clock_offset)
        if left <= timedelta(0):
            if time > database_time:
                log.warning(SKIPPED_BY_CLOCK, *self._run.held.label, kind, job=self._run.delivery)
            return Step(kind, name, timeout=0.0)
        return Step(kind, name, timeout=left.total_seconds(), due_at=database_time + left)

    def _checked_time(self, time: object, option: str) -> float | datetime:
        try:
            return check_wait_time(time, option)
        except OptionError as error:
            fail_job(self._run, error)

    def _write(self, operation: Operation[Step]) -> Step:
        step = self._history.write(operation)
        assert step is not None
        return step

    def _end(self, operation: Operation[Step]) -> Step:
        step = self._write(operation)
        if step.state != WAITING:
            halt_if_stopping(self._run)
        return step

    def _suspend(self, wait: Suspension) -> NoReturn:
        self._run.held.note(wait_reason=wait.kind)
        halt(self._run, Suspended(wait, wait.ends - self._run.delivery.clock()))

    def _push(self, step: Step, jobs: Sequence[Any]) -> Step:
        """
        Store a join together with its children.
        """
        job = self._run.delivery
        children = self._checked_children(jobs)
        written: list[Any] = []

        def push(connection: sa.Connection, tables: Tables) -> Step:
            if not children:
                return insert_step(connection, tables, job.id, step._replace(state=DONE))
            batch = Batch(children, f"{BATCH_PREFIX}{step.name}"[:NAME_LENGTH])
            written[:] = [self._pusher.write_prepared(connection, batch)]
            assert written[0].pushed is not None
            stored = insert_step(connection, tables, job.id, step._replace(batch=written[0].pushed.id))
            insert_children(connection, tables, stored, [child.name for child in children])
            return stored

        stored = self._write(push)
        for pushes in written:
            self._pusher.announce(pushes)
        return stored

    def _checked_children(self, jobs: Sequence[Any]) -> tuple[BoundJob, ...]:
        job = self._run.delivery
        order_keys = job.lineage.order_keys if job.lineage else ()
        if job.ordered_by:
            order_keys = (*order_keys, job.ordered_by)
        if len(jobs) > MAX_CHILDREN:
            raise OptionError(f"a join can have {MAX_CHILDREN:,} children, not {len(jobs):,}: let children join others")
        for child in jobs:
            if not isinstance(checked_part(child, "a child"), BoundJob):
                raise TypeError("a child must be a bound job: in place of a chain or a batch, use a job with steps")
            if child.options.unique:
                raise OptionError(
                    f"unique: {child.name} is a child, and cannot have a unique key: "
                    "if another job held the key, the child would have no result"
                )
            if stored_order(child.options.ordered_by) in order_keys:
                raise OptionError(
                    f"ordered_by: {child.name} has the key of a job that waits for it, so they would deadlock"
                )
        headers = (CHILD.entry(Lineage(number, order_keys)) for number in range(1, len(jobs) + 1))
        return tuple(map(with_headers, self._pusher.prepare_all(jobs), headers))  # type: ignore[arg-type]

    def _read_join(self, step: Step, connection: sa.Connection, tables: Tables) -> tuple[bool, Sequence[sa.Row[Any]]]:
        """
        Read whether all children have ended, and only then their rows.
        """
        assert step.batch is not None
        is_over = not unfinished_batches(connection, tables, [step.batch])
        return is_over, read_children(connection, tables, self._run.delivery.id, step.batch)

    def _end_join(self, step: Step, children: Sequence[sa.Row[Any]], *, is_over: bool) -> Step:
        def end(connection: sa.Connection, tables: Tables) -> Step:
            if step.state == TIMED_OUT and step.batch is not None:
                mark_stopped(connection, tables, [step.batch])
            return end_step(connection, tables, step)

        unknown = "was deleted, or ended on a worker of an earlier release" if is_over else "had not ended"
        failures = {}
        for index, child in enumerate(children):
            if child.state != DONE:
                failures[index] = child.error or f"{child.name} {unknown}"
        state = DONE
        if failures:
            state = FAILED if is_over else TIMED_OUT
        step = step._replace(state=state, error=json.dumps(failures))
        if step.state != FAILED:
            return self._end(end)
        self._history.caught = end  # if the job fails instead, it can be retried after its children
        return step

    def _result(self, name: str, child: sa.Row[Any]) -> Any:
        if child.result is None:
            return None
        signature = self._registry.find(child.name).signature if self._registry.knows(child.name) else None
        return self._history.restore(name, child.result, signature)


def _read_time(connection: sa.Connection, tables: Tables) -> datetime:
    return connection.execute(sa.select(now())).scalar_one()
