"""
Reads only the recent part of known lanes, where a complete search would pass over all dead rows that an old snapshot
keeps.
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sqlqueue._consumer.lanes import Lane
from sqlqueue._database import after, by_ready_index, now
from sqlqueue._database.expressions import microseconds
from sqlqueue._database.schema import Instant, Query, Tables, built_once, in_utc
from sqlqueue._driver.claim import MIN_LEASE

__all__ = ["probe_lanes"]


def probe_lanes(
    connection: sa.Connection, tables: Tables, queues: Sequence[str], starts: Mapping[Lane, datetime]
) -> list[Lane] | None:
    """
    Find each lane's first due time, from its time in `starts` on. Returns None if the queues have another lane.

    It reads only up to `MIN_LEASE` seconds from now, as the dead versions of leased rows lie beyond. A lane without a
    row in that range counts as due at its end.
    """
    lanes = sorted(starts, key=lambda lane: (lane.queue, lane.priority))
    statement = _probing(tables, tuple(queues), tuple((lane.queue, lane.priority) for lane in lanes))
    row = connection.execute(statement, {f"start_{number}": starts[lane] for number, lane in enumerate(lanes)}).one()
    searched, horizon, has_others, *firsts = row
    if has_others:
        return None
    firsts = [horizon if first is None else in_utc(first) for first in firsts]
    found = [
        Lane(lane.queue, lane.priority, first, (first - searched).total_seconds(), lane.rank, searched)
        for lane, first in zip(lanes, firsts, strict=True)
    ]
    return sorted(found, key=lambda lane: (lane.precedence, lane.first))


@built_once
def _probing(tables: Tables, queues: tuple[str, ...], lanes: tuple[tuple[str, int], ...]) -> Query:
    jobs = tables.jobs.c
    horizon = after(microseconds(MIN_LEASE))

    def first(column: sa.Column[Any], *conditions: sa.ColumnElement[bool]) -> sa.ScalarSelect[Any]:
        query = sa.select(column).where(*conditions).order_by(jobs.queue, jobs.priority, jobs.available_at)
        return by_ready_index(query.limit(sa.literal_column("1")), tables).scalar_subquery()

    known = sorted({queue for queue, _ in lanes})
    gaps = [] if queues else [(*gap, jobs.queue.not_in(known)) for gap in _gaps(jobs.queue, known)]
    for name in queues or known:
        priorities = [priority for queue, priority in lanes if queue == name]
        gaps += [(jobs.queue == name, *gap) for gap in _gaps(jobs.priority, priorities)]
    firsts = []
    for number, (queue, priority) in enumerate(lanes):
        start = sa.bindparam(f"start_{number}", type_=Instant())
        is_recent = jobs.available_at.between(start, horizon)
        firsts.append(first(jobs.available_at, jobs.queue == queue, jobs.priority == priority, is_recent))
    has_others = sa.or_(*(first(jobs.id, *gap).is_not(None) for gap in gaps))
    # As an `Instant`, PostgreSQL would run each subquery three times, to see whether a datetime can hold the result.
    return sa.select(now(), horizon, has_others, *(sa.type_coerce(first, sa.DateTime()) for first in firsts))


def _gaps(column: sa.Column[Any], values: Sequence[Any]) -> Iterator[list[sa.ColumnElement[bool]]]:
    """
    Conditions for the ranges before, between and after these values.

    They cover all other values, even if the server sorts differently.
    """
    for low, high in itertools.pairwise([None, *values, None]):
        above = [] if low is None else [column > low]
        below = [] if high is None else [column < high]
        yield above + below
