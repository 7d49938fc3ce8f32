"""
The state of rate limits and circuit breakers, as rows of the keys table.

A row whose `expires_at` has passed means the same as no row, so it may be deleted at any time.

Under an old snapshot a busy rate is kept in the journal. Its row then has a time that is never earlier than the true
one, and is rewritten once a minute. Release 0.3 uses that time, and clears the journal's marker in `owner` when it
writes.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa

from .._database import database_of, now
from .._database.schema import Query, Tables, built_once
from .._waiting.journal import OWNER, Journal
from .._waiting.snapshots import SnapshotWatch

__all__ = ["Permit", "Rate", "closed_for", "forget_exceptions", "lock_key", "note_exception", "take_permits"]

MAX_WAITING = 2_000_000_000  # fits the column `count`
MAX_WAIT = timedelta(days=1)
TRIES = 5
CLOSED = "closed"
MARGIN = timedelta(minutes=1)  # how much later than the journal's time the row's time may be


@dataclass(frozen=True, slots=True)
class Rate:
    """
    `burst` permits at once, and then one every `interval`.
    """

    interval: timedelta
    burst: int
    ahead: timedelta
    """How long before its moment a permit may be taken."""


@dataclass(frozen=True, slots=True)
class Permit:
    """
    The answer to a job that wants to start.
    """

    granted: bool
    wait: float
    """Seconds by the database's clock: until the job may start, or until it should ask again."""
    at: datetime | None = None
    """When it may start."""


def take_permits(
    connection: sa.Connection, tables: Tables, key: str, count: int, rate: Rate, *, watch: SnapshotWatch | None = None
) -> list[Permit]:
    """
    Ask for `count` permits at once.

    This is the generic cell rate algorithm. `expires_at` is the moment of the next permit if all had come one by one,
    and a permit may be taken `burst - 1` intervals before that.

    The row's `count` says how many jobs were refused and are waiting. Each further one should ask again an interval
    later than the one before, so they come one after another. That reserves nothing, as a released job may be claimed
    again at any later time.
    """
    row = lock_key(connection, tables, key)
    journal = Journal(connection, tables, "rate")
    entry = None
    stored = row.expires_at
    waiting = row.number or 0
    if row.owner == OWNER:
        journal.read([key])
        entry = journal[key]
        stored = entry.expires_at or row.expires_at - MARGIN
        waiting = int(entry.owner or 0)
    planned = max(stored, row.moment)
    waiting = max(waiting - (planned - stored) // rate.interval, 0)
    permits: list[Permit] = []
    for _ in range(count):
        at = max(row.moment, planned - (rate.burst - 1) * rate.interval)
        if at - row.moment <= rate.ahead:
            permits.append(Permit(True, (at - row.moment).total_seconds(), at))
            planned += rate.interval
            waiting = max(waiting - 1, 0)
        else:
            behind = min(waiting, MAX_WAIT // rate.interval) * rate.interval
            permits.append(Permit(False, (at + behind - rate.ahead / 2 - row.moment).total_seconds()))
            waiting = min(waiting + 1, MAX_WAITING)
    if watch is not None and watch.forwards(key, entry):
        journal.put(key, None, str(waiting), planned)
        if entry is None or planned > row.expires_at:
            _set(connection, tables, key, expires_at=planned + MARGIN, count=waiting, owner=OWNER)
    else:
        if entry is not None:
            journal.drop(key)
        _set(connection, tables, key, expires_at=planned, count=waiting)
    journal.flush()
    return permits


def note_exception(
    connection: sa.Connection, tables: Tables, key: str, *, limit: int, per: float, pause: float
) -> bool:
    """
    Count an exception in the window that began with the first one. Returns True if that starts a pause.
    """
    row = lock_key(connection, tables, key)
    is_over = row.expires_at <= row.moment
    if row.owner == CLOSED and not is_over:
        return False  # this job had started before the pause
    number = 1 if is_over else (row.number or 0) + 1
    if number >= limit:
        _set(connection, tables, key, expires_at=row.moment + timedelta(seconds=pause), count=0, owner=CLOSED)
        return True
    window_end = row.moment + timedelta(seconds=per) if is_over else row.expires_at
    _set(connection, tables, key, expires_at=window_end, count=number)
    return False


def forget_exceptions(connection: sa.Connection, tables: Tables, key: str) -> None:
    """
    Reset the count. A pause that has begun continues.
    """
    keys = tables.keys.c
    counted = (keys.key == key, keys.owner.is_(None), keys.expires_at > now())
    if connection.execute(sa.select(keys.key).where(*counted)).first():  # usually there is none, so nothing is locked
        connection.execute(sa.update(tables.keys).where(*counted).values(expires_at=now()))


def closed_for(connection: sa.Connection, tables: Tables, key: str) -> float:
    """
    Seconds until the pause of a key ends. 0 if there is none.
    """
    keys = tables.keys.c
    query = sa.select(keys.expires_at, now().label("moment")).where(keys.key == key, keys.owner == CLOSED)
    row = connection.execute(query).one_or_none()
    return 0.0 if row is None else float(max((row.expires_at - row.moment).total_seconds(), 0.0))


def lock_key(connection: sa.Connection, tables: Tables, key: str) -> sa.Row[Any]:
    """
    Lock a key's row and return `expires_at`, the count as `number`, `owner`, and the clock as `moment`.

    A missing row is inserted as just expired.
    """
    for _ in range(TRIES):
        row = connection.execute(_lock(tables), {"named": key}).one_or_none()
        if row is not None:
            return row
        database_of(connection.dialect).insert_if_absent(connection, tables.keys, {"key": key, "expires_at": now()})
    raise RuntimeError("cannot lock a row of the keys table, because it keeps being deleted")


@built_once
def _lock(tables: Tables) -> Query:
    keys = tables.keys.c
    query = sa.select(keys.expires_at, keys.count.label("number"), keys.owner, now().label("moment"))
    query = query.where(keys.key == sa.bindparam("named"))
    return query.with_for_update()


def _set(
    connection: sa.Connection, tables: Tables, key: str, *, expires_at: datetime, count: int, owner: str | None = None
) -> None:
    values = {"expires_at": expires_at, "count": count, "owner": owner}
    connection.execute(sa.update(tables.keys).where(tables.keys.c.key == key).values(values))
