"""
Notices: jobs that tell Celery or Dramatiq that one of its tasks was ended by sqlqueue.

A notice is written in the transaction that removes the task, so it is not lost, and the removing process needs neither
the library nor its backend.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, cast

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.schema import Tables
from sqlqueue._model.arguments.serialization import RESERVED, from_json
from sqlqueue._model.arguments.task_payloads import ended, open_entry
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.options import PushOptions
from sqlqueue._model.text.failure import Reason, one_line
from sqlqueue.errors import ArgumentError

__all__ = ["NOTICE_NAMES", "STOP_SECONDS", "notice_jobs", "notice_of"]

NOTICE_NAMES = {library: f"sqlqueue.{library}.notice" for library in ("celery", "dramatiq")}
PRIORITY = 100  # somebody may be waiting, and a retry of the failed task should not overtake it
MAX_ATTEMPTS = 25  # a result backend may be down for hours
STOP_SECONDS = 2.0  # until a cancelled job has been stopped, it may overwrite what others write about its end


def notice_jobs(connection: sa.Connection, tables: Tables, endings: Sequence[Ending]) -> list[BoundJob]:
    """
    The notices for those endings that the library does not know of. Call it before the rows are deleted.
    """
    untold = {}
    for job in endings:
        if job.status is Status.DONE or job.report.has_told_library:
            continue
        payload = {} if job.delivery is None else job.delivery.payload
        if job.is_task or (RESERVED in payload and open_entry(payload)):
            untold[job.id] = job
    if not untold:
        return []
    jobs = tables.jobs.c
    notices = []
    query = sa.select(jobs.id, jobs.queue, jobs.payload).where(database_of(connection.dialect).among(jobs.id))
    for row in sorted(connection.execute(query, {"ids": sorted(untold)})):
        job = untold[row.id]
        about = {"name": job.name, "id": row.id, "reason": job.status, "worker": job.worker}
        if job.failure is not None:
            about["reason"] = job.failure.reason
            about["error_class"] = job.failure.error_class
            about["error"] = one_line(job.failure.last_error)
        with suppress(ArgumentError):  # a damaged payload names nobody to tell
            notices += notice_of(row.queue, from_json(row.payload), about)
    return notices


def notice_of(queue: str, payload: Mapping[str, Any], ending: Mapping[str, Any]) -> list[BoundJob]:
    """
    The notice for one task, or an empty list.

    Clearing a long queue must not fill it again, so a skipped task has a notice only if its result may be awaited.
    """
    entry = open_entry(payload) or {}
    name = NOTICE_NAMES.get(str(entry.get("library")))
    if name is None:
        return []
    if ending["reason"] == Status.SKIPPED and not entry.get("awaited"):
        return []
    is_running = ending["reason"] == Reason.CANCELLED and ending.get("worker") is not None
    delay = STOP_SECONDS if is_running else None
    options = PushOptions(queue=queue, priority=PRIORITY, max_attempts=MAX_ATTEMPTS, delay=delay)
    return [BoundJob(name, ended(payload, ending), options, cast(Any, None))]
