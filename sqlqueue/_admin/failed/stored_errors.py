"""
Advice on failed jobs whose plain retry replays the stored error of a step.
"""

from __future__ import annotations

import sqlalchemy as sa

from sqlqueue._database import has_steps, in_groups
from sqlqueue._database.schema import Tables
from sqlqueue._database.versions import has_v4
from sqlqueue._features.steps.records import FAILED, split_name
from sqlqueue._model.runs.steps import Kind
from sqlqueue._model.text import shell

from .failed_queries import Conditions

__all__ = ["describe_replay", "find_stored_errors"]


def find_stored_errors(connection: sa.Connection, tables: Tables, where: Conditions) -> dict[int, str]:
    """
    The last step with a stored error of each matching failed job, by id.
    """
    ids = connection.scalars(sa.select(tables.failed.c.id).where(*where, has_steps(tables.failed))).all()
    if not (ids and has_v4(connection, tables)):
        return {}
    steps = tables.steps.c
    query = sa.select(steps.job_id, steps.name).where(steps.kind == Kind.STEP.value, steps.state == FAILED)
    query = query.order_by(steps.started_at, steps.id)
    rows = (row for group in in_groups(ids) for row in connection.execute(query.where(steps.job_id.in_(group))))
    return {row.job_id: split_name(row.name)[0] for row in rows}


def describe_replay(found: dict[int, str], shard: str | None) -> str:
    """
    One line about the result of `find_stored_errors`, with the first job as the example.
    """
    id = min(found)
    others = f" ({len(found):,} of these jobs have such an error)" if len(found) > 1 else ""
    on_shard = "" if shard is None else f" --shard {shard}"
    command = f"sqlqueue failed retry --id {id} --from-step {shell.quote(found[id])}{on_shard}"
    return (
        f"a plain retry of job {id} replays the stored error of its step {found[id]!r}{others}: "
        f"to call that step again, use «{command}» while the job is failed; "
        "context.retrying() retries a step before its error is stored"
    )
