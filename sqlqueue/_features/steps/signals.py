"""
Signals, one row for each key.

The sender and the job that waits both lock that row, so exactly one of signal and timeout wins.

    waiting ── signal ──> sent ── the job reads it ──> taken
       └────── timeout ─> timed_out ── signal ───────> late

The sender's transaction may stay open for long. So it may wait for a worker, but no worker waits for it.
"""

import hashlib
from collections.abc import Collection, Sequence
from typing import Any, Literal

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from sqlqueue._database import (
    Database,
    after,
    before,
    database_of,
    delete_by_keys,
    lock_or_insert,
    microseconds,
    now,
    read_by_keys,
)
from sqlqueue._database.errors import is_lock_timeout
from sqlqueue._database.schema import EARLIEST, Query, Tables, built_once
from sqlqueue._model.jobs.stored_keys import stored_order
from sqlqueue._model.text.failure import Reason
from sqlqueue.errors import StepError

__all__ = [
    "KEEP_SECONDS",
    "SENT",
    "USE_A_MAILBOX",
    "WAITING",
    "Answer",
    "KeyIsLocked",
    "delete_expired_signals",
    "forget_waits",
    "is_in_force",
    "is_in_use",
    "lock_at_once",
    "lock_row",
    "lock_waits",
    "mailbox_key",
    "read_name",
    "send_signal",
    "signal_key",
    "stored_name",
    "take_signal",
]

type Answer = Literal["accepted", "duplicate", "late"]
WAITING = "waiting"
SENT = "sent"
TAKEN = "taken"
TIMED_OUT = "timed_out"
LATE = "late"
KEEP_SECONDS = 30 * 86_400.0
USE_A_MAILBOX = "to use a key more than once, call context.receive() and queue.post()"


class KeyIsLocked(Exception):
    """
    A sender's open transaction has locked the signal or mailbox. The caller has to roll back.
    """


def stored_name(name: str) -> str:
    """
    Escape a name to ASCII, so that it matches again whatever the encoding of the database or the connection is.
    """
    return name.encode("unicode_escape").decode()


def read_name(stored: str) -> str:
    return stored.encode().decode("unicode_escape", "replace")


def send_signal(
    connection: sa.Connection, tables: Tables, name: str, value: str, keep: float
) -> tuple[Answer, int | None]:
    """
    Store a signal in the caller's transaction. Also returns the job that waits for it.
    """
    row = lock_row(connection, tables, signal_key(name), name)
    is_free = row.is_expired and not _living(connection, tables, [row.job_id])
    if is_free:
        _refuse_mailbox(connection, tables, name)
    state = WAITING if is_free else row.state
    job_id = None if is_free else row.job_id
    if state not in (WAITING, TIMED_OUT):
        return "duplicate", None
    new = {"state": SENT, "value": value} if state == WAITING else {"state": LATE, "value": None}
    connection.execute(_sending(tables), {"row": row.key, "job_id": job_id, "keep": microseconds(keep), **new})
    return ("accepted", job_id) if state == WAITING else ("late", None)


def take_signal(connection: sa.Connection, tables: Tables, name: str, job_id: int, *, gives_up: bool) -> str | None:
    """
    Take the signal and return its value. If it is not there, record that the job waits, or that it has timed out.

    The job takes over a cancelled job's signal key, unless the cancelled job has taken the signal or timed out.

    Raises:
        KeyIsLocked: it is not known yet whether the signal is there.
        StepError: the key is not free for this job.
    """
    row = lock_at_once(connection, tables, signal_key(name), name)
    signals = tables.signals.c
    state = row.state
    if row.job_id != job_id:
        if _living(connection, tables, [row.job_id]):
            if not _is_cancelled(connection, tables, row.job_id):
                raise StepError(
                    f"job {row.job_id} waits for the signal {name!r} or has done so, and a key serves only one job: "
                    f"{USE_A_MAILBOX}"
                )
        elif row.is_expired:
            _refuse_mailbox(connection, tables, name)
            state = WAITING
    if state not in (WAITING, SENT):
        raise StepError(
            f"the signal {name!r} was used by job {row.job_id}, and a key can be used only once until it expires: "
            f"{USE_A_MAILBOX}"
        )
    update = sa.update(tables.signals).where(signals.key == row.key).values(value=None, job_id=job_id)
    if state == SENT:
        connection.execute(update.values(state=TAKEN))
        return str(row.value)
    new_state = TIMED_OUT if gives_up else WAITING
    connection.execute(update.values(state=new_state, sent_at=None, expires_at=after(microseconds(KEEP_SECONDS))))
    return None


def lock_waits(connection: sa.Connection, tables: Tables, keys: Sequence[str]) -> dict[tuple[str, int], str]:
    """
    Lock the signals and mailboxes that jobs are being suspended for. Returns their states by key and job id, except for
    those locked elsewhere.
    """
    rows = _lock_free_rows(connection, tables, keys)
    # A sender that cannot see the suspension must not miss it. This write conflicts with the sender's if that has an
    # old snapshot on PostgreSQL, or is on another node of a Galera cluster.
    if waiting := [{"row": row.key} for row in rows if row.state == WAITING]:
        connection.execute(_touching(tables), waiting)
    return {(row.key, row.job_id): row.state for row in rows}


def forget_waits(connection: sa.Connection, tables: Tables, waits: Collection[tuple[str, int]]) -> None:
    """
    Free the signal keys that these jobs were still waiting for when they ended. A key that is locked expires by itself.
    """
    rows = _lock_free_rows(connection, tables, [signal_key(name) for name, _ in waits])
    unanswered = [row.key for row in rows if row.state == WAITING and (read_name(row.name), row.job_id) in waits]
    delete_by_keys(connection, tables.signals, unanswered)


def delete_expired_signals(connection: sa.Connection, tables: Tables, keys: Sequence[str]) -> int:
    """
    Delete those of up to 500 signals that have expired and whose jobs are gone. Returns how many.
    """
    expired = [row for row in _lock_free_rows(connection, tables, keys) if row.is_expired]
    living = _living(connection, tables, [row.job_id for row in expired])
    gone = [row.key for row in expired if row.job_id not in living]
    delete_by_keys(connection, tables.signals, gone)
    return len(gone)


def is_in_force(tables: Tables) -> sa.ColumnElement[bool]:
    """
    The condition that a signal has not expired, or its job exists. No result may depend on when a worker last swept.
    """
    signals = tables.signals.c
    job_exists = [sa.exists().where(table.c.id == signals.job_id) for table in (tables.jobs, tables.failed)]
    return sa.or_(signals.expires_at > now(), *job_exists)


def is_in_use(connection: sa.Connection, tables: Tables, key: str) -> bool:
    return connection.execute(_finding(tables), {"row": key}).first() is not None


def signal_key(name: str) -> str:
    return str(stored_order(name))


def mailbox_key(name: str) -> str:
    """
    The key of a mailbox's row. It has a space, which no key of a signal has.
    """
    return f"mailbox {hashlib.sha256(name.encode()).hexdigest()}"


def lock_row(connection: sa.Connection, tables: Tables, key: str, name: str) -> sa.Row[Any]:
    """
    Lock a signal's or mailbox's row for a sender. A missing row is inserted as expired.
    """
    (row,) = lock_or_insert(connection, tables.signals, _locking_one(tables), [_free_row(key, name)], exist=False)
    return row


def lock_at_once(connection: sa.Connection, tables: Tables, key: str, name: str) -> sa.Row[Any]:
    """
    Lock or insert a signal's or mailbox's row for a worker, without waiting.

    Raises:
        KeyIsLocked: the row is locked elsewhere.
    """
    database = database_of(connection.dialect)
    rows = _lock_free_rows(connection, tables, [key])
    if not rows:
        try:
            with database.without_waiting(connection):
                database.insert_if_absent(connection, tables.signals, _free_row(key, name))
        except DBAPIError as error:
            if not is_lock_timeout(error):
                raise
            raise KeyIsLocked from None
        rows = _lock_free_rows(connection, tables, [key])
        if not rows:
            raise KeyIsLocked
    return rows[0]


def _free_row(key: str, name: str) -> dict[str, Any]:
    return {"key": key, "name": stored_name(name), "state": WAITING, "expires_at": EARLIEST}


def _refuse_mailbox(connection: sa.Connection, tables: Tables, name: str) -> None:
    if is_in_use(connection, tables, mailbox_key(name)):
        raise StepError(f"{name!r} is the key of a mailbox, not of a signal: use queue.post() and context.receive()")


def _is_cancelled(connection: sa.Connection, tables: Tables, job_id: int) -> bool:
    failed = tables.failed.c
    return bool(connection.scalar(sa.select(failed.reason).where(failed.id == job_id)) == Reason.CANCELLED)


def _lock_free_rows(connection: sa.Connection, tables: Tables, keys: Sequence[str]) -> list[sa.Row[Any]]:
    query = _locking_free(tables, database_of(connection.dialect))
    return read_by_keys(connection, query, keys)


def _living(connection: sa.Connection, tables: Tables, job_ids: Sequence[int | None]) -> set[int]:
    """
    Those of the jobs that still exist in the jobs table or the failed table.
    """
    ids = [id for id in job_ids if id is not None]
    found = (sa.select(table.c.id).where(table.c.id.in_(ids)) for table in (tables.jobs, tables.failed))
    return set(connection.scalars(sa.union_all(*found))) if ids else set()


def _reading(tables: Tables) -> Query:
    signals = tables.signals.c
    is_expired = (signals.expires_at <= now()).label("is_expired")
    return sa.select(*signals["key", "name", "state", "value", "job_id"], is_expired)


@built_once
def _finding(tables: Tables) -> Query:
    return sa.select(tables.signals.c.key).where(tables.signals.c.key == sa.bindparam("row"), is_in_force(tables))


@built_once
def _locking_one(tables: Tables) -> Query:
    return _reading(tables).where(tables.signals.c.key.in_(sa.bindparam("ids", expanding=True))).with_for_update()


@built_once
def _locking_free(tables: Tables, database: Database) -> Query:
    return database.lock_by_key(_reading(tables), tables.signals)


@built_once
def _sending(tables: Tables) -> sa.Update:
    ours = sa.update(tables.signals).where(tables.signals.c.key == sa.bindparam("row"))
    return ours.values(sent_at=now(), expires_at=after(sa.bindparam("keep")))


@built_once
def _touching(tables: Tables) -> sa.Update:
    """
    An UPDATE that delays a signal's expiry by 1 s. Galera replicates neither locks nor an UPDATE that changes nothing.
    """
    signals = tables.signals.c
    later = before(signals.expires_at, microseconds(-1))
    return sa.update(tables.signals).where(signals.key == sa.bindparam("row")).values(expires_at=later)
