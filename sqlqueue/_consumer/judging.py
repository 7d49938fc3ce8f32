"""
Decides whether a leased row runs, fails or has to wait.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from datetime import datetime, timedelta
from enum import IntEnum
from functools import lru_cache
from typing import Any

from .._database.schema import in_utc
from .._jobs.delivery import Delivery
from .._jobs.failure import Failure, Reason
from .._jobs.serialization import from_json
from .._jobs.workflows import pop_callback_header
from ..errors import ArgumentError
from .leases import ClaimedRow, Lane, Lease

__all__ = ["Quarantine", "checked_headers", "judge", "quarantine_of"]


SMALL = 16 * 1024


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
            headers = {} if row.headers is None else checked_headers(row.headers)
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
        priority=lane.priority,
        due=row.due,
        callback_of=pop_callback_header(headers) if headers else None,
        is_chained=bool(row.chained),
        ordered_by=row.ordered_by,
        may_wait=not (last_attempt or abandoned or row.name in never_rerun or len(row.payload) > SMALL),
        last_error=row.last_error,
        expires=None if deadline is None else lease.began + (deadline - now).total_seconds(),
        claimed_at=lease.began,
        lease_seconds=lease.seconds,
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


def checked_headers(text: Any) -> dict[str, str]:
    try:
        headers = from_json(text)
    except ArgumentError:  # it speaks of a payload
        headers = {"": None}
    if not all(isinstance(value, str) for value in headers.values()):
        raise ArgumentError("headers are not a mapping of text to text")
    return {name: str(value) for name, value in headers.items()}
