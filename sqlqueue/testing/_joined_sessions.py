"""
Transactional handlers in a transaction that a test has begun and will end.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session, SessionTransaction, scoped_session

from sqlqueue._database.connections.sessions import is_sharded, pinned
from sqlqueue._database.dialects.sqlite import TEST_SAVEPOINTS
from sqlqueue._database.patches.session_scopes import registered
from sqlqueue._database.queue_sessions import QueueSessions, is_async_instance
from sqlqueue._execution.transactions.handler_sessions import (
    HandlerSession,
    SessionType,
    checked_session,
    is_async_type,
)
from sqlqueue.errors import NotTransactional

__all__ = ["open_joined"]


def open_joined(outer: sa.Connection, sessions: QueueSessions, kind: SessionType) -> HandlerSession:
    """
    Open a handler's session on the test's connection, where each of its transactions is a savepoint.

    Raises:
        NotTransactional: the sessions of session_factory cannot be bound to that connection.
    """
    with ExitStack() as scope:
        open_session = _open_async if is_async_type(kind) else _open
        opened = open_session(outer, kind, sessions.factory, scope)
        session = opened.sync
        scope.callback(session.close)
        assert isinstance(session, Session)
        if sessions.shard is not None:
            scope.enter_context(pinned(session, sessions.shard, engine=None))
            if is_sharded(session):
                session.bind_shard(sessions.shard, outer)  # type: ignore[attr-defined]
        sa.event.listen(session, "after_begin", _note_savepoint)
        if not session.in_transaction():
            session.begin()  # not every session begins by itself
        bind_arguments = {"shard_id": sessions.shard} if is_sharded(session) else None
        if session.connection(bind_arguments=bind_arguments) is not outer:
            raise NotTransactional(
                "the session of a transactional handler is not on the connection that its queue is drained on: "
                "session_factory must be a sessionmaker, a scoped_session or a Session class, "
                "or return sessions that are bound to that connection"
            )
        opened.after_close = scope.pop_all().close
    return opened


def _note_savepoint(session: Session, transaction: SessionTransaction, connection: sa.Connection) -> None:
    savepoint = connection.get_nested_transaction()
    if transaction.parent is None and savepoint is not None:
        TEST_SAVEPOINTS.add(savepoint)


def _open(outer: sa.Connection, kind: SessionType, factory: Any, scope: ExitStack) -> HandlerSession:
    if issubclass(kind, sa.Connection):  # a session that the handler does not see keeps the savepoint
        return HandlerSession(outer, _session_on(outer, Session, factory=None))
    session = checked_session(_session_on(outer, kind, factory))
    if isinstance(factory, scoped_session):
        scope.enter_context(_replaced(factory.registry, session))
    return HandlerSession(session, session)


def _open_async(outer: sa.Connection, kind: SessionType, factory: Any, scope: ExitStack) -> HandlerSession:
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, async_scoped_session

    if not outer.dialect.is_async:
        raise NotTransactional(
            "an async handler cannot join a synchronous transaction: await queue.drain_async(…) with an AsyncSession"
        )
    connection = AsyncConnection(AsyncEngine(outer.engine), outer)
    if issubclass(kind, AsyncConnection):
        return HandlerSession(connection, _session_on(outer, Session, factory=None))
    session = _session_on(connection, kind, factory)
    if isinstance(factory, async_scoped_session):
        scope.enter_context(registered(factory, session))
    return HandlerSession(session, session.sync_session)


def _session_on(bind: Any, kind: SessionType, factory: Any) -> Any:
    """
    A session from the queue's factory, or of the handler's class `kind` if only one of the two is async.
    """
    options = {"bind": bind, "join_transaction_mode": "create_savepoint"}
    factory = getattr(factory, "session_factory", factory) or kind  # a scoped session has one inside
    made = getattr(factory, "class_", factory)  # a sessionmaker names its session class
    if isinstance(made, type):
        return (factory if is_async_type(made) == is_async_type(kind) else kind)(**options)
    session = factory()
    return session if is_async_instance(session) == is_async_type(kind) else kind(**options)


@contextmanager
def _replaced(registry: Any, session: object) -> Iterator[None]:
    """
    Replace this thread's session in a scoped_session inside the block. The previous one may be the test's own.
    """
    own = registry() if registry.has() else None
    registry.set(session)
    try:
        yield
    finally:
        registry.clear()
        if own is not None:
            registry.set(own)
