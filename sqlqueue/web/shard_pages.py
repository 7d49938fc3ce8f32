"""
The pages that cover all shards. A shard that is slow or unreachable is named, and the others are shown.
"""

from collections.abc import Callable, Mapping
from typing import Any

from sqlqueue._admin.jobs.states import FAILED_FILTERS, QUEUED
from sqlqueue._admin.shards import COUNT_TIME_LIMIT, ask_shards

from .job_pages import list_jobs
from .pages import PAGES, queue_rows
from .problems import report_error
from .view import Page, Rendering, View

__all__ = ["ALL_SHARDS_PAGES"]

MATCHES_PER_SHARD = 10
# Applies to each of the three tables, so that a slow shard still returns partial results.
SEARCH_TIME_LIMIT = 2 * COUNT_TIME_LIMIT / 3


def _overview(view: View) -> Rendering:
    def count(shard: View) -> dict[str, Any]:
        alive = [worker for worker in shard.queue.workers() if worker.alive]
        queues = queue_rows(shard, shard.parts.database.now(), alive)["queues"]
        view.cache_age = max(view.cache_age, shard.cache_age)
        return _total(queues) | {"queues": queues, "workers": len(alive)}

    counted, errors = _ask(view, count, COUNT_TIME_LIMIT)
    total = _total(list(counted.values())) | {"workers": sum(row["workers"] for row in counted.values())}
    return "shards.html", {"title": "All shards", "live": True, "counted": counted, "errors": errors, "total": total}


def _total(rows: list[dict[str, Any]]) -> dict[str, Any]:
    counts = {column: sum(row[column] or 0 for row in rows) for column in (*QUEUED, *FAILED_FILTERS)}
    return counts | {"age": max((row["age"] for row in rows if row["age"] is not None), default=None)}


def _search(view: View) -> Rendering:
    # Drop the other parameters, because ids differ between shards.
    view.parameters = {name: view.parameters[name] for name in ("q", "header", "state") if name in view.parameters}
    wanted = view.filter()
    found, errors = _ask(view, lambda shard: list_jobs(shard, wanted, MATCHES_PER_SHARD), SEARCH_TIME_LIMIT)
    return "shard_search.html", {"title": "Jobs of all shards", "found": found, "errors": errors}


def _ask(
    view: View, ask: Callable[[View], dict[str, Any]], time_limit: float
) -> tuple[dict[str, dict[str, Any]], dict[str, str]]:
    """
    Query every shard. Returns results and errors by shard. A result's `left_out` lists what timed out.
    """

    def run(name: str) -> dict[str, Any]:
        shard = view.of_shard(name)
        shard.parts.database.refuse_old_tables()
        shard.time_limit = time_limit
        return ask(shard) | {"left_out": shard.left_out}

    answers = ask_shards(view.parts.shards, run)
    errors = {name: report_error(answer) for name, answer in answers.items() if isinstance(answer, Exception)}
    return {name: answer for name, answer in answers.items() if not isinstance(answer, Exception)}, errors


ALL_SHARDS_PAGES: Mapping[Page, Page] = {PAGES["/"]: _overview, PAGES["/jobs"]: _search}
"""What replaces a page if no shard is chosen."""
