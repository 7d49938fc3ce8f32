"""
Reads the list of sessions on MySQL and MariaDB.

The list has the text of each running statement. While one of those contains an emoji or binary data, MySQL 9 refuses
every query of `information_schema.processlist`, and a driver cannot decode `SHOW PROCESSLIST`. So it is read as bytes.
"""

import re
from typing import NamedTuple

import sqlalchemy as sa

__all__ = ["list_sessions"]

SET_CHARACTER_SET = sa.text("SET character_set_results = :name")


class ListedSession(NamedTuple):
    database: str
    is_waiting: bool
    """It waits for its client."""
    seconds: int
    """Since it has begun or ended a statement."""
    waits_for_lock: bool
    """It waits for a lock on a table or a name. Row locks do not show here."""


def list_sessions(connection: sa.Connection) -> dict[int, ListedSession]:
    """
    The sessions that the connection's user may see, by id.
    """
    character_set = connection.exec_driver_sql("SELECT @@character_set_results").scalar()
    connection.execute(SET_CHARACTER_SET, {"name": "binary"})
    try:
        rows = connection.exec_driver_sql("SHOW PROCESSLIST").all()
    finally:
        if not connection.invalidated:
            connection.execute(SET_CHARACTER_SET, {"name": character_set})
    return {
        int(id): ListedSession(_text(database), _text(command) == "Sleep", int(seconds or 0), _is_lock_wait(state))
        for id, _user, _host, database, command, seconds, state, *_ in rows
    }


def _is_lock_wait(state: bytes | str | None) -> bool:
    return re.fullmatch("Waiting for .* lock|User lock", _text(state)) is not None


def _text(value: bytes | str | None) -> str:
    return value.decode(errors="replace") if isinstance(value, bytes) else value or ""
