"""
Mailboxes, as rows of the signals table. So they expire, and are listed and copied, like signals.

A mailbox has a *head*, whose `value` counts the posts and whose `job_id` is the job that receives. Senders lock it
until they commit, so values are numbered in the order of their commits. A job locks it before it waits, so no wakeup
is lost. Its state is `waiting` while the job has seen all values, and otherwise `posted`.

Each value is a sent signal under the head's key and its number, with the head's `job_id`. Receiving deletes it.
"""

from typing import Any

import sqlalchemy as sa

from sqlqueue._database import after, in_groups, microseconds, now, update_row
from sqlqueue._database.schema import Tables
from sqlqueue._model.runs.steps import Kind
from sqlqueue.errors import StepError

from . import records
from .signals import (
    KEEP_SECONDS,
    SENT,
    WAITING,
    is_in_force,
    is_in_use,
    lock_at_once,
    lock_row,
    mailbox_key,
    signal_key,
)

__all__ = ["kind_of_row", "post_value", "take_value"]

POSTED = "posted"
DIGITS = 18


def kind_of_row(key: str) -> str:
    return "mailbox" if " " in key else "signal"


def post_value(connection: sa.Connection, tables: Tables, name: str, value: str, keep: float) -> int | None:
    """
    Add a value to a mailbox in the caller's transaction. Returns the job that may have to be woken.

    Raises:
        StepError: a signal has this key.
    """
    head = lock_row(connection, tables, mailbox_key(name), name)
    _refuse_signal(connection, tables, head, name)
    number = int(head.value or 0) + 1
    _update_head(connection, tables, head.key, keep, state=POSTED, value=str(number))
    # An expired value of an earlier head may still have this number, so the row is not simply inserted.
    row = lock_row(connection, tables, _value_key(head.key, number), name)
    values = {"state": SENT, "value": value, "job_id": head.job_id}
    update_row(connection, tables.signals, row.key, **values, sent_at=now(), expires_at=after(microseconds(keep)))
    return head.job_id if head.state == WAITING else None


def take_value(connection: sa.Connection, tables: Tables, name: str, job_id: int) -> str | None:
    """
    Remove and return a mailbox's oldest value. If there is none, record that the job waits.

    Raises:
        KeyIsLocked: a sender's open transaction has locked the mailbox.
        StepError: the mailbox is not free for this job.
    """
    key = mailbox_key(name)
    # First without the head, which busy senders might never leave unlocked.
    if (value := _take_oldest(connection, tables, key, job_id)) is not None:
        return value
    head = lock_at_once(connection, tables, key, name)
    if head.job_id != job_id:
        _refuse_signal(connection, tables, head, name)
        _refuse_second_receiver(connection, tables, name, head.job_id, job_id)
        _hand_over(connection, tables, key, job_id)
    value = _take_oldest(connection, tables, key, job_id)
    _update_head(connection, tables, key, KEEP_SECONDS, state=WAITING if value is None else POSTED, job_id=job_id)
    return value


def _value_key(head_key: str, number: int) -> str:
    return f"{head_key} {number:0{DIGITS}d}"


def _is_value_of(tables: Tables, head_key: str) -> sa.ColumnElement[bool]:
    return tables.signals.c.key.between(_value_key(head_key, number=0), _value_key(head_key, 10**DIGITS - 1))


def _take_oldest(connection: sa.Connection, tables: Tables, head_key: str, job_id: int) -> str | None:
    signals = tables.signals.c
    is_ours = signals.job_id == job_id
    query = sa.select(signals.key, signals.value).where(_is_value_of(tables, head_key), is_ours)
    row = connection.execute(query.order_by(signals.key).limit(1)).first()
    if row is None:
        return None
    deleted = connection.execute(sa.delete(tables.signals).where(signals.key == row.key, is_ours))
    return str(row.value) if deleted.rowcount else None  # a later job may have taken the mailbox over


def _update_head(connection: sa.Connection, tables: Tables, key: str, keep: float, **values: Any) -> None:
    """
    Update the row that numbers a mailbox's values. It never expires before them, or the numbers would start over.
    """
    signals = tables.signals.c
    end = after(microseconds(keep))
    expires_at = sa.case((signals.expires_at < end, end), else_=signals.expires_at)
    update_row(connection, tables.signals, key, **values, expires_at=expires_at)


def _hand_over(connection: sa.Connection, tables: Tables, head_key: str, job_id: int) -> None:
    """
    Assign a mailbox's unexpired values to a job.
    """
    signals = tables.signals.c
    query = sa.select(signals.key).where(_is_value_of(tables, head_key), is_in_force(tables))
    for keys in in_groups(sorted(connection.scalars(query))):
        connection.execute(sa.update(tables.signals).where(signals.key.in_(keys)).values(job_id=job_id))


def _refuse_signal(connection: sa.Connection, tables: Tables, head: sa.Row[Any], name: str) -> None:
    if head.is_expired and is_in_use(connection, tables, signal_key(name)):
        raise StepError(
            f"{name!r} is the key of a signal, not of a mailbox: "
            "use queue.signal() and context.wait_for(), or another key"
        )


def _refuse_second_receiver(
    connection: sa.Connection, tables: Tables, name: str, owner: int | None, job_id: int
) -> None:
    """
    Raise unless this job may take a mailbox over. A receiver that is still queued passes it on only to a newer job,
    such as the next of its order key, and only while not waiting for a value.
    """
    if owner is None or connection.scalar(sa.select(tables.jobs.c.id).where(tables.jobs.c.id == owner)) is None:
        return
    steps = tables.steps.c
    is_open = (steps.job_id == owner, steps.kind == Kind.RECEIVE.value, steps.state == records.WAITING)
    awaited = [records.split_name(stored)[1] for stored in connection.scalars(sa.select(steps.name).where(*is_open))]
    if owner > job_id or name in awaited:
        raise StepError(
            f"job {owner} receives from the mailbox {name!r}, which serves one job at a time: "
            "give each job its own key, or push them with one ordered_by key"
        )
