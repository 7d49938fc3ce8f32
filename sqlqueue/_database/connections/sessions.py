"""
From the session that a caller gives us to the connection on which the push belongs.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import wraps
from typing import Any, TypeVar, cast

import sqlalchemy as sa
from sqlalchemy.orm import Session, scoped_session
from sqlalchemy.orm.mapper import _all_registries

from ...errors import NotTransactional
from .. import database_of
from ..schema import Tables, built_once
from . import zope

__all__ = [
    "SHARD",
    "check_async",
    "check_session",
    "fixed_bind",
    "is_sharded",
    "jobs_bind",
    "pinned",
    "producer_connection",
    "session_first",
    "sync_session",
]


F = TypeVar("F", bound=Callable[..., Any])

SHARD = "sqlqueue_shard"
"""The key in `Session.info` of the shard that a session is pinned to."""


def producer_connection(session: object, tables: Tables, method: str, shard: str | None = None) -> sa.Connection:
    """
    The caller's connection, in the caller's transaction, for a write.

    Args:
        shard: which connection of a ShardedSession.

    Raises:
        TypeError: not a session or connection, or one for the asynchronous twin of `method`.
        NotTransactional: what is written there would not commit and roll back with the caller's work.
    """
    own: Any = session() if isinstance(session, scoped_session) else session
    check_session(own, method)
    # The bind is passed on, as a router that is asked again may answer at random.
    connection: sa.Connection = (
        own if isinstance(own, sa.Connection) else own.connection(bind_arguments={"bind": jobs_bind(own, tables, shard)})
    )
    zope.mark_changed(own)
    if connection.in_transaction():
        database_of(connection.dialect).check_transactional(connection)
        return connection
    begun = connection.begin()  # as its first statement would; a BEGIN recipe has to run before the driver is asked
    try:
        database_of(connection.dialect).check_transactional(connection)
    except NotTransactional:
        begun.rollback()  # leave it as it came
        raise
    return connection


def jobs_bind(session: Session, tables: Tables, shard: str | None = None) -> sa.Engine | sa.Connection:
    """
    The Engine or Connection to which a session writes jobs.

    Raises:
        NotTransactional: the other work of the session goes elsewhere.
    """
    if is_sharded(session):
        return _bind_of_shard(session, shard or session.info.get(SHARD))
    has_router = _has_router(session)
    public: Any = getattr(session, "binds", None)  # since SQLAlchemy 2.1
    binds: Mapping[Any, Any] = getattr(session, "_Session__binds", {}) if public is None else public
    if session.bind is not None and not binds and not has_router:
        return session.bind
    # Asked with an UPDATE and as in a flush. By either of them routers that send reads to a replica know a write.
    flushing, session._flushing = session._flushing, True  # noqa: SLF001  # routers read it
    try:
        target = session.get_bind(clause=_update(tables))
        others = _binds_of_classes(session) if has_router else [*binds.items(), ("other work", session.bind or target)]
    finally:
        session._flushing = flushing  # noqa: SLF001  # routers read it
    for work, bind in others:
        # Compared by identity: a Session gives an Engine with execution options a connection of its own.
        if bind is not target:
            raise NotTransactional(
                f"this Session sends table {tables.jobs.name} to {target.engine!r}, but "
                f"{getattr(work, '__name__', work)} to {bind.engine!r}: "
                "two transactions could not commit together. Use a Session with one engine, "
                "or push on the connection of your work: session.connection(…)"
            )
    return target


def fixed_bind(session: Session) -> sa.Engine | sa.Connection | None:
    """
    The bind of a session, unless the session may go elsewhere: by a router, or by a listener that sets the `search_path`.
    """
    has_listener = any(not getattr(listener, "__module__", "").startswith("sqlqueue.") for listener in session.dispatch.after_begin)
    return None if has_listener or _has_router(session) or getattr(session, "execution_options", None) else session.bind


def _has_router(session: Session) -> bool:
    return getattr(session.get_bind, "__func__", None) is not Session.get_bind


def is_sharded(session: object) -> bool:
    sharding = sys.modules.get("sqlalchemy.ext.horizontal_shard")
    return sharding is not None and isinstance(session, sharding.ShardedSession)


def _bind_of_shard(session: Session, shard: str | None) -> sa.Engine | sa.Connection:
    if shard is None:
        raise NotTransactional(
            "a ShardedSession has a transaction in each shard; name that of your work with options(shard=…) on a Queue(shards=…), "
            "or push on its connection: session.connection(bind_arguments={'shard_id': …})"
        )
    try:
        return session.get_bind(shard_id=shard)
    except KeyError:
        raise NotTransactional(f"this ShardedSession has no shard {shard}: give it the same names as the queue") from None


@contextmanager
def pinned(made: Any, shard: str, engine: Any) -> Iterator[None]:
    """
    Keep a Session or AsyncSession on one shard inside the block. Afterwards it is as before: a scoped_session hands it out again.

    Args:
        engine: that of the shard, for a session that has none.
    """
    session: Any = sync_session(made)
    changes: list[tuple[Any, str, Any]] = []
    if is_sharded(session):
        choose = session.shard_chooser

        def choose_own(mapper: Any, instance: Any, *args: Any, **kwargs: Any) -> str:
            if instance is not None and (chosen := choose(mapper, instance, *args, **kwargs)) != shard:
                raise NotTransactional(f"this session is on shard {shard}, and a {type(instance).__name__} belongs to shard {chosen}")
            return shard

        changes = [(session, name, lambda *args, **kwargs: [shard]) for name in ("identity_chooser", "execute_chooser")]
        changes.append((session, "shard_chooser", choose_own))
    elif session.bind is None and engine is not None:
        changes = [(made, "bind", engine), (session, "bind", getattr(engine, "sync_engine", engine))]
    before = [(target, name, getattr(target, name, None)) for target, name, _ in changes]
    outer = session.info.get(SHARD)
    session.info[SHARD] = shard
    for change in changes:
        setattr(*change)
    try:
        yield
    finally:
        session.info[SHARD] = outer
        for change in before:
            setattr(*change)


def _binds_of_classes(session: Session) -> list[tuple[Any, Any]]:
    """
    Ask a session with a router of its own, as Flask-SQLAlchemy's, where it writes each class.
    """
    found: list[tuple[Any, Any]] = []
    for mapper in (mapper for registry in _all_registries() for mapper in registry.mappers):
        with suppress(Exception):  # it does not know a class that is for other sessions
            found.append((mapper.class_, session.get_bind(mapper, clause=sa.update(mapper.local_table))))  # type: ignore[arg-type]
    return found


@built_once
def _update(tables: Tables) -> sa.Update:
    return sa.update(tables.jobs)


def check_session(session: object, method: str) -> None:
    """
    Raises:
        TypeError: `method`, which may be asynchronous, does not take this first.
    """
    if method.endswith("_async"):
        check_async(session, method.removesuffix("_async"))
    elif not isinstance(session, Session | scoped_session | sa.Connection):
        if _is_async(session):
            raise TypeError(f"{method} takes a Session or Connection; for an {type(session).__name__} await {method}_async")
        raise TypeError(f"{method} takes a Session, scoped_session or Connection first, got {type(session).__name__}")


def check_async(session: object, method: str) -> Any:
    """
    Raises:
        TypeError: not an AsyncSession or AsyncConnection.
    """
    if _is_async(session):
        return session if hasattr(session, "run_sync") else session()  # type: ignore[operator]  # a scoped one
    if isinstance(session, Session | scoped_session | sa.Connection):
        raise TypeError(f"{method}_async takes an AsyncSession or AsyncConnection; for a {type(session).__name__} call {method}")
    raise TypeError(f"{method}_async takes an AsyncSession or AsyncConnection first, got {type(session).__name__}")


def session_first(method: F) -> F:
    """
    Check the session of a queue's method before Python counts the arguments. A caller who has forgotten the session would be told that
    the last argument is missing.
    """

    @wraps(method)
    def checked(queue: Any, /, *args: Any, **kwargs: Any) -> Any:
        if args:
            queue._pusher.check_session(args[0], method.__name__)  # noqa: SLF001  # it is the method's self
        return method(queue, *args, **kwargs)

    return cast(F, checked)


def sync_session(session: object) -> Session | None:
    """
    The Session behind any kind of session. Returns None for a Connection or a mock.
    """
    own: Any = session
    extension = sys.modules.get("sqlalchemy.ext.asyncio")
    # By type: a mock claims to be an instance of what it stands for.
    if issubclass(type(own), scoped_session) or (extension is not None and issubclass(type(own), extension.async_scoped_session)):
        own = own()
    if extension is not None and issubclass(type(own), extension.AsyncSession):
        own = own.sync_session
    return own if issubclass(type(own), Session) else None


def _is_async(session: object) -> bool:
    # Importing the extension fails without greenlet. An application that has such a session has imported it.
    extension = sys.modules.get("sqlalchemy.ext.asyncio")
    if extension is None:
        return False
    return isinstance(session, extension.AsyncSession | extension.AsyncConnection | extension.async_scoped_session)
