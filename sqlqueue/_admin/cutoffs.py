"""
The last id or time that a bulk action covers, read as it starts. Jobs that are pushed or end later are left alone.
"""

from datetime import datetime, timedelta

import sqlalchemy as sa

from sqlqueue._database import now
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import EARLIEST, FAR

__all__ = ["failure_cutoff", "finish_cutoff", "last_queued_id"]


def last_queued_id(database: QueueDatabase) -> int:
    query = sa.select(sa.func.max(database.tables.jobs.c.id))
    return database.read(lambda connection: connection.scalar(query)) or 0


def failure_cutoff(database: QueueDatabase) -> datetime:
    return _after_newest(database, database.tables.failed.c.failed_at)


def finish_cutoff(database: QueueDatabase) -> datetime:
    return _after_newest(database, database.tables.finished.c.finished_at)


def _after_newest(database: QueueDatabase, ended_at: sa.ColumnElement[datetime]) -> datetime:
    """
    The instant after the newest ending. Ids would not do, because an old job can end at any time.

    Nor would the current time: on SQLite a job that has just ended may have the same timestamp.
    """
    query = sa.select(ended_at).where(ended_at <= now()).order_by(ended_at.desc()).limit(1)
    newest: datetime | None = database.read(lambda connection: connection.scalar(query), autocommit=True)
    return EARLIEST if newest is None else min(newest, FAR) + timedelta.resolution  # a damaged time reads as the latest
