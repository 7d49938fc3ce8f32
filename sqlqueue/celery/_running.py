"""
Runs a task through `celery.app.trace`, as Celery's worker does.
"""

import inspect
import logging
import math
import os
import time
from functools import lru_cache, partial
from typing import Any

from celery.app import trace
from celery.app.task import Context
from celery.backends.base import DisabledBackend
from celery.utils.time import rate
from celery.worker import state, strategy

from celery import Task, exceptions, signals, states
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.deliveries.outcomes import Fail
from sqlqueue._model.runs.context import context_of
from sqlqueue._tasks.bridge import Bridge
from sqlqueue._tasks.runs import TaskRun
from sqlqueue.middleware.rate_limit import RateOfEachWorker

from ._interrupting import Interruptions
from ._requests import WorkerInfo, make_request, state_of, wait_for_chord
from ._retries import NOT_SENT, RetryWatch

__all__ = ["Runner"]

NEVER_RUN = (
    "the task has returned a coroutine or an async generator, whose work is not done: "
    "make it an async def without yield, and give its decorators functools.wraps"
)


class Runner:
    def __init__(self, worker: WorkerInfo, bridge: Bridge, interruptions: Interruptions) -> None:
        self._worker = worker
        self._app = worker.app
        self._bridge = bridge
        self._interruptions = interruptions

    def run(self, task: Task, stored: StoredTask) -> None:
        run = TaskRun(stored)
        is_limited = task.rate_limit and not self._app.conf.worker_disable_rate_limits
        per_second = rate(task.rate_limit) if is_limited else 0
        if per_second:
            limiter = _limiter(task.name, per_second)
            limiter(context_of(run.run), partial(self._run, run, task, stored))
        else:
            self._run(run, task, stored)

    def _run(self, run: TaskRun, task: Task, stored: StoredTask) -> None:
        request, rejections = make_request(self._worker, run, task, stored)
        if request.delivery_info["redelivered"]:
            wait_for_chord(request)
        run.id = request.id
        run.retries = request.request_dict.get("retries") or 0
        retries = RetryWatch(task, run)
        problem = self._trace(run, task, request)
        error = problem.retval if problem else None
        row = run.delivery
        if any(rejections):
            again = stored._replace(message=stored.message and stored.message | {"redelivered": True})
            options = {"queue": row.queue, "priority": row.priority, "timeout": row.timeout}
            self._bridge.resend(run, task.name, again, options, {})
        elif isinstance(error, exceptions.Reject) and state_of(task, request.id) not in (None, states.FAILURE):
            # Celery's worker may drop a rejected task without storing a result.
            context = Context(request.request_dict)
            task.backend.mark_as_failure(request.id, error, request=context, store_result=request.store_errors)
        stores_retry = run.resent is not None and request.store_errors and not isinstance(task.backend, DisabledBackend)
        if stores_retry and run.has_failed_meanwhile():
            # The notice may have come before the tracer stored RETRY, which nothing would ever replace.
            lost = exceptions.WorkerLostError("its job has ended during the run")
            task.backend.store_result(request.id, lost, states.FAILURE)
        is_failure = problem is not None and problem.state in (states.FAILURE, states.REJECTED)
        if isinstance(error, exceptions.Retry) and not retries.was_sent(error):
            # The backend keeps RETRY and no errback runs, because a deferred send may still succeed.
            unsent = Fail(NOT_SENT)
            unsent.__cause__ = error.exc or error
            run.end(unsent, is_failure=True)
        elif isinstance(error, exceptions.Retry):
            run.end(error.exc or error, is_failure=is_failure)
        elif run.failed_send is not None and not is_failure:
            run.end(run.failed_send, is_failure=True)
        else:
            run.end(error, is_failure=is_failure)

    def _trace(self, run: TaskRun, task: Task, request: Any) -> trace.TraceInfo | None:
        """
        Run a task. Returns Celery's record of what it raised, or None.
        """
        if strategy.logger.isEnabledFor(logging.INFO):
            about = {
                "id": request.id,
                "name": request.name,
                "args": request.argsrepr,
                "kwargs": request.kwargsrepr,
                "eta": request.eta,
            }
            strategy.logger.info(trace.LOG_RECEIVED, about, extra={"data": about})
        signals.task_received.send(sender=self._worker.consumer or self._worker, request=request)
        request.on_accepted(os.getpid(), time.monotonic())
        message = request.id, request.args, request.kwargs, request.request_dict
        tracing = partial(trace.trace_task, task, *message, app=self._app, hostname=request.hostname)
        soft_limit = request.time_limits[1] or task.soft_time_limit or self._app.conf.task_soft_time_limit
        try:
            result, problem, took, shown = self._interruptions.call(tracing, run, soft_limit)
            request.on_success((bool(problem), result if problem else shown, took))
        finally:
            state.task_ready(request)
        if inspect.iscoroutine(result) or inspect.isasyncgen(result):
            raise TypeError(NEVER_RUN)
        return problem


@lru_cache(maxsize=1024)
def _limiter(task: str, per_second: float) -> RateOfEachWorker:
    """
    A task's own limiter for `rate_limit`, which remembers its last refusal. As in Celery, the rate is per worker.
    """
    count = math.ceil(per_second)
    return RateOfEachWorker(count, count / per_second)
