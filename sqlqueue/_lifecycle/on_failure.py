"""
The jobs that `on_failure` pushes, in the transaction that fails a job.
"""

from collections.abc import Sequence
from contextlib import suppress

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.schema import Tables
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.task_payloads import ended, task_entry
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.text.failure import Reason
from sqlqueue.errors import ArgumentError

__all__ = ["failure_jobs"]

NOT_ITS_FAILURE = (Reason.CANCELLED, Reason.DAMAGED)


def failure_jobs(
    connection: sa.Connection, tables: Tables, registry: Registry, failed: Sequence[Ending]
) -> list[BoundJob]:
    """
    The `on_failure` jobs of these failed jobs. Call it before their rows are deleted.
    """
    at_fault = [job for job in failed if job.failure is not None and job.failure.reason not in NOT_ITS_FAILURE]
    targets = {}
    for job in at_fault:
        if target := registry.handler_options(job.name).on_failure:
            targets[job.id] = target
    if not targets:
        return []
    jobs = tables.jobs.c
    bound = []
    query = sa.select(jobs.id, jobs.payload, jobs.headers).where(database_of(connection.dialect).among(jobs.id))
    for row in sorted(connection.execute(query, {"ids": sorted(targets)})):
        with suppress(ArgumentError):  # it is damaged, and its deadline has passed before a claim could notice
            stored = from_json(row.payload)
            payload = registry.encrypted(targets[row.id].name, ended(stored, {}) if task_entry(stored) else row.payload)
            bound.append(targets[row.id].bind_failure(row.id, payload, from_json(row.headers or "{}")))
    return bound
