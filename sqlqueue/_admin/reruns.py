"""
Pushes kept jobs again, as new jobs that name their origin.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import in_groups
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._lifecycle.enqueue import Written
from sqlqueue._model.arguments.serialization import HIDDEN, from_json
from sqlqueue._model.arguments.task_payloads import task_entry
from sqlqueue._model.deliveries.own_headers import RERUN_OF, rerun_headers
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.options import PushOptions
from sqlqueue._model.jobs.stored_keys import StoredKey, fair_key_in
from sqlqueue._model.logs import log
from sqlqueue._producer.pusher import Pusher
from sqlqueue.errors import ArgumentError, RegistrationError, UnknownJob

from .jobs.job_filter import MAX_ID, JobFilter
from .jobs.records import origin_of
from .jobs.search import Search
from .jobs.states import is_kept

__all__ = ["RerunReport", "Reruns", "done_by_default", "select_origins", "without_repeats"]

JOBS_PER_TRANSACTION = 100  # each takes a statement, as a bulk insert would not tell its id
NOT_KEPT = "it has not finished, or is not kept"
SENSITIVE = "its sensitive arguments were not kept"
TASK = "it is a task of Celery or Dramatiq, whose message was not kept"

type IsNew = Callable[[sa.Connection, int], bool]
"""Says in the push's transaction whether a job is still to be pushed, for a caller that may repeat its call."""


@dataclass(slots=True)
class RerunReport:
    """
    What `queue.finished.rerun` has done with each job that was selected.
    """

    pushed: dict[int, int] = field(default_factory=dict)
    """The id of each new job, by the id of its origin."""
    left_out: dict[int, str] = field(default_factory=dict)
    """Why a job cannot run again, by its id."""
    repeats: list[int] = field(default_factory=list)
    """The earlier reruns that a filter has passed over, because it matches another job with the same work."""


class Reruns:
    """
    Copies rows of the finished table into new jobs. It needs no job's code, but checks the arguments if it has it.
    """

    def __init__(self, database: QueueDatabase, pusher: Pusher) -> None:
        self._database = database
        self._pusher = pusher
        self._registry = pusher.registry

    def problems(self, ids: Sequence[int]) -> dict[int, str]:
        """
        Why some of these jobs cannot run again.
        """
        groups = in_groups(ids, JOBS_PER_TRANSACTION)
        return {id: problem for group in groups for id, problem in self._read(group)[1].items()}

    def push(self, ids: Sequence[int], report: RerunReport, is_new: IsNew | None = None) -> None:
        """
        Push these jobs again in this order. If it raises, `report` has the transactions that were confirmed.
        """
        for group in in_groups(ids, JOBS_PER_TRANSACTION):
            jobs, problems = self._read(group)
            written = self._database.write(partial(self._write, jobs, is_new)) if jobs else {}
            pushed = {origin: one.pushed.id for origin, one in written.items() if one.pushed}
            report.pushed |= pushed
            report.left_out |= problems
            if pushed:
                log.info("rerun of finished jobs: %s", ", ".join(f"{old} as {new}" for old, new in pushed.items()))
            for one in written.values():
                self._pusher.announce(one)

    def _write(self, jobs: dict[int, BoundJob], is_new: IsNew | None, connection: sa.Connection) -> dict[int, Written]:
        origins = [origin for origin in jobs if is_new is None or is_new(connection, origin)]
        return {origin: self._pusher.write_prepared(connection, [jobs[origin]]) for origin in origins}

    def _read(self, ids: Sequence[int]) -> tuple[dict[int, BoundJob], dict[int, str]]:
        """
        The new jobs and the problems of the others, both by the kept job's id.
        """
        rows = {row.id: row for row in self._database.query(_read_kept, ids)}
        jobs = {}
        problems = {}
        for id in ids:
            try:
                if id not in rows:
                    raise ArgumentError(NOT_KEPT)
                jobs[id] = self._bind(rows[id])
            except ArgumentError as error:
                problems[id] = str(error)
        return jobs, problems

    def _bind(self, row: sa.Row[Any]) -> BoundJob:
        """
        Raises:
            ArgumentError: the row lacks something that the job needs.
        """
        registry = self._registry
        payload = from_json(row.payload)
        if task_entry(payload) is not None or registry.is_task(row.name):
            raise ArgumentError(TASK)
        if HIDDEN in payload.values():
            raise ArgumentError(SENSITIVE)
        with suppress(UnknownJob, RegistrationError):  # only the workers can tell then
            registry.find(row.name).signature.decode(payload)
        fair_key = fair_key_in(row.fair_key)
        options = PushOptions(
            queue=row.queue,
            priority=row.priority,
            max_attempts=row.max_attempts,
            headers=rerun_headers(from_json(row.headers or "{}"), row.id),
            ordered_by=row.ordered_by and StoredKey(row.ordered_by),
            fair_by=fair_key and StoredKey(fair_key),
        )
        # An argument may have become sensitive since the job was kept.
        return BoundJob(row.name, registry.encrypted(row.name, row.payload), options, self._pusher)


def done_by_default(wanted: JobFilter) -> JobFilter:
    """
    Narrow a filter for finished jobs to the done ones. The others were stopped on purpose, or replaced by newer jobs.
    """
    return replace(wanted, state="done") if wanted.state == "finished" else wanted


def select_origins(search: Search, wanted: JobFilter) -> tuple[list[int], list[int]]:
    """
    `without_repeats` for a filter. All ids are read before the first push, or a long run would find its own reruns.

    `after_id` continues an interrupted run, so it applies last: the reruns of the jobs below it are repeats too.
    """
    matches = search.ids(search.tables.finished, done_by_default(replace(wanted, after_id=None)))
    origins, repeats = without_repeats(search, list(matches))
    last = wanted.after_id or 0
    return [id for id in origins if id > last], [id for id in repeats if id > last]


def without_repeats(search: Search, ids: Sequence[int]) -> tuple[list[int], list[int]]:
    """
    Split a filter's ascending ids into the jobs to push, and the earlier reruns that would repeat one of those.
    """
    if not ids:
        return [], []
    finished = search.tables.finished.c
    query = sa.select(finished.id, finished.headers)
    query = query.where(finished.id.between(ids[0], ids[-1]), finished.headers.contains(RERUN_OF.name))
    origins = search.read(lambda connection: {row.id: origin_of(row.headers) for row in connection.execute(query)})
    first: dict[int, int] = {}  # of each rerun, the job that its line of reruns began with
    for id in sorted(origins):
        origin = origins[id] or id
        first[id] = first.get(origin, origin)
    chosen = {first.get(id, id): id for id in reversed(ids)}
    return sorted(chosen.values()), [id for id in ids if chosen[first.get(id, id)] != id]


def _read_kept(connection: sa.Connection, tables: Tables, ids: Sequence[int]) -> Sequence[sa.Row[Any]]:
    finished = tables.finished.c
    columns = finished[
        "id", "name", "payload", "queue", "priority", "max_attempts", "headers", "ordered_by", "fair_key"
    ]
    possible = [id for id in ids if 0 < id <= MAX_ID]
    return connection.execute(sa.select(*columns).where(finished.id.in_(possible), is_kept(tables))).all()
