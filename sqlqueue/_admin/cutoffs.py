"""
The last id or time that a bulk action covers, read as it starts. Jobs that are pushed or fail later are left alone.
"""

from datetime import datetime, timedelta

import sqlalchemy as sa

from sqlqueue._database import now
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import EARLIEST, FAR

__all__ = ["failure_cutoff", "last_queued_id"]


def last_queued_id(database: QueueDatabase) -> int:
    query = sa.select(sa.func.max(database.tables.jobs.c.id))
    return database.read(lambda connection: connection.scalar(query)) or 0


def failure_cutoff(database: QueueDatabase) -> datetime:
    """
    The instant after the newest failure. Ids would not do, because an old job can fail at any time.

    Nor would the current time: on SQLite a job that has just failed may have the same timestamp.
    """
    failed_at = database.tables.failed.c.failed_at
    query = sa.select(failed_at).where(failed_at <= now()).order_by(failed_at.desc()).limit(1)
    newest: datetime | None = database.read(lambda connection: connection.scalar(query), autocommit=True)
    return EARLIEST if newest is None else min(newest, FAR) + timedelta.resolution  # a damaged time reads as the latest
