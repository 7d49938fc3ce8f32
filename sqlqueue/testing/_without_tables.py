"""
`queue.inline()` where the queue has no tables: jobs wait in memory for the commit of their push.
"""

import math
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import NoReturn

from sqlqueue._consumer.settlements import Results
from sqlqueue._lifecycle.unique_jobs import may_be_successor, running_keys
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.deliveries.own_headers import take_own_headers
from sqlqueue._model.jobs.job import BoundJob, Pushed
from sqlqueue._model.jobs.workflows import Workflow
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import NotConfigured

from ._commits import Commits
from ._fake import IDS, follow_unwritten
from ._records import JobRun
from ._stepped_worker import SteppedWorker
from ._transactions import TargetDatabase

__all__ = ["WithoutTables"]


class WithoutTables:
    """
    Keeps pushed jobs in memory, and runs each once after its commit.
    """

    def __init__(self, queue: Queue, commits: Commits, record: Callable[[JobRun], object]) -> None:
        self._queue = queue
        self._commits = commits
        self._record = record
        self._waiting: dict[int, BoundJob] = {}
        self._holders: dict[str | None, int] = {}
        """The ids of jobs, by their unique keys."""

    def push(self, session: object, job: BoundJob, /) -> Pushed:
        on_end = partial(self._commits.add, session, parts_of(self._queue).pusher.connection(session, "push"))
        key = job.key
        holder = self._holders.get(key)
        running = running_keys(parts_of(self._queue).pusher.shard)
        is_successor = (key, holder) in running.items() and may_be_successor(job.options)
        if holder is not None and job.options.on_conflict != "replace" and not is_successor:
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
        raise NotConfigured(
            "chains and batches need the queue's database and tables, also in inline(): "
            "queue.metadata.create_all(engine)"
        )

    def signal(self, session: object, key: str, value: object, shard: str | None, /) -> NoReturn:
        raise NotConfigured(
            "signals need the queue's database and tables, also in inline(): queue.metadata.create_all(engine)"
        )

    def post(self, session: object, key: str, value: object, shard: str | None, /) -> NoReturn:
        raise NotConfigured(
            "mailboxes need the queue's database and tables, also in inline(): queue.metadata.create_all(engine)"
        )

    def delete(self, session: object, wanted: int | str, shard: str | None, /) -> bool:
        connection = parts_of(self._queue).pusher.connection(session, "delete")
        id = wanted if isinstance(wanted, int) else self._holders.get(wanted, 0)
        if (job := self._waiting.pop(id, None)) is None:
            return False
        self._commits.add(session, connection, rolled_back=partial(self._waiting.update, {id: job}))
        if job.key is not None and self._holders.get(job.key) == id:
            del self._holders[job.key]
            self._commits.add(session, connection, rolled_back=partial(self._holders.update, {job.key: id}))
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
        with closing(_RowlessWorker(self._queue)) as worker:
            delivery = _delivery(id, job, key)
            [run] = worker.work([delivery])
        self._record(replace(run, shard=worker.host.shard))
        self._free(key, id)
        if run.status != Status.FAILED:
            return
        on_failure = parts_of(self._queue).registry.handler_options(job.name).on_failure
        if on_failure is not None:
            next_id = next(IDS)
            self._waiting[next_id] = on_failure.bind_failure(id, job.payload, delivery.headers)
            self._run(next_id)


class _RowlessWorker(SteppedWorker):
    """
    Runs jobs that have no row: there is nothing to renew or to settle.
    """

    def __init__(self, queue: Queue) -> None:
        super().__init__(queue, TargetDatabase(parts_of(queue).database, on=None))
        self.host.store = None
        self.host.ignores_limits = True

    def _settle(self, jobs: Sequence[HeldJob]) -> None:
        in_flight = [job for job in jobs if job.lease in self.services.in_flight]
        self.services.reporter.finish(in_flight, Results(settled={jobs[0].delivery.id}))


def _delivery(id: int, job: BoundJob, key: str | None) -> Delivery:
    options = job.options
    now = datetime.now(UTC)
    deadline = options.deadline
    if isinstance(deadline, int | float):
        deadline = now + timedelta(seconds=deadline)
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
        created=now,
        headers=dict(options.stored_headers or {}),
        deadline=deadline,
        unique_key=key,
    )
    take_own_headers(delivery)
    return delivery
