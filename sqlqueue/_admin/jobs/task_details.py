"""
What reports say about a Celery task or a Dramatiq actor: its id in the library, and where its result is.
"""

from contextlib import suppress
from typing import Any

import sqlalchemy as sa

from sqlqueue._model.arguments.serialization import RESERVED, from_json
from sqlqueue._model.arguments.task_payloads import task_entry
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.jobs.task_ids import made_up_id
from sqlqueue._model.jobs.tasks import ADAPTER_JOBS, Task
from sqlqueue.errors import ArgumentError

from .states import FINISHED

__all__ = ["result_location", "task_id_of"]


def task_id_of(row: sa.RowMapping, registry: Registry, shard: str | None) -> str | None:
    """
    The id by which a library's logs and its result backend know this job. None if it is no task.
    """
    entry = _entry_of(row)
    if entry is not None and "id" in entry:
        return str(entry["id"])
    name = str(row["name"])
    # Without an entry, a kept task is one of release 0.5, which did not keep its id.
    has_no_message = entry is not None or (row["state"] not in FINISHED and registry.is_task(name))
    return made_up_id(shard, name, row["id"]) if has_no_message else None


def result_location(row: sa.RowMapping, registry: Registry, task_id: str | None) -> str | None:
    """
    A phrase that says where the result of a task is. None for other jobs, whose results are in the queue's tables.
    """
    name = str(row["name"])
    if name.startswith(ADAPTER_JOBS):
        return None
    if registry.knows(name):
        job = registry.find(name)
        return job.hooks.locate_result(task_id) if isinstance(job, Task) and job.hooks else None
    entry = _entry_of(row)
    if entry is None or row.get("result") is not None:  # a native job may have taken the task's name
        return None
    library = str(entry["library"]).title() if "library" in entry else "its library"
    return f"in the result backend of {library}, if the task stores its result"


def _entry_of(row: sa.RowMapping) -> dict[str, Any] | None:
    if RESERVED in str(row["payload"]):
        with suppress(ArgumentError):
            return task_entry(from_json(row["payload"]))
    return None
