"""
Runs a message through Celery's own `Request` and tracer, and tells them of endings that they have not seen.
"""

from __future__ import annotations

import logging
import math
import os
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache, partial
from types import SimpleNamespace
from typing import Any

from billiard.einfo import ExceptionInfo
from celery import Celery, Task, exceptions, signals, states
from celery.app import trace
from celery.app.task import Context
from celery.backends.base import DisabledBackend
from celery.canvas import maybe_signature
from celery.utils.imports import symbol_by_name
from celery.utils.time import rate
from celery.worker import state, strategy
from kombu import serialization
from kombu.utils import json as kombu_json

from .._arguments.task_payloads import StoredTask
from .._jobs.context import context_of
from .._jobs.failure import Reason
from .._jobs.outcomes import Status
from .._tasks.bridge import Bridge
from .._tasks.runs import TaskRun, current_task
from .._tasks.text import not_json, unparse
from ..middleware import RateLimited
from ._interrupting import Interruptions

__all__ = ["CHORD_UNLOCK", "Runner", "WorkerInfo"]

PICKLE = "application/x-python-serialize"
CHORD_UNLOCK = "celery.chord_unlock"


@dataclass(eq=False)
class WorkerInfo:
    """
    The sender of the signals that Celery's worker and its consumer would send.
    """

    app: Celery
    hostname: str
    concurrency: int = 1
    pool_cls: object = None


class Runner:
    def __init__(self, app: Celery, worker: WorkerInfo, bridge: Callable[[], Bridge]) -> None:
        self._app = app
        self._worker = worker
        self._bridge = bridge
        self.interruptions = Interruptions()
        logging.getLogger("celery.worker.request").addFilter(_is_new)

    def run(self, task: Task, stored: StoredTask) -> None:
        run = TaskRun(stored)
        if task.rate_limit and not self._app.conf.worker_disable_rate_limits and (per_second := rate(task.rate_limit)):
            _limiter(task.name, run.run.host.worker, per_second)(context_of(run.run), partial(self._run, run, task, stored))
        else:
            self._run(run, task, stored)

    def _run(self, run: TaskRun, task: Task, stored: StoredTask) -> None:
        app, requeued = self._app, list[bool]()
        request = self._request(run, task, stored, requeued)
        fields = request.request_dict
        run.id, run.retries = request.id, fields.get("retries") or 0
        if strategy.logger.isEnabledFor(logging.INFO):
            about = {"id": request.id, "name": request.name, "args": request.argsrepr, "kwargs": request.kwargsrepr, "eta": request.eta}
            strategy.logger.info(trace.LOG_RECEIVED, about, extra={"data": about})
        signals.task_received.send(sender=self._worker, request=request)
        request.on_accepted(os.getpid(), time.monotonic())
        tracing = partial(trace.trace_task, task, request.id, request.args, request.kwargs, fields, app=app, hostname=request.hostname)
        soft_limit = request.time_limits[1] or task.soft_time_limit or app.conf.task_soft_time_limit
        try:
            result, problem, took, shown = self.interruptions.call(tracing, run, soft_limit)
            request.on_success((bool(problem), result if problem else shown, took))
        finally:
            state.task_ready(request)
        error, row = problem.retval if problem else None, run.delivery
        if any(requeued):
            again = stored._replace(message=stored.message and stored.message | {"redelivered": True})
            self._bridge().resend(run, task.name, again, {"queue": row.queue, "priority": row.priority, "timeout": row.timeout}, {})
        elif isinstance(error, exceptions.Reject) and _state(task, request.id) not in (None, states.FAILURE):
            # Celery's worker may drop it without a word.
            task.backend.mark_as_failure(request.id, error, request=Context(fields), store_result=request.store_errors)
        if run.resent is not None and request.store_errors and not isinstance(task.backend, DisabledBackend) and run.has_failed_meanwhile():
            # The notice may have come before the tracer stored RETRY, which nothing would ever replace.
            task.backend.store_result(request.id, exceptions.WorkerLostError("its job has ended during the run"), states.FAILURE)
        if isinstance(error, exceptions.Retry):
            error = error.exc or error
        run.end(error, is_failure=problem is not None and problem.state in (states.FAILURE, states.REJECTED))

    def tell(self, stored: StoredTask) -> None:
        """
        Run a notice.
        """
        ending, requeued = stored.entry["ending"], list[bool]()
        reason, text, name = ending["reason"], ending.get("error") or ending["reason"], (stored.message or {})["headers"]["task"]
        task = self._app.tasks.get(name)
        request = self._request(TaskRun(stored), task or self._app.tasks["celery.accumulate"], stored, requeued)
        context, backend = Context(request.request_dict), request.task.backend
        fail = partial(backend.mark_as_failure, request.id, store_result=request.store_errors)
        if name == CHORD_UNLOCK:  # it stands for the chord's body
            try:
                raise exceptions.ChordError(text)
            except exceptions.ChordError as failure:  # Celery reads the traceback of the current one
                backend.chord_error_from_stack(maybe_signature(request.args[1], self._app), failure)
        elif _state(request.task, request.id) == states.SUCCESS:
            # The worker may have died before it counted the task for its chord. Only in a sorted set is it harmless to count it twice.
            if reason == Reason.WORKER_LOST and context.chord and getattr(backend, "_chord_zset", False):
                backend.on_chord_part_return(context, states.SUCCESS, backend.get_result(request.id))
        elif reason in (Reason.DEADLINE_EXCEEDED, Reason.CANCELLED, Status.SKIPPED, Status.DISCARDED):
            self._revoke(request, reason, is_running=reason == Reason.CANCELLED and ending.get("worker") is not None)
            if context.chain:  # Celery would let the later links stay pending
                fail(exceptions.TaskRevokedError(text), request=Context(chain=context.chain), state=states.REVOKED)
        elif reason == Reason.TIMED_OUT:
            request.on_timeout(False, request.time_limits[0] or request.task.time_limit)
        else:
            is_lost = reason == Reason.WORKER_LOST or text.startswith(("SystemExit", "KeyboardInterrupt"))
            error = exceptions.WorkerLostError(text) if is_lost else exceptions.TaskError(text) if task else exceptions.NotRegistered(name)
            request.on_failure(_info(error))
            if any(requeued):  # it has used its attempts
                fail(error, request=context)

    def _revoke(self, request: Any, reason: str, *, is_running: bool) -> None:
        if is_running:
            request.on_failure(_info(exceptions.Terminated(int(signal.SIGTERM))))
            return
        request.expires = datetime.fromtimestamp(0, UTC) if reason == Reason.DEADLINE_EXCEEDED else None
        state.revoked.add(request.id)
        try:
            request.revoked()
        finally:
            state.revoked.discard(request.id)

    def _request(self, run: TaskRun, task: Task, stored: StoredTask, requeued: list[bool]) -> Any:
        app, row, message = self._app, run.delivery, stored.message
        app.set_current()
        body: Any
        if message is None:
            id = run.made_up_id()
            headers, properties, body = {"task": task.name, "id": id, "root_id": id}, {}, (stored.args, stored.kwargs, {})
        elif message["content_type"] == PICKLE:
            raise not_json("pickle")
        else:
            headers, properties = kombu_json.loads(unparse([message["headers"], message["properties"]]))
            text = unparse([stored.args, stored.kwargs, message["embed"]])
            accept = serialization.prepare_accept_content(app.conf.accept_content)
            body = serialization.loads(text, message["content_type"], message["encoding"], accept=accept)
        # The row knows better: a retry from the failed table starts over.
        headers["expires"] = row.deadline and row.deadline.isoformat()
        if run.has_started_over:
            headers["retries"] = 0
        # The first attempt after a send or a retry is no redelivery, unless the task has rejected its message.
        is_rejected = bool(message and message.get("redelivered")) and not run.has_started_over
        is_redelivered = is_rejected or row.attempt > 1 + (0 if run.has_started_over else (message or {}).get("attempt", 0))
        route = {"exchange": "", "routing_key": row.queue, "redelivered": is_redelivered}
        received = SimpleNamespace(headers=headers, properties=properties, delivery_info=route, body=body, payload=body)
        request = symbol_by_name(task.Request)(
            received,
            app=app,
            task=task,
            hostname=self._worker.hostname,
            decoded=True,
            on_reject=lambda logger, errors, requeue: requeued.append(requeue),
        )
        request.request_dict.update(body[2] or {}, is_eager=False)
        return request


def _is_new(record: logging.LogRecord) -> bool:
    """
    The failure that a notice is about has been logged and reported already.
    """
    return record.levelno < logging.ERROR or (run := current_task()) is None or not run.is_notice


def _state(task: Task, id: str) -> str | None:
    return None if isinstance(task.backend, DisabledBackend) else str(task.backend.get_state(id))


def _info(error: Exception) -> ExceptionInfo:
    try:
        raise error
    except type(error):
        return ExceptionInfo()


@lru_cache(maxsize=1024)
def _limiter(task: str, worker: str | None, per_second: float) -> RateLimited:
    """
    As in Celery, each worker has the whole rate. Its child processes share it.
    """
    count = math.ceil(per_second)
    return RateLimited(count, count / per_second, key=f"{task}@{worker}")
