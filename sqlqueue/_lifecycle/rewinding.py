"""
The retry of a failed job from one of its steps.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from .._database import database_of, has_steps
from .._database.schema import Tables
from .._driver.failed import erase_checkpoint
from .._steps.descendants import queued_below
from .._steps.forgetting import StepRow, forget_steps, read_rows, rows_from
from ..errors import OptionError, StepError
from .retries import retry_failed

__all__ = ["Rewind", "plan_rewind", "rewind_failed"]

MAX_LISTED = 30


class Rewind(NamedTuple):
    """
    What a retry from a step affects.
    """

    rows: Sequence[StepRow]
    has_checkpoint: bool
    failed_at: datetime
    """Differs if the job has run again."""


def plan_rewind(connection: sa.Connection, tables: Tables, id: int, name: str) -> Rewind | None:
    """
    Check a retry from a step, and change nothing. Returns None if there is no such failed job.

    Raises:
        OptionError: the job has no record of this step.
        StepError: children of the joins to forget are unfinished.
    """
    failed = tables.failed.c
    query = sa.select(failed.failed_at, has_steps(tables.failed).label("has_steps"))
    job = connection.execute(query.where(failed.id == id)).first()
    if job is None:
        return None
    stored = read_rows(connection, tables, id) if job.has_steps else []
    rows = rows_from(stored, name)
    if not rows:
        names = dict.fromkeys(repr(row.name) for row in stored if row.is_starting_point)
        raise OptionError(
            f"job {id} has no record of a step {name!r} (it has {_listed([*names]) or 'none'}): "
            "a step without a record runs at a plain retry"
        )
    if unfinished := queued_below(connection, tables, {row.batch for row in rows if row.batch is not None}):
        raise StepError(
            f"job {id} would push children again that are unfinished (ids: {_listed(unfinished)}): "
            f"wait for them, or end all its children with «sqlqueue jobs cancel {id} --children»"
        )
    has_checkpoint = connection.scalar(sa.select(failed.checkpoint.is_not(None)).where(failed.id == id))
    return Rewind(rows, bool(has_checkpoint), job.failed_at)


def rewind_failed(
    connection: sa.Connection, tables: Tables, id: int, name: str, confirmed: Rewind | None = None
) -> Rewind | None:
    """
    Forget a step and all that began later, and retry the job. Returns and raises like `plan_rewind`.

    Args:
        confirmed: the plan that a person has agreed to. Any other is refused.
    """
    locking = database_of(connection.dialect).lock_by_key(sa.select(tables.failed.c.id), tables.failed)
    if connection.execute(locking, {"ids": [id]}).first() is None:
        return None
    plan = plan_rewind(connection, tables, id, name)
    assert plan is not None
    if confirmed is not None and plan != confirmed:
        raise StepError(f"job {id} has changed since its steps were listed, and was not retried: run the command again")
    forget_steps(connection, tables, id, plan.rows)
    if plan.has_checkpoint:  # it may lie behind the forgotten steps, which the handler would then skip
        erase_checkpoint(connection, tables, id)
    retry_failed(connection, tables, [id])
    return plan


def _listed(items: Sequence[object]) -> str:
    last = ", ".join(map(str, items[-MAX_LISTED:]))
    return last if len(items) <= MAX_LISTED else f"{last} and {len(items) - MAX_LISTED:,} earlier ones"
