"""
What each page shows: functions of the queue and the request that return a template and its values.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any, TypeAlias

from starlette.requests import Request

from .._admin.failed_queries import newest_since
from .._admin.job_queries import STATES, read_headers
from .._jobs.failure import Reason
from .._jobs.options import Key
from .._queue import Queue, parts_of
from ..errors import ArgumentError, UnknownJob
from .chart import chart

__all__ = ["PAGES", "NotFound", "Page"]

Page: TypeAlias = Callable[[Queue, Request], tuple[str, dict[str, Any]]]
COUNTED_TO = 1000
SHOWN, FEW = 50, 5
HOURS = 6


class NotFound(Exception):
    """
    There is no such thing.
    """


def _overview(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    moment, periods = parts_of(queue).database.now(), parts_of(queue).reports.history(HOURS)
    recent: dict[str, int] = defaultdict(int)
    for period in periods:
        if moment - period.at < timedelta(minutes=5):
            recent[period.queue] += period.done
    stats = {row.queue: row for row in queue.stats(limit=COUNTED_TO)}
    paused, workers = set(queue.paused()), queue.workers()
    rows = [
        {
            "name": name,
            "due": stats[name].pending if name in stats else 0,
            "running": stats[name].reserved if name in stats else 0,
            "later": stats[name].delayed if name in stats else 0,
            "age": (moment - oldest).total_seconds() if name in stats and (oldest := stats[name].oldest_due) else None,
            "rate": recent[name] / 5,
            "paused": name in paused,
        }
        for name in sorted({*stats, *paused, *recent})
    ]
    failures = queue.failed.groups(since=moment - timedelta(hours=1), limit=FEW)
    return "overview.html", {
        "title": "Overview",
        "live": True,
        "queues": rows,
        "limit": COUNTED_TO,
        "workers": [worker for worker in workers if worker.alive],
        "dead": sum(not worker.alive for worker in workers),
        "failures": failures,
        "failed_count": queue.failed.count(since=moment - timedelta(hours=1), limit=COUNTED_TO),
        "batches": queue.batches.list(unfinished=True, limit=FEW),
        "schedules": sorted((one for one in queue.schedules.list() if one.active and not one.paused), key=lambda one: one.next_at)[:FEW],
        "moment": moment,
        "chart": chart(periods, moment, HOURS),
    }


def _jobs(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    given: Any = {name: value for name in ("queue", "name", "state", "key") if (value := request.query_params.get(name, "").strip())}
    wanted, found = request.query_params.get("id", "").strip(), []
    if wanted:
        found = [job] if wanted.isdecimal() and (job := queue.get(min(int(wanted), 2**63 - 1))) else []
    else:
        if "key" in given and "name" not in given:
            given["key"] = Key(given["key"])
        found = queue.find(**given, limit=SHOWN)
    return "jobs.html", {"title": "Jobs", "jobs": found, "states": STATES, "shown": SHOWN}


def _job(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    id = request.path_params["id"]
    if (job := queue.get(id)) is None:
        if queue.failed.get(id) is not None:
            return _failed_job(queue, request)
        raise NotFound(f"No job {id} waits, runs or has failed: it is done, or it never existed.")
    return "job.html", {"title": f"Job {id}", "job": job, "arguments": _arguments(queue, id), "live": job.state == "running"}


def _failed(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    given: Any = {name: value for name in ("queue", "name", "reason", "error") if (value := request.query_params.get(name, "").strip())}
    # To search all of them would take too long for a page.
    since = parts_of(queue).database.read(lambda connection: newest_since(connection, parts_of(queue).database.tables))
    return "failed.html", {
        "title": "Failed jobs",
        "groups": queue.failed.groups(**given, since=since, limit=SHOWN),
        "jobs": queue.failed.list(**given, since=since, limit=SHOWN),
        "reasons": list(Reason),
        "given": given,
        "shown": SHOWN,
    }


def _failed_job(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    id = request.path_params["id"]
    if (job := queue.failed.get(id)) is None:
        raise NotFound(f"There is no failed job {id}.")
    return "failed_job.html", {
        "title": f"Failed job {id}",
        "job": job,
        "arguments": _arguments(queue, id),
        "headers": read_headers(job.headers),
    }


def _arguments(queue: Queue, id: int) -> Mapping[str, Any] | None:
    try:
        return queue.arguments(id)
    except (ArgumentError, UnknownJob):  # it is damaged, or it is not known which of them are sensitive
        return None


def _batches(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    return "batches.html", {"title": "Batches", "live": True, "batches": queue.batches.list(limit=SHOWN)}


def _batch(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    id = request.path_params["id"]
    if (batch := queue.batches.get(id)) is None:
        raise NotFound(f"There is no batch {id}. Batches are kept for 30 days after they have finished.")
    return "batch.html", {"title": f"Batch {id}", "live": not batch.finished, "batch": batch}


def _schedules(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    parts_of(queue).registry.import_all()
    return "schedules.html", {"title": "Schedules", "schedules": queue.schedules.list(), "known": parts_of(queue).schedules.by_name}


def _workers(queue: Queue, request: Request) -> tuple[str, dict[str, Any]]:
    return "workers.html", {"title": "Workers", "live": True, "workers": queue.workers(), "moment": parts_of(queue).database.now()}


PAGES: Mapping[str, Page] = {
    "/": _overview,
    "/jobs": _jobs,
    "/jobs/{id:int}": _job,
    "/failed": _failed,
    "/failed/{id:int}": _failed_job,
    "/batches": _batches,
    "/batches/{id:int}": _batch,
    "/schedules": _schedules,
    "/workers": _workers,
}
