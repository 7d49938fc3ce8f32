"""
The actions behind the pages' buttons. Each returns a message for the user and for the log.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TypeAlias

from .retry_page import retry_with_changes
from .schedules import SCHEDULE_CHANGES
from .view import Rendering, View
from .waits import run_job, send_value

__all__ = ["CHANGES", "Change"]

Change: TypeAlias = Callable[[View], Rendering | str]
"""Instead of a message, it may return a page."""


def _cancel_job(view: View) -> str:
    id = view.path["id"]
    return f"job {id} cancelled" if view.queue.cancel(id) else f"job {id} has already ended"


def _cancel_tree(view: View) -> str:
    id = view.path["id"]
    outcome = "cancelled" if view.queue.cancel(id, children=True) else "have already ended"
    return f"job {id} and its children {outcome}"


def _delete_job(view: View) -> str:
    id = view.path["id"]
    view.queue.cancel(id)
    return f"job {id} deleted" if view.queue.failed.forget(id=id) else f"job {id} has already ended"


def _cancel_batch(view: View) -> str:
    id = view.path["id"]
    return f"batch {id} cancelled" if view.queue.batches.cancel(id) else f"batch {id} has already ended"


def _pause_queue(view: View) -> str:
    view.queue.pause(view.path["name"])
    return f"queue {view.path['name']} paused"


def _resume_queue(view: View) -> str:
    view.queue.resume(view.path["name"])
    return f"queue {view.path['name']} resumed"


CHANGES: Mapping[str, Change] = {
    "/jobs/{id:int}/cancel": _cancel_job,
    "/jobs/{id:int}/cancel-tree": _cancel_tree,
    "/jobs/{id:int}/delete": _delete_job,
    "/batches/{id:int}/cancel": _cancel_batch,
    "/queues/{name}/pause": _pause_queue,
    "/queues/{name}/resume": _resume_queue,
    "/jobs/{id:int}/run": run_job,
    "/jobs/{id:int}/signal": send_value,
    "/failed/{id:int}/retry": retry_with_changes,
    **SCHEDULE_CHANGES,
}
