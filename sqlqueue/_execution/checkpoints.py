"""
Checkpoints: where a long job resumes.

A claim does not read the cursor, as few jobs have one. A checkpoint marks its row with a header instead, and only a marked job costs a
query before its handler starts. Reading on first use would block the event loop of an async handler.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any, NoReturn

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from .._arguments.serialization import from_json, to_json
from .._database import after, database_of, is_temporary
from .._database.dialects.postgresql import PLACE
from .._database.errors import is_lack_of_connection
from .._database.expressions import microseconds
from .._database.schema import Tables, built_once
from .._database.versions import has_v2, require_v2
from .._jobs.failure import chain
from .._jobs.faults import RETRY_DELAY
from .._jobs.outcomes import NotStarted, Release
from .._jobs.own_headers import CHECKPOINT
from .._lifecycle.in_handler import OURS, OURS_AT_PLACE, checked_place
from .._runs.handler_run import HandlerRun
from ..errors import StaleDelivery

__all__ = ["Halted", "load_cursor", "raise_if_halted", "save_checkpoint"]


class Halted(BaseException):
    """
    Unwinds a handler that has to end at a checkpoint. Not an Exception, as long loops often catch those and go on with the next item.
    """


def raise_if_halted(run: HandlerRun, error: BaseException) -> None:
    """
    Replace Halted by its cause, which middleware and the worker understand. A TaskGroup may have wrapped it.
    """
    if run.halted_by is not None and any(type(link) is Halted for link in chain(error)):
        raise run.halted_by from run.halted_by.__cause__


def load_cursor(run: HandlerRun) -> None:
    """
    Raises:
        NotStarted: the database is unreachable, or the job is not ours any more. Without its cursor it would start over.
    """
    assert run.host.store is not None

    def read(connection: sa.Connection, tables: Tables) -> sa.Row[Any] | None:
        cursor = tables.jobs.c.checkpoint if has_v2(connection, tables) else sa.null()  # the header may have been copied from elsewhere
        return connection.execute(sa.select(cursor).select_from(tables.jobs).where(sa.text(OURS)), _lease(run)).first()

    try:
        row = run.host.store.read(read)
    except Exception as error:
        if is_temporary(error):
            raise NotStarted(str(getattr(error, "orig", None) or error)) from error
        raise
    if row is None:
        raise NotStarted("its lease ended before its cursor was read")
    run.cursor = row[0]


def save_checkpoint(run: HandlerRun, cursor: str) -> None:
    """
    Store the cursor, with the writes of a transactional handler.

    Raises:
        Halted: the handler must not go on.
    """
    if run.halted_by is not None:
        raise Halted
    attempt = _attempt_after(run, cursor)
    try:
        (run.commit_page or partial(_write_when_connected, run))(partial(_write, run, cursor, attempt))
    except StaleDelivery:
        run.held.mark_lost("another worker holds it, or it is gone")
        _halt(run, Release())
    except BaseException as error:
        if run.commit_page is None:
            raise
        # The page may be lost. If the handler caught the error and went on, its next checkpoint would skip that page permanently.
        if isinstance(error, Exception):
            _halt(run, error)
        run.halted_by = RuntimeError("the handler went on after its checkpoint was interrupted")
        raise
    run.cursor = cursor
    if attempt != run.delivery.attempt:
        run.held.note(attempt=attempt)
    run.host.report_state()
    if run.held.lost or run.host.is_stopping:
        _halt(run, Release())


def _write_when_connected(run: HandlerRun, operation: Callable[[sa.Connection, Tables], None]) -> None:
    """
    A child process may have no connection, while its worker has one and renews the lease. To wait saves the work since the last checkpoint.
    """
    assert run.host.store is not None
    until = time.monotonic() + run.delivery.lease_seconds
    while True:
        try:
            return run.host.store.write(operation)
        except DBAPIError as error:
            may_wait = run.host.is_child and not (run.held.lost or run.host.is_stopping) and time.monotonic() < until
            if not (may_wait and is_lack_of_connection(error)):
                raise
        time.sleep(RETRY_DELAY)


def _halt(run: HandlerRun, cause: Exception) -> NoReturn:
    run.halted_by = cause
    raise Halted from None


def _attempt_after(run: HandlerRun, cursor: str) -> int:
    """
    The attempt that a dead worker has cost is given back when the next run gets further. A job that kills its worker at the same cursor
    every time still runs out of attempts.
    """
    run.resumed_at = first_cursor, attempt = run.resumed_at or (run.cursor, run.delivery.attempt)
    has_advanced = run.delivery.reclaimed_from is not None and cursor != first_cursor
    return max(attempt - 1, 1) if has_advanced and not run.delivery.is_marked else attempt  # a marked attempt stays the last one


def _write(run: HandlerRun, cursor: str, attempt: int, connection: sa.Connection, tables: Tables) -> None:
    delivery, database = run.delivery, database_of(connection.dialect)
    require_v2(connection, tables, "context.checkpoint()")
    with database.writing(connection):
        place = checked_place(connection, tables, delivery)
        lease, ours = _lease(run) | ({"place": place} if place else {}), OURS_AT_PLACE if place else OURS
        values = lease | {"checkpoint": cursor, "attempts": attempt}
        if renews := run.held.has_lock():
            values["lease"] = microseconds(delivery.lease_seconds)
        if run.cursor is None:
            stored = connection.scalar(sa.select(tables.jobs.c.headers).where(sa.text(ours)), lease)  # a delivery does not show all of them
            values["headers"] = to_json(from_json(stored or "{}") | CHECKPOINT.entry(True))
        follows = database.remembers_reads(connection)
        result = connection.execute(_saving(tables, ours, renews=renews, follows=follows), values)
        if not (found := result.scalar() if follows else result.rowcount):
            raise StaleDelivery("checkpoint", delivery.id)
        if follows:
            run.held.note(place=found)


def _lease(run: HandlerRun) -> dict[str, Any]:
    return {"job": run.delivery.id, "token": run.delivery.token}


@built_once
def _saving(tables: Tables, ours: str, *, renews: bool, follows: bool) -> sa.Update:
    """
    Sets the columns that the parameters name.

    Args:
        renews: renewals skip a row that its handler has locked, so the job could be claimed between two pages.
        follows: return the row's new place.
    """
    jobs, until = tables.jobs.c, after(sa.bindparam("lease", type_=sa.BigInteger()))
    statement = sa.update(tables.jobs).where(sa.text(ours))
    if renews:
        statement = statement.values(
            {column.name: sa.case((column < until, until), else_=column) for column in (jobs.reserved_until, jobs.available_at)}
        )
    return statement.returning(sa.literal_column(PLACE)) if follows else statement
