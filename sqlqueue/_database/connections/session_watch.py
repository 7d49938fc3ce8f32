"""
Notices which connections the application's sessions use, with one shared listener, as each slows every transaction.
"""

from __future__ import annotations

import re
from contextvars import ContextVar
from typing import Protocol

import sqlalchemy as sa
from sqlalchemy.orm import Session

from . import zope

__all__ = ["WRITE", "has_unsent_changes", "session_watcher"]

WRITE = re.compile(
    r"(?:\s|--[^\n]*\n|/\*.*?\*/)*+(?:INSERT|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE|CALL"
    r"|WITH\b.*\b(?:INSERT\s+INTO|DELETE\s+FROM|SET))\b",
    re.IGNORECASE | re.DOTALL,
)
"""Matches a statement that writes."""


class SessionWatcher(Protocol):
    """
    Is told when a session or connection begins a transaction, when a session takes a connection, and of each push.
    """

    def add(self, owner: Session | sa.Connection, connection: sa.Connection | None = None, /) -> None: ...
    def note_push(self, action: str, /) -> None: ...


session_watcher: ContextVar[SessionWatcher | None] = ContextVar("sqlqueue_session_watcher", default=None)


def has_unsent_changes(session: Session) -> bool:
    """
    Whether a flush would write anything.
    """
    return bool(session.new or session.deleted or any(map(session.is_modified, session.dirty)))


@sa.event.listens_for(Session, "after_begin")
def _after_begin(session: Session, transaction: object, connection: sa.Connection) -> None:
    if zope.is_loaded():
        zope.remember(session, connection)
    if (watcher := session_watcher.get()) is not None:
        watcher.add(session, connection)
