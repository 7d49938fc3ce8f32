"""
Finds the server's session behind a connection, asks what it is doing, and ends it.

A session is marked once, with a named lock that lasts as long as the session. Only a session that is proved to be the
wanted one is ever ended. Behind a pooler nothing is marked: it may give a statement to another session.
"""

import hashlib
import json
from contextlib import closing
from enum import Enum, auto
from typing import Any, NamedTuple

import sqlalchemy as sa

from .orphaned_transactions import NOT_SUPPORTED, kill
from .poolers import is_behind_pooler
from .process_list import list_sessions

__all__ = ["Activity", "ServerSession", "activity_of", "end_session", "mark_session", "sessions_of"]

STARTED = "CAST(EXTRACT(epoch FROM backend_start) AS text)"
CLUSTER = "(SELECT system_identifier FROM pg_control_system())"
# MySQL has no start time of a session. The server and the user tell whether another connection would find it in its
# process list.
VIEWPOINT = "CONCAT(HEX(CONCAT_WS(' ', @@hostname, @@port, @@server_id)), ' ', HEX(CURRENT_USER()))"


class ServerSession(NamedTuple):
    id: int
    owner: str
    """Whose mark it has."""
    origin: str
    """On PostgreSQL when it started, or empty if its role could not see that. On MySQL its server and user."""
    cluster: int = 0
    """On PostgreSQL the system identifier, which a primary shares with its standbys."""


class Activity(Enum):
    WORKING = auto()
    ABSENT = auto()
    """The session is gone, or waits for its client."""
    UNKNOWN = auto()


def mark_session(
    connection: Any, dialect: sa.Dialect, owner: str, before: ServerSession | None, *, probes: bool = True
) -> ServerSession | None:
    """
    Tag a DBAPI connection's server session with `owner`'s lock, outside a transaction. Returns None behind a pooler.

    Args:
        before: the result of an earlier call, whose lock is released.
        probes: also look for a pooler that passes on real ids, which takes extra round trips.
    """
    id = _login_id(connection)
    # Most poolers make up the id that they give at login.
    if dialect.name == "postgresql":
        if probes and is_behind_pooler(connection, id):
            return None
        is_direct = f"pg_backend_pid() = {id:d}"
        unlock = f"pg_advisory_unlock_shared({_key(before.owner)})" if before else "0"
        statement = f"""
            SELECT {STARTED}, {CLUSTER}, {unlock}, pg_try_advisory_lock_shared({_key(owner)})
            FROM pg_stat_get_activity(pg_backend_pid()) WHERE {is_direct}"""
    else:
        is_direct = f"CONNECTION_ID() = {id:d}"
        unlock = f"RELEASE_LOCK('{_prefix(before.owner)}{id}')" if before else "0"
        statement = f"SELECT {VIEWPOINT}, 0, {unlock}, GET_LOCK('{_prefix(owner)}{id}', 0) FROM DUAL WHERE {is_direct}"
    with closing(connection.cursor()) as cursor:
        try:
            cursor.execute(statement)
        except dialect.loaded_dbapi.Error as error:
            if error.args[:1] != (NOT_SUPPORTED,):
                raise
            cursor.execute(f"SELECT {VIEWPOINT}, 0 FROM DUAL WHERE {is_direct}")
        rows = cursor.fetchall()
    connection.commit()
    return ServerSession(id, owner, rows[0][0] or "", int(rows[0][1])) if rows else None


def activity_of(connection: sa.Connection, session: ServerSession, seconds: float) -> Activity:
    """
    Ask the server whether a session is working on a statement.

    Args:
        seconds: a session that has been idle for less still counts as working, as its response may be in transit.
    """
    if connection.dialect.name == "postgresql":
        if connection.exec_driver_sql(f"SELECT {CLUSTER}").scalar() != session.cluster:
            return Activity.UNKNOWN  # another cluster, such as another writing node behind a load balancer
        is_waiting = f"COALESCE(wait_event IN ('ClientRead', 'ClientWrite'), false) AND state_change < {_ago(seconds)}"
        is_another = f"{STARTED} <> '{session.origin}'" if session.origin else "false"
        query = f"SELECT {is_another} OR {is_waiting}, state_change FROM pg_stat_activity WHERE pid = {session.id:d}"
        # The sessions of other roles show neither their start nor their state.
        is_absent, changed = _as_login_role(connection).exec_driver_sql(query).first() or (True, None)
        if is_absent:
            return Activity.ABSENT
        return Activity.UNKNOWN if changed is None else Activity.WORKING
    viewpoint = connection.exec_driver_sql(f"SELECT {VIEWPOINT}").scalar_one()
    if viewpoint.split()[0] != session.origin.split()[0]:
        return Activity.UNKNOWN  # the session may be on a former primary, or working on another node of a cluster
    listed = list_sessions(connection).get(session.id)
    if listed is None:
        return Activity.ABSENT if viewpoint == session.origin else Activity.UNKNOWN  # another user may not see it
    return Activity.ABSENT if listed.is_waiting and listed.seconds >= seconds else Activity.WORKING


def sessions_of(
    connection: sa.Connection, owner: str, seconds: float, *, in_this_database: bool = False
) -> dict[ServerSession, bool]:
    """
    Map each server session that is tagged for `owner` and may hold locks to whether it has neither begun nor ended a
    statement for `seconds`.
    """
    if connection.dialect.name != "postgresql":
        return _sessions_on_mysql(connection, owner, seconds, in_this_database=in_this_database)
    in_database = "AND datname = current_database()" if in_this_database else ""
    query = f"""
        SELECT pid, {STARTED}, state_change < {_ago(seconds)} FROM pg_stat_activity
        WHERE {_is_marked(owner)} AND xact_start IS NOT NULL {in_database}"""
    rows = _as_login_role(connection).exec_driver_sql(query)
    return {ServerSession(id, owner, origin): bool(is_silent) for id, origin, is_silent in rows}


def _sessions_on_mysql(
    connection: sa.Connection, owner: str, seconds: float, *, in_this_database: bool
) -> dict[ServerSession, bool]:
    """
    `sessions_of` with all tagged sessions, because only a privileged user can see which are in a transaction.
    """
    listed = list_sessions(connection)
    query = f"""
        SELECT id, DATABASE() FROM JSON_TABLE('{json.dumps(list(listed))}', '$[*]' COLUMNS (id bigint PATH '$')) AS ids
        WHERE IS_USED_LOCK(CONCAT('{_prefix(owner)}', id)) = id"""
    return {
        ServerSession(id, owner, ""): listed[id].seconds >= seconds
        for id, this_database in connection.exec_driver_sql(query)
        if not in_this_database or listed[id].database == this_database
    }


def end_session(connection: sa.Connection, session: ServerSession) -> None:
    """
    End a session, which rolls back its transaction. Does nothing if another session has its id by now.
    """
    if connection.dialect.name == "postgresql":
        is_same = f"{STARTED} = '{session.origin}'" if session.origin else _is_marked(session.owner)
        statement = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = {session.id:d} AND {is_same}"
        _as_login_role(connection).exec_driver_sql(statement)
    else:
        holder = connection.exec_driver_sql(f"SELECT IS_USED_LOCK('{_prefix(session.owner)}{session.id}')").scalar()
        if holder == session.id:
            kill(connection, session.id)


def _login_id(connection: Any) -> int:
    """
    The server session's id as the driver received it at login. 0 for an unknown driver.
    """
    driver = getattr(connection, "driver_connection", connection)  # inside the adapter for asyncio
    # asyncpg, psycopg2, the MySQL drivers
    for name in ("get_server_pid", "get_backend_pid", "thread_id"):
        ask = getattr(driver, name, None)
        if callable(ask):
            return int(ask())
    if key := getattr(driver, "_backend_key_data", None):  # pg8000
        return int.from_bytes(key[:4])
    return int(getattr(getattr(driver, "info", None), "backend_pid", 0))  # psycopg


def _as_login_role(connection: sa.Connection) -> sa.Connection:
    """
    Return to the login role for the rest of the transaction.

    After an application's SET ROLE, a user can neither see nor end its own sessions.
    """
    connection.exec_driver_sql("SET LOCAL ROLE NONE")
    return connection


def _is_marked(owner: str) -> str:
    key = "CAST(classid AS bigint) << 32 | CAST(objid AS bigint)"
    return f"pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1 AND {key} = {_key(owner)})"


def _ago(seconds: float) -> str:
    return f"statement_timestamp() - interval '{seconds:f} seconds'"


def _key(owner: str) -> int:
    return int.from_bytes(hashlib.sha256(f"sqlqueue {owner}".encode()).digest()[:8]) >> 1


def _prefix(owner: str) -> str:
    """
    The prefix of an owner's MySQL lock names. The session id follows, as a lock has one holder and cannot be listed.
    """
    return f"sqlqueue {_key(owner):x} "
