"""
A real worker's components, driven synchronously in the test's thread.
"""

import itertools
import math
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, timedelta
from functools import partial
from typing import cast

from sqlqueue._consumer.deliveries import Queues
from sqlqueue._consumer.requests import ClaimRequest
from sqlqueue._driver.claim import ClaimedRow
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.text.failure import Failure
from sqlqueue._queue import Queue, parts_of
from sqlqueue._schedules.declared import DeclaredSchedules
from sqlqueue._worker.services import Services
from sqlqueue._worker.settings import Environment
from sqlqueue._worker.worker import Worker, settings_of
from sqlqueue.errors import LockTimeout

from ._deaths import WorkerDied, dies_now
from ._host import KitHost
from ._records import Arguments, JobRun, arguments_of, result_of
from ._transactions import TargetDatabase

__all__ = ["DIED", "MAX_DELIVERIES", "SteppedWorker"]

DIED = "died"
MAX_DELIVERIES = 10_000


class SteppedWorker:
    """
    Claims, runs and settles one job or chunk at a time.

    Of a real worker it replaces only the claimer's timing-dependent decisions.
    """

    def __init__(
        self, queue: Queue, database: TargetDatabase, queues: Queues = None, lease: float | timedelta | None = None
    ) -> None:
        parts = parts_of(queue)
        parts = replace(parts, database=database, schedules=DeclaredSchedules(parts.pusher, UTC))
        self._queue = queue
        self._registry = parts.registry
        # With max_jobs a settlement leases no successors, which could overtake other jobs.
        settings = settings_of(Worker(queue, queues, lease=lease, concurrency=1, async_concurrency=1, max_jobs=1))
        make_host = partial(KitHost, queue)
        self.services = Services(settings, parts, Environment(), make_host=make_host, restart=lambda: None)
        # Otherwise a relay's pause of a few milliseconds would end the drain.
        self.services.consumer.finder.backed_off_queues = set
        self.host = cast(KitHost, self.services.host)
        self.host.test_connection = database.joined

    def close(self) -> None:
        self.host.close()

    def drain(self, limit: int | None = None) -> list[JobRun]:
        runs: list[JobRun] = []
        started = 0
        self.services.changed_limits.run()
        self.services.cancel_notes.run_to_end()
        for claim in itertools.count(1):
            deliveries, failed = self._claim(sys.maxsize if limit is None else limit - started)
            runs += failed + (self.work(deliveries) if deliveries else [])
            started += len(deliveries)
            if not (deliveries or failed) or started == limit or runs[-1].status == DIED:
                break
            if claim > MAX_DELIVERIES + (limit or 0):
                raise RuntimeError(
                    f"after {MAX_DELIVERIES:,} deliveries there is still a job due: "
                    "check for jobs that push or release themselves"
                )
        return [replace(run, shard=self.host.shard) for run in runs]

    def _claim(self, max_jobs: int) -> tuple[list[Delivery], list[JobRun]]:
        """
        Claim the first due job or chunk. Returns it, and the jobs that must not run and have failed instead.
        """
        consumer = self.services.consumer
        failed: list[JobRun] = []

        def note(rejected: Sequence[tuple[str, ClaimedRow, Failure]]) -> None:
            self.services.in_flight.count_failed(rejected)
            for queue, row, why in rejected:
                run = JobRun(
                    row.id, row.name, queue, row.attempts, Arguments({}), Status.FAILED, why.message, reason=why.reason
                )
                failed.append(run)

        request = replace(self._request(max_jobs), count_failed=note)
        while True:
            consumer.finder.invalidate()  # the last job may have pushed a more urgent one
            deliveries = consumer.source.claim(request)
            if deliveries or failed or not consumer.repairs.repair():
                return deliveries, failed

    def _request(self, max_jobs: int) -> ClaimRequest:
        self.services.controls.run(with_overview=False)
        return self.services.intake.request(1, max_jobs=max_jobs)

    def work(self, deliveries: Sequence[Delivery]) -> list[JobRun]:
        """
        Run a job or a chunk and settle it. Returns how each job ended.
        """
        self.services.intake.start(deliveries)
        waiting = self.services.slots.take()
        assert waiting is not None
        jobs = waiting[0]
        if dies_now(self._queue, "before_run", deliveries[0]):
            return [self._record(job, "before its handler was called") for job in jobs]
        try:
            self.host.is_stopping = False
            self.services.slots.run((jobs, math.inf))
        except WorkerDied:
            return [self._record(job, "before its transaction was committed") for job in jobs]
        if dies_now(self._queue, "before_settle", deliveries[0]):
            return [self._record(job, f"before it was settled as {job.outcome and job.outcome.status}") for job in jobs]
        errors = [self._take_error(job) for job in jobs]  # first, as the settlement may discard a replaced job
        self._settle(jobs)
        return [replace(self._record(job), error=error) for job, error in zip(jobs, errors, strict=True)]

    def _settle(self, jobs: Sequence[HeldJob]) -> None:
        settler = self.services.settler
        settler.close()
        while not settler.is_closed:
            now = time.monotonic()
            if settler.step(now) > now:
                id = min(job.delivery.id for job in self.services.in_flight.all())
                raise LockTimeout(f"job {id} cannot be settled: another transaction holds its row or its unique key")

    def _take_error(self, job: HeldJob) -> BaseException | None:
        error = self.host.errors.pop(job, None)
        return error if job.outcome is not None and job.outcome.status in (Status.FAILED, Status.RETRYING) else None

    def _record(self, job: HeldJob, death: str | None = None) -> JobRun:
        delivery = job.delivery
        outcome = job.outcome
        error = self._take_error(job)
        if death is not None or outcome is None:
            status = DIED
            note = death or ""
        elif job.is_unwritten:
            status = Status.LOST
            note = f"its lease had ended: {outcome.status}"
        else:
            status = outcome.status
            note = outcome.note
        arguments = arguments_of(self._registry, delivery.name, delivery.payload)
        result = result_of(self._registry, job, status)
        return JobRun(
            delivery.id,
            delivery.name,
            delivery.queue,
            delivery.attempt,
            arguments,
            str(status),
            note,
            error,
            result=result,
            output=self.host.take_output(job),
        )
