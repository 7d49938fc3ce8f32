"""
Why a queued job is not running: in full for one job, and in a few words for lists.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

import sqlalchemy as sa

from sqlqueue._admin.batch_queries import list_batches
from sqlqueue._admin.workers.worker_rows import describe_unserved, unserved_queues
from sqlqueue._database import in_groups
from sqlqueue._database.controls import list_controls, paused_queues
from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import SUSPENSIONS, Reservation, wait_reason
from sqlqueue._features.waiting.gates import find_blockers, name_of_gate
from sqlqueue._features.workflows.nesting import stopped_batches
from sqlqueue._model.arguments.serialization import HIDDEN, from_json
from sqlqueue._model.deliveries.own_headers import REASON
from sqlqueue._model.runs.held_job import Progress
from sqlqueue._model.text.failure import one_line
from sqlqueue.errors import ArgumentError

from .display import describe_wait, subject_of
from .records import JobRecord
from .states import QUEUED
from .step_queries import StepInfo, open_waits

__all__ = ["explain", "with_waits"]

MAX_WAITS = 3


def explain(connection: sa.Connection, tables: Tables, row: sa.RowMapping, job: JobRecord) -> JobRecord:
    """
    Add to a job's record why it is not running, and which job blocks it.
    """
    if job.state not in QUEUED or job.state == "running":
        return job
    reasons = []
    if job.queue in paused_queues(list_controls(connection, tables)):
        reasons.append(f"the queue {job.queue} is paused")
    if unserved_queues(connection, tables, [job.queue]):
        reasons.append(describe_unserved(job.queue))
    stops = stopped_batches(connection, tables, [job.batch]) if isinstance(job.batch, int) else {}
    if job.batch in stops and stops[job.batch].skips_row(row["attempts"], row["last_error"], row["headers"]):
        reasons.append(f"batch {job.batch} was cancelled or has stopped, so the job will be skipped")
    # A key may hold the value of any argument.
    shows_keys = job.arguments is not None and HIDDEN not in job.arguments.values()
    blockers = find_blockers(connection, tables, row, is_parked=job.state == "blocked", shows_keys=shows_keys)
    reasons += [blocker.reason for blocker in blockers]
    if (own := _own_reason(row, job, is_blocked=bool(blockers))) is not None:
        reasons.append(own)
    blocked_by = next((blocker.job for blocker in blockers if blocker.job), None)
    if not reasons:
        reasons.append("it is due, and waits for a worker to have a free slot")
    return replace(job, why_waiting=tuple(reasons), blocked_by=blocked_by)


def _own_reason(row: sa.RowMapping, job: JobRecord, *, is_blocked: bool) -> str | None:
    reservation = Reservation.of(row)
    if job.state == "pending":
        if reservation.lease_end is None:
            return None
        return f"its worker {job.worker} stopped renewing the lease, so it will be claimed again"
    if job.available_at is None:
        return None if is_blocked else "it is parked, and waits for another job to end"
    until = f"{job.available_at:%Y-%m-%d %H:%M:%S} UTC"
    if what := wait_reason(reservation.holder):
        waits = [describe_wait(step) for step in job.waits]
        more = f", and has {len(waits) - MAX_WAITS:,} more waits" if len(waits) > MAX_WAITS else ""
        return f"it {', and '.join(waits[-MAX_WAITS:])}{more}" if waits else f"a {what} holds it back until {until}"
    with suppress(ArgumentError):  # damaged headers
        if reason := REASON.read(from_json(row["headers"] or "{}")):
            return f"its handler has put it back until {until}: {one_line(reason)}"
    is_retry = job.state == "retrying"
    return f"it backs off until {until} after attempt {job.attempts}" if is_retry else f"it is delayed until {until}"


def with_waits(
    connection: sa.Connection, tables: Tables, rows: Sequence[sa.RowMapping], jobs: Sequence[JobRecord]
) -> list[JobRecord]:
    """
    Add to each record what its job waits for. That takes one query if any job is suspended, and one more for joins.
    """
    pairs = [(job, Reservation.of(row).holder) for job, row in zip(jobs, rows, strict=True)]
    suspended = [job.id for job, holder in pairs if job.state == "delayed" and holder in SUSPENSIONS]
    waits = open_waits(connection, tables, suspended)
    counted = _count_children(connection, tables, waits)
    described = []
    for job, holder in pairs:
        own = waits.get(job.id, ())
        progress = job.progress or counted.get(job.id)
        described.append(replace(job, waits=own, waits_for=_name(job, holder, own), progress=progress))
    return described


def _count_children(
    connection: sa.Connection, tables: Tables, waits: Mapping[int, Sequence[StepInfo]]
) -> dict[int, Progress]:
    """
    How many children of each job's open joins have ended. Their batches count that anyway.
    """
    parents = {wait.batch: id for id, own in waits.items() for wait in own if wait.batch is not None}
    if not parents:
        return {}
    counted: dict[int, Progress] = {}
    for ids in in_groups([*parents]):
        for batch in list_batches(connection, tables, tables.batches.c.id.in_(ids), limit=len(ids)):
            earlier = counted.get(parents[batch.id], Progress(0))
            done = earlier.done + batch.total - batch.pending
            counted[parents[batch.id]] = Progress(done, (earlier.total or 0) + batch.total, "children ended")
    return counted


def _name(job: JobRecord, holder: str | None, waits: Sequence[StepInfo]) -> str | None:
    if waits:
        more = f" and {len(waits) - 1:,} more" if len(waits) > 1 else ""
        return f"{subject_of(waits[-1])}{more}"
    if job.state == "blocked":
        return name_of_gate(holder)
    if job.state in ("delayed", "retrying") and (reason := wait_reason(holder)):
        return f"another try after a {reason}"
    return None
