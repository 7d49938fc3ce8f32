"""
The second stage of a claim: leases the rows of a filter, and undoes that.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import ClaimFilter, database_of
from .._database.expressions import microseconds
from .._database.schema import EARLIEST, Tables, in_utc
from .._database.versions import has_fair_keys

__all__ = ["MAX_LEASE", "MIN_LEASE", "ClaimedRow", "Lease", "lease_due", "undo_lease"]

MIN_LEASE = 1.0
MAX_LEASE = 86_400.0


class Lease(NamedTuple):
    """
    The values that a claim writes into the rows it takes.
    """

    token: str
    worker: str
    seconds: float
    began: float
    """Just before the statement, by `clock`."""
    clock: Callable[[], float] = time.monotonic


class ClaimedRow(NamedTuple):
    """
    A row as a claim has found it. Timestamps are as the driver reads them.
    """

    id: int
    name: str
    payload: Any
    attempts: int
    max_attempts: int
    headers: str | None
    deadline: Any
    unique_key: str | None
    last_error: str | None
    batch_id: int | None
    ordered_by: str | None
    chained: Any
    """Whether other links of a chain follow."""
    due: Any
    """Since when it could be claimed."""
    reserved_until: Any
    """When the lease of its last worker ended, if that worker did not settle it. None if the job was waiting."""
    reserved_by: str | None
    reserved_token: str | None
    now: Any
    """When it was claimed."""
    created: Any = None
    """When it was pushed, unless that equals `due`."""
    ctid: str | None = None
    fair_key: str | None = None
    """Empty for a job without one in a lane that has keys."""


_as_claimed_row = partial(tuple.__new__, ClaimedRow)  # `_make` is written in Python, and takes twice as long


def lease_due(connection: sa.Connection, tables: Tables, lease: Lease, wanted: ClaimFilter) -> list[ClaimedRow]:
    """
    Lease due jobs, and return them in the order in which they were due.
    """
    database = database_of(connection.dialect)
    wanted = replace(wanted, reads_keys=has_fair_keys(connection, tables))
    if wanted.after is not None:
        due, id = wanted.after
        # A row that was read as the earliest timestamp may have an earlier one, or none at all.
        after = None if in_utc(due) == EARLIEST else (database.stored_timestamp(due) if isinstance(due, datetime) else due, id)
        wanted = replace(wanted, after=after)
    reach = microseconds(lease.seconds * (1 + database.lease_grace))
    values = {"token": lease.token, "worker": lease.worker, "lease": microseconds(lease.seconds), "reach": reach}
    return list(map(_as_claimed_row, database.lease_due(connection, tables, values, wanted)))


def undo_lease(connection: sa.Connection, tables: Tables, rows: Iterable[ClaimedRow], due: datetime | None = None) -> None:
    """
    Undo the lease of rows that this claim has taken. They are due at the given time, or when they were.
    """
    before = [
        {
            "row": row.id,
            "attempts": row.attempts,
            "reserved_until": None if row.reserved_until is None else in_utc(row.reserved_until),
            "reserved_by": row.reserved_by,
            "reserved_token": row.reserved_token,
            "available_at": due or in_utc(row.due),
        }
        for row in rows
    ]
    connection.execute(sa.update(tables.jobs).where(tables.jobs.c.id == sa.bindparam("row")), before)
