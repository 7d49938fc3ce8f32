"""
Patches to the application's Sessions and Connections.
"""

import inspect
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from functools import cache, partial, wraps
from typing import Any, NoReturn

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue.errors import NotTransactional

__all__ = [
    "CLOSED",
    "calling_before_end",
    "choosing_shard",
    "intercept_closing",
    "mark_closed_sessions",
    "replacing_begin",
    "replacing_commit",
    "report_connections",
    "simulating_flush",
]

CLOSED = "_sqlqueue_closed"
"""An attribute of a Session that is closed. Whoever sees it in use again removes this."""


@cache
def report_connections(watchers: ContextVar[Any]) -> None:
    """
    Patch `Connection.begin`, which autobegin also calls, to report the connection to the `SessionWatcher` in context.

    A global listener would make SQLAlchemy dispatch all events of all engines, which costs a fifth more calls.
    """
    begin = sa.Connection.begin

    @wraps(begin)
    def begin_and_report(connection: sa.Connection) -> sa.RootTransaction:
        transaction = begin(connection)
        if (watcher := watchers.get()) is not None:
            watcher.add(connection, connection)
        return transaction

    sa.Connection.begin = begin_and_report  # type: ignore[assignment, method-assign]


@cache
def mark_closed_sessions() -> None:
    """
    Patch `Session.close` to set `CLOSED`, and the start of a `with` block to remove it.

    Outside a transaction `close` fires no event, and leaves the session as if it were new.
    """
    close = Session.close
    enter = Session.__enter__

    @wraps(close)
    def close_and_mark(session: Session) -> None:
        close(session)
        session.__dict__[CLOSED] = True
        # An application may import it at any time, and we cannot without greenlet.
        if (kind := getattr(sys.modules.get("sqlalchemy.ext.asyncio"), "AsyncSession", None)) is not None:
            _unmark_in_async_blocks(kind)

    @wraps(enter)
    def unmark_and_enter(session: Session) -> Session:
        session.__dict__.pop(CLOSED, None)
        return enter(session)

    Session.close = close_and_mark  # type: ignore[assignment, method-assign]
    Session.__enter__ = unmark_and_enter  # type: ignore[assignment, method-assign]


@cache
def _unmark_in_async_blocks(kind: Any) -> None:
    enter = kind.__aenter__

    @wraps(enter)
    async def unmark_and_enter(session: Any) -> Any:
        session.sync_session.__dict__.pop(CLOSED, None)
        return await enter(session)

    kind.__aenter__ = unmark_and_enter


@cache
def intercept_closing(kind: Any, hook: Callable[[Any, Callable[[], Any]], Any]) -> None:
    """
    Patch the methods that close a session or Connection, to call `hook` with the object and the original call.

    No event precedes them, and the later ones cannot tell what the transaction held.
    """

    def intercepted(method: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(method)
        def call(owner: object, *args: object) -> Any:
            return hook(owner, partial(method, owner, *args))

        return inspect.markcoroutinefunction(call) if inspect.iscoroutinefunction(method) else call

    names = ("close", "reset", "__aexit__")
    for name in filter(partial(hasattr, kind), names):
        setattr(kind, name, intercepted(getattr(kind, name)))


def calling_before_end(session: Session | sa.Connection, callback: Callable[[], None]) -> AbstractContextManager[None]:
    """
    Inside the block, call `callback` before each method that ends a transaction but fires no event if none has begun.

    Beginning the transaction to get those events would make the application's own `begin()` fail.
    """

    def end(method: Callable[[], object]) -> object:
        callback()
        return method()

    names = ("rollback", "close", "reset") if isinstance(session, Session) else ("commit", "rollback")
    return _replacing(session, **{name: partial(end, getattr(session, name)) for name in names})


def replacing_begin(session: Session | sa.Connection, take: Callable[[], object]) -> AbstractContextManager[None]:
    """
    Inside the block, let `begin()` return the open transaction that `take` returns, if any.

    With a transaction open, SQLAlchemy's `begin()` would raise before it fires any event.
    """
    original: Callable[..., object] = session.begin

    def begin(*args: object, **kwargs: object) -> object:
        is_nested = any(args) or kwargs.get("nested")
        taken = None if is_nested else take()
        return taken or original(*args, **kwargs)

    return _replacing(session, begin=begin)


def replacing_commit(session: Session | sa.Connection, refuse: Callable[[], NoReturn]) -> AbstractContextManager[None]:
    """
    Inside the block, replace `commit` with `refuse`, which raises and leaves the transaction open.

    A listener would not do: its error ends a Connection's transaction, which may be a test's. A Session would first
    release its savepoints and call the application's `before_commit` listeners.
    """
    return _replacing(session, commit=refuse)


def choosing_shard(session: Any, shard: str) -> AbstractContextManager[None]:
    """
    Inside the block, make a ShardedSession use only this shard, and refuse objects that belong to another.

    Its chooser functions are patched, as the application constructs the session. `do_orm_execute` could redirect its
    queries, but not a flush or `connection()`.
    """
    choose = session.shard_chooser

    def for_write(mapper: Any, instance: Any, *args: Any, **kwargs: Any) -> str:
        chosen = shard if instance is None else choose(mapper, instance, *args, **kwargs)
        if chosen != shard:
            raise NotTransactional(
                f"this session is on shard {shard}, and a {type(instance).__name__} belongs to shard {chosen}"
            )
        return shard

    def for_read(*args: Any, **kwargs: Any) -> list[str]:
        return [shard]

    return _replacing(session, shard_chooser=for_write, identity_chooser=for_read, execute_chooser=for_read)


@contextmanager
def simulating_flush(session: Session) -> Iterator[None]:
    """
    Inside the block, make a custom `get_bind` route as it does during a flush.

    Many recognize a write only by the private `Session._flushing`, so no argument has the same effect.
    """
    was_flushing = session._flushing  # noqa: SLF001  # see above
    session._flushing = True  # noqa: SLF001  # see above
    try:
        yield
    finally:
        session._flushing = was_flushing  # noqa: SLF001  # see above


@contextmanager
def _replacing(target: object, **replacements: object) -> Iterator[None]:
    attributes = vars(target)
    originals = {name: attributes[name] for name in replacements if name in attributes}
    attributes.update(replacements)
    try:
        yield
    finally:
        for name in replacements:
            attributes.pop(name, None)
        attributes.update(originals)
