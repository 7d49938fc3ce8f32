"""
Checkpoints: where a long job resumes.

A claim does not read the cursor, as few jobs have one. A checkpoint marks its row with a header instead, and only a marked job costs a
query before its handler starts. Reading on first use would block the event loop of an async handler.
"""

from __future__ import annotations

from functools import partial
from typing import Any, NoReturn

import sqlalchemy as sa

from .._arguments.serialization import from_json, to_json
from .._database import after, database_of, is_temporary
from .._database.expressions import microseconds
from .._database.schema import Tables, built_once
from .._database.versions import has_v2, require_v2
from .._jobs.context import RunningJob
from .._jobs.failure import chain
from .._jobs.outcomes import NotStarted, Release
from .._jobs.own_headers import CHECKPOINT_HEADER
from ..errors import StaleDelivery

__all__ = ["Halted", "load_cursor", "raise_if_halted", "refuse_in_chunk", "save_checkpoint"]


class Halted(BaseException):
    """
    Unwinds a handler that has to end at a checkpoint. Not an Exception, as long loops often catch those and go on with the next item.
    """


def raise_if_halted(running: RunningJob, error: BaseException) -> None:
    """
    Replace Halted by its cause, which middleware and the worker understand. A TaskGroup may have wrapped it.
    """
    if running.halted_by is not None and any(type(link) is Halted for link in chain(error)):
        raise running.halted_by from running.halted_by.__cause__


def load_cursor(running: RunningJob) -> None:
    """
    Raises:
        NotStarted: the database is unreachable, or the job is not ours any more. Without its cursor it would start over.
    """
    assert running.store is not None

    def read(connection: sa.Connection, tables: Tables) -> sa.Row[Any] | None:
        cursor = tables.jobs.c.checkpoint if has_v2(connection, tables) else sa.null()  # the header may have been copied from elsewhere
        return connection.execute(sa.select(cursor).where(_is_ours(tables)), _lease(running)).first()

    try:
        row = running.store.read(read)
    except Exception as error:
        if is_temporary(error):
            raise NotStarted(str(getattr(error, "orig", None) or error)) from error
        raise
    if row is None:
        raise NotStarted("its lease ended before its cursor was read")
    running.cursor = row[0]


def save_checkpoint(running: RunningJob, cursor: str) -> None:
    """
    Store the cursor, with the writes of a transactional handler.

    Raises:
        Halted: the handler must not go on.
    """
    assert running.store is not None
    if running.halted_by is not None:
        raise Halted
    attempt = _attempt_after(running, cursor)
    try:
        (running.commit_page or running.store.write)(partial(_write, running, cursor, attempt))
    except StaleDelivery:
        running.mark_lost("another worker holds it, or it is gone")
        _halt(running, Release())
    except BaseException as error:
        if running.commit_page is None:
            raise
        # The page may be lost. If the handler caught the error and went on, its next checkpoint would skip that page for good.
        if isinstance(error, Exception):
            _halt(running, error)
        running.halted_by = RuntimeError("the handler went on after its checkpoint was interrupted")
        raise
    running.cursor, running.delivery.attempt = cursor, attempt
    if running.on_change is not None:
        running.on_change()
    if running.lost or running.is_stopping():
        _halt(running, Release())


def refuse_in_chunk(running: RunningJob, cursor: str) -> NoReturn:
    raise RuntimeError("a chunked handler cannot use checkpoints: its jobs may be in different chunks next time")


def _halt(running: RunningJob, cause: Exception) -> NoReturn:
    running.halted_by = cause
    raise Halted from None


def _attempt_after(running: RunningJob, cursor: str) -> int:
    """
    The attempt that a dead worker has cost is given back when the next run gets further. A job that kills its worker at the same cursor
    every time still runs out of attempts.
    """
    running.resumed_at = first_cursor, attempt = running.resumed_at or (running.cursor, running.delivery.attempt)
    return max(attempt - 1, 1) if running.delivery.reclaimed_from is not None and cursor != first_cursor else attempt


def _write(running: RunningJob, cursor: str, attempt: int, connection: sa.Connection, tables: Tables) -> None:
    delivery, database = running.delivery, database_of(connection.dialect)
    require_v2(connection, tables, "context.checkpoint()")
    statement, values = _saving(tables), _lease(running) | {"cursor": cursor, "attempt": attempt}
    if running.has_lock():
        statement, values = _saving_and_renewing(tables), values | {"lease": microseconds(delivery.lease_seconds)}
    with database.writing(connection):
        if connection.execute(statement, values).rowcount != 1:
            raise StaleDelivery("checkpoint", delivery.id)
        if running.cursor is None:
            _mark(connection, tables, delivery.id)


def _mark(connection: sa.Connection, tables: Tables, id: int) -> None:
    jobs = tables.jobs.c
    stored = connection.scalar(sa.select(jobs.headers).where(jobs.id == id))  # a delivery does not show all of them
    headers = from_json(stored or "{}") | {CHECKPOINT_HEADER: "true"}
    connection.execute(sa.update(tables.jobs).where(jobs.id == id).values(headers=to_json(headers)))


def _lease(running: RunningJob) -> dict[str, Any]:
    return {"job": running.delivery.id, "token": running.delivery.token}


def _is_ours(tables: Tables) -> sa.ColumnElement[bool]:
    jobs = tables.jobs.c
    return sa.and_(jobs.id == sa.bindparam("job"), jobs.reserved_token == sa.bindparam("token"), jobs.reserved_until.is_not(None))


@built_once
def _saving(tables: Tables) -> sa.Update:
    return sa.update(tables.jobs).where(_is_ours(tables)).values(checkpoint=sa.bindparam("cursor"), attempts=sa.bindparam("attempt"))


@built_once
def _saving_and_renewing(tables: Tables) -> sa.Update:
    """
    Renewals skip a row that its handler has locked, so the job could be claimed between two pages.
    """
    jobs, until = tables.jobs.c, after(sa.bindparam("lease", type_=sa.BigInteger()))
    return _saving(tables).values({one.name: sa.case((one < until, until), else_=one) for one in (jobs.reserved_until, jobs.available_at)})
