"""
What the forms of the pages do. Each function returns a line for the user and for the log.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

from .._queue import Queue
from .schedules import SCHEDULE_CHANGES

__all__ = ["CHANGES", "Change"]

Change: TypeAlias = Callable[[Queue, Mapping[str, Any]], str]
"""Gets the queue and the parameters of the path."""


def _cancel_job(queue: Queue, path: Mapping[str, Any]) -> str:
    return f"job {path['id']} is cancelled" if queue.cancel(path["id"]) else f"job {path['id']} has ended already"


def _delete_job(queue: Queue, path: Mapping[str, Any]) -> str:
    queue.cancel(path["id"])
    return f"job {path['id']} is deleted" if queue.failed.forget(id=path["id"]) else f"job {path['id']} has ended already"


def _run_job(queue: Queue, path: Mapping[str, Any]) -> str:
    return f"job {path['id']} is due now" if queue.run_now(path["id"]) else f"job {path['id']} is not delayed or retrying"


def _cancel_batch(queue: Queue, path: Mapping[str, Any]) -> str:
    return f"batch {path['id']} is cancelled" if queue.batches.cancel(path["id"]) else f"batch {path['id']} has ended already"


def _pause_queue(queue: Queue, path: Mapping[str, Any]) -> str:
    queue.pause(path["name"])
    return f"the queue {path['name']} is paused"


def _resume_queue(queue: Queue, path: Mapping[str, Any]) -> str:
    queue.resume(path["name"])
    return f"the queue {path['name']} goes on"


CHANGES: Mapping[str, Change] = {
    "/jobs/{id:int}/cancel": _cancel_job,
    "/jobs/{id:int}/delete": _delete_job,
    "/jobs/{id:int}/run": _run_job,
    "/batches/{id:int}/cancel": _cancel_batch,
    "/queues/{name}/pause": _pause_queue,
    "/queues/{name}/resume": _resume_queue,
    **SCHEDULE_CHANGES,
}
