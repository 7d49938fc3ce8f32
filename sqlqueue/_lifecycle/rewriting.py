"""
A retry by Celery or Dramatiq overwrites the task's row, so the job keeps its id, its turn and its unique key.
"""

from collections.abc import Sequence

import sqlalchemy as sa

from sqlqueue._database import wake_workers
from sqlqueue._database.schema import Tables
from sqlqueue._driver.edit import rewrite_task
from sqlqueue._model.arguments.serialization import from_json, to_json
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.outcomes import Rewrite
from sqlqueue._model.deliveries.own_headers import TIMEOUT
from sqlqueue._model.jobs.stored_keys import fair_key_in, fair_prefix

__all__ = ["rewrite_rows"]


def rewrite_rows(connection: sa.Connection, tables: Tables, rewrites: Sequence[tuple[Delivery, Rewrite]]) -> None:
    """
    Write the new payloads and options of retried tasks into their rows, which this transaction has locked.
    """
    for job, new in rewrites:
        values = {"payload": new.payload, "queue": new.queue, "priority": new.priority, "deadline": new.deadline}
        if job.fair_key:
            values["fair_key"] = f"{fair_prefix(new.queue, new.priority)}{fair_key_in(job.fair_key)}"
        if new.timeout != job.timeout:  # a delivery does not show all headers
            stored = connection.scalar(sa.select(tables.jobs.c.headers).where(tables.jobs.c.id == job.id))
            headers = from_json(stored or "{}")
            values["headers"] = to_json(headers | TIMEOUT.entry(new.timeout or 0.0))
        rewrite_task(connection, tables, job.id, values)
    moved_to = {new.queue for job, new in rewrites if (new.queue, new.priority) != (job.queue, job.priority)}
    wake_workers(connection, tables, moved_to)
