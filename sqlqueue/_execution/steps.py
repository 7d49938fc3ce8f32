"""
Runs the steps of a handler: each function once, with its result stored.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

import sqlalchemy as sa

from .._database.connections import zope
from .._database.queue_database import QueueDatabase
from .._finished.recording import encode_result
from .._jobs.faults import blame
from .._jobs.findings import EXCUSED
from .._jobs.middleware import raise_outcome
from .._jobs.outcomes import Release, Retry
from .._jobs.registry import Registry
from .._jobs.steps import Kind, StepFunction
from .._producer.pusher import Pusher
from .._producer.run_sessions import sessions_of
from .._runs.collaborators import BlockingCaller
from .._runs.handler_run import HandlerRun
from .._steps.records import DONE, FAILED, Step, insert_step
from ..errors import JobTimeout, NotTransactional, RegistrationError, StaleDelivery, StepError
from .greenlets import await_only, can_await, greenlet_spawn
from .handler_sessions import HandlerSession
from .run_writes import halt, halt_as_stale, halt_if_stopping
from .step_history import StepHistory
from .stored_errors import restore_error, store_error
from .transactional import run_step_in_session
from .waits import Waits

__all__ = ["RunSteps"]


class RunSteps:
    """
    The `StepRunner` of a run in a worker or in the testing kit.
    """

    def __init__(self, run: HandlerRun, database: QueueDatabase, registry: Registry, pusher: Pusher) -> None:
        self._run = run
        self._database = database
        self._registry = registry
        self._history = StepHistory(run)
        self._started = 0.0
        """When the function of the present step was called."""
        waits = Waits(run, self._history, registry, pusher)
        self.current_time = waits.current_time
        self.sleep = waits.sleep
        self.wait_for = waits.wait_for
        self.join = waits.join

    def step(self, name: str, function: StepFunction, /) -> Any:
        with self._history.running(name):
            if (step := self._find(name, function)) is None:
                try:
                    if function.signature.session_type is None:
                        step = self._record(self._encode(name, function, function()))
                    else:
                        step = self._run_in_session(name, function, function)
                except BaseException as error:
                    self._note_error(name, function, error)
                    raise
                halt_if_stopping(self._run)
            return self._replay(step, function)

    async def step_async(self, name: str, function: StepFunction, /) -> Any:
        def call_in_greenlet(session: object) -> Any:
            return await_only(function.call_async(session))

        with self._history.running(name):
            step = await self.off_the_loop(partial(self._find, name, function))
            if step is None:
                try:
                    if function.signature.session_type is None:
                        finished = self._encode(name, function, await function.call_async())
                        step = await self.off_the_loop(partial(self._record, finished))
                    else:
                        step = await greenlet_spawn(self._run_in_session, name, function, call_in_greenlet)
                except BaseException as error:
                    self._note_error(name, function, error)
                    raise
                halt_if_stopping(self._run)
            return self._replay(step, function)

    async def off_the_loop(self, call: Callable[[], Any], /) -> Any:
        try:
            return await self._run.in_thread(call)
        except asyncio.CancelledError:
            self._history.unstored = StepError("a step or a wait was interrupted, and the handler continued")
            raise

    def _find(self, name: str, function: StepFunction) -> Step | None:
        if function.signature.has_secrets and not self._run.is_sensitive:  # for the rest of the run
            self._run.is_sensitive = True
            self._run.has_secret_step = True
        try:
            is_sensitive = function.signature.result_serializer().is_sensitive
        except RegistrationError as error:
            self._history.fail(name, f"cannot store its result: {error}")
        if is_sensitive:
            self._history.fail(name, "returns a Sensitive value, which would be stored as plain text")
        step = self._history.find(Kind.STEP, name)
        self._started = self._run.delivery.clock()
        return step

    def _replay(self, step: Step, function: StepFunction) -> Any:
        if step.state == FAILED:
            raise restore_error(str(step.error))
        return self._history.restore(step.name, step.result, function.signature)

    def _note_error(self, name: str, function: StepFunction, error: BaseException) -> None:
        if isinstance(error, Release | Retry | JobTimeout):
            self._history.unstored = error
        elif not isinstance(error, Exception):
            self._history.unstored = StepError(
                f"the step {name!r} was interrupted, and the handler continued: put the timeout inside its function"
            )
        else:
            stored = store_error(error, is_sensitive=self._run.is_sensitive)
            step = Step(Kind.STEP, name, FAILED, error=stored)
            self._history.caught = partial(insert_step, job_id=self._run.delivery.id, step=step, took=self._took())

    def _encode(self, name: str, function: StepFunction, value: object) -> Step:
        text, problem = encode_result(function.signature, raise_outcome(value))
        if problem is not None:
            self._history.fail(name, f"has a result that cannot be stored: {problem}")
        sessions = self._run.sessions
        if sessions is not None and sessions.has_uncommitted_jobs:  # no later run would enqueue them again
            problem = f"the step {name!r} has left an enqueue() uncommitted: commit it, or let the step take a Session"
            halt(self._run, NotTransactional(problem))
        self._history.restore(name, text, function.signature, "result")  # before the commit
        return Step(Kind.STEP, name, DONE, text)

    def _took(self) -> float:
        return self._run.delivery.clock() - self._started

    def _record(self, step: Step) -> Step:
        self._history.finish(step, self._took())
        return step

    def _run_in_session(self, name: str, function: StepFunction, call: Callable[[Any], Any]) -> Step:
        """
        Commit the function's writes together with the record of its step.
        """
        run = self._run
        sessions = sessions_of(run)
        is_own_error = False
        recorded: list[Step] = []

        def work(session: HandlerSession) -> Step:
            nonlocal is_own_error
            zope.refuse_managed(session.sync)
            sessions.handler = (self._database, session.argument, session.sync)
            run.transaction = _StepTransaction()
            is_own_error = True
            step = self._encode(name, function, call(session.argument))
            if run.timed_out:
                raise JobTimeout("the step has returned after the timeout, so what it has written is rolled back")
            return step

        def record(connection: sa.Connection, step: Step) -> None:
            nonlocal is_own_error
            is_own_error = False
            if run.host.store is not None:
                self._history.finish_in(connection, self._database.tables, step, self._took())
            recorded.append(step)

        try:
            kind = function.signature.session_type
            step = run_step_in_session(self._database, run, kind, work, record)
        except Exception as error:
            if isinstance(error, StaleDelivery) and not is_own_error:
                halt_as_stale(run)
            if not (recorded and self._was_committed(name)):
                run.fault = blame(self._registry, [run.held], run.fault)
                if run.fault in EXCUSED or not is_own_error:
                    halt(run, error)
                run.fault = None
                raise
            step = recorded[0]
            run.fault = None
        finally:
            sessions.handler = None
            run.transaction = None
        self._history.note_commit(finishes_step=True)
        return step

    def _was_committed(self, name: str) -> bool:
        if self._run.timed_out:
            return False
        ask = partial(self._history.was_committed, name)
        return await_only(self._run.in_thread(ask)) if self._run.is_async and can_await() else ask()


class _StepTransaction:
    """
    The `RunTransaction` of a step, which allows no checkpoints.
    """

    blocking_calls: BlockingCaller | None = None

    def commit_page(self, operation: object, /) -> None:
        raise RuntimeError(
            "context.checkpoint() cannot be called inside a step that takes a session, which commits once"
        )
