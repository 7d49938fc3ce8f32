"""
Transactional handlers in a transaction that a test has begun and will end.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session, scoped_session

from .._database.queue_database import QueueDatabase, is_async_instance
from .._database.schema import Tables
from .._execution.handler_sessions import HandlerSession, SessionType, checked_session, is_async_type
from .._execution.session_scopes import registered
from .._execution.transactional import Complete, InSession, Work
from .._runs.handler_run import HandlerRun
from ..errors import NotTransactional

__all__ = ["joined_to"]


def joined_to(outer: sa.Connection) -> InSession:
    """
    Return a `run_in_session` that runs each handler in a savepoint on this connection.

    It raises NotTransactional when session_factory makes sessions that cannot be put there.
    """

    def run_joined(database: QueueDatabase, run: HandlerRun, kind: SessionType, work: Work, complete: Complete) -> object:
        with (_open_async if is_async_type(kind) else _open)(outer, kind, database.session_factory) as opened:
            session, savepoint = opened.sync, ExitStack()

            def commit_page(operation: Callable[[sa.Connection, Tables], object]) -> None:
                if isinstance(session, sa.Connection):
                    operation(outer, database.tables)
                    savepoint.close()
                    savepoint.enter_context(outer.begin_nested())
                else:
                    operation(_begin(session), database.tables)
                    session.commit()
                    _begin(session)

            opened.commit_page = commit_page
            if isinstance(session, sa.Connection):
                with savepoint:
                    savepoint.enter_context(outer.begin_nested())
                    result = work(opened)
                    complete(outer)
                return result
            if _begin(session) is not outer:
                raise NotTransactional(
                    "the session of a transactional handler is not on the connection that its queue is drained on: "
                    "session_factory has to be a sessionmaker, a scoped_session or a class of sessions, or lead there"
                )
            result = work(opened)
            session.flush()
            _begin(session)
            complete(outer)
            session.commit()
        return result

    return run_joined


def _begin(session: Session) -> sa.Connection:
    if not session.in_transaction():
        session.begin()  # not every session begins by itself
    return session.connection()


@contextmanager
def _open(outer: sa.Connection, kind: SessionType, factory: Any) -> Iterator[HandlerSession]:
    if issubclass(kind, sa.Connection):
        yield HandlerSession(outer, outer)
        return
    with (
        checked_session(_session_on(outer, kind, factory)) as session,
        _replaced(factory.registry, session) if isinstance(factory, scoped_session) else nullcontext(),
    ):
        yield HandlerSession(session, session)


@contextmanager
def _open_async(outer: sa.Connection, kind: SessionType, factory: Any) -> Iterator[HandlerSession]:
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, async_scoped_session

    if not outer.dialect.is_async:
        raise NotTransactional("an async handler cannot join a synchronous transaction: await queue.drain_async(…) with an AsyncSession")
    connection = AsyncConnection(AsyncEngine(outer.engine), outer)
    if issubclass(kind, AsyncConnection):
        yield HandlerSession(connection, outer)
        return
    session = _session_on(connection, kind, factory)
    with session.sync_session, registered(factory, session) if isinstance(factory, async_scoped_session) else nullcontext():
        yield HandlerSession(session, session.sync_session)


def _session_on(bind: Any, kind: SessionType, factory: Any) -> Any:
    """
    A session from the queue's factory, or of the handler's class if the factory makes the other kind.
    """
    options = {"bind": bind, "join_transaction_mode": "create_savepoint"}
    factory = getattr(factory, "session_factory", factory) or kind  # a scoped session has one inside
    made = getattr(factory, "class_", factory)  # of a sessionmaker
    if isinstance(made, type):
        return (factory if is_async_type(made) == is_async_type(kind) else kind)(**options)
    session = factory()
    return session if is_async_instance(session) == is_async_type(kind) else kind(**options)


@contextmanager
def _replaced(registry: Any, session: object) -> Iterator[None]:
    """
    Make this the session of a scoped_session in this thread for a while. The other one may be the test's own.
    """
    own = registry() if registry.has() else None
    registry.set(session)
    try:
        yield
    finally:
        registry.clear()
        if own is not None:
            registry.set(own)
