"""
How the queue's own engines connect: to the same server as the application, as securely, and within a time limit.
"""

import ssl
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from functools import partial
from typing import Any, cast

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import Engine
from sqlalchemy.exc import MissingGreenlet, SQLAlchemyError

from sqlqueue._database.dialects.base import Connect, Database, Untranslatable
from sqlqueue._database.patches.dialects import intercepting_connects
from sqlqueue._database.patches.pools import copy_pool
from sqlqueue._model.logs import log
from sqlqueue.errors import NotConfigured, SqlQueueError

__all__ = ["SLOW_CONNECT", "check_copying", "connect_like", "connect_to_url", "copy_pool_with_timeout"]

SLOW_CONNECT = 1.9  # seconds; just below libpq's shortest timeout
DIALECT_ARGUMENTS = ("context", "client_flag")
"""What SQLAlchemy itself passes to our drivers."""


def connect_to_url(engine: Engine, database: Database) -> None:
    """
    Give an engine that was made from a URL alone a connect timeout, and a warning about slow connects.
    """

    @event.listens_for(engine, "do_connect")
    def connect(dialect: sa.Dialect, record: Any, args: Sequence[Any], arguments: dict[str, Any]) -> Any:
        return _open(database, dialect.connect, args, arguments)


def copy_pool_with_timeout(source: Engine, kind: type[sa.QueuePool], database: Database) -> sa.Pool:
    """
    Copy the application's pool. The copy connects through the application's dialect, but within our time limit.
    """
    pool = cast(_TimeLimitedPool, copy_pool(source.pool, kind, _TimeLimitedPool))
    pool.limiting_connects = partial(intercepting_connects, source.dialect, partial(_open, database))
    pool.driver = source.dialect.loaded_dbapi
    return pool


class _TimeLimitedPool(sa.Pool):
    limiting_connects: Callable[[], AbstractContextManager[None]] = nullcontext
    driver: Any = None
    has_connected = False

    def connect(self) -> sa.PoolProxiedConnection:
        try:
            with self.limiting_connects():
                connection = super().connect()
        except SQLAlchemyError, SqlQueueError, self.driver.Error:
            raise
        except Exception as error:  # from a listener or a creator of the application
            if not self.has_connected:
                raise
            raise _as_connection_error(self.driver, error) from error
        self.has_connected = True
        return connection

    def recreate(self) -> sa.Pool:
        copy = cast(_TimeLimitedPool, super().recreate())
        copy.limiting_connects = self.limiting_connects
        copy.driver = self.driver
        copy.has_connected = self.has_connected
        return copy


def connect_like(engine: Engine, database: Database, source: Engine) -> None:
    """
    Make `engine` connect with the arguments of the application's engine `source`, translated for our driver.

    They are read at each connect, since passwords rotate.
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
            raise _as_connection_error(dialect.loaded_dbapi, error) from error


def _as_connection_error(driver: Any, error: Exception) -> Exception:
    """
    Wrap an error as the driver's connection error, so that a worker survives an outage of a password service.
    """
    wrapped: Exception = driver.OperationalError(f"connection failed: {type(error).__name__}: {error}")
    return wrapped


def check_copying(engine: Engine, database: Database, source: Engine) -> None:
    """
    Check that `connect_like` can copy the settings of an async engine, as far as possible without connecting.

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
    except Exception:  # the service that issues passwords may be down, which must not stop a worker
        return


def _cannot_copy(engine: Engine, database: Database, source: Engine, reason: Untranslatable) -> NotConfigured:
    url = engine.url.set(query={}).render_as_string(hide_password=True)
    return NotConfigured(
        f"the queue opens its own connections with {database.package}, "
        f"and cannot copy those of your {source.driver} engine: {reason}. "
        f"Give the queue a {database.package} engine or a URL such as {url}?{database.tls_example}, "
        "and keep your engine for handlers with session_factory="
    )


def _open(database: Database, connect: Connect, args: Sequence[Any], arguments: dict[str, Any]) -> Any:
    began = time.monotonic()
    connection = database.connect(connect, args, arguments)
    seconds = time.monotonic() - began
    if seconds > SLOW_CONNECT:
        hosts = arguments.get("host") or "the database"
        log.warning(
            "connecting to %s took %.0f s: a host is slow or does not answer (see connect_timeout)", hosts, seconds
        )
    return connection


class _Captured(BaseException):
    """
    Aborts a dummy connect once the driver's arguments are captured.

    Not an Exception, which a listener that retries would catch.
    """


def _arguments_of(source: Engine) -> dict[str, Any]:
    """
    The arguments that an engine would connect with now, after its `do_connect` listeners.

    A positional one is named `dsn`.
    """
    given: dict[str, Any] = {}

    def capture(connect: Connect, args: Sequence[Any], arguments: dict[str, Any]) -> None:
        given.update(arguments)
        if args and args[0]:
            given["dsn"] = args[0]
        raise _Captured

    try:
        with intercepting_connects(source.dialect, capture), closing(source.pool.recreate().connect()) as made:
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
