"""
For `doctor`: whether workers could end the transaction of a handler whose host has vanished.

It tries that on a session of its own.
"""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress

import sqlalchemy as sa

from sqlqueue.errors import SqlQueueError

from . import DATABASE_ERRORS, consumer_engine, database_of, is_temporary
from .dialects.server_sessions import end_session, mark_session, sessions_of
from .notes import Note
from .queue_database import QueueDatabase

__all__ = ["examine_sessions"]


POOLER = "connections go through a pooler or proxy, and only it can end the transactions of a host that has vanished"
NO_NAMED_LOCKS = Note(
    "this server has no GET_LOCK, so workers cannot end the transactions of a host that has vanished",
    "enable TCP keepalives on the server: "
    "set tcp_keepalive_time = 10, tcp_keepalive_interval = 5 and tcp_keepalive_probes = 4",
)


def examine_sessions(database: QueueDatabase) -> Iterator[tuple[str, str]]:
    if not database_of(database.engine.dialect).locks_rows:
        return
    engines = {database.sessions.factory_engine(is_async=is_async) or database.engine for is_async in (False, True)}
    found = set()
    driver_error = database.engine.dialect.loaded_dbapi.Error
    for engine in engines:
        # An engine that cannot connect is not this check's subject.
        with suppress(*DATABASE_ERRORS, SqlQueueError, driver_error), ExitStack() as cleanup:
            probe = consumer_engine(engine) if engine.dialect.is_async else engine
            if probe is not engine:
                cleanup.callback(probe.dispose)
            found.add(_try_to_end_a_session(database, probe))
    yield from sorted(filter(None, found))


def _try_to_end_a_session(database: QueueDatabase, engine: sa.Engine) -> tuple[str, str] | None:
    kind = database_of(engine.dialect)
    owner = secrets.token_hex(16)
    with engine.connect() as victim:
        victim.detach()
        driver = victim.connection.dbapi_connection
        with closing(driver):  # type: ignore[type-var]
            try:
                if mark_session(driver, engine.dialect, owner, before=None) is None:
                    return Note(POOLER, kind.pooler_advice)
                victim.execute(sa.select(1))
                if sessions := database.read(lambda connection: sessions_of(connection, owner, seconds=0)):
                    database.read(lambda connection: end_session(connection, next(iter(sessions))))
                    return None
                if engine.url.username == database.engine.url.username and kind.may_lack_named_locks:
                    return NO_NAMED_LOCKS
            except (sa.exc.DBAPIError, engine.dialect.loaded_dbapi.Error) as error:
                if is_temporary(error):
                    raise
            finally:
                victim.invalidate()
    problem = "the queue's user cannot end the sessions of handlers, so a host that vanishes keeps its locks for hours"
    return problem, f"{kind.grant_advice}, or connect the queue as the user of its session_factory"
