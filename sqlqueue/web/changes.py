"""
What the forms of the pages do. Each function returns a line for the user and for the log.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, TypeAlias

from .._jobs.logs import log
from .._queue import Queue
from ..errors import OptionError

__all__ = ["CHANGES", "Change"]

Change: TypeAlias = Callable[[Queue, Mapping[str, Any], Mapping[str, list[str]]], str]
"""Gets the queue, the parameters of the path, and the fields of the form."""
MANY = 200  # more take longer than somebody should wait for a page


def _cancel_job(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    return f"job {path['id']} is cancelled" if queue.cancel(path["id"]) else f"job {path['id']} has ended already"


def _delete_job(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    queue.cancel(path["id"])
    return f"job {path['id']} is deleted" if queue.failed.forget(id=path["id"]) else f"job {path['id']} has ended already"


def _run_job(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    return f"job {path['id']} is due now" if queue.run_now(path["id"]) else f"job {path['id']} does not wait for its time"


def _change_failed(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    """
    Retry or forget the chosen jobs, or all that fit the filters.
    """
    forget = form.get("do") == ["forget"]
    rate = 0.0 if forget else _rate(form.get("rate", [""])[0])
    done = "deleted" if forget else "put back on their queues"
    ids = [int(id) for id in form.get("id", []) if id.isdecimal()]
    filters: Any = {name: form[name][0] for name in ("queue", "name", "reason", "error") if form.get(name)}
    if form.get("exact"):  # a group: its jobs may have no class of an error
        filters["error_class"] = form.get("error_class", [""])[0]
    if not ids and not filters and form.get("all") != ["yes"]:
        return "nothing was chosen"
    selected: Any = {"id": ids} if ids else filters or {"all": True}
    change = partial(queue.failed.forget, **selected) if forget else partial(queue.failed.retry, **selected, rate=rate or None)
    if (count := len(ids) or queue.failed.count(**filters, limit=MANY + 1)) <= MANY and not rate:
        return f"{change():,} failed jobs are {done}"

    def go_on() -> None:
        try:
            log.info("dashboard: %d failed jobs are %s", change(), done)
        except Exception as error:
            log.error("dashboard: not all failed jobs are %s: %s", done, error)

    threading.Thread(target=go_on, name="sqlqueue-dashboard", daemon=True).start()
    return f"{count if count <= MANY else 'many'} failed jobs are being {done}{f', {rate:g} a second' if rate else ''}"


def _rate(text: str) -> float:
    try:
        rate = float(text or 0)
    except ValueError:
        rate = -1.0
    if not 0 <= rate < 1_000_000:
        raise OptionError("the number of jobs a second must be above 0")
    return rate


def _cancel_batch(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    return f"batch {path['id']} is cancelled" if queue.batches.cancel(path["id"]) else f"batch {path['id']} has ended already"


def _pause_queue(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    queue.pause(path["name"])
    return f"the queue {path['name']} is paused"


def _resume_queue(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    queue.resume(path["name"])
    return f"the queue {path['name']} goes on"


def _pause_schedule(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    queue.schedules.pause(path["name"])
    return f"the schedule {path['name']} is paused"


def _resume_schedule(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    queue.schedules.resume(path["name"])
    return f"the schedule {path['name']} goes on"


def _run_schedule(queue: Queue, path: Mapping[str, Any], form: Mapping[str, list[str]]) -> str:
    pushed = queue.schedules.run(path["name"])
    return f"{path['name']} is pushed as job {pushed.id}" if pushed.created else f"nothing is pushed: job {pushed.id} has the same key"


CHANGES: Mapping[str, Change] = {
    "/jobs/{id:int}/cancel": _cancel_job,
    "/jobs/{id:int}/delete": _delete_job,
    "/jobs/{id:int}/run": _run_job,
    "/failed/change": _change_failed,
    "/batches/{id:int}/cancel": _cancel_batch,
    "/queues/{name}/pause": _pause_queue,
    "/queues/{name}/resume": _resume_queue,
    "/schedules/{name}/pause": _pause_schedule,
    "/schedules/{name}/resume": _resume_schedule,
    "/schedules/{name}/run": _run_schedule,
}
