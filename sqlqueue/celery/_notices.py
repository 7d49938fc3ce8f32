"""
Runs notices: tells Celery that sqlqueue has ended a task, with the calls that Celery's worker would make.
"""

import logging
import signal
from datetime import UTC, datetime
from functools import partial
from typing import Any

from billiard.einfo import ExceptionInfo
from celery.app.task import Context
from celery.canvas import maybe_signature
from celery.worker import state

from celery import exceptions, states
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.deliveries.outcomes import Fail, Status
from sqlqueue._model.text.failure import Reason
from sqlqueue._tasks.runs import TaskRun, current_task

from ._requests import WorkerInfo, counts_in_sorted_set, make_request, state_of, wait_for_chord

__all__ = ["CHORD_UNLOCK", "tell"]

CHORD_UNLOCK = "celery.chord_unlock"
"""The task that polls for the end of a chord's header, on backends that do not count it."""


def tell(worker: WorkerInfo, stored: StoredTask) -> None:
    app = worker.app
    ending = stored.entry["ending"]
    name = (stored.message or {})["headers"]["task"]
    reason = ending["reason"]
    text = ending.get("error") or reason
    task = app.tasks.get(name) or app.tasks["celery.accumulate"]  # any task can stand in for an unknown one
    run = TaskRun(stored)
    request, rejections = make_request(worker, run, task, stored)
    context = Context(request.request_dict)
    backend = task.backend
    fail = partial(backend.mark_as_failure, request.id, store_result=request.store_errors)
    wait_for_chord(request)
    if name == CHORD_UNLOCK:
        try:
            raise exceptions.ChordError(text)
        except exceptions.ChordError as failure:  # Celery reads the traceback of the current one
            backend.chord_error_from_stack(maybe_signature(request.args[1], app), failure)
    elif state_of(task, request.id) == states.SUCCESS:
        if counts_in_sorted_set(request):  # its process may have been killed before it was counted
            backend.on_chord_part_return(context, states.SUCCESS, backend.get_result(request.id))
    elif reason in (Reason.DEADLINE_EXCEEDED, Reason.CANCELLED, Status.SKIPPED, Status.DISCARDED):
        _revoke(request, reason, is_running=reason == Reason.CANCELLED and ending.get("worker") is not None)
        if context.chain:  # Celery would let the later links stay pending
            fail(exceptions.TaskRevokedError(text), request=Context(chain=context.chain), state=states.REVOKED)
    elif reason == Reason.TIMED_OUT:
        request.on_timeout(False, request.time_limits[0] or task.time_limit)
    else:
        if reason == Reason.WORKER_LOST or ending.get("error_class") in ("SystemExit", "KeyboardInterrupt"):
            error = exceptions.WorkerLostError(text)
        else:
            error = exceptions.TaskError(text) if task.name == name else exceptions.NotRegistered(name)
        request.on_failure(_info(error))
        if any(rejections):  # Celery would requeue it, but it has used its attempts
            fail(error, request=context)
    if run.failed_send is not None:  # another attempt may find the chord closed, and send nothing
        raise Fail(f"Celery could not send what follows {name}") from run.failed_send


def _revoke(request: Any, reason: str, *, is_running: bool) -> None:
    if is_running:
        request.on_failure(_info(exceptions.Terminated(int(signal.SIGTERM))))
        return
    request.expires = datetime.fromtimestamp(0, UTC) if reason == Reason.DEADLINE_EXCEEDED else None
    state.revoked.add(request.id)
    try:
        request.revoked()
    finally:
        state.revoked.discard(request.id)


def _info(error: Exception) -> ExceptionInfo:
    try:
        raise error
    except type(error):
        return ExceptionInfo()


def _is_new(record: logging.LogRecord) -> bool:
    """
    A log filter that drops errors during a notice: the task's failure is already logged and reported.
    """
    if record.levelno < logging.ERROR:
        return True
    run = current_task()
    return run is None or not run.is_notice


logging.getLogger("celery.worker.request").addFilter(_is_new)
