"""
Opens what a transactional handler takes: a Session, a Connection, or the async form of either.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeAlias

import sqlalchemy as sa
from sqlalchemy.orm import Session, scoped_session

from .._database.queue_database import QueueDatabase
from .._jobs.context import CommitPage
from .greenlets import await_only
from .session_scopes import registered

__all__ = ["HandlerSession", "SessionType", "checked_session", "is_async_type", "open_session"]

SessionType: TypeAlias = type[Any]
"""The annotation of a handler's session parameter."""


@dataclass(slots=True)
class HandlerSession:
    """
    The session or connection of one run.
    """

    argument: Any
    """What the handler gets."""
    sync: Session | sa.Connection
    """The same object, or the synchronous one inside an async one."""
    on_close: Callable[[], object] = lambda: None
    commit_page: CommitPage = field(init=False, repr=False, compare=False)
    """Set by whoever owns the transaction."""

    def close(self) -> None:
        self.on_close()  # first, as a task may be cancelled in the next step
        with contextlib.suppress(Exception):  # whatever is wrong with it, the pool looks after its connection
            self.sync.close()


def is_async_type(kind: SessionType) -> bool:
    return not issubclass(kind, Session | sa.Connection)


def open_session(database: QueueDatabase, kind: SessionType) -> HandlerSession:
    """
    Open a session or connection, without a transaction. For an async one, call this through `greenlet_spawn`.
    """
    if is_async_type(kind):
        return await_only(_open_async(database, kind))
    session = database.new_connection() if issubclass(kind, sa.Connection) else checked_session(database.new_session(kind))
    return HandlerSession(session, session)


async def _open_async(database: QueueDatabase, kind: SessionType) -> HandlerSession:
    from sqlalchemy.ext.asyncio import AsyncConnection, async_scoped_session

    if issubclass(kind, AsyncConnection):
        connection = await database.new_async_connection()
        assert connection.sync_connection is not None
        return HandlerSession(connection, connection.sync_connection)
    session = await database.new_async_session(kind)
    opened = HandlerSession(session, session.sync_session)
    if isinstance(scoped := database.session_factory, async_scoped_session):
        scope = contextlib.ExitStack()
        scope.enter_context(registered(scoped, session))
        opened.on_close = scope.close
    return opened


def checked_session(made: Any) -> Session:
    """
    Return the session that a session_factory has made, without a transaction.
    """
    session = made() if isinstance(made, scoped_session) else made
    if not isinstance(session, Session):
        raise TypeError(f"session_factory: it has to make a Session, got {type(session).__name__}")
    if session.in_transaction():
        session.rollback()  # a scoped_session may hold what an earlier handler of this thread has left, which must not be committed
    return session
