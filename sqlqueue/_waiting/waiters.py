"""
The jobs that are parked for a limit, and which of them are next: by priority, then by id.

Fair keys take turns at a limit that they share. Nothing is stored for that: a slot goes to the key after the one that has left it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from .._database import by_fair_index
from .._database.dialects.claim_filter import key_range
from .._database.schema import Query, Tables, built_once
from .._jobs.delivery import Delivery
from .parking import is_parked

__all__ = ["rank_of", "read_waiters", "waiter_key", "waiters_in_turn"]


def waiter_key(limit: str, priority: object, id: int) -> str:
    """
    These sort by priority, then by id.
    """
    rank = min(max(100 - priority, 0), 200) if isinstance(priority, int) else 200
    return f"{limit}/wait/{rank * 10**17 + id:020d}"


def rank_of(waiter: str) -> int:
    return int(waiter[-20:])


def read_waiters(
    connection: sa.Connection, tables: Tables, limit: str, count: int, *, floor: int, after: str | None = None
) -> Sequence[sa.Row[Any]]:
    """
    The first waiters of a limit from this rank on. `waits_for` is the limit that the job is really parked for: it may have been replaced or
    deleted.
    """
    prefix = f"{limit}/wait/"
    values = {"prefix": prefix, "after": after or f"{prefix}{max(floor - 1, 0):020d}", "last": prefix + "9" * 20, "count": count}
    return connection.execute(_waiters(tables), values).all()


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
def _waiters(tables: Tables) -> Query:
    jobs, keys = tables.jobs.c, tables.keys.c
    prefix: sa.BindParameter[str] = sa.bindparam("prefix", type_=sa.String())
    waits_for = sa.select(jobs.reserved_by).where(jobs.id == keys.job_id, is_parked(tables)).scalar_subquery()
    priority = sa.select(jobs.priority).where(jobs.id == keys.job_id).scalar_subquery()
    in_range = (keys.key > sa.bindparam("after"), keys.key <= sa.bindparam("last"))
    # Some collations sort other keys into the range, and so may a user's key that contains "/wait/".
    is_waiter = (sa.func.substr(keys.key, 1, sa.func.length(prefix)) == prefix, sa.func.length(keys.key) == sa.func.length(prefix) + 20)
    query = sa.select(keys.key, keys.job_id, waits_for.label("waits_for"), priority.label("priority")).where(*in_range, *is_waiter)
    return query.order_by(keys.key).limit(sa.bindparam("count", type_=sa.Integer()))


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
