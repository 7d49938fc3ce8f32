"""
`queue.drain()`: run due jobs in the test's own thread, and let their worker die if the test wants that.
"""

from __future__ import annotations

import itertools
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

import sqlalchemy as sa
from sqlalchemy.orm import Session

from .._consumer.claims import Claim
from .._consumer.consumer import host_name
from .._consumer.deliveries import check_lease, check_queues
from .._consumer.lanes import KnownLanes
from .._consumer.leases import Notes, find_lanes, renew
from .._consumer.requests import ClaimRequest
from .._consumer.screening import report
from .._consumer.settlements import Settlement, settle
from .._database import in_groups
from .._database.queue_database import KeyStore, QueueDatabase
from .._execution.chunks import run_chunk
from .._execution.handler_sessions import SessionType
from .._execution.limit_keys import find_limits
from .._execution.runner import run_delivery
from .._execution.transactional import Work, run_in_session
from .._jobs.delivery import Delivery
from .._jobs.endings import LEAVING
from .._jobs.options import check_integer
from .._jobs.outcomes import RETURNED, Outcome, Status
from .._lifecycle.follow_up import find_stalls, follow_up, repair_of
from .._lifecycle.transition import FollowUp, Transition
from .._queue import Queue, parts_of
from .._runs.handler_run import HandlerRun, Host
from .._runs.held_job import HeldJob
from .._schedules.stored_rows import fire_all_once
from ..errors import LockTimeout
from ..events import JobProcessing
from ._deaths import WorkerDied, dies_now
from ._joined_sessions import joined_to
from ._records import Arguments, JobRun, Recorded, arguments_of, result_of
from ._transactions import Target, Transactions, call_async, transactions_on

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncEngine

    from .._jobs.session_types import AnyAsyncSession
from .._execution.checkpoints import save_checkpoint
from .._execution.transactional import Complete

__all__ = ["Drained", "InlineWorker", "drain", "drain_async"]

T = TypeVar("T")

DIED = "died"
ENDLESS = 10_000


class Drained(Recorded[JobRun]):
    """
    The runs of a drain in order, and the jobs that failed without being run.
    """

    def __repr__(self) -> str:
        counts = ", ".join(f"{number} {status}" for status, number in self.counts.items()) or "nothing was due"
        return f"<Drained: {counts}>"

    @property
    def counts(self) -> Counter[str]:
        """
        How many runs ended with each status: `drained.counts["done"]`.
        """
        return Counter(str(run.status) for run in self._records)

    def assert_all_done(self) -> None:
        """
        Check that at least one job ran and that all of them are done. The first error of a handler is the cause of the AssertionError.
        """
        __tracebackhide__ = True
        others = [run for run in self._records if run.status != Status.DONE]
        if others:
            error = next((run.error for run in others if run.error is not None), None)
            raise AssertionError("not all jobs were done:" + "".join(f"\n  {run}" for run in others)) from error
        if not self._records:
            raise AssertionError("no job was done: nothing was due")


def drain(
    queue: Queue,
    on: Target = None,
    /,
    *,
    queues: str | Sequence[str] | None = None,
    limit: int | None = None,
    lease: float | timedelta | None = None,
    stopping: bool = False,
) -> Drained:
    """
    See `Queue.drain`.
    """
    names, seconds = check_queues(queues), check_lease(lease)
    if limit is not None:
        check_integer(limit, "limit")
    with transactions_on(queue, on, "drain") as transactions:
        fire = partial(fire_all_once, tables=parts_of(queue).database.tables, pusher=parts_of(queue).pusher)
        if transactions.joined is None:
            transactions.run(fire)
        else:
            fire(transactions.joined)  # not in a savepoint, where a push is refused on SQLite's stock driver
        return _Worker(queue, transactions, names, seconds, stopping=stopping).drain(limit)


async def drain_async(queue: Queue, on: AsyncEngine | AnyAsyncSession | None = None, /, **options: Any) -> Drained:
    """
    See `Queue.drain_async`.
    """
    return await call_async(on, "drain", lambda sync: drain(queue, sync, **options))


class _Worker(Host):
    """
    Claims, runs and settles one job or chunk at a time with the code of a real worker.
    """

    save_checkpoint = staticmethod(save_checkpoint)

    def __init__(self, queue: Queue, transactions: Transactions, queues: Sequence[str], lease: float, *, stopping: bool = False) -> None:
        self._queue = queue
        self._parts = parts = parts_of(queue)
        self._tables, self._registry, self._listeners = parts.database.tables, parts.registry, parts.listeners
        self._transactions = transactions
        self._queues = queues
        self._lease = lease
        self.is_stopping, self.test_connection = stopping, transactions.joined
        self.store = KeyStore(self._tables, transactions.run, transactions.run)
        self._name = host_name()
        self._died = False
        self._skip: set[int] = set()

    def drain(self, limit: int | None = None) -> Drained:
        drained, started = list[JobRun](), 0
        for claim in itertools.count(1):
            deliveries, failed = self.claim(sys.maxsize if limit is None else limit - started)
            drained += failed
            drained += self.work(deliveries) if deliveries else []
            started += len(deliveries)
            if not (deliveries or failed) or started == limit or drained[-1].status == DIED:
                break
            if claim > ENDLESS + (limit or 0):
                raise RuntimeError(f"after {ENDLESS:,} deliveries there is still a job due: do they push or release themselves?")
        return Drained(drained)

    def claim(self, max_jobs: int) -> tuple[list[Delivery], list[JobRun]]:
        """
        Claim the first due job or chunk. Returns it, and the jobs that must not run and have failed instead.
        """

        registry = self._registry
        limits = None if self.ignores_limits else partial(find_limits, registry)
        request = ClaimRequest(
            self._queues,
            1,
            self._lease,
            self._name,
            never_rerun=registry.not_repeated(),
            skip=self._skip,
            find_limits=limits,
            chunk_sizes=registry.chunk_sizes,
            max_jobs=max_jobs,
        )
        lookahead = 0

        def take(transition: Transition) -> Claim:
            known = KnownLanes(time.monotonic, time.monotonic(), 0.0, find_lanes(transition.connection, self._tables, self._queues))
            claim = Claim(transition, request, time.monotonic, lookahead)
            claim.take_from(known, known.due())
            claim.admit()
            return claim

        while True:
            claim = self._transition(take)
            lookahead = claim.next_lookahead
            report(self._listeners, claim.screening, self._name)
            if claim.deliveries or claim.screening.rejected or not (claim.may_have_more or self._repair()):
                break
        return claim.deliveries, [
            JobRun(row.id, row.name, queue, row.attempts, Arguments({}), Status.FAILED, failure.message, None, failure.reason)
            for queue, row, failure in claim.screening.rejected
        ]

    def _transition(self, change: Callable[[Transition], T]) -> T:
        def write(connection: sa.Connection) -> tuple[T, FollowUp]:
            transition = Transition(connection, self._tables, self._registry)
            return change(transition), transition.finish()

        result, work = self._transactions.run(write)
        follow_up(self._transactions.run, self._tables, work)
        return result

    def _repair(self) -> bool:
        stalls = self._transactions.run(lambda connection: find_stalls(connection, self._tables))
        return follow_up(self._transactions.run, self._tables, repair_of(stalls))

    def work(self, deliveries: Sequence[Delivery]) -> list[JobRun]:
        """
        Run a job or a chunk and settle it. Returns how each job ended.
        """
        first = deliveries[0]
        if dies_now(self._queue, "before_run", first):
            return [self._record(one, DIED, "before its handler was called") for one in deliveries]
        began, raised = time.monotonic(), dict[int, BaseException]()
        jobs, call = [self._start(one, began) for one in deliveries], partial(self._call, raised)
        outcomes = [call(HandlerRun(jobs[0], self))] if first.chunk is None else run_chunk(self._registry, jobs, self, call)
        ended = list(map(Settlement, deliveries, outcomes))
        if self._died:
            return [self._record(one, DIED, "before its transaction was committed") for one in deliveries]
        errors = {one.id: raised.get(one.id) for one, outcome in ended if outcome.status in (Status.FAILED, Status.RETRYING)}
        for one, outcome in ended:
            self._listeners.emit_attempted(one, self._name, outcome, time.monotonic() - began)
        if dies_now(self._queue, "before_settle", first):
            return [self._record(one, DIED, f"before it was settled as {outcome.status}", errors.get(one.id)) for one, outcome in ended]
        return [run for group in in_groups(ended) for run in self._settle(group, errors)]

    def _start(self, delivery: Delivery, began: float) -> HeldJob:
        self._listeners.emit(JobProcessing, delivery, worker=self._name)
        return HeldJob(delivery, began, started=began)

    def report_progress(self, held: HeldJob, /) -> None:
        self._listeners.emit_progress(held.delivery, self._name, held.progress)

    def _call(self, raised: dict[int, BaseException], run: HandlerRun) -> Outcome:
        def caught(error: BaseException) -> None:
            raised.update({job.delivery.id: error for job in run.members or [run.held]})

        if self._died:
            return RETURNED
        outcome = run_delivery(self._parts, run, caught=caught, in_session=self._run_in_session)
        self._after_handler()
        return outcome

    def _settle(self, group: Sequence[Settlement], errors: Mapping[int, BaseException | None]) -> Iterator[JobRun]:
        results = self._transition(lambda transition: settle(transition, group, self._name))
        if results.blocked:
            raise LockTimeout(f"job {min(results.blocked)} cannot be settled: another transaction holds its row or its unique key")
        for one, outcome in group:
            is_stale = one.id in results.stale
            self._listeners.emit_outcome(one, self._name, outcome, lost=is_stale)
            status, note = (Status.LOST, f"its lease had ended: {outcome.status}") if is_stale else (outcome.status, outcome.note)
            yield self._record(one, status, note, errors.get(one.id))

    def _record(self, delivery: Delivery, status: str, note: str, error: BaseException | None = None) -> JobRun:
        arguments = arguments_of(self._registry, delivery.name, delivery.payload)
        result = result_of(self._registry, delivery, status)
        return JobRun(delivery.id, delivery.name, delivery.queue, delivery.attempt, arguments, str(status), note, error, result=result)

    def _after_handler(self) -> None:
        """
        Called between the run of a job and its settlement.
        """

    def renew(self, job: HeldJob, /) -> bool:
        said = {} if job.progress is None else {job.delivery.id: job.progress}
        return bool(self._transactions.run(lambda connection: renew(connection, self._tables, [job.lease], self._lease, Notes(said, {}))))

    def _run_in_session(self, database: QueueDatabase, run: HandlerRun, kind: SessionType, work: Work, complete: Complete) -> object:
        """
        Run a transactional handler. Its own commit settles the job, so a worker that dies before that dies in here.
        """

        def work_or_die(session: Any) -> object:
            result = work(session)
            if dies_now(self._queue, "before_settle", run.delivery):
                self._died = True
                raise WorkerDied
            return result

        joined = self._transactions.joined
        return (run_in_session if joined is None else joined_to(joined))(database, run, kind, work_or_die, complete)


class InlineWorker(_Worker):
    """
    Runs each job once, whatever its limits are.

    Args:
        skip: the ids of jobs to leave alone. Those that stay in the table after their run are added.
        session: the one that has just committed. Handlers may get it from a scoped_session.
    """

    ignores_limits = True

    def __init__(self, queue: Queue, transactions: Transactions, skip: set[int], session: Session | None) -> None:
        super().__init__(queue, transactions, (), check_lease(None))
        self._skip = skip
        self._session = session

    def _after_handler(self) -> None:
        # A transaction that the handler has left open would lock the settlement out on SQLite, or undo it with its savepoint.
        if self._session is not None and self._session.in_transaction():
            self._session.rollback()

    def work(self, deliveries: Sequence[Delivery]) -> list[JobRun]:
        runs = super().work(deliveries)
        self._skip.update(run.id for run in runs if run.status not in (*LEAVING, Status.RETURNED))
        return runs
