"""
The page of schedules, and its forms.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sqlqueue._queue import Queue

from .view import PAGE_SIZE, Rendering, View

__all__ = ["SCHEDULE_CHANGES", "schedules_page"]


def schedules_page(view: View) -> Rendering:
    """
    One page of the schedules that match the search.
    """
    offset = view.integer("offset") or 0
    search = view.parameters.get("q", "")
    failing = "failing" in view.parameters
    found = view.queue.schedules.list(search=search, failing=failing, limit=PAGE_SIZE + 1, offset=offset)
    return "schedules.html", {
        "title": "Schedules",
        "schedules": found[:PAGE_SIZE],
        "known": view.parts.schedules.by_name,
        "previous": max(offset - PAGE_SIZE, 0) if offset else None,
        "following": offset + PAGE_SIZE if len(found) > PAGE_SIZE else None,
    }


def _pause(queue: Queue, path: Mapping[str, Any]) -> str:
    return _outcome(path["name"], "paused", found=queue.schedules.pause(path["name"]))


def _resume(queue: Queue, path: Mapping[str, Any]) -> str:
    return _outcome(path["name"], "resumed", found=queue.schedules.resume(path["name"]))


def _forget(queue: Queue, path: Mapping[str, Any]) -> str:
    return _outcome(path["name"], "deleted", found=queue.schedules.forget(path["name"]))


def _run(queue: Queue, path: Mapping[str, Any]) -> str:
    pushed = queue.schedules.run(path["name"])
    if pushed.created:
        return f"pushed {path['name']} as job {pushed.id}"
    return "nothing pushed: its last run is unfinished or its key is taken"


def _outcome(name: str, what: str, *, found: bool) -> str:
    return f"schedule {name} {what}" if found else "there is no such schedule"


SCHEDULE_CHANGES = {
    "/schedules/{name}/pause": _pause,
    "/schedules/{name}/resume": _resume,
    "/schedules/{name}/run": _run,
    "/schedules/{name}/forget": _forget,
}
