"""
The page of schedules, and its forms.
"""

from sqlqueue._schedules.schedules import run_and_describe

from .problems import Unchanged
from .view import PAGE_SIZE, Rendering, View

__all__ = ["SCHEDULE_CHANGES", "schedules_page"]


def schedules_page(view: View) -> Rendering:
    """
    One page of the schedules that match the request.
    """
    offset = view.integer("offset") or 0
    search = view.parameters.get("q", "")
    failing = "failing" in view.parameters
    found = view.queue.schedules.list(search=search, failing=failing, limit=PAGE_SIZE + 1, offset=offset)
    view.require_rows(found)
    return "schedules.html", {
        "title": "Schedules",
        "schedules": found[:PAGE_SIZE],
        "known": view.parts.schedules.by_name,
        "previous": max(offset - PAGE_SIZE, 0) if offset else None,
        "following": offset + PAGE_SIZE if len(found) > PAGE_SIZE else None,
    }


def _pause(view: View) -> str:
    return _outcome(view.path["name"], "paused", found=view.queue.schedules.pause(view.path["name"]))


def _resume(view: View) -> str:
    return _outcome(view.path["name"], "resumed", found=view.queue.schedules.resume(view.path["name"]))


def _forget(view: View) -> str:
    return _outcome(view.path["name"], "deleted", found=view.queue.schedules.forget(view.path["name"]))


def _run(view: View) -> str:
    pushed, message = run_and_describe(view.queue.schedules, view.path["name"])
    if not pushed:
        raise Unchanged(message)
    return message


def _outcome(name: str, what: str, *, found: bool) -> str:
    if not found:
        raise Unchanged("there is no such schedule")
    return f"schedule {name} {what}"


SCHEDULE_CHANGES = {
    "/schedules/{name}/pause": _pause,
    "/schedules/{name}/resume": _resume,
    "/schedules/{name}/run": _run,
    "/schedules/{name}/forget": _forget,
}
