"""
Transactional handlers: the handler's writes and the completion of its job are one transaction.

For async handlers the same code runs through `greenlet_spawn`, on the synchronous session inside theirs.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial
from typing import TypeAlias
from weakref import WeakKeyDictionary

import sqlalchemy as sa
from sqlalchemy.orm import Session

from .._database import database_of, failover_during, is_temporary
from .._database.queue_database import QueueDatabase
from .._database.schema import Tables
from .._database.sessions import producer_connection
from .._jobs.context import RunningJob
from .._jobs.delivery import Delivery
from .._jobs.failure import NOT_RECORDED
from .._jobs.outcomes import Discard, Fail, NotStarted, Release
from .._lifecycle.in_handler import lock_deliveries, lock_delivery, needs_lock
from ..errors import NotTransactional
from .greenlets import await_only
from .handler_sessions import HandlerSession, SessionType, open_session

__all__ = ["InSession", "Work", "run_in_session", "was_committed"]

Work: TypeAlias = Callable[[HandlerSession], object]
InSession: TypeAlias = Callable[[QueueDatabase, RunningJob, SessionType, Work], object]
"""
Runs a transactional handler: `run_in_session`, or another function in its place.
"""

FREE_RETRIES = 10
"""
How often a process repeats a job after a failover without using an attempt. Limited, because a handler can cause the same errors every
time: with a READ ONLY transaction, or one that is too large for Group Replication.
"""
MAX_INTERRUPTED = 10_000
MISSED_A_LOCK = ("Serialization", "serialize", "(1020,", "StaleDelivery", NOT_RECORDED)
"""
Parts of error texts: the row had changed since the handler's snapshot, or cannot be seen by the handler.
"""


def run_in_session(database: QueueDatabase, running: RunningJob, kind: SessionType, work: Work) -> object:
    """
    Run `work` and complete the job in one transaction. Returns what `work` returned when that is committed, and raises when it is
    rolled back.

    Args:
        kind: what `work` takes: a Connection, or a session. It is of this class if the queue has no session_factory.

    Raises:
        NotStarted: `work` did not run, or a failover has undone it.
        StaleDelivery: the job was not ours any more when it was to be completed.
    """
    delivery, tables = running.delivery, database.tables
    opened, connection, is_locked = _begin(database, delivery, kind)
    session = opened.sync
    transaction, server_transaction = session.get_transaction(), connection.get_transaction()
    running.has_lock = lambda: is_locked and session.get_transaction() is transaction
    try:
        if running.lost and not is_locked:
            raise NotStarted("its lease ended before there was one")
        if delivery.expires_within(0):
            raise NotStarted("its deadline passed before there was one")
        if running.is_withdrawn:
            raise NotStarted("its queue was paused or its batch stopped before there was one")
        lock_deliveries(connection, tables, [member.delivery for member in running.members[1:] if is_locked])
        running.on_connected()
        if isinstance(session, Session):
            _ended_by_handler[session] = False
        result = work(opened)
        if isinstance(session, Session):
            session.flush()
        if session.get_transaction() is not transaction:
            if isinstance(session, Session) and not session.in_transaction() and not _ended_by_handler[session]:
                raise RuntimeError("the handler has closed its session, which has undone its work: the worker commits and closes it")
            connection = _connection_of(session, tables)
        running.complete(connection)
        running.has_lock = lambda: True  # also after the COMMIT: a renewal that finds no row must not take the job for lost
        running.is_committing = True
        if running.on_change is not None:
            running.on_change()
        session.commit()
    except BaseException as error:
        if running.is_committing:  # a COMMIT that failed may leave the transaction open, as SQLite's does when the database is busy
            with contextlib.suppress(Exception):
                connection.invalidate()
        opened.close()
        if not (running.is_committing and was_committed(database, running)):
            _retry_after_failover(database.interrupted, delivery, error, failover_during(server_transaction))
            raise
    else:
        opened.close()
    return result


def _retry_after_failover(interrupted: dict[int, int], delivery: Delivery, error: BaseException, refusal: str | None) -> None:
    """
    Raises:
        NotStarted: the server has refused the handler's transaction, and the handler has not chosen an outcome itself.
    """
    if refusal is None or not isinstance(error, Exception) or isinstance(error, Release | Fail | Discard):
        return
    if len(interrupted) > MAX_INTERRUPTED:
        interrupted.clear()
    interrupted[delivery.id] = count = interrupted.get(delivery.id, 0) + 1
    if count <= FREE_RETRIES:
        raise NotStarted(refusal) from error


_ended_by_handler: WeakKeyDictionary[Session, bool] = WeakKeyDictionary()
"""The sessions of running handlers, and whether they have committed or rolled back by themselves."""


@sa.event.listens_for(Session, "after_commit")
@sa.event.listens_for(Session, "after_rollback")
def _note_end(session: Session) -> None:
    if session in _ended_by_handler and not session.in_nested_transaction():
        _ended_by_handler[session] = True


def was_committed(database: QueueDatabase, running: RunningJob) -> bool:
    """
    Whether a COMMIT that raised was applied: its answer was lost, or a listener of the application raised after it.

    While our lease lasts only we can have deleted the row. If that cannot be found out now, the answer is False. Then the error is settled
    like any other: the settlement finds the row if the COMMIT was not applied, and changes nothing if it was.
    """
    id, token = running.lease
    with contextlib.suppress(Exception):
        ask = partial(database.write, lambda connection: lock_delivery(connection, database.tables, id, token))
        is_ours = ask() if running.in_thread is None else await_only(running.in_thread(ask))
        return not is_ours and running.lease_left > 0
    return False


def _begin(database: QueueDatabase, delivery: Delivery, kind: SessionType) -> tuple[HandlerSession, sa.Connection, bool]:
    """
    Open a session or Connection in a transaction. Returns it, the connection it uses, and whether the job's row is locked.

    A lock costs a statement, and keeps the job from being renewed and returned, so it is taken where it is needed. Also if the last attempt
    may have failed for the lack of it, because its handler changed the isolation level.
    """
    opened: HandlerSession | None = None
    try:
        opened = open_session(database, kind)
        connection = _connection_of(opened.sync, database.tables)
        database_of(connection.dialect).guard(connection)
        is_locked = any(sign in (delivery.last_error or "") for sign in MISSED_A_LOCK) or needs_lock(connection)
        if is_locked and not lock_delivery(connection, database.tables, delivery.id, delivery.token):
            raise NotTransactional(
                f"the transaction of a transactional handler does not see job {delivery.id} as this worker's: "
                "it is in another database than the queue, or its lease has ended"
            )
        return opened, connection, is_locked
    except BaseException as error:
        if opened is not None:
            opened.close()
        if is_temporary(error):
            raise NotStarted(str(getattr(error, "orig", None) or error)) from error
        raise


def _connection_of(session: Session | sa.Connection, tables: Tables) -> sa.Connection:
    if not session.in_transaction():
        session.begin()  # not every session begins by itself
    try:
        return producer_connection(session, tables, "A transactional handler")
    except NotTransactional as error:
        raise NotTransactional(f"what a transactional handler would write in will not do: {error}") from None
