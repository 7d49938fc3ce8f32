"""
The actions behind the pages' buttons. Each returns a message for the user and for the log.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

from sqlqueue._queue import Queue

from .retry_page import retry_with_changes
from .schedules import SCHEDULE_CHANGES
from .view import Rendering, View
from .waits import run_job, send_value

__all__ = ["CHANGES", "FORMS", "Change"]

Change: TypeAlias = Callable[[Queue, Mapping[str, Any]], str]
"""Gets the queue and the parameters of the path."""


def _cancel_job(queue: Queue, path: Mapping[str, Any]) -> str:
    id = path["id"]
    return f"job {id} cancelled" if queue.cancel(id) else f"job {id} has already ended"


def _cancel_tree(queue: Queue, path: Mapping[str, Any]) -> str:
    id = path["id"]
    outcome = "cancelled" if queue.cancel(id, children=True) else "have already ended"
    return f"job {id} and its children {outcome}"


def _delete_job(queue: Queue, path: Mapping[str, Any]) -> str:
    id = path["id"]
    queue.cancel(id)
    return f"job {id} deleted" if queue.failed.forget(id=id) else f"job {id} has already ended"


def _cancel_batch(queue: Queue, path: Mapping[str, Any]) -> str:
    id = path["id"]
    return f"batch {id} cancelled" if queue.batches.cancel(id) else f"batch {id} has already ended"


def _pause_queue(queue: Queue, path: Mapping[str, Any]) -> str:
    queue.pause(path["name"])
    return f"queue {path['name']} paused"


def _resume_queue(queue: Queue, path: Mapping[str, Any]) -> str:
    queue.resume(path["name"])
    return f"queue {path['name']} resumed"


CHANGES: Mapping[str, Change] = {
    "/jobs/{id:int}/cancel": _cancel_job,
    "/jobs/{id:int}/cancel-tree": _cancel_tree,
    "/jobs/{id:int}/delete": _delete_job,
    "/batches/{id:int}/cancel": _cancel_batch,
    "/queues/{name}/pause": _pause_queue,
    "/queues/{name}/resume": _resume_queue,
    **SCHEDULE_CHANGES,
}

FORMS: Mapping[str, Callable[[View], Rendering | str]] = {
    "/jobs/{id:int}/run": run_job,
    "/jobs/{id:int}/signal": send_value,
    "/failed/{id:int}/retry": retry_with_changes,
}
"""The actions that read the fields of their form. Instead of a message, they may return a page."""
