"""
Finds the due jobs that claims skip because another transaction has locked them.
"""

from collections.abc import Callable

import sqlalchemy as sa

from sqlqueue._database import after, by_ready_index, database_of, in_groups, microseconds
from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import has_lease, leased_by, lock_leases

from .lanes import Lane, find_lanes, in_lane

__all__ = ["find_locked_jobs"]

PROBED_JOBS = 10  # at the head of each lane
DUE_SOON = 1.0  # seconds. A claim postpones a job by less while its unique key is locked


def find_locked_jobs(
    connection: sa.Connection, tables: Tables, worker: str, is_wanted: Callable[[Lane], bool]
) -> set[int]:
    """
    The ids of the next due jobs that a claim would skip, because their rows or their unique keys are locked.

    Of the jobs with an expired lease, only those of this worker count.
    """
    jobs = tables.jobs
    keys = tables.keys
    soon = after(microseconds(DUE_SOON))
    is_candidate = ~has_lease(jobs) | (leased_by(jobs) == worker)
    first = sa.select(jobs.c.id, jobs.c.unique_key).where(jobs.c.available_at <= soon, is_candidate)
    first = first.order_by(jobs.c.available_at, jobs.c.id).limit(PROBED_JOBS)
    due: dict[int, str | None] = {}
    for lane in filter(is_wanted, find_lanes(connection, tables, ())):
        if lane.due_in <= DUE_SOON:
            rows = connection.execute(by_ready_index(first.where(*in_lane(tables, lane)), tables))
            due.update((row.id, row.unique_key) for row in rows)
    database = database_of(connection.dialect)
    locked = set(due)
    locked_keys: set[str] = set()
    for ids in in_groups(sorted(due)):
        locked -= {id for id, *_ in lock_leases(connection, tables, ids)}
    for names in in_groups(sorted({key for key in due.values() if key is not None})):
        key_rows = sa.select(keys.c.key)
        locked_keys.update(connection.scalars(key_rows.where(keys.c.key.in_(names))))
        locked_keys.difference_update(connection.scalars(database.lock_by_key(key_rows, keys), {"ids": names}))
    return locked | {id for id, key in due.items() if key in locked_keys}
