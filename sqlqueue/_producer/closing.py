"""
Decides on the tasks that have joined a transaction which is closed without a commit or a rollback.

An error drops them. If nothing else was written they are sent, as on a broker. Otherwise the close raises.
"""

import sys
from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue._database.connections import zope
from sqlqueue._database.connections.session_watch import unsent_objects
from sqlqueue._database.connections.transaction_logs import log_of
from sqlqueue._database.dialects.base import is_in_transaction
from sqlqueue._database.patches.sessions import intercept_closing
from sqlqueue.errors import NotTransactional

from .after_commit import open_transaction
from .joined_sends import JoinedSend
from .pending_sends import forget_pending, pending_sends

__all__ = ["watch_closing"]

type Owner = Session | sa.Connection

OTHER_WRITES = (
    "the task {} was not sent: its transaction has other writes, and was closed without a commit. "
    "Commit it, or roll it back to drop both"
)


def watch_closing(session: object, owner: Owner) -> None:
    intercept_closing(Session if isinstance(owner, Session) else sa.Connection, _close)
    if session is not owner:
        intercept_closing(sys.modules["sqlalchemy.ext.asyncio"].AsyncSession, _close_async)


def _close_async(session: Any, close: Callable[[], Any]) -> Any:
    _sends_to_decide(session.sync_session)  # the greenlet that closes it cannot see the error that is being handled
    return close()


def _sends_to_decide(owner: Owner) -> list[JoinedSend]:
    log = log_of(owner)
    sends: list[JoinedSend] = [
        *(log.sends if log else ()),
        *(pending_sends(owner) if isinstance(owner, Session) else ()),
    ]
    for send in sends:
        send.note_error(sys.exception())
    return [send for send in sends if not send.is_dropped_at_close]


def _close(owner: Owner, close: Callable[[], None]) -> None:
    sends = _sends_to_decide(owner)
    if not sends or _is_ended_elsewhere(owner):
        close()
        return
    log = log_of(owner)
    has_writes = bool(log and log.writes) or (isinstance(owner, Session) and bool(unsent_objects(owner)))
    if log is not None:
        log.sends.clear()
    try:
        _undo(owner)
        _send_again(owner, sends, has_writes=has_writes)
    finally:
        close()


def _is_ended_elsewhere(owner: Owner) -> bool:
    """
    Whether the transaction has failed or was committed on the driver, or a transaction manager aborts it by closing.
    """
    if isinstance(owner, sa.Connection):
        return not is_in_transaction(owner)
    opened = open_transaction(owner)
    connection = None if opened is None else opened.connection()
    return zope.is_managed(owner) or not owner.is_active or not (connection is None or is_in_transaction(connection))


def _undo(owner: Owner) -> None:
    """
    End the transaction as the close would. A commit could store writes that we cannot see, such as a function's.
    """
    if isinstance(owner, sa.Connection):
        owner.rollback()
        return
    forget_pending(owner)
    if (opened := open_transaction(owner)) is not None:
        opened.ending.detach()
    owner.reset()


def _send_again(owner: Owner, sends: list[JoinedSend], *, has_writes: bool) -> None:
    transaction = owner.begin()
    new = next((send for send in sends if send.pushed is None or send.pushed.created), None)
    pusher: Any = sends[0].job.pusher
    if new is not None and new.pushed is not None and pusher.has_task(owner, new.pushed.id, new.job):
        return  # the transaction belongs to a test or to Django, and goes on
    if has_writes and new is not None:
        raise NotTransactional(OTHER_WRITES.format(new.job.name))
    for send in sends:
        send.job.push(owner)
    transaction.commit()
