"""
Engines that a queue makes for itself, out of a URL or an engine of the application.
"""

from __future__ import annotations

import math
import time
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from typing import Any

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL, Engine
from sqlalchemy.exc import DBAPIError
from sqlalchemy.pool import AssertionPool, Pool, SingletonThreadPool, StaticPool

from ..._jobs.extras import install_command
from ...errors import NotConfigured
from ..dialects.base import Database
from ..dialects.failover import follow_failovers
from ..dialects.postgresql import prepare_nothing_behind_a_pooler
from ..dialects.urls import consumer_url, database_of, has_server
from ..errors import ErrorKind, kind_of, note_failed_connect
from ..sockets import enable_keepalive
from .connecting import connect_like, connect_through, connect_to_url
from .forks import FilePool
from .keeping import KeepingPool, KeepingSharingPool, keep_between_jobs
from .pools import PING_AFTER_IDLE, RETURNED, SharingPool, ShrinkingPool, copy_pool

__all__ = ["PRODUCER_WAIT", "consumer_engine", "producer_engine"]

PRODUCER_WAIT = 30  # seconds. On SQLite the write lock goes to one of those that wait, not to the first.

# The handlers and steps of a worker's ten slots take turns: a smaller pool would close and open connections all the time.
POOL = {"pool_size": 10, "max_overflow": 5}


def consumer_engine(source: URL | Engine) -> Engine:
    """
    An engine of the queue's own: READ COMMITTED, bounded waits for locks, and on SQLite transactions that lock at BEGIN.

    From an Engine with our driver it takes the way of connecting, with the application's own connect listeners, but none of its
    connections. From an engine with another driver it takes the connection arguments.
    """
    url = consumer_url(source if isinstance(source, URL) else source.url)
    database = _usable(url)
    options: dict[str, Any] = {"hide_parameters": True, "execution_options": _inherited_options(source)}
    pool_class = KeepingSharingPool if url.get_driver_name() == "psycopg" else SharingPool if database.locks_rows else FilePool
    if isinstance(source, Engine) and source.driver == url.get_driver_name() and not source.dialect.is_async and not _shares(source.pool):
        options["pool"] = pool = copy_pool(source.pool, pool_class)
        event.listen(pool, "connect", _end_transaction)
    else:
        options |= {"poolclass": pool_class, **POOL}
    if database.locks_rows:
        options["isolation_level"] = "READ COMMITTED"
    engine = sa.create_engine(url, **options)
    if isinstance(source, URL) or "pool" not in options:
        _set_up_connecting(engine, database, source)
    elif database.locks_rows:
        connect_through(engine, database, source)
    database.prepare(engine)
    _keep_errors(engine)
    event.listen(engine, "handle_error", _leave_a_server_that_refuses)
    return engine


def producer_engine(source: URL | Engine) -> Engine:
    """
    An engine for pushes and transactional handlers, if the queue was given a URL or an AsyncEngine.
    """
    url = consumer_url(source if isinstance(source, URL) else source.url)
    database = _usable(url)
    arguments = {} if database.locks_rows or "timeout" in url.query else {"timeout": PRODUCER_WAIT}
    # Only psycopg can tell without a round trip that a connection needs no reset.
    options = {"poolclass": KeepingPool if url.get_driver_name() == "psycopg" else ShrinkingPool if database.locks_rows else FilePool}
    engine = sa.create_engine(url, connect_args=arguments, execution_options=_inherited_options(source), **options, **POOL)
    _set_up_connecting(engine, database, source)
    if database.locks_rows:
        _ping_after_a_pause(engine)
        event.listen(engine, "connect", lambda connection, record: enable_keepalive(connection))
    follow_failovers(engine)
    if engine.driver == "psycopg":
        event.listen(engine, "connect", prepare_nothing_behind_a_pooler)
        keep_between_jobs(engine)
    return engine


def _inherited_options(source: URL | Engine) -> dict[str, Any]:
    schemas = None if isinstance(source, URL) else source.get_execution_options().get("schema_translate_map")
    return {"schema_translate_map": schemas} if schemas else {}


def _set_up_connecting(engine: Engine, database: Database, source: URL | Engine) -> None:
    event.listen(engine, "connect", _end_transaction, insert=True)
    if not has_server(engine.url):
        return
    if isinstance(source, URL):
        connect_to_url(engine, database)
    else:
        connect_like(engine, database, source)


def _usable(url: URL) -> Database:
    """
    Raises:
        NotConfigured: the driver is not installed, or cannot be imported.
    """
    database = database_of(dialect := url.get_dialect())
    if find_spec(database.package) is None:
        hint = install_command(database.package)
        raise NotConfigured(f"sqlqueue connects to {dialect.name} with the driver {database.package}, which is not installed: {hint}")
    try:
        import_module(database.package)
    except ImportError as error:
        reason = " ".join(str(error).split())
        raise NotConfigured(f"the driver {database.package} is installed, but cannot be imported: {reason}") from None
    return database


def _end_transaction(connection: Any, record: Any) -> None:
    """
    Commit what a listener of the application has begun on a new connection. SQLAlchemy and our own listeners would fail in it, or undo it.
    """
    connection.commit()


def _shares(pool: Pool) -> bool:
    """
    Whether threads share a connection: then what one of them commits or rolls back is what another has done half of.
    """
    return isinstance(pool, StaticPool | AssertionPool | SingletonThreadPool)


def _keep_errors(engine: Engine) -> None:
    """
    The application's `handle_error` listeners for all engines still see the errors of this one, but cannot replace them with others.
    """
    listeners: Any = engine.dialect.dispatch.handle_error.for_modify(engine.dialect.dispatch)
    theirs = listeners.parent_listeners
    listeners.parent_listeners = ()

    @event.listens_for(engine, "handle_error")
    def show(context: sa.engine.ExceptionContext) -> None:
        for listener in list(theirs):
            with suppress(Exception):
                listener(context)


def _leave_a_server_that_refuses(context: sa.engine.ExceptionContext) -> None:
    note_failed_connect(context)
    # After a failover the next connection may lead to a server that writes. The existing connections still lead to the old one.
    if isinstance(context.sqlalchemy_exception, DBAPIError) and kind_of(context.sqlalchemy_exception) is ErrorKind.UNAVAILABLE:
        context.is_disconnect = True


def _ping_after_a_pause(engine: Engine) -> None:
    """
    Hand out no connection that the server has closed meanwhile. With `pool_pre_ping` a busy worker would pay for a ping before every job.
    """

    def taken(connection: Any, record: Any, proxy: Any) -> None:
        if time.monotonic() - record.info.get(RETURNED, math.inf) > PING_AFTER_IDLE:
            try:
                engine.dialect.do_ping(connection)
            except Exception as error:
                raise sa.exc.InvalidatePoolError from error  # the pool opens another one

    event.listen(engine, "checkout", taken)
