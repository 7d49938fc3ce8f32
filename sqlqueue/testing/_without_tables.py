"""
`queue.inline()` where the queue has no tables: jobs wait in memory for the commit of their push.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial

from .._arguments.serialization import from_json
from .._consumer.consumer import host_name
from .._database.connections.sessions import producer_connection
from .._database.queue_database import QueueDatabase
from .._execution.handler_sessions import SessionType, open_session
from .._execution.runner import run_delivery
from .._execution.transactional import Complete, Work
from .._jobs.delivery import Delivery
from .._jobs.job import BoundJob, Pushed
from .._jobs.outcomes import Status
from .._jobs.own_headers import take_own_headers
from .._jobs.workflows import Workflow
from .._queue import Queue, parts_of
from .._runs.handler_run import HandlerRun, Host
from .._runs.held_job import HeldJob
from .._telemetry.event_bus import Listeners
from ..errors import NotConfigured
from ..events import JobProcessing
from ._commits import Commits
from ._fake import IDS, follow_unwritten
from ._records import JobRun, arguments_of, result_of

__all__ = ["WithoutTables"]


class WithoutTables:
    """
    Takes pushes in place of the tables, and runs each job once.
    """

    def __init__(self, queue: Queue, commits: Commits, record: Callable[[JobRun], object]) -> None:
        self._queue = queue
        self._commits = commits
        self._record = record
        self._waiting: dict[int, BoundJob] = {}
        self._holders: dict[str | None, int] = {}
        """The ids of jobs, by their unique keys."""

    def push(self, session: object, job: BoundJob, /) -> Pushed:
        on_end = partial(self._commits.add, session, producer_connection(session, parts_of(self._queue).database.tables, "push"))
        key = job.key
        holder = self._holders.get(key)
        if holder is not None and job.options.on_conflict != "replace":
            return Pushed(holder, created=False)
        if holder is not None and holder in self._waiting:
            on_end(rolled_back=partial(self._waiting.update, {holder: self._waiting[holder]}))
            self._waiting[holder] = job
            return Pushed(holder, created=False)
        id = next(IDS)
        self._waiting[id] = job
        if key is not None:
            self._holders[key] = id
        follow_unwritten(session, job)
        on_end(committed=partial(self._run, id), rolled_back=partial(self._free, key, id))
        return Pushed(id, created=True)

    def push_workflow(self, session: object, workflow: Workflow, /) -> Pushed:
        raise NotConfigured("chains and batches need the queue's database and tables, also in inline(): queue.metadata.create_all(engine)")

    def delete(self, session: object, wanted: int | str, /) -> bool:
        connection = producer_connection(session, parts_of(self._queue).database.tables, "delete")
        id = wanted if isinstance(wanted, int) else self._holders.get(wanted, 0)
        if (job := self._waiting.pop(id, None)) is None:
            return False
        self._commits.add(session, connection, rolled_back=partial(self._waiting.update, {id: job}))
        if job.key is not None and self._holders.get(job.key) == id:
            self._commits.add(session, connection, rolled_back=partial(self._holders.update, {job.key: self._holders.pop(job.key)}))
        return True

    def _free(self, key: str | None, id: int) -> None:
        if self._holders.get(key) == id:
            del self._holders[key]

    def _run(self, id: int) -> None:
        if (job := self._waiting.pop(id, None)) is None:  # it was deleted
            return
        key = None if job.options.unique_for else job.key  # otherwise it stays taken until the block ends
        if job.options.unique_until == "started":
            self._free(key, id)
        delivery, listeners, worker = _delivery(id, job), parts_of(self._queue).listeners, host_name()
        began, raised = time.monotonic(), list[BaseException]()
        run = HandlerRun(HeldJob(delivery, began, started=began), _Host(listeners, worker))
        listeners.emit(JobProcessing, delivery, worker=worker)
        outcome = run_delivery(parts_of(self._queue), run, caught=raised.append, in_session=_run_and_commit)
        listeners.emit_attempted(delivery, worker, outcome, time.monotonic() - began)
        error = raised[-1] if raised and outcome.status in (Status.FAILED, Status.RETRYING) else None
        arguments = arguments_of(parts_of(self._queue).registry, job.name, from_json(job.payload))
        result = result_of(parts_of(self._queue).registry, delivery, outcome.status)
        self._record(JobRun(id, job.name, delivery.queue, 1, arguments, str(outcome.status), outcome.note, error, result=result))
        listeners.emit_outcome(delivery, worker, outcome, lost=False)
        self._free(key, id)
        if outcome.status is Status.FAILED and (target := parts_of(self._queue).registry.code(job.name).on_failure) is not None:
            self._waiting[following := next(IDS)] = target.bind_failure(id, job.payload, delivery.headers)
            self._run(following)


class _Host(Host):
    ignores_limits = True

    def __init__(self, listeners: Listeners, worker: str) -> None:
        self._listeners = listeners
        self._worker = worker

    def renew(self, held: HeldJob, /) -> bool:
        return True

    def report_progress(self, held: HeldJob, /) -> None:
        self._listeners.emit_progress(held.delivery, self._worker, held.progress)


def _delivery(id: int, job: BoundJob) -> Delivery:
    options, now = job.options, datetime.now(UTC)
    delivery = Delivery(
        id=id,
        name=job.name,
        queue=str(options.queue),
        payload=from_json(job.payload),
        attempt=1,
        max_attempts=options.max_attempts or 1,
        token="inline",
        lease_until=now + timedelta(minutes=1),
        claimed_at=time.monotonic(),
        lease_seconds=math.inf,
        headers=dict(options.stored_headers or {}),
        deadline=now + timedelta(seconds=options.deadline) if isinstance(options.deadline, int | float) else options.deadline,
    )
    take_own_headers(delivery)
    return delivery


def _run_and_commit(database: QueueDatabase, run: HandlerRun, kind: SessionType, work: Work, complete: Complete) -> object:
    with closing(open_session(database, kind)) as session:

        def commit_page(operation: object) -> None:
            session.sync.commit()
            session.sync.begin()

        session.commit_page = commit_page
        session.sync.begin()
        result = work(session)
        session.sync.commit()
    return result
