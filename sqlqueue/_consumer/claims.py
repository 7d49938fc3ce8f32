"""
Claiming: lease due rows in one transaction, judge them, and return or reject those that must not run.
"""

from __future__ import annotations

import itertools
import logging
import secrets
import time
from collections import Counter
from collections.abc import Callable, Collection, Container, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa

from .._database import ClaimFilter
from .._database.schema import Tables, in_utc
from .._jobs.delivery import Delivery
from .._jobs.event_bus import Listeners
from .._jobs.failure import Failure, Reason, one_line
from .._jobs.logs import log, log_ended
from .._jobs.outcomes import Status
from .._unique.freeing import LOCKED_KEY_PAUSE, free_keys, free_keys_at_start
from .._waiting.turns import take_turns
from .._workflows.batches import stopped_batches
from ..errors import ArgumentError
from ..events import JobFailed
from .judging import Quarantine, checked_headers, judge, quarantine_of
from .lanes import KnownLanes
from .leases import ClaimedRow, Lane, Lease, lease_due, put_back
from .settlements import GROUP, Failing, delete_jobs, move_to_failed

__all__ = ["WAITING_LEASE", "Claim", "ClaimRequest", "Rejected", "report"]

Rejected = list[tuple[str, ClaimedRow, Failure]]
"""Jobs that were moved to the failed table: queue, row and reason."""

MOST_AT_ONCE = 999  # ids in one statement. MariaDB makes a table of a longer list, and reads all jobs for it.
ROUNDS = 20  # a lane full of jobs that must not run does not keep a claim from the other lanes
BLOCKED_PAUSE = 1.0
WAITING_LEASE = 15.0
"""
Seconds that a lease lasts, at most, for jobs that do not run: prefetched ones, and those whose outcome is not written yet. When the
worker is killed others get them after that, not after the whole lease. Not less: a server that restarts is away for as long.
"""


@dataclass(frozen=True, slots=True)
class ClaimRequest:
    """
    The options of one claim.
    """

    queues: Sequence[str]
    """In order of precedence. All queues if none is named."""
    limit: int
    """How many jobs start at once."""
    lease: float
    worker: str
    prefetch: int = 0
    """How many more to take that are going to wait in memory."""
    quarantine: Quarantine = Quarantine.NONE
    """Which abandoned jobs the worker runs already."""
    never_rerun: Collection[str] = ()
    """The names of the jobs that fail when their worker dies."""
    held: Container[tuple[int, str | None]] = ()
    """The leases (job id, token) of the jobs that the worker runs already. If one has ended, it is renewed."""
    starting: bool = False
    """The jobs start at once, so unique keys that last until the start are freed."""
    sparing: bool = False
    """For callers that claim again soon: limit the time spent searching, so an empty result does not prove that nothing is due."""
    skip: Collection[int] = ()
    """The ids of jobs that may not be taken."""
    count_failed: Callable[[int], None] | None = None
    """Called with the number of jobs that were moved to the failed table."""


class Claim:
    """
    The jobs that one transaction leases.
    """

    def __init__(self, connection: sa.Connection, tables: Tables, request: ClaimRequest) -> None:
        self.lease = Lease(secrets.token_hex(16), request.worker, request.lease, time.monotonic())
        self.rejected: Rejected = []
        self.passed: list[tuple[KnownLanes, tuple[Lane, bool], tuple[Any, int]]] = []
        """Low-water marks to raise as soon as the transaction is committed."""
        self.skipped: list[ClaimedRow] = []
        """Jobs whose batch has been cancelled or stopped."""
        self._taken: list[tuple[tuple[int, float], Any, int, Delivery]] = []
        self._waiting: set[int] = set()
        """Jobs whose turn has not come."""
        self._postponed: list[int] = []
        """Jobs that were put back for a moment. They may be due again before this claim ends."""
        self._connection = connection
        self._tables = tables
        self._request = request
        self._quarantine = request.quarantine

    @property
    def deliveries(self) -> list[Delivery]:
        """
        In order of precedence.
        """
        return [taken[-1] for taken in sorted(self._taken) if taken[-1].id not in self._waiting]

    @property
    def goes_on(self) -> bool:
        """
        Whether jobs were found that do not run, so that there may be others behind them.
        """
        return bool(self.rejected or self.skipped or self._waiting)

    def take_from(self, known: KnownLanes, lanes: Sequence[Lane]) -> bool:
        """
        Lease jobs of these lanes, first those that start at once. Returns True if there are as many as were asked for.
        """
        request = self._request
        for lane in lanes:
            for rounds in itertools.count():
                if rounds >= ROUNDS and (request.sparing or self._taken or self.goes_on):
                    break  # in any other case the caller would conclude that nothing is due
                wanted = request.limit - len(self._taken)
                prefetch = wanted <= 0
                if prefetch and (wanted := wanted + request.prefetch) <= 0:
                    return True
                if prefetch and not known.may_prefetch(lane):
                    break
                fresh_only = self._quarantine is Quarantine.LAST_ATTEMPT
                wanted, mark = min(wanted, MOST_AT_ONCE), known.mark(lane, prefetch)
                search = ClaimFilter(
                    lane.queue,
                    lane.priority,
                    wanted,
                    mark,
                    fresh_only=fresh_only,
                    prefetch=prefetch,
                    never_rerun=request.never_rerun,
                    skip=(*request.skip, *self._postponed),
                )
                began = time.monotonic()
                lease = self.lease._replace(seconds=min(request.lease, WAITING_LEASE) if prefetch else request.lease, began=began)
                rows = lease_due(self._connection, self._tables, lease, search)
                if prefetch and len(rows) < wanted:
                    known.note_prefetch(lane, began)
                must_wait = bool(rows) and self._sort(known, lane, rows, lease)
                if len(rows) < wanted:
                    break
                if must_wait:
                    self._quarantine = Quarantine.LAST_ATTEMPT  # or the next round would find them again
                elif not fresh_only:
                    self.passed.append((known, (lane, prefetch), (rows[-1].due, rows[-1].id)))
        return len(self._taken) >= request.limit + request.prefetch

    def take_turns(self) -> None:
        """
        Let the jobs wait that are `ordered_by` a key, and whose turn has not come. Call it once, at the end: transactions that lock keys in
        several steps could lock each other out.
        """
        if ordered := {delivery.id: delivery.ordered_by for *_, delivery in self._taken if delivery.ordered_by is not None}:
            self._waiting = take_turns(self._connection, self._tables, ordered)

    def _sort(self, known: KnownLanes, lane: Lane, rows: Sequence[ClaimedRow], lease: Lease) -> bool:
        """
        Judge leased rows, and keep those that run. Returns True if an abandoned job has to wait.
        """
        request, now = self._request, in_utc(rows[0].now)
        run: dict[int, tuple[ClaimedRow, Delivery]] = {}
        back: list[tuple[ClaimedRow, datetime | None]] = []
        rejected: Rejected = []
        must_wait = False
        for row in self._skip_stopped(rows, now):
            if row.reserved_until is not None and (row.id, row.reserved_token) in request.held:
                lease_end = now + timedelta(seconds=request.lease)
                back.append((row._replace(reserved_until=lease_end), lease_end))
                continue
            verdict = judge(row, lane, lease, now=now, quarantine=self._quarantine, never_rerun=request.never_rerun)
            if verdict is None:
                back.append((row, None))
                must_wait = True
            elif isinstance(verdict, Failure):
                rejected.append((lane.queue, row, verdict))
            else:
                run[row.id] = row, verdict
                if verdict.reclaimed_from is not None:
                    self._quarantine = max(self._quarantine, quarantine_of([verdict]))
        if keyed := [(row.id, row.unique_key) for row, _ in run.values() if row.unique_key is not None]:
            held_until_started, locked = free_keys_at_start(self._connection, self._tables, keyed, starting=request.starting)
            for id in held_until_started:
                run[id] = run[id][0], replace(run[id][1], unique=not request.starting, until_started=not request.starting)
            if locked:
                back += [(run.pop(id)[0], now + timedelta(seconds=LOCKED_KEY_PAUSE)) for id in locked]
                known.come_back(LOCKED_KEY_PAUSE)
        for start in range(0, len(rejected), GROUP):
            back += [(row, now + timedelta(seconds=BLOCKED_PAUSE)) for row in self._reject(rejected[start : start + GROUP])]
        if back:
            self._put_back(back)
        precedence = lane.precedence
        self._taken += [(precedence, row.due, row.id, delivery) for row, delivery in run.values()]
        return must_wait

    def _put_back(self, rows: Sequence[tuple[ClaimedRow, datetime | None]]) -> None:
        put_back(self._connection, self._tables, rows)
        self._postponed += [row.id for row, due in rows if due is not None]

    def _reject(self, rejected: Rejected) -> list[ClaimedRow]:
        """
        Move rows to the failed table. Returns those that have to stay, because a duplicate push holds their key.
        """
        failing = []
        for _, row, failure in rejected:
            worker = row.reserved_by if failure.reason is Reason.WORKER_LOST else self.lease.worker
            failing.append(Failing(row.id, row.unique_key is not None, row.batch_id, failure, worker, row.attempts))
        moved = move_to_failed(self._connection, self._tables, failing)
        self.rejected += [one for one in rejected if one[1].id in moved]
        return [row for _, row, _ in rejected if row.id not in moved]

    def _skip_stopped(self, rows: Sequence[ClaimedRow], now: datetime) -> Sequence[ClaimedRow]:
        """
        Delete the members of batches that were cancelled or have stopped. Returns the other rows.
        """
        batches = {row.batch_id for row in rows if type(row.batch_id) is int}  # anything else is damage
        if not (batches and (stopped := stopped_batches(self._connection, self._tables, batches))):
            return rows
        members = [row for row in rows if row.batch_id in stopped and (row.id, row.reserved_token) not in self._request.held]
        for start in range(0, len(members), GROUP):
            group = members[start : start + GROUP]
            blocked = free_keys(self._connection, self._tables, [row.id for row in group if row.unique_key is not None])
            skipped = {row.id: (row.batch_id, Status.SKIPPED) for row in group if row.id not in blocked}
            delete_jobs(self._connection, self._tables, skipped)
            self.skipped += [row for row in group if row.id in skipped]
            # A duplicate push holds their keys.
            later = now + timedelta(seconds=BLOCKED_PAUSE)
            self._put_back([(row, later) for row in group if row.id in blocked])
        leaving = {row.id for row in members}
        return [row for row in rows if row.id not in leaving]


def report(listeners: Listeners, claim: Claim, worker: str) -> None:
    """
    Log and emit what a claim has moved to the failed table or skipped, once that is committed.
    """
    for batch, number in Counter(row.batch_id for row in claim.skipped).items():
        log.info("%d jobs of batch %s are skipped: it was cancelled, or stopped after a failure", number, batch)
    for queue, row, failure in claim.rejected:
        log_ended(logging.ERROR, "failed", f": {one_line(failure.message)}", id=row.id, name=row.name, queue=queue, attempt=row.attempts)
        if JobFailed in listeners.kinds:
            try:
                headers = {} if row.headers is None else checked_headers(row.headers)
            except ArgumentError:
                headers = {}
            about: dict[str, Any] = {"id": row.id, "name": row.name, "queue": queue, "headers": headers, "worker": worker}
            about |= {"attempt": row.attempts, "max_attempts": row.max_attempts, "reason": failure.reason}
            listeners.emit(JobFailed, failure=failure, **about)
