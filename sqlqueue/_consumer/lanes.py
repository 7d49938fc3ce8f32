"""
Lanes, and the query that finds all of them.
"""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import by_ready_index, database_of, now
from sqlqueue._database.schema import EARLIEST, Tables, in_utc

__all__ = ["Lane", "find_lanes", "first_due", "in_lane"]

MAX_QUEUES_IN_STATEMENT = 100


@dataclass(frozen=True, slots=True)
class Lane:
    """
    The jobs of one queue and one priority: one range of the index, by due time.
    """

    queue: str
    priority: int
    first: Any = EARLIEST
    """When its first row may be claimed, as the driver reads a timestamp."""
    due_in: float = 0.0
    """Seconds from the search until then. Not above 0 if it may be claimed now."""
    rank: int = 0
    """The position of its queue among those that were named."""
    searched: datetime = EARLIEST
    """When it was found, by the database's clock."""

    @property
    def precedence(self) -> tuple[int, float]:
        """
        The lane's sort key: queues in the requested order, then higher priorities.
        """
        # A row that was written by hand may have a string there on SQLite.
        return self.rank, -self.priority if isinstance(self.priority, int) else math.inf


def find_lanes(connection: sa.Connection, tables: Tables, queues: Sequence[str]) -> list[Lane]:
    """
    Find the lanes of these queues, or of all if none is named.

    Sorted by the order of `queues`, then higher priority, then the longest-due first row.
    """
    ranks = {name: rank for rank, name in enumerate(queues)}
    lanes = []
    # Each named queue is a branch of a UNION, and SQLite allows 500. With many queues, finding all lanes is faster too.
    named = queues if len(queues) <= MAX_QUEUES_IN_STATEMENT else ()
    for queue, priority, next_at, moment in database_of(connection.dialect).find_lanes(connection, tables, named):
        if queues and not named and queue not in ranks:
            continue
        searched = in_utc(moment)
        first = next_at
        due_in = (in_utc(next_at) - searched).total_seconds()
        if due_in > 0 and isinstance(moment, str) and _sorts_before(next_at, moment):
            # Otherwise this damaged row would hide the due jobs behind it.
            first = ""
            due_in = 0.0
        lanes.append(Lane(queue, priority, first, due_in, ranks.get(queue, 0), searched))
    return sorted(lanes, key=lambda lane: (lane.precedence, lane.first))


def _sorts_before(stored: str, timestamp: str) -> bool:
    """
    Whether `stored <= timestamp` in SQLite, which keeps timestamps as text and sorts numbers before any text.
    """
    try:
        float(stored)
    except ValueError:
        return stored <= timestamp
    return True


def in_lane(tables: Tables, lane: Lane) -> tuple[sa.ColumnElement[bool], ...]:
    """
    The conditions for a row to be in a lane.
    """
    return tables.jobs.c.queue == lane.queue, tables.jobs.c.priority == lane.priority


def first_due(connection: sa.Connection, tables: Tables, lane: Lane, skip: Collection[int]) -> int | None:
    """
    The id of the lane's first due job that is not in `skip`. A lock on a row does not hide it.
    """
    jobs = tables.jobs.c
    query = sa.select(jobs.id).where(*in_lane(tables, lane), jobs.available_at <= now(), jobs.id.not_in(skip))
    id: int | None = connection.scalar(by_ready_index(query.order_by(jobs.available_at, jobs.id).limit(1), tables))
    return id
