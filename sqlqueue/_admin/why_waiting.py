"""
Why a queued job is not running.
"""

from __future__ import annotations

from dataclasses import replace

import sqlalchemy as sa

from .._arguments.serialization import HIDDEN
from .._database.controls import list_controls, paused_queues
from .._database.schema import Tables
from .._waiting.limit_rows import LOCK, limit_waited_for, read_holders
from .._waiting.turns import holder_of
from .._workflows.nesting import stopped_batches
from .records import JobRecord
from .states import QUEUED
from .workers import list_workers

__all__ = ["explain"]

MAX_HOLDERS = 5


def explain(connection: sa.Connection, tables: Tables, row: sa.RowMapping, job: JobRecord) -> JobRecord:
    """
    Fill in `why_waiting` and `blocked_by`.
    """
    if job.state not in QUEUED or job.state == "running":
        return job
    reasons = []
    if job.queue in paused_queues(list_controls(connection, tables)):
        reasons.append(f"the queue {job.queue} is paused")
    if not any(worker.alive and job.queue in (worker.queues or (job.queue,)) for worker in list_workers(connection, tables)):
        reasons.append(f"no live worker takes jobs from the queue {job.queue}")
    stops = stopped_batches(connection, tables, [job.batch]) if isinstance(job.batch, int) else {}
    if job.batch in stops and stops[job.batch].skips_row(row["attempts"], row["last_error"], row["headers"]):
        reasons.append(f"batch {job.batch} was cancelled or has stopped, so the job will be skipped")
    if (ahead := _job_ahead(connection, tables, job)) is not None:
        reasons.append(f"it is behind job {ahead}, which has the same ordered_by key")
    if job.state == "blocked" and (limit := limit_waited_for(row["reserved_by"], row["reserved_until"])) is not None:
        reason, holders = _limit_reason(connection, tables, limit, job)
        return replace(job, why_waiting=(*reasons, reason), blocked_by=ahead or next(iter(holders), None))
    if (own := _own_reason(row, job, is_behind=ahead is not None)) is not None:
        reasons.append(own)
    return replace(job, why_waiting=tuple(reasons) or ("it is due, and waits for a worker to have a free slot",), blocked_by=ahead)


def _job_ahead(connection: sa.Connection, tables: Tables, job: JobRecord) -> int | None:
    if job.ordered_by is None:
        return None
    jobs, first = tables.jobs.c, holder_of(connection, tables, job.ordered_by)
    if not first:  # no worker has given out the turn yet
        first = connection.scalar(sa.select(sa.func.min(jobs.id)).where(jobs.ordered_by == job.ordered_by))
    return None if first == job.id else first


def _limit_reason(connection: sa.Connection, tables: Tables, limit: str, job: JobRecord) -> tuple[str, list[int]]:
    """
    The words, and the jobs that hold the slots.
    """
    size = connection.scalar(sa.select(tables.keys.c["count"]).where(tables.keys.c.key == limit + LOCK)) or 0
    holders = sorted(slot.job_id for slot in read_holders(connection, tables, {limit: size}) if slot.lease_runs)
    key = limit.partition("/")[2]
    # A key may hold the value of any argument.
    is_shown = key and not key.startswith("sha256:") and job.arguments is not None and HIDDEN not in job.arguments.values()
    details = [f"{size} at once" + (f" for the key {key}" if is_shown else "")] if size else []
    if holders:
        more = f" and {len(holders) - MAX_HOLDERS} more" if len(holders) > MAX_HOLDERS else ""
        details.append(f"held by job{'s' * (len(holders) > 1)} {', '.join(map(str, holders[:MAX_HOLDERS]))}{more}")
    what = "its concurrency limit is reached" if limit.startswith("limit:") else "a job that it must not overlap with is running"
    return f"{what}: {', '.join(details)}" if details else what, holders


def _own_reason(row: sa.RowMapping, job: JobRecord, *, is_behind: bool) -> str | None:
    if job.state == "pending":
        return None if row["reserved_until"] is None else f"its worker {job.worker} stopped renewing the lease, so it will be claimed again"
    kind, _, what = str(row["reserved_by"]).partition(":")
    if job.available_at is None:
        return None if is_behind else "it waits for its turn among the jobs with the same ordered_by key"
    until = f"{job.available_at:%Y-%m-%d %H:%M:%S} UTC"
    if kind == "wait":
        return f"a {what} holds it back until {until}"
    return f"it backs off until {until} after attempt {job.attempts}" if job.state == "retrying" else f"it is delayed until {until}"
