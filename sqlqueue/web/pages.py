"""
The overview, the smaller pages, and the routes of all pages.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Any

from sqlqueue._admin.batch_queries import BatchInfo, list_batches
from sqlqueue._admin.failed.failed_queries import count_failed, group_failed
from sqlqueue._admin.jobs.failed_counts import count_cancelled_members
from sqlqueue._admin.jobs.fair_keys import largest_backlogs
from sqlqueue._admin.jobs.job_filter import MAX_ID
from sqlqueue._admin.jobs.job_queries import QueueStats, by_state, limited_stats, queue_stats
from sqlqueue._admin.jobs.states import FAILED_FILTERS, is_cancelled
from sqlqueue._admin.jobs.step_queries import untaken_signals
from sqlqueue._admin.workers.worker_rows import WorkerInfo
from sqlqueue._database import database_of
from sqlqueue._features.finished.statistics import done_by_queue, period_of, read_history, read_job_stats
from sqlqueue._features.steps.children import is_of_join, parent_of

from .chart import RANGES, Range, build_chart
from .job_output import output_page
from .job_pages import failed_page, job_counts, job_page, jobs_page, list_jobs
from .problems import NotFound
from .retry_page import retry_page
from .schedules import schedules_page
from .view import PAGE_SIZE, Page, Rendering, View

__all__ = ["PAGES", "queue_rows"]

TOP_N = 5  # the rows of each list in the overview
FALLBACK_COUNT_LIMIT = 10_000
SORT_KEYS = ("run_p95", "run_median", "wait_p95", "wait_median", "run_total", "runs", "failure_rate", "name")


def _overview(view: View) -> Rendering:
    queue = view.queue
    moment = view.parts.database.now()
    span = _range(view)
    workers = queue.workers()
    alive = [worker for worker in workers if worker.alive]
    queues = queue_rows(view, moment, alive)  # must come first: it reads `cache_age` as the age of its own counts
    failed = view.parts.database.tables.failed
    recently = [failed.c.failed_at >= moment - timedelta(hours=1), ~is_cancelled(failed)]
    counting = partial(count_failed, where=recently, limit=None)
    grouping = partial(group_failed, where=recently, limit=TOP_N)
    history = partial(read_history, since=moment - span.length)
    backlogs = partial(largest_backlogs, limit=2 * TOP_N)
    periods = view.read_cached("the chart", history)
    transactions = view.read(lambda connection, _: list(database_of(connection.dialect).old_transactions(connection)))
    return "overview.html", {
        "title": "Overview",
        "live": True,
        **queues,
        "old_transactions": transactions[:TOP_N],
        "workers": alive,
        "dead": len(workers) - len(alive),
        "failures": view.read_cached("the recent failures", grouping),
        "failed_count": view.read_cached("the number of failed jobs", counting),
        "fair_keys": view.read_cached("the largest backlogs", backlogs),
        "batches": queue.batches.list(unfinished=True, limit=TOP_N),
        "schedules": queue.schedules.upcoming(TOP_N),
        "signals": view.read_cached("the signals", partial(untaken_signals, limit=TOP_N)),
        "moment": moment,
        "ranges": RANGES,
        "span": span,
        "chart": None if periods is None else build_chart(periods, moment, span),
    }


def queue_rows(view: View, moment: datetime, workers: list[WorkerInfo]) -> dict[str, Any]:
    """
    The overview's row for each queue. Counts are capped if exact ones take too long.
    """
    database = view.parts.database
    exact = view.read_cached("exact counts", queue_stats)
    found = database.query(limited_stats, FALLBACK_COUNT_LIMIT) if exact is None else exact
    counted_ago = view.cache_age
    since = moment.replace(second=0, microsecond=0) - timedelta(minutes=4)
    done = database.query(done_by_queue, since)
    counting = partial(view.parts.admin.failed_counts.count, view.time_limit)
    failed = view.attempt("the failed jobs of each queue", counting, cached=True)
    stats = {str(row.queue): row for row in found}
    paused = set(view.queue.paused())
    rows = []
    for name in sorted({*stats, *paused, *done, *(name for name, _ in failed or ())}):
        row = stats.get(name) or QueueStats(name, pending=0, delayed=0, reserved=0, total=0, oldest_due=None)
        rows.append(
            {
                "name": name,
                **by_state(row),
                **{state: None if failed is None else failed[name, state] for state in FAILED_FILTERS},
                "age": row.oldest_due and (moment - row.oldest_due).total_seconds() - counted_ago,
                "rate": done.get(name, 0) / ((moment - since) / timedelta(minutes=1)),
                "paused": name in paused,
                "unserved": row.total and _why_unserved(name, workers),
            }
        )
    return {"queues": rows, "or_more": "+" if exact is None else ""}


def _why_unserved(queue: str, workers: list[WorkerInfo]) -> str | None:
    serving = [worker for worker in workers if queue in (worker.queues or (queue,))]
    if not serving:
        return "no worker"
    if all(worker.stopping for worker in serving):
        return "only stopping workers"
    return "no healthy worker" if all(worker.stopping or worker.trouble for worker in serving) else None


def _range(view: View) -> Range:
    return RANGES[view.choice("range", RANGES, "1h")]


def _performance(view: View) -> Rendering:
    span = _range(view)
    key = view.choice("sort", SORT_KEYS, SORT_KEYS[0])
    since = period_of(view.parts.database.now() - span.length)
    found = view.read_cached("the statistics", partial(read_job_stats, since=since)) or []
    rows = sorted(found, key=lambda stats: stats.name if key == "name" else -(getattr(stats, key) or 0))
    return "performance.html", {
        "title": "Performance",
        "live": True,
        "rows": rows,
        "sort": key,
        "ranges": RANGES,
        "span": span,
        "since": since,
    }


def _batches(view: View) -> Rendering:
    listed = _list_batches(view, view.integer("inside"), view.integer("before_id"))
    view.require_rows(listed["batches"])
    return "batches.html", {"title": "Batches", "live": True, **listed, **_count_cancelled(view, listed["batches"])}


def _list_batches(view: View, inside: int | None, before_id: int | None) -> dict[str, Any]:
    database = view.parts.database
    batches = database.tables.batches.c
    where = [batches.id < (before_id or MAX_ID)]
    if inside is not None:
        where.append(batches.batch_id == inside)
    found = database.query(list_batches, *where, limit=PAGE_SIZE + 1)
    older = {"before_id": found[-2].id} if len(found) > PAGE_SIZE else None
    return {"batches": found[:PAGE_SIZE], "older_batches": older}


def _count_cancelled(view: View, batches: Sequence[BatchInfo]) -> dict[str, Counter[int]]:
    ids = [batch.id for batch in batches if batch.failed]
    if not ids:
        return {"cancelled_members": Counter()}
    what = f"the cancelled members of batch {ids[0]}" + (f" and {len(ids) - 1} more" if ids[1:] else "")
    return {"cancelled_members": view.read_cached(what, partial(count_cancelled_members, batches=batches)) or Counter()}


def _batch(view: View) -> Rendering:
    id = view.path["id"]
    if (batch := view.queue.batches.get(id)) is None:
        raise NotFound(f"There is no batch {id}. Batches are kept for 30 days after they have finished.")
    members = list_jobs(view, view.filter(batch=id)) | _list_batches(view, id, before_id=None)
    parent = view.read(partial(parent_of, batch=id)) if is_of_join(batch.name) else None
    values = {"title": f"Batch {id}", "live": not batch.finished, "batch": batch, "parent": parent}
    return "batch.html", values | members | _count_cancelled(view, [batch, *members["batches"]])


def _workers(view: View) -> Rendering:
    return "workers.html", {
        "title": "Workers",
        "live": True,
        "workers": view.queue.workers(),
        "moment": view.parts.database.now(),
    }


PAGES: Mapping[str, Page] = {
    "/": _overview,
    "/jobs": jobs_page,
    "/jobs/counts": job_counts,
    "/jobs/{id:int}": job_page,
    "/jobs/{id:int}/output": output_page,
    "/failed": failed_page,
    "/failed/{id:int}": job_page,
    "/failed/{id:int}/retry": retry_page,
    "/performance": _performance,
    "/batches": _batches,
    "/batches/{id:int}": _batch,
    "/schedules": schedules_page,
    "/workers": _workers,
}
