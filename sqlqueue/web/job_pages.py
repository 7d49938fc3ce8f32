"""
The pages that list jobs, and the page of one job.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import sqlalchemy as sa

from .._admin.display import timeline
from .._admin.failed_queries import group_failed
from .._admin.records import JobRecord, record_of, select_records
from .._admin.search import MAX_ID, JobFilter
from .._admin.states import FINISHED, QUEUED, QUEUED_FILTERS
from .._admin.stored_errors import describe_replay, find_stored_errors
from .._database.schema import Tables
from .._jobs.failure import Reason
from .._jobs.parsing import parse_timestamp
from .._steps.descendants import queued_descendants
from .view import FILTER_FIELDS, PAGE_SIZE, NotFound, Rendering, View

__all__ = ["failed_page", "job_counts", "job_page", "jobs_page", "list_jobs"]

TABS = ("all", *QUEUED, "failed", "finished")
FEW_GROUPS = 8
MAX_GROUPS = 1000


def jobs_page(view: View) -> Rendering:
    """
    Search all states.
    """
    wanted = view.filter()
    if (id := view.integer("id")) is not None:
        wanted = replace(wanted, after_id=max(id - 1, 0), before_id=min(id + 1, MAX_ID))
    actions = _bulk_actions(wanted.state) if id is None else []
    values = {"title": "Jobs", "tabs": TABS, "state": wanted.state, "actions": actions, "given": _given(view)}
    return "jobs.html", values | list_jobs(view, wanted)


def _bulk_actions(state: str) -> list[str]:
    if state == "failed":
        return ["retry", "forget"]
    if state in ("delayed", "retrying"):
        return ["run", "cancel"]
    return ["cancel"] if state in QUEUED_FILTERS else []


def job_counts(view: View) -> Rendering:
    """
    The tabs with their counts. The list fetches them afterwards, so that it does not wait for a full count.
    """
    state = view.filter().state
    view.parameters.pop("state", None)  # all tabs share one entry of the cache
    counts: dict[str, int] = {}
    found = view.attempt("the counts", lambda: view.search().count(view.filter()), cached=True)
    if found is not None:
        counts = {tab: found[tab] for tab in TABS}
        counts["all"] = found.total()
        counts["finished"] = sum(found[state] for state in FINISHED)
    return "tabs.html", {"tabs": TABS, "state": state, "counts": counts, "given": _given(view)}


def list_jobs(view: View, wanted: JobFilter, size: int = PAGE_SIZE) -> dict[str, Any]:
    """
    One page of matches, and the parameters of the next.
    """
    tables = view.parts.database.tables
    names = {tables.jobs: "queued jobs", tables.failed: "failed jobs", tables.finished: "finished jobs"}
    wanted = replace(wanted, before_id=view.integer("before_id") or wanted.before_id)
    sort = view.choice("sort", ("newest", "duration"), "newest")
    rows: list[sa.RowMapping] = []
    if sort == "duration":
        rows = view.attempt("the longest runs", partial(view.search().longest_rows, wanted, size)) or []
    else:
        for table in view.parts.reports.search().sources(wanted):
            rows = view.attempt(names[table], partial(view.search().merge, rows, table, wanted, size + 1)) or rows
    jobs = [record_of(row, view.parts.registry) for row in rows[:size]]
    older = {"before_id": jobs[-1].id} if len(rows) > size else None
    return {"jobs": jobs, "older": older, "sort": sort, "moment": view.parts.database.now()}


def failed_page(view: View) -> Rendering:
    """
    Failed jobs by cause, and in the order of their failures.
    """
    view.parameters.pop("q", None)  # arguments are searched on the page of all jobs: SQL alone could not group by them
    wanted = view.filter(state="failed")
    tables = view.parts.database.tables
    wanted.check_tables(view.parts.database.read, tables)
    where = wanted.conditions(tables, tables.failed)
    failed = tables.failed.c
    position = []
    if (before_id := view.integer("before_id")) is not None:
        at = parse_timestamp(view.parameters.get("before_time", ""), "before_time")
        position = [failed.failed_at <= at, (failed.failed_at < at) | (failed.id < before_id)]

    def read_page(connection: sa.Connection, tables: Tables) -> list[sa.RowMapping]:
        query = select_records(connection, tables, tables.failed).where(*where, *position)
        query = query.order_by(failed.failed_at.desc(), failed.id.desc()).limit(PAGE_SIZE + 1)
        return list(connection.execute(query).mappings())

    grouping = partial(group_failed, where=where, limit=MAX_GROUPS + 1)
    groups = None if position else view.attempt("the counts by job and error", lambda: view.read(grouping), cached=True)
    rows = view.attempt("the list of failed jobs", lambda: view.read(read_page)) or []
    last = rows[PAGE_SIZE - 1] if len(rows) > PAGE_SIZE else None
    return "failed.html", {
        "title": "Failed jobs",
        "groups": groups or [],
        "shown_groups": MAX_GROUPS if "groups" in view.parameters else FEW_GROUPS,
        "total": sum(group.count for group in groups) if groups and len(groups) <= MAX_GROUPS else None,
        "jobs": [record_of(row, view.parts.registry) for row in rows[:PAGE_SIZE]],
        "older": last and {"before_id": last["id"], "before_time": last["failed_at"].isoformat()},
        "moment": view.parts.database.now(),
        "reasons": list(Reason),
        "actions": ["retry", "forget"],
        "state": "failed",
        "given": _given(view),
    }


def job_page(view: View) -> Rendering:
    """
    A job in any state.
    """
    id = view.path["id"]
    if (job := view.queue.lookup(id)) is None:
        raise NotFound(
            f"There is no job {id}. It finished without being kept, it was deleted, or its push was not committed."
        )
    result, result_error = view.parts.reports.stored_result(id) if job.state == "done" else (None, None)
    return "job.html", {
        "title": f"Job {id}",
        "live": job.state in QUEUED,
        "job": job,
        "moment": view.parts.database.now(),
        "failure": view.queue.failed.get(id) if job.state == "failed" else None,
        "steps": list(timeline(job)),
        "replay": _replay_hint(view, job),
        "may_have_children": _may_have_children(view, job),
        "result": result,
        "result_error": result_error,
    }


def _replay_hint(view: View, job: JobRecord) -> str | None:
    if job.state != "failed" or not job.steps:
        return None
    database = view.parts.database
    found = view.read(partial(find_stored_errors, where=[database.tables.failed.c.id == job.id]))
    return describe_replay(found, database.shard) if found else None


def _may_have_children(view: View, job: JobRecord) -> bool:
    """
    Whether jobs below this one may be unfinished. The search is too slow for the page of a queued job, which reloads.
    """
    has_joins = any(step.batch is not None for step in job.steps)
    if not has_joins or job.state in QUEUED:
        return has_joins
    search = partial(queued_descendants, job_id=job.id)
    found = view.attempt("the search for unfinished children", lambda: view.read(search))
    return found is None or bool(found)


def _given(view: View) -> dict[str, str]:
    return {name: view.parameters[name] for name in FILTER_FIELDS if name in view.parameters}
