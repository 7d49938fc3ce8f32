"""
The state of circuit breakers: the number of exceptions in the current window, or the end of a pause.
"""

from datetime import timedelta

import sqlalchemy as sa

from sqlqueue._database import now
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.key_kinds import info_key

from .throttle_rows import BREAKER_OPEN, ListInfo, info_text, lock_state, set_state, update_info

__all__ = ["forget_exceptions", "note_exception", "read_pause", "shorten_pause"]


def read_pause(connection: sa.Connection, tables: Tables, breaker: Throttle) -> tuple[float, bool]:
    """
    The seconds until a breaker's pause ends, or 0, and whether the caller has to call `shorten_pause`.
    """
    row = connection.execute(_reading(tables), {"named": breaker.key, "info": info_key(breaker.key)}).one_or_none()
    if row is None or row.expires_at <= row.moment:
        return 0.0, False
    is_outdated = row.info is not None and ListInfo.from_text(breaker.key, row.info).is_outdated
    return float((row.expires_at - row.moment).total_seconds()), is_outdated


def shorten_pause(connection: sa.Connection, tables: Tables, breaker: Throttle) -> None:
    """
    Shorten a pause that began before a deploy to the length that the new settings give it.
    """
    state = lock_state(connection, tables, breaker.key, info_key(breaker.key))
    if update_info(connection, tables, breaker, state.info) and state.owner == BREAKER_OPEN:
        set_state(
            connection, tables, breaker.key, min(state.expires_at, state.moment + breaker.interval), owner=BREAKER_OPEN
        )


def note_exception(connection: sa.Connection, tables: Tables, breaker: Throttle, *, limit: int, per: float) -> bool:
    """
    Count an exception in the window that began with the first one. Returns True if that starts a pause.
    """
    key = breaker.key
    state = lock_state(connection, tables, key)
    is_over = state.expires_at <= state.moment
    if state.owner == BREAKER_OPEN and not is_over:
        return False  # this job had started before the pause
    number = 1 if is_over else (state.number or 0) + 1
    if number >= limit:
        set_state(connection, tables, key, state.moment + breaker.interval, owner=BREAKER_OPEN)
        return True
    window_end = state.moment + timedelta(seconds=per) if is_over else state.expires_at
    set_state(connection, tables, key, window_end, count=number)
    return False


def forget_exceptions(connection: sa.Connection, tables: Tables, breaker: Throttle) -> None:
    """
    Reset the count. A pause that has begun continues.
    """
    keys = tables.keys.c
    counted = (keys.key == breaker.key, keys.owner.is_(None), keys.expires_at > now())
    if connection.execute(sa.select(keys.key).where(*counted)).first():  # usually there is none, so nothing is locked
        connection.execute(sa.update(tables.keys).where(*counted).values(expires_at=now()))


@built_once
def _reading(tables: Tables) -> Query:
    keys = tables.keys.c
    query = sa.select(keys.expires_at, now().label("moment"), info_text(tables))
    return query.where(keys.key == sa.bindparam("named"), keys.owner == BREAKER_OPEN)
