"""
Lets fair keys take turns at a limit that they share. Nothing is stored for that: a slot goes to the key after the one that has left it.
"""

from __future__ import annotations

from collections.abc import Sequence

import sqlalchemy as sa

from .._database import by_fair_index
from .._database.dialects.claim_filter import key_range
from .._database.schema import Query, Tables, built_once
from .._jobs.delivery import Delivery
from .parking import is_parked

__all__ = ["waiters_in_turn"]


def waiters_in_turn(connection: sa.Connection, tables: Tables, limit: str, ended: Delivery, oldest: Sequence[int]) -> list[int]:
    """
    As many waiters as there are in `oldest`, from the lane of the job that has ended.

    Args:
        oldest: the first waiters, all of that priority. One without a key or of another queue gets a turn in each round.
    """
    jobs, (low, high) = tables.jobs.c, key_range(ended.queue, ended.priority)
    chosen: list[int] = []

    def first_after(key: str) -> sa.Row[int, str] | None:
        return connection.execute(_first_after(tables), {"after": key, "high": high, "limit": limit, "chosen": chosen}).first()

    key = ended.fair_key or low
    while len(chosen) < len(oldest):
        if (row := first_after(key)) is None:
            head = next(id for id in oldest if id not in chosen)
            is_in_round = str(connection.scalar(sa.select(jobs.fair_key).where(jobs.id == head))).startswith(low)
            if not is_in_round or (row := first_after(low)) is None:
                chosen.append(head)
                key = low
                continue
            if not chosen and row.fair_key == key:  # no other key waits
                return list(oldest)
        chosen.append(row.id)
        key = row.fair_key
    return chosen


@built_once
def _first_after(tables: Tables) -> Query:
    jobs = tables.jobs.c
    query = sa.select(jobs.id, jobs.fair_key).where(
        jobs.fair_key > sa.bindparam("after"),
        jobs.fair_key < sa.bindparam("high"),
        is_parked(tables),
        jobs.reserved_by == sa.bindparam("limit"),
        jobs.id.not_in(sa.bindparam("chosen", expanding=True)),
    )
    return by_fair_index(query.order_by(jobs.fair_key, jobs.available_at, jobs.id).limit(1), tables)
