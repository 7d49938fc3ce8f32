"""
Finds the jobs that a push would have replaced in place, had they not been leased. Their unique keys have new owners.

A job that has passed its key to its own successor is not replaced.
"""

from collections.abc import Mapping, Sequence, Set
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue._database import Database, by_primary_key, database_of, has_steps, now
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._driver.states import is_successor

__all__ = ["lock_replaced"]


class ReplacedJobs(NamedTuple):
    replacements: Mapping[int, int]
    """The new jobs' ids, by the old jobs' ids."""
    undecided: Set[int]
    """The jobs whose keys another transaction is changing. It may be replacing them, or deleting their replacements."""


def lock_replaced(connection: sa.Connection, tables: Tables, ids: Sequence[int]) -> ReplacedJobs:
    """
    Find which of these locked jobs a push has replaced, and lock their unique keys so that this cannot change.
    """
    database = database_of(connection.dialect)
    rows = connection.execute(_replaceable(tables, database), {"ids": ids}).all() if ids else []
    owners: dict[str, int | None] = {}
    if moved := sorted({row.unique_key for row in rows if row.is_replaced}):
        locked = connection.execute(_locking_owners(tables, database), {"ids": moved})
        owners |= {row.key: row.job_id for row in locked}
    if others := sorted({row.unique_key for row in rows}.difference(moved)):
        # The shared lock of a duplicate push must not delay a retry.
        shared = _owners(tables, database).with_for_update(read=True, skip_locked=True)
        locked = connection.execute(shared, {"ids": others})
        owners |= {row.key: row.job_id for row in locked}
    undecided = {row.id for row in rows if owners.get(row.unique_key) != row.owner}
    return ReplacedJobs({row.id: row.owner for row in rows if row.is_replaced and row.id not in undecided}, undecided)


@built_once
def _replaceable(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs.c
    keys = tables.keys.c
    new = tables.jobs.alias("new_job")
    # Not joins, for which PostgreSQL reads all jobs if it last counted none.
    owner = sa.select(keys.job_id).where(keys.key == jobs.unique_key).correlate(tables.jobs).scalar_subquery()
    new_job = (
        sa.select(new.c.id).where(new.c.id == keys.job_id, ~is_successor(new)).correlate(tables.keys).scalar_subquery()
    )
    replacement = sa.select(new_job).where(keys.key == jobs.unique_key, keys.job_id != jobs.id).scalar_subquery()
    query = sa.select(jobs.id, jobs.unique_key, owner.label("owner"), replacement.is_not(None).label("is_replaced"))
    query = query.where(database.among(jobs.id), jobs.unique_key.is_not(None))
    is_standalone = jobs.chain.is_(None) & jobs.batch_id.is_(None)
    # An expired job can lose its key to any push. The next claim ends it as `on_deadline` says.
    is_in_time = jobs.deadline.is_(None) | (jobs.deadline > now())
    return by_primary_key(query.where(is_standalone, ~has_steps(tables.jobs), is_in_time), tables.jobs)


@built_once
def _owners(tables: Tables, database: Database) -> Query:
    keys = tables.keys.c
    return by_primary_key(sa.select(keys.key, keys.job_id).where(database.among(keys.key)), tables.keys)


@built_once
def _locking_owners(tables: Tables, database: Database) -> Query:
    return database.lock_by_key(sa.select(tables.keys.c.key, tables.keys.c.job_id), tables.keys)
