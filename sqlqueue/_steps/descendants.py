"""
The tree below a job: the children of its joins, their children, and so on.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import sqlalchemy as sa

from .._database import has_steps, in_groups
from .._database.schema import Tables
from .._database.versions import has_v4
from .._jobs.steps import Kind

__all__ = ["queued_below", "queued_descendants"]


def queued_descendants(connection: sa.Connection, tables: Tables, job_id: int) -> list[int]:
    """
    `queued_below` all joins of a job, open or not.
    """
    if not has_v4(connection, tables):
        return []
    return queued_below(connection, tables, _joins_of(connection, tables, [job_id]))


def queued_below(connection: sa.Connection, tables: Tables, batches: Collection[int]) -> list[int]:
    """
    The queued jobs in these batches and below them, parents first.

    No index has `batch_id`, so each level reads whole tables. It takes no locks.
    """
    queued: list[int] = []
    seen: set[int] = set()
    level = set(batches)
    while level:
        seen |= level
        below: set[int] = set()
        for group in in_groups(sorted(level)):
            members = connection.execute(_members(tables, group)).all()
            queued += sorted(row.id for row in members if row.is_queued)
            below |= _joins_of(connection, tables, [row.id for row in members])
            added = sa.select(tables.batches.c.id).where(tables.batches.c.batch_id.in_(group))
            below.update(connection.scalars(added))
        level = below - seen
    return queued


def _members(tables: Tables, batches: Sequence[int]) -> sa.Executable:
    """
    The members that are queued or may have children. One statement sees a job that is moving between two tables.
    """
    jobs = tables.jobs.c
    queued = sa.select(jobs.id, sa.literal_column("1").label("is_queued")).where(jobs.batch_id.in_(batches))
    ended = (
        sa.select(table.c.id, sa.literal_column("0")).where(table.c.batch_id.in_(batches), has_steps(table))
        for table in (tables.failed, tables.finished)
    )
    return sa.union_all(queued, *ended)


def _joins_of(connection: sa.Connection, tables: Tables, job_ids: Sequence[int]) -> set[int]:
    steps = tables.steps.c
    query = sa.select(steps.batch_id).where(steps.kind == Kind.JOIN.value, steps.batch_id.is_not(None))
    return {batch for ids in in_groups(job_ids) for batch in connection.scalars(query.where(steps.job_id.in_(ids)))}
