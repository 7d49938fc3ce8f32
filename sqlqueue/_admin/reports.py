"""
How full the queues are.
"""

from __future__ import annotations

import time
from datetime import timedelta

from .._database.queue_database import QueueDatabase
from .._jobs.backoff import seconds
from .._jobs.json_codecs import JSON
from .._jobs.options import Key, check_id, check_integer, check_job_name, check_queue_name
from .._jobs.registry import Registry
from .._jobs.serialization import from_json
from .._jobs.stored_keys import stored_key
from ..errors import OptionError
from . import job_queries as reports
from .history import Period, read_history
from .job_queries import STATES, JobInfo, QueueStats
from .workers import WorkerInfo, list_workers

__all__ = ["Reports"]

EMPTY_PAUSE = 0.05
HIDDEN = "(sensitive)"


class Reports:
    """
    Counts jobs and looks them up.
    """

    def __init__(self, database: QueueDatabase, registry: Registry) -> None:
        self._database = database
        self._registry = registry

    def stats(self, limit: int | None = None) -> list[QueueStats]:
        """
        Counts a queue, by name. Queues without jobs are not listed.
        """
        if limit is None:
            return self._database.read(lambda connection: reports.queue_stats(connection, self._database.tables))
        check_integer(limit, "limit")
        return self._database.read(lambda connection: reports.limited_stats(connection, self._database.tables, limit))

    def get(self, id: int) -> JobInfo | None:
        """
        One job that has not ended, or None.
        """
        check_id(id)
        tables = self._database.tables
        found = self._database.read(lambda connection: reports.get_jobs(connection, tables, [tables.jobs.c.id == id], 1))
        return found[0] if found else None

    def arguments(self, id: int) -> dict[str, JSON] | None:
        """
        The arguments of a job, without sensitive ones.
        """
        found = self._database.read(lambda connection: reports.get_payload(connection, self._database.tables, id))
        if found is None:
            return None
        name, payload = found
        signature = self._registry.find(name).signature
        shown = signature.names - signature.sensitive  # one that the function does not take any more may have been sensitive
        return {argument: value if argument in shown else HIDDEN for argument, value in from_json(payload).items()}

    def find(self, *, queue: str | None, name: str | None, state: str | None, key: str | Key | None, limit: int) -> list[JobInfo]:
        """
        Jobs that have not ended, the newest first.
        """
        if state not in (None, *STATES):
            raise OptionError(f"state must be one of {', '.join(STATES)}, got {state!r}")
        check_integer(limit, "limit")
        filters = {
            "queue": None if queue is None else check_queue_name(queue),
            "name": None if name is None else check_job_name(name),
            "key": None if key is None else _stored(key, name),
        }
        return self._database.read(
            lambda connection: reports.find_jobs(connection, self._database.tables, state=state, limit=limit, **filters)
        )

    def history(self, hours: float) -> list[Period]:
        """
        How many runs have ended in the last hours, the newest first.
        """
        return self._database.read(lambda connection: read_history(connection, self._database.tables, hours))

    def workers(self) -> list[WorkerInfo]:
        """
        The workers that are running.
        """
        return self._database.read(lambda connection: list_workers(connection, self._database.tables))

    def pending(self, queue: str | None = None) -> int:
        """
        How many jobs could be claimed now: due, and not held under a running lease.
        """
        name = None if queue is None else check_queue_name(queue)
        return self._database.read(lambda connection: reports.count_pending(connection, self._database.tables, name))

    def size(self, queue: str) -> int:
        """
        How many jobs wait: pending and delayed.
        """
        check_queue_name(queue)
        return self._database.read(lambda connection: reports.count_size(connection, self._database.tables, queue))

    def wait_empty(self, timeout: float | timedelta, queue: str | None = None) -> bool:
        """
        Wait until no job is left, held and delayed ones included: True then, False after `timeout` seconds.
        """
        name = None if queue is None else check_queue_name(queue)
        until = time.monotonic() + seconds(timeout, "timeout")
        while self._database.read(lambda connection: reports.has_jobs(connection, self._database.tables, name)):
            if time.monotonic() > until:
                return False
            time.sleep(EMPTY_PAUSE)
        return True


def _stored(key: str | Key, name: str | None) -> str:
    if isinstance(key, str) and name is None:
        raise OptionError("key: a text is a key of one job, so give its name as well; or Key(…) for a key that jobs share")
    return stored_key(key, name or "")
