"""
How the queue's own engines connect: to the same place as the application's engine, no less securely, and within a time limit.
"""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any, TypeAlias

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import Engine
from sqlalchemy.exc import MissingGreenlet

from ..._telemetry.logs import log
from ...errors import NotConfigured
from ..dialects.base import Connect, Database, Untranslatable

__all__ = ["SLOW_CONNECT", "check_copying", "connect_like", "connect_through", "connect_to_url"]

SLOW_CONNECT = 1.9  # seconds; just below libpq's shortest timeout
DIALECT_ARGUMENTS = ("context", "client_flag")
"""What SQLAlchemy itself passes to our drivers."""

Hook: TypeAlias = Callable[[Connect, Sequence[Any], dict[str, Any]], Any]
"""Called in place of the driver, with its connect function and the positional and keyword arguments."""


def connect_to_url(engine: Engine, database: Database) -> None:
    """
    Set up an engine that was made from a URL alone.
    """

    @event.listens_for(engine, "do_connect")
    def connect(dialect: sa.Dialect, record: Any, args: Sequence[Any], arguments: dict[str, Any]) -> Any:
        return _open(database, dialect.connect, args, arguments)


def connect_through(engine: Engine, database: Database, source: Engine) -> None:
    """
    Set up an engine whose pool is a copy of the application's, and so connects through the application's dialect.
    """
    check_out = engine.raw_connection
    hook = partial(_open, database)

    def raw_connection() -> sa.PoolProxiedConnection:
        with _intercepting(source.dialect, hook):
            return check_out()

    engine.raw_connection = raw_connection  # type: ignore[method-assign]  # no event comes before a checkout


def connect_like(engine: Engine, database: Database, source: Engine) -> None:
    """
    Set up an engine to translate the arguments of the application's engine. They are read at each connect, since passwords rotate.
    """

    @event.listens_for(engine, "do_connect")
    def connect(dialect: sa.Dialect, record: Any, args: Sequence[Any], arguments: dict[str, Any]) -> Any:
        ours = {name: arguments[name] for name in DIALECT_ARGUMENTS if name in arguments}
        try:
            with database.translated(source.driver, _arguments_of(source)) as theirs:
                return _open(database, dialect.connect, (), theirs | ours)
        except Untranslatable as reason:
            raise _cannot_copy(engine, database, source, reason) from None
        except dialect.loaded_dbapi.Error:
            raise
        except Exception as error:
            # As a connection error, so that a worker outlasts an outage of the service that issues passwords.
            raise dialect.loaded_dbapi.OperationalError(f"connection failed: {type(error).__name__}: {error}") from error


def check_copying(engine: Engine, database: Database, source: Engine) -> None:
    """
    Find out what `connect_like` would refuse of an async engine, as far as that needs no connection.

    Raises:
        NotConfigured: the queue cannot connect as that engine does.
    """
    try:
        # The certificates that an SSLContext trusts may only show in a handshake.
        given = {name: value for name, value in _arguments_of(source).items() if not isinstance(value, ssl.SSLContext)}
        with database.translated(source.driver, given):
            pass
    except Untranslatable as reason:
        raise _cannot_copy(engine, database, source, reason) from None
    except Exception:  # of the service that issues passwords, whose outage a worker outlasts
        return


def _cannot_copy(engine: Engine, database: Database, source: Engine, reason: Untranslatable) -> NotConfigured:
    url = engine.url.set(query={}).render_as_string(hide_password=True)
    return NotConfigured(
        f"the queue opens its own connections with {database.package}, and cannot copy those of your {source.driver} engine: "
        f"{reason}. Give the queue a {database.package} engine or a URL such as {url}?{database.tls_example}, "
        "and keep your engine for handlers with session_factory="
    )


def _open(database: Database, connect: Connect, args: Sequence[Any], arguments: dict[str, Any]) -> Any:
    began = time.monotonic()
    connection = database.connect(connect, args, arguments)
    if (seconds := time.monotonic() - began) > SLOW_CONNECT:
        hosts = arguments.get("host") or "the database"
        log.warning("connecting to %s took %.0f s: a host is slow or does not answer (see connect_timeout)", hosts, seconds)
    return connection


class _Captured(BaseException):
    """
    Ends an attempt to connect once its arguments are known. Not an Exception, which a listener that retries would catch.
    """


def _arguments_of(source: Engine) -> dict[str, Any]:
    """
    The arguments that an engine would connect with now, after its `do_connect` listeners. A positional one is named `dsn`.
    """
    given: dict[str, Any] = {}

    def capture(connect: Connect, args: Sequence[Any], arguments: dict[str, Any]) -> None:
        given.update(arguments, **({"dsn": args[0]} if args and args[0] else {}))
        raise _Captured

    try:
        with _intercepting(source.dialect, capture), closing(source.pool.recreate().connect()) as made:
            # The application's own code has connected. Only libpq can tell how.
            info = getattr(made.driver_connection, "info", None)
            if not isinstance(source.pool, sa.StaticPool):  # whose creator may return a connection that is in use
                made.detach()
            if info is not None and source.driver in ("psycopg", "psycopg2"):
                parameters = info.get_parameters() if source.driver == "psycopg" else info.dsn_parameters
                return {**parameters, "password": info.password}
    except _Captured:
        if "async_creator_fn" not in given:
            return given
    except MissingGreenlet:
        raise Untranslatable("its async_creator or do_connect listener needs your event loop") from None
    raise Untranslatable("a creator of your own opens them, with settings that the queue cannot see")


_hook: ContextVar[tuple[sa.Dialect, Hook] | None] = ContextVar("sqlqueue_connect_hook", default=None)


@contextmanager
def _intercepting(dialect: sa.Dialect, hook: Hook) -> Iterator[None]:
    """
    Call `hook` in place of the driver when this thread connects through the dialect. The application's own connects are not affected.

    A `do_connect` listener would not do. It has to run after the application's, which can be added at any time, and changing the
    listeners breaks a connect that another thread has under way.
    """
    connect = dialect.connect
    if getattr(connect, "func", None) is not _connect_or_hook:
        dialect.connect = partial(_connect_or_hook, dialect, connect)  # type: ignore[method-assign]
    token = _hook.set((dialect, hook))
    try:
        yield
    finally:
        _hook.reset(token)


def _connect_or_hook(dialect: sa.Dialect, connect: Connect, /, *args: Any, **arguments: Any) -> Any:
    active = _hook.get()
    if not active or active[0] is not dialect:
        return connect(*args, **arguments)
    token = _hook.set(None)  # `connect` may be another wrapper around this function
    try:
        return active[1](connect, args, arguments)
    finally:
        _hook.reset(token)
