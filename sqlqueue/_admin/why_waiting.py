"""
Why a queued job is not running.
"""

from __future__ import annotations

from dataclasses import replace

import sqlalchemy as sa

from .._database.controls import list_controls, paused_queues
from .._database.schema import Tables
from .._workflows.nesting import stopped_batches
from .records import JobRecord
from .states import QUEUED
from .workers import list_workers

__all__ = ["explain"]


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
    if job.batch in stops and stops[job.batch].skips(row["last_error"]):
        reasons.append(f"batch {job.batch} was cancelled or has stopped, so the job will be skipped")
    if (ahead := _job_ahead(connection, tables, job)) is not None:
        reasons.append(f"it is behind job {ahead}, which has the same ordered_by key")
    if (own := _own_reason(row, job, is_behind=ahead is not None)) is not None:
        reasons.append(own)
    return replace(job, why_waiting=tuple(reasons) or ("it is due, and waits for a worker to have a free slot",), blocked_by=ahead)


def _job_ahead(connection: sa.Connection, tables: Tables, job: JobRecord) -> int | None:
    if job.ordered_by is None:
        return None
    jobs, turns = tables.jobs.c, tables.turns.c
    first: int | None = connection.scalar(sa.select(sa.func.abs(turns.job_id)).where(turns.key == job.ordered_by))
    if not first:  # no worker has given out the turn yet
        first = connection.scalar(sa.select(sa.func.min(jobs.id)).where(jobs.ordered_by == job.ordered_by))
    return None if first == job.id else first


def _own_reason(row: sa.RowMapping, job: JobRecord, *, is_behind: bool) -> str | None:
    if job.state == "pending":
        return None if row["reserved_until"] is None else f"its worker {job.worker} stopped renewing the lease, so it will be claimed again"
    kind, _, what = str(row["reserved_by"]).partition(":")  # a limit's key may hold an argument's value: never show it
    if job.available_at is None:
        by_kind = {"limit": "its concurrency limit is reached", "overlap": "a job that it must not overlap with is running"}
        return by_kind.get(kind, None if is_behind else "it waits for its turn among the jobs with the same ordered_by key")
    until = f"{job.available_at:%Y-%m-%d %H:%M:%S} UTC"
    if kind == "wait":
        return f"a {what} holds it back until {until}"
    return f"it backs off until {until} after attempt {job.attempts}" if job.state == "retrying" else f"it is delayed until {until}"
