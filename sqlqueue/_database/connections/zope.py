"""
Sessions that are registered with zope.sqlalchemy, as in Pyramid.

A transaction manager commits them, if it knows that they have written.
"""

import sys
from typing import Any
from weakref import WeakKeyDictionary, ref

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue.errors import NotTransactional

__all__ = ["is_loaded", "is_managed", "mark_changed", "refuse_managed", "remember", "roll_back"]

_sessions: WeakKeyDictionary[sa.Connection, ref[Session]] = WeakKeyDictionary()
"""The managed Session behind each Connection, for a push on `session.connection()`."""


def is_loaded() -> bool:
    return "zope.sqlalchemy" in sys.modules


def is_managed(session: Session) -> bool:
    return _events_of(session) is not None


def remember(session: Session, connection: sa.Connection) -> None:
    if is_managed(session):
        _sessions[connection] = ref(session)


def mark_changed(writer: Session | sa.Connection) -> None:
    """
    Tell zope.sqlalchemy that a session has written.

    It notices only the ORM's writes, so it would roll back a transaction with nothing but a push, and report a commit.
    """
    session = None
    if isinstance(writer, Session):
        session = writer
    elif writer in _sessions:
        session = _sessions[writer]()
    if session is None or not session.in_transaction():
        return
    if (events := _events_of(session)) is not None:
        events.mark_changed(session)


def roll_back(session: Session) -> None:
    """
    Roll back a session and its transaction manager, which would otherwise try to commit the ended transaction later.
    """
    try:
        if (events := _events_of(session)) is not None:
            events.transaction_manager.abort()  # an explicit manager raises if it has no transaction
    finally:
        session.rollback()


def refuse_managed(session: object) -> None:
    """
    Check that the queue may commit this session.

    Raises:
        NotTransactional: only a transaction manager may commit this session.
    """
    if isinstance(session, Session) and _events_of(session) is not None:
        raise NotTransactional(
            "session_factory makes sessions that are registered with zope.sqlalchemy, "
            "which transactional handlers and queue.begin() cannot commit: "
            "leave session_factory out, or give it a sessionmaker that is not registered. "
            "Give the registered session to current_session="
        )


def _events_of(session: Session) -> Any:
    """
    The `ZopeTransactionEvents` with which this session or its factory is registered, or None.
    """
    if not is_loaded():
        return None
    kind = sys.modules["zope.sqlalchemy"].ZopeTransactionEvents
    owners = (getattr(listener, "__self__", None) for listener in session.dispatch.before_commit)
    return next((owner for owner in owners if isinstance(owner, kind)), None)
