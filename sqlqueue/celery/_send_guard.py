"""
Wraps each send: defers a soft time limit, raises outages as Kombu's error, and records errors that Celery only logs.
"""

import inspect
import logging
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

from sqlqueue._execution.time_limits.timeouts import frames_from
from sqlqueue._tasks.runs import TaskRun, current_task

from ._errors import translating_outages
from ._interrupting import holding_soft_limit
from ._notices import CHORD_UNLOCK

__all__ = ["send_guarded"]


def send_guarded(send: Callable[..., object], /, *args: Any, **kwargs: Any) -> object:
    """
    Call Celery's `send`, deferring soft time limits and translating outages.
    """
    run = current_task()
    call = partial(send, *args, **kwargs)
    # Not in `publish`, where Celery would try to reconnect to a broker.
    return translating_outages(call if run is None else partial(_send_in_run, call, run))


def _send_in_run(send: Callable[[], object], run: TaskRun) -> object:
    had_returned = run.has_returned
    run.has_returned = run.is_notice or run.delivery.name == CHORD_UNLOCK or _is_sent_by_tracer()
    try:
        return holding_soft_limit(send, run)
    except Exception as error:
        if run.has_returned:
            run.failed_send = error
        raise
    finally:
        run.has_returned = had_returned


def _is_sent_by_tracer() -> bool:
    """
    Whether this send comes from `celery.app.trace` calling a signature or the backend, not from the task or its hooks.

    It inspects the stack, because Celery sends no signal in between.
    """
    is_in_tracer = False
    for frame in reversed(list(frames_from(inspect.currentframe()))[1:]):  # this frame would form a cycle
        module = frame.f_globals.get("__name__")
        if module == "celery.app.trace":
            is_in_tracer |= frame.f_code.co_qualname.startswith("build_tracer.")
        elif is_in_tracer:
            is_backend = frame.f_code.co_qualname.endswith((".mark_as_done", ".mark_as_failure"))
            return is_backend or module in ("celery.canvas", "celery.app.amqp")
    return False


def _note_refused_body(record: logging.LogRecord) -> bool:
    """
    A log filter that records a failed send of a chord's body. Celery only logs some, as for wrong arguments.
    """
    run = current_task()
    error = record.exc_info[1] if record.exc_info else None
    if run is not None and isinstance(error, Exception):
        frames = traceback.walk_tb(error.__traceback__)
        if any(frame.f_code.co_qualname == "Signature.delay" for frame, _ in frames):
            run.failed_send = error
    return True


for _logger in ("celery.app.builtins", "celery.backends.base", "celery.backends.redis"):
    logging.getLogger(_logger).addFilter(_note_refused_body)
