"""
From one delivery to one outcome: find the job, restore its arguments, wrap its handler in middleware, call it, and judge how it ended.

`run_delivery` does this in the caller's thread, `run_delivery_async` does it for an async job on an event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import Any, NoReturn, Protocol

from sqlalchemy import Pool, event

from .._arguments.encryption import MissingKey, TamperedValue
from .._arguments.serialization import RESERVED, to_json
from .._arguments.task_payloads import task_entry
from .._database.connections import zope
from .._database.connections.invalidation import release_locks
from .._database.errors import is_lack_of_connection
from .._database.queue_database import QueueDatabase
from .._finished.recording import encode_result
from .._jobs.chunked import ChunkedJob, ItemOutcomes
from .._jobs.context import CallNext, Layer, context_of, make_current
from .._jobs.failure import chain, forget_variables, shortened
from .._jobs.faults import SETUP_RETRY_DELAY, blame, judge_undecrypted
from .._jobs.findings import Fault
from .._jobs.middleware import raise_grouped_outcome, raise_outcome, wrap
from .._jobs.outcomes import DONE, RETURNED, Discard, Fail, NotStarted, Outcome, Release, Status, cause_of
from .._jobs.own_headers import CHECKPOINT
from .._jobs.registry import Registry
from .._jobs.signature import Signature
from .._jobs.tasks import Interrupted, Task
from .._lifecycle.in_handler import complete_in_handler
from .._producer.pusher import Pusher
from .._producer.run_sessions import sessions_of
from .._runs.handler_run import CommitPage, HandlerRun
from .._runs.held_job import HeldJob
from .._telemetry import tracing
from .._telemetry.logs import log
from ..errors import JobTimeout
from ..middleware.concurrency import ConcurrencyLimit
from ..middleware.keys import free_key_at_start
from .adapters import adapted, await_on
from .checkpoints import load_cursor
from .errors import judge_error
from .event_loop import HandlerLoop, is_cancelled_with_host
from .gevent_timeouts import GreenletWatch, threads_are_greenlets
from .greenlets import await_only, greenlet_spawn
from .handler_sessions import HandlerSession, SessionType
from .lifespan import Lifespan
from .run_writes import Halted, raise_if_halted
from .step_history import StepFailed
from .steps import RunSteps
from .timeouts import AsyncWatch, ThreadWatch, Timeouts, Watch
from .transactional import InSession, run_in_session

__all__ = ["Application", "run_delivery", "run_delivery_async"]

COMMITTED = Outcome(Status.DONE, committed=True)

# A timeout invalidates the handler's connection. On all pools, because SQLAlchemy does so for any engine whose statement is interrupted.
event.listen(Pool, "invalidate", release_locks)


class Application(Protocol):
    """
    What it takes to run a job.
    """

    @property
    def registry(self) -> Registry: ...
    @property
    def database(self) -> QueueDatabase: ...
    @property
    def pusher(self) -> Pusher: ...


def run_delivery(
    app: Application,
    run: HandlerRun,
    *,
    timeouts: Timeouts,
    caught: Callable[[BaseException], None] | None = None,
    in_session: InSession = run_in_session,
    loop: HandlerLoop | None = None,
) -> Outcome:
    """
    Run the plain handler of a delivery in this thread. Never raises, whatever the handler does.

    Args:
        caught: called with the handler's exception. Otherwise it loses its variables. The outcome of a sensitive job has none.
        timeouts: watches the clock for handlers with a timeout.
        in_session: runs a transactional handler.
        loop: runs async middleware around a plain handler.
    """
    call = _Call(app, run, timeouts, caught)
    # In a copy: context variables that any part of the job sets must not reach the next job of this thread.
    variables = contextvars.copy_context()
    try:
        if CHECKPOINT.name in run.held.delivery.headers:
            load_cursor(run)
        variables.run(variables.run(call.prepare, in_session, loop))
    except BaseException as error:  # sys.exit() and KeyboardInterrupt of a handler end the job, not the worker
        return variables.run(call.judge, error)
    return variables.run(call.judge)


async def run_delivery_async(
    app: Application,
    run: HandlerRun,
    *,
    ended: Callable[[Outcome], object],
    lifespan: Lifespan,
    in_thread: Callable[[Callable[[], Any]], Awaitable[Any]],
    timeouts: Timeouts,
    in_session: InSession = run_in_session,
    caught: Callable[[BaseException], None] | None = None,
) -> None:
    """
    `run_delivery` for an async job, in a task of its own.

    Args:
        ended: called with the outcome. The result of the task may be lost if the handler has cancelled it.
        in_thread: makes a blocking call without blocking the loop.
    """
    run.in_thread = in_thread
    call = _Call(app, run, timeouts, caught)
    try:
        if not lifespan.is_open:
            await lifespan.open()
    except BaseException:  # logged there. The job has not run, so it has used no attempt
        ended(Outcome(Status.RELEASED, SETUP_RETRY_DELAY))
        return
    if not run.held.may_start:  # the lifespan may have taken long to open
        ended(RETURNED)
        return
    try:
        if CHECKPOINT.name in run.held.delivery.headers:
            await in_thread(partial(load_cursor, run))
        try:
            await call.prepare(in_session)()
        finally:
            if run.sessions is not None and run.sessions.needs_await:
                await greenlet_spawn(run.sessions.close)
    except BaseException as error:  # a SystemExit would end the loop
        is_cut_off = type(error) is asyncio.CancelledError and is_cancelled_with_host()
        ended(call.judge_cut_off(error) if is_cut_off else call.judge(error))
    else:
        ended(call.judge())


class _Call:
    """
    Calls the handler of a run, and judges how it ended.
    """

    # Defaults of the class, as most runs set none of them.
    _chunked: ChunkedJob | None = None
    _watch: Watch | None = None
    _interruption: type[BaseException] = JobTimeout
    _trace: tracing.RunTrace | None = None
    _steps: RunSteps | None = None
    _is_sensitive = _has_secret_step = _has_begun = _has_raised = False
    _is_committed = False
    """The transaction of a transactional handler has completed the job."""
    _refusal: Outcome | None = None
    """The outcome, if the handler was not allowed to start."""

    def __init__(self, app: Application, run: HandlerRun, timeouts: Timeouts, caught: Callable[[BaseException], None] | None) -> None:
        self._app = app
        self._database = app.database
        self._registry = app.registry
        self._run = run
        self._held = run.held
        delivery = run.held.delivery
        self._options = app.registry.handler_options(delivery.name)
        self._timeout = delivery.timeout or self._options.timeout
        self._timeouts = timeouts
        self._caught = caught
        self._jobs: Sequence[HeldJob] = [run.held]

    def prepare(self, in_session: InSession, loop: HandlerLoop | None = None) -> CallNext:
        """
        Find the job, restore its arguments, and wrap its handler in middleware. Returns the function to call, or to await for an async job.
        """
        run = self._run
        delivery = self._held.delivery
        job = self._registry.find(delivery.name)
        signature = job.signature
        is_sensitive = bool(signature.sensitive or (RESERVED in delivery.payload and "hidden" in (task_entry(delivery.payload) or ())))
        if tracing.tracer is not None:
            self._trace = tracing.RunTrace(tracing.tracer, delivery, is_sensitive=is_sensitive)
        if isinstance(job, ChunkedJob):
            run.members = self._jobs = run.members or self._jobs
            self._chunked = job
            self._timeout = self._options.timeout  # a push by name may have had its own
            arguments = job.decode_items(self._payloads())
        else:
            arguments = signature.decode(self._payloads()[0] if RESERVED in delivery.payload else delivery.payload)
            if type(job) is Task:
                self._interruption = Interrupted
        # Not before: an error about arguments that do not fit may be recorded, as it quotes no values.
        self._is_sensitive = is_sensitive
        run.arguments = arguments.copy if self._chunked else partial(signature.complete, arguments)
        run.steps = self._step_runner
        if (self._registry.keeps_jobs and self._registry.retention(delivery.name)) or delivery.lineage is not None:
            self._held.note(started=delivery.clock())
        registry = self._registry
        options = self._options
        may_have_layers = registry.header_readers or registry.middleware or registry.queue_middleware or options.limit or options.middleware
        layers = self._layers() if may_have_layers else ()
        frees_key = any(held.delivery.until_started for held in self._jobs) if self._chunked else delivery.until_started
        if not (layers or frees_key or signature.takes_context) and job.name == delivery.name:
            make_current(run)
            return self._caller(signature, in_session, signature.bind(job.function, arguments))
        context = context_of(run)
        context.name = job.name  # the row may have an old name, by which middleware would count and lock apart from the others
        make_current(context)
        run.on_loop = partial(await_on, loop)
        handler = signature.bind(job.function, arguments, *((context,) if signature.takes_context else ()))
        call = self._caller(signature, in_session, handler)

        def within(layers: tuple[Layer, ...], call: CallNext) -> CallNext:
            own = [adapted(layer, is_async=signature.is_async, loop=loop) for layer in layers]
            return wrap(call, own, context, is_async=signature.is_async)

        call = within((free_key_at_start,), call) if frees_key else call  # last, so that a job that does not start keeps its key
        return within(layers, partial(self._after_middleware, call) if layers else call)

    def _step_runner(self) -> RunSteps:
        if self._steps is None:
            if self._chunked is not None or self._registry.find(self._held.delivery.name).signature.session_type is not None:
                kind = "chunked" if self._chunked else "transactional"
                raise RuntimeError(f"a {kind} handler cannot have steps: use a plain job, and move its session into a step's function")
            parts = self._run, self._database, self._registry, self._app.pusher
            self._steps = RunSteps(*parts, has_timed_out=lambda: self._timed_out, hides_errors=self._hides_errors)
        return self._steps

    def _hides_errors(self, has_secrets: bool) -> bool:
        """
        A step with a `Sensitive` parameter makes the rest of the run sensitive.
        """
        if has_secrets and not self._is_sensitive:
            self._is_sensitive = self._has_secret_step = True
        return self._is_sensitive

    def _payloads(self) -> list[Mapping[str, Any]]:
        """
        The decrypted payloads. A job of a chunk that cannot be decrypted has a call of its own.
        """
        try:
            return [self._registry.keyring.decrypt(held.delivery.payload) for held in self._jobs]
        except (MissingKey, TamperedValue) as error:
            self._refusal = judge_undecrypted(self._held, error)
            raise

    def _after_middleware(self, call: CallNext) -> Any:
        """
        Middleware may have waited for any time.
        """
        if not all(held.may_start for held in self._jobs):
            self._refuse()
        return call()

    def _begin(self) -> None:
        for held in self._jobs:
            if not held.begin():
                self._refuse()
        self._has_begun = True
        for held in self._jobs:
            if held.delivery.batch is not None:
                held.learn(has_started=True)
        if self._run.host.is_child:
            self._run.host.report_state()

    def _refuse(self) -> NoReturn:
        self._refusal = RETURNED
        raise Release  # which middleware does not take for a failure

    def _caller(self, signature: Signature, in_session: InSession, handler: Callable[..., Any]) -> CallNext:
        if signature.session_type is None:
            return partial(self._call_async if signature.is_async else self._call, handler)
        call = partial(self._call_transactional, in_session, signature.session_type, handler, is_async=signature.is_async)
        return partial(greenlet_spawn, call) if signature.is_async else call

    def _layers(self) -> tuple[Layer, ...]:
        """
        The middleware around the handler, the outermost first.
        """
        options = self._options
        if self._chunked and not self._chunked.uses_middleware:
            return ()
        of_queue = self._registry.queue_middleware.get(self._held.delivery.queue, ())
        return (
            *self._registry.header_readers,
            # Outside of the others: a job that waits for a slot should use up nothing else.
            *([ConcurrencyLimit(options.limit, options.limit_key)] if options.limit is not None else ()),
            *self._registry.middleware,
            *of_queue,
            *(options.middleware or ()),
        )

    def _call(self, handler: Callable[..., Any]) -> Any:
        self._begin()
        try:
            if self._timeout is None:
                return self._checked(handler())
            kind = GreenletWatch if threads_are_greenlets() else ThreadWatch
            self._watch = watch = kind(self._timeouts, self._timeout, self._held.delivery, self._interruption)
            self._run.shielded = watch.shielded
            self._run.was_interrupted = watch.was_raised_here
            try:
                return self._checked(watch.run(handler))
            except Interrupted as interrupted:
                raise JobTimeout(watch.text).with_traceback(interrupted.__traceback__) from None
        except BaseException as error:
            self._handler_raised(error, Discard)
            raise

    async def _call_async(self, handler: Callable[..., Any]) -> Any:
        self._begin()
        try:
            if self._timeout is None:
                return self._checked(await handler())
            self._watch = watch = AsyncWatch(self._timeouts, self._timeout, self._held.delivery)
            return self._checked(await watch.run(handler()))
        except BaseException as error:
            self._handler_raised(error, Discard, asyncio.CancelledError)
            raise

    def _handler_raised(self, error: BaseException, *harmless: type[BaseException]) -> None:
        """
        Note whose error it is, and raise what middleware should see instead, if anything.
        """
        self._has_raised = not issubclass(type(error), harmless)
        self._excuse_lack_of_connection(error)
        raise_if_halted(self._run, error)
        raise_grouped_outcome(error)

    def _commit_page(self, commit: CommitPage, operation: Callable[[Any, Any], object]) -> None:
        if self._watch is not None and (self._watch.fired or time.monotonic() >= self._watch.due):
            self._watch.fired = True
            self._watch.is_pending = False
            raise JobTimeout(self._watch.text)
        commit(operation)

    def _call_transactional(self, in_session: InSession, kind: SessionType, handler: Callable[..., Any], *, is_async: bool) -> Any:
        sessions = sessions_of(self._run)

        def work(session: HandlerSession) -> Any:
            zope.refuse_managed(session.sync)
            call = partial(handler, session.argument)
            sessions.handler = self._database, session.argument, session.sync
            self._run.commit_page = partial(self._commit_page, session.commit_page)
            self._run.in_greenlet = greenlet_spawn if is_async else None
            try:
                result = await_only(self._call_async(call)) if is_async else self._call(call)
                if self._timed_out:
                    raise JobTimeout("the handler has returned after its timeout, so what it has written is rolled back")
                return result
            finally:
                self._run.commit_page = self._run.in_greenlet = None
                # A thread may be interrupted in the middle of an exchange with the database, and the next answer could be an earlier one.
                # A task is cancelled only where it awaits, and SQLAlchemy handles that.
                if self._timed_out and not is_async and self._run.host.test_connection is None:
                    with contextlib.suppress(Exception):
                        session.sync.invalidate()

        complete = partial(complete_in_handler, tables=self._database.tables, registry=self._registry, jobs=self._jobs)
        try:
            result = in_session(self._database, self._run, kind, work, complete)
        except BaseException as error:
            if self._run.has_advanced:  # a long job may meet any number of conflicts
                self._held.learn(free_retries=0)
            self._run.fault = blame(self._registry, self._jobs, self._run.fault)  # before middleware judges the error
            self._excuse_lack_of_connection(error)
            raise
        finally:  # not before: listeners of the session may enqueue at its last flush
            sessions.handler = None
        self._is_committed = True
        return result

    def _excuse_lack_of_connection(self, error: BaseException) -> bool:
        """
        Returns whether that has caused the error. Called before middleware judges the handler's error, and again for the middleware's own.
        """
        run = self._run
        is_lacking = any(map(is_lack_of_connection, chain(error)))
        if is_lacking and run.fault not in (Fault.CONFLICT, Fault.FAILOVER):
            if run.has_advanced:
                self._held.learn(free_retries=0)
            run.fault = blame(self._registry, self._jobs, Fault.NO_CONNECTION) if self._has_begun else Fault.QUEUE
        return is_lacking

    def _note_end(self, value: object = None) -> None:
        """
        For the record of a kept job or a child, which is written later.
        """
        held = self._held
        progress = None if held.progress is None else to_json(asdict(held.progress))
        result, problem = (None, None) if value is None else encode_result(self._registry.find(held.delivery.name).signature, value)
        held.report = held.report._replace(ended=held.delivery.clock(), progress=progress, result=result, result_error=problem)

    def _checked(self, result: Any) -> Any:
        if self._run.sessions is not None:
            self._run.sessions.handler_returned()
        if self._run.halted_by is not None:  # the handler has swallowed it
            raise Halted
        if result is not None:
            raise_outcome(result)
        if self._run.saw_lost:  # the handler has stopped, not finished, and the job may still be ours
            raise Release
        if self._chunked and type(result) is ItemOutcomes:
            self._run.item_outcomes = result
        if self._held.report.started is not None:
            self._note_end(None if self._chunked else result)  # a chunk's return value is no result of any one job
        return result

    @property
    def _timed_out(self) -> bool:
        return self._watch is not None and self._watch.fired

    def judge(self, error: BaseException | None = None) -> Outcome:
        """
        Decide what becomes of the job.

        Args:
            error: what its handler or a middleware has raised.
        """
        self._run.arguments = dict  # they may be large, and the job is held until it is settled
        self._run.steps = self._steps = None
        if self._run.sessions is not None:
            error = self._run.sessions.checked_ending(error)
        if self._refusal is not None:  # whatever middleware has made of that
            return self._refusal if self._trace is None else self._trace.end(self._refusal)
        if error is None and isinstance(self._run.halted_by, Release | NotStarted):  # middleware has swallowed it, and work is left
            error = self._run.halted_by
        if error is not None and self._is_committed:
            log.warning(
                "job %d (%s) is done; then its middleware raised %s", *self._held.label, type(error).__name__, job=self._held.delivery
            )
            error = None
        if error is None:
            outcome = COMMITTED if self._is_committed else DONE  # to make an outcome takes 1.5 µs
            if self._watch is not None and self._watch.fired:
                outcome = replace(outcome, timed_out=True)
            return outcome if self._trace is None else self._trace.end(outcome)
        if self._held.report.started is not None:
            self._note_end()
        if type(error) is Halted:  # from a checkpoint in middleware
            error = self._run.halted_by or error
        if self._caught is not None:
            self._caught(cause_of(error))
        is_handlers = self._has_raised and self._run.halted_by is None  # a failed checkpoint is not its error
        is_lacking = self._excuse_lack_of_connection(error)
        is_sensitive = self._is_sensitive and type(error) is not StepFailed
        outcome = judge_error(self._registry, self._jobs, error, self._run.fault, is_handlers=is_handlers, is_sensitive=is_sensitive)
        outcome = replace(outcome, timed_out=self._timed_out, lacked_connection=is_lacking)
        error = cause_of(error)
        if self._trace is not None:
            # A chunk's error may be another item's, and a handler that has lost its job may have been interrupted for that.
            # The trace began before a step had secrets, so it would show the error's variables.
            is_shown = len(self._jobs) == 1 and not self._held.lost and not self._has_secret_step
            outcome = self._trace.end(outcome, error if is_shown else None, self._held.delivery, may_be_killed=self._run.host.is_child)
        trace = outcome.failure and outcome.failure.traceback  # none after a Release that came too late for the deadline
        if not trace or self._is_sensitive:
            return outcome
        if self._caught is None:
            forget_variables(error)
        return replace(outcome, error=shortened(error, trace))

    def judge_cut_off(self, error: BaseException) -> Outcome:
        """
        `judge` for a handler that the end of the program has cancelled, which is not the job's fault.
        """
        if self._is_committed or self._timed_out:
            return self.judge(error)
        if self._options.on_worker_lost == "fail" and self._held.has_begun:
            return self.judge(Fail("the program has cancelled its handler, and it must not be repeated"))
        return self.judge(Release())
