"""
Reads the jobs of order keys through the `ordered_by` index, without claiming them.
"""

from collections.abc import Sequence, Set
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import MAX_IDS_PER_STATEMENT, Database, by_ordered_index, database_of, in_groups, now
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._driver.states import has_lease, is_parked

__all__ = ["from_floor", "in_line", "lock_backlog", "read_line", "read_lines"]

MAX_ROWS = 2000


def in_line(tables: Tables) -> sa.ColumnElement[bool]:
    """
    The condition that a job is in line for its order key. A delayed one is not, until it is due.
    """
    jobs = tables.jobs.c
    # A parked or leased job was due before. If it did not count, a clock that steps back could leave the line empty.
    return sa.or_(jobs.due_at <= now(), is_parked(tables.jobs), has_lease(tables.jobs))


def from_floor(query: Query, tables: Tables, key: sa.ColumnElement[str], floor: sa.ColumnElement[int]) -> Query:
    """
    Restrict a query to an order key's jobs from the id `floor` on, in order.

    With `ordered_by = key` PostgreSQL may walk the primary key, through all keys' jobs.
    """
    jobs = tables.jobs.c
    position = jobs.ordered_by, jobs.id
    return query.where(sa.tuple_(*position) >= sa.tuple_(key, floor), jobs.ordered_by <= key).order_by(*position)


def read_line(connection: sa.Connection, tables: Tables, key: str, floor: int, count: int) -> Sequence[sa.Row[Any]]:
    """
    The first jobs of an order key, from its floor on: `id`, `name`, `queue`, `priority`, `size` of the payload,
    `headers` and `batch_id`.
    """
    return connection.execute(_line(tables, floor > 0), {"key": key, "floor": floor, "count": count}).all()


def read_lines(connection: sa.Connection, tables: Tables, keys: Set[str], last_id: int) -> dict[str, list[sa.Row[Any]]]:
    """
    The first jobs of many order keys, up to `last_id`. A key's list may be cut short, but has no gaps.
    """
    lines: dict[str, list[sa.Row[Any]]] = {}
    for group in in_groups(sorted(keys)):
        query = _lines(tables, database_of(connection.dialect))
        for row in connection.execute(query, {"ids": group, "last": last_id}).all():
            lines.setdefault(row.ordered_by, []).append(row)
    return lines


def lock_backlog(
    connection: sa.Connection, tables: Tables, keys: Set[str], first_id: int, holders: Set[int]
) -> list[int]:
    """
    Lock some due jobs of these order keys from `first_id` on, except for those that have their turn. Returns their ids.
    """
    finding, locking = _backlog(tables, database_of(connection.dialect))
    values = {"ids": sorted(keys)[:MAX_IDS_PER_STATEMENT], "first": first_id}
    ids = set(connection.scalars(finding, values).all()) - holders
    locked: list[int] = []
    for group in in_groups(sorted(ids)):
        rows = connection.execute(locking, {"ids": group}).all()
        locked += [row[0] for row in rows if row[1] in keys]  # a push may have given a job another key meanwhile
    return locked


def _followers(tables: Tables) -> Query:
    jobs = tables.jobs.c
    size = sa.func.length(jobs.payload).label("size")
    query = sa.select(jobs.id, jobs.ordered_by, jobs.name, jobs.queue, jobs.priority, size, jobs.headers, jobs.batch_id)
    return query.where(in_line(tables))


@built_once
def _line(tables: Tables, has_floor: bool) -> Query:
    jobs = tables.jobs.c
    query = _followers(tables)
    key = sa.bindparam("key", type_=jobs.ordered_by.type)
    floor = sa.bindparam("floor", type_=sa.BigInteger())
    if has_floor:
        query = from_floor(query, tables, key, floor)
    else:
        query = query.where(jobs.ordered_by == key).order_by(jobs.id)
    return by_ordered_index(query.limit(sa.bindparam("count", type_=sa.Integer())), tables)


@built_once
def _lines(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs.c
    query = _followers(tables).where(database.among(jobs.ordered_by), jobs.id <= sa.bindparam("last"))
    return by_ordered_index(query.order_by(jobs.ordered_by, jobs.id).limit(MAX_ROWS), tables)


@built_once
def _backlog(tables: Tables, database: Database) -> tuple[Query, Query]:
    jobs = tables.jobs.c
    is_due = ~has_lease(tables.jobs), jobs.available_at <= now()
    finding = sa.select(jobs.id).where(database.among(jobs.ordered_by), jobs.id >= sa.bindparam("first"), *is_due)
    finding = by_ordered_index(finding.order_by(jobs.ordered_by, jobs.id).limit(MAX_ROWS), tables)
    return finding, database.lock_by_key(sa.select(jobs.id, jobs.ordered_by).where(*is_due), tables.jobs)
