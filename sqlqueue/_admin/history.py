"""
How many runs have ended in each minute, by queue.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import datetime

import sqlalchemy as sa

from .._database import after, now
from .._database.schema import Tables

__all__ = ["Ended", "Period", "delete_old_history", "read_history", "write_history"]

KEPT_FOR = 2 * 86_400 * 1_000_000
"""Microseconds."""
MOST_ROWS = 10_000


@dataclass(frozen=True, slots=True)
class Ended:
    """
    How many runs of a queue have ended on one worker.
    """

    queue: str
    done: int = 0
    failed: int = 0
    retried: int = 0


@dataclass(frozen=True, slots=True)
class Period:
    """
    How many runs of a queue had ended by a moment, since the last one.
    """

    at: datetime
    queue: str
    done: int
    failed: int
    retried: int


def write_history(connection: sa.Connection, tables: Tables, ended: Sequence[Ended]) -> None:
    """
    Add what has ended on a worker since its last call.
    """
    moment: datetime = connection.execute(sa.select(now())).scalar_one()
    minute = moment.replace(second=0, microsecond=0)  # the same for all workers, so that they can be added up
    connection.execute(sa.insert(tables.history), [{**asdict(one), "ended_at": minute} for one in ended])


def read_history(connection: sa.Connection, tables: Tables, hours: float) -> list[Period]:
    """
    The last hours, the newest first. At most 10,000 rows.
    """
    history = tables.history.c
    since = after(sa.literal(-round(hours * 3_600_000_000), sa.BigInteger()))
    sums = (sa.func.sum(column) for column in (history.done, history.failed, history.retried))
    query = sa.select(history.ended_at, history.queue, *sums).where(history.ended_at > since).group_by(history.ended_at, history.queue)
    rows = connection.execute(query.order_by(history.ended_at.desc()).limit(MOST_ROWS))
    return [Period(at, queue, *map(int, counts)) for at, queue, *counts in rows]


def delete_old_history(connection: sa.Connection, tables: Tables) -> None:
    """
    Delete what is older than two days.
    """
    history = tables.history.c
    is_old = history.ended_at < after(sa.literal(-KEPT_FOR, sa.BigInteger()))
    if old := connection.scalars(sa.select(history.id).where(is_old).order_by(history.ended_at).limit(MOST_ROWS // 20)).all():
        connection.execute(sa.delete(tables.history).where(history.id.in_(old)))
