"""
How new output wakes followers on PostgreSQL. A notification lists the ids of jobs, and none of their values.
"""

import threading
from collections.abc import Callable, Collection, Sequence
from typing import Any

import sqlalchemy as sa

from sqlqueue._database.schema import Tables

from .base import in_groups, text
from .notifications import channel_in
from .poolers import POOLED

__all__ = ["announce_output", "listen_for_output"]

IDS_PER_NOTIFICATION = 300  # it holds 8,000 bytes
STOP_CHECK_SECONDS = 0.25


def announce_output(connection: sa.Connection, tables: Tables, job_ids: Sequence[int]) -> None:
    for ids in in_groups(job_ids, IDS_PER_NOTIFICATION):
        values = {"channel": _channel(connection, tables), "ids": " ".join(map(str, ids))}
        connection.execute(text("SELECT CAST(pg_notify(:channel, :ids) AS text)"), values)


def listen_for_output(
    engine: sa.Engine, tables: Tables, hear: Callable[[Collection[int]], object], stop: threading.Event
) -> None:
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        if connection.info.get(POOLED):
            return
        driver: Any = connection.connection.driver_connection
        connection.detach()  # it stays open for long, and the pool may have no other one
        try:
            channel = engine.dialect.identifier_preparer.quote_identifier(_channel(connection, tables))
            connection.exec_driver_sql(f"LISTEN {channel}")
            while not stop.is_set():
                for note in driver.notifies(timeout=STOP_CHECK_SECONDS):
                    hear([int(word) for word in note.payload.split() if word.isdecimal()])
        finally:
            connection.invalidate()  # SQLAlchemy would log the traceback of a ROLLBACK that fails
            driver.close()


def _channel(connection: sa.Connection, tables: Tables) -> str:
    return channel_in(connection.schema_for_object(tables.output), tables.output.name)
