"""
Claiming: lease due rows in one transaction, judge them, and return or reject those that must not run.
"""

from __future__ import annotations

import itertools
import logging
import secrets
import time
from collections import Counter
from collections.abc import Callable, Collection, Container, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import IntEnum
from functools import lru_cache
from typing import Any

import sqlalchemy as sa

from .._database import ClaimFilter
from .._database.schema import Tables, in_utc
from .._jobs.event_bus import Listeners
from .._jobs.failure import Failure, Reason, one_line
from .._jobs.job import Delivery
from .._jobs.logs import log, log_ended
from .._jobs.outcomes import Status
from .._jobs.serialization import from_json
from .._unique.taking import free_keys, free_keys_at_start
from .._waiting.turns import take_turns
from .._workflows.batches import stopped_batches
from ..errors import ArgumentError
from ..events import JobFailed
from .lanes import KnownLanes
from .leases import ClaimedRow, Lane, Lease, lease_due, put_back
from .settlements import GROUP, Failing, delete_jobs, move_to_failed

__all__ = [
    "LOCKED_KEY_PAUSE",
    "WAITING_LEASE",
    "Claim",
    "ClaimRequest",
    "Quarantine",
    "Rejected",
    "judge",
    "quarantine_of",
    "report",
]

Rejected = list[tuple[str, ClaimedRow, Failure]]
"""Jobs that were moved to the failed table: queue, row and reason."""

MOST_AT_ONCE = 999  # ids in one statement. MariaDB makes a table of a longer list, and reads all jobs for it.
ROUNDS = 20  # a lane full of jobs that must not run does not keep a claim from the other lanes
SMALL = 16 * 1024
WAITING_LEASE = 15.0
"""
Seconds that a lease lasts, at most, for jobs that do not run: prefetched ones, and those whose outcome is not written yet. When the
worker is killed others get them after that, not after the whole lease. Not less: a server that restarts is away for as long.
"""
BLOCKED_PAUSE, LOCKED_KEY_PAUSE = 1.0, 0.1


class Quarantine(IntEnum):
    """
    Which abandoned jobs run in this process. Their last worker died, perhaps because of one of them.

    A job on its last attempt must not fail because of another one, so it runs beside no other abandoned job.
    """

    NONE = 0
    ABANDONED = 1
    LAST_ATTEMPT = 2


def quarantine_of(deliveries: Iterable[Delivery]) -> Quarantine:
    """
    Tell which abandoned jobs are among these deliveries.
    """
    abandoned = [delivery.last_attempt for delivery in deliveries if delivery.reclaimed_from is not None]
    return Quarantine.LAST_ATTEMPT if any(abandoned) else Quarantine.ABANDONED if abandoned else Quarantine.NONE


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
        if ordered := {delivery.id: delivery._ordered_by for *_, delivery in self._taken if delivery._ordered_by is not None}:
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


def judge(
    row: ClaimedRow,
    lane: Lane,
    lease: Lease,
    *,
    now: datetime,
    quarantine: Quarantine = Quarantine.NONE,
    never_rerun: Collection[str] = (),
) -> Delivery | Failure | None:
    """
    Decide what becomes of a leased row: a delivery that runs, the reason why the job fails, or None if it has to wait.
    """
    abandoned = row.reserved_until is not None
    deadline = None if row.deadline is None else in_utc(row.deadline)
    damage = _find_damage(row, lane)
    if damage is None:
        used = row.attempts >= row.max_attempts
        failure = None
        if abandoned and (used or row.name in never_rerun):
            why = f" of {row.max_attempts}" if used else ", and this job is not to be repeated then"
            text = f"worker {row.reserved_by} died or lost its lease during attempt {row.attempts}{why}"
            failure = Failure(Reason.WORKER_LOST, None, text)
        elif used:
            failure = Failure(Reason.MAX_ATTEMPTS_EXCEEDED, None, f"all {row.max_attempts} attempts are used")
        elif deadline is not None and deadline <= now:
            failure = Failure(Reason.DEADLINE_EXCEEDED, None, f"the deadline passed before attempt {row.attempts + 1} could start")
        if failure is not None:
            return replace(failure, message=f"{failure.message}; the last error was: {row.last_error}") if row.last_error else failure
        last_attempt = row.attempts + 1 >= row.max_attempts
        if abandoned and (quarantine is Quarantine.LAST_ATTEMPT or (quarantine is Quarantine.ABANDONED and last_attempt)):
            return None
        try:
            payload = from_json(row.payload)
            headers = {} if row.headers is None else _read_headers(row.headers)
        except ArgumentError as error:
            damage = str(error)
    if damage is not None:
        return Failure(Reason.DAMAGED, None, f"the row is damaged: {damage}")
    return Delivery(
        id=row.id,
        name=row.name,
        queue=lane.queue,
        payload=payload,
        attempt=row.attempts + 1,
        max_attempts=row.max_attempts,
        token=lease.token,
        lease_until=_lease_end(now, lease.seconds),
        headers=headers,
        deadline=deadline,
        unique=row.unique_key is not None,
        reclaimed_from=(row.reserved_by or "an unknown worker") if abandoned else None,
        held_until=in_utc(row.reserved_until) if abandoned else None,
        batch=row.batch_id,
        _is_chained=bool(row.chained),
        _ordered_by=row.ordered_by,
        _may_wait=not (last_attempt or abandoned or row.name in never_rerun or len(row.payload) > SMALL),
        _last_error=row.last_error,
        _expires=None if deadline is None else lease.began + (deadline - now).total_seconds(),
        _claimed=lease.began,
        _lease=lease.seconds,
    )


@lru_cache(maxsize=8)  # the same for all rows of a claim
def _lease_end(now: datetime, seconds: float) -> datetime:
    return now + timedelta(seconds=seconds)


def _find_damage(row: ClaimedRow, lane: Lane) -> str | None:
    """
    Look for values that no job can have. The payload is not read yet.
    """
    if not (  # SQLite stores any value in any column
        type(row.attempts) is type(row.max_attempts) is type(lane.priority) is int
        and type(row.name) is type(row.payload) is type(lane.queue) is str
        and (row.batch_id is None or type(row.batch_id) is int)
        and (row.unique_key is None or type(row.unique_key) is str)
        and (row.ordered_by is None or type(row.ordered_by) is str)
        and (row.last_error is None or type(row.last_error) is str)
        and (row.reserved_by is None or type(row.reserved_by) is str)
        and (row.deadline is None or isinstance(row.deadline, str | datetime))
    ):
        return "a column holds a value of another type"
    if row.attempts < 0 or row.max_attempts < 1:
        return f"attempts is {row.attempts} and max_attempts is {row.max_attempts}"
    return None if row.name.isascii() and (row.unique_key or "").isascii() else "its name or its unique key is not ASCII"


def _read_headers(text: Any) -> dict[str, str]:
    try:
        headers = from_json(text)
    except ArgumentError:  # it speaks of a payload
        headers = {"": None}
    if not all(isinstance(value, str) for value in headers.values()):
        raise ArgumentError("headers are not a mapping of text to text")
    return {name: str(value) for name, value in headers.items()}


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
                headers = {} if row.headers is None else _read_headers(row.headers)
            except ArgumentError:
                headers = {}
            about: dict[str, Any] = {"id": row.id, "name": row.name, "queue": queue, "headers": headers, "worker": worker}
            about |= {"attempt": row.attempts, "max_attempts": row.max_attempts, "reason": failure.reason}
            listeners.emit(JobFailed, failure=failure, **about)
