"""
The retry of a failed job from one of its steps.
"""

from collections.abc import Sequence
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue._database import has_steps
from sqlqueue._database.schema import Tables
from sqlqueue._driver.failed import erase_checkpoint
from sqlqueue._features.steps.descendants import queued_below
from sqlqueue._features.steps.forgetting import StepRow, forget_steps, read_rows, rows_from
from sqlqueue.errors import OptionError, StepError

__all__ = ["Rewind", "plan_rewind", "rewind_failed"]

MAX_LISTED = 30


class Rewind(NamedTuple):
    """
    The stored steps and the checkpoint that a retry from a step erases.
    """

    rows: Sequence[StepRow]
    has_checkpoint: bool


def plan_rewind(connection: sa.Connection, tables: Tables, id: int, name: str) -> Rewind:
    """
    Work out what retrying a failed job from a step would erase. Changes nothing.

    Raises:
        OptionError: the job has no record of this step.
        StepError: a join to be erased has unfinished children.
    """
    failed = tables.failed.c
    has_any = connection.scalar(sa.select(has_steps(tables.failed)).where(failed.id == id))
    stored = read_rows(connection, tables, id) if has_any else []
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
    return Rewind(rows, bool(has_checkpoint))


def rewind_failed(connection: sa.Connection, tables: Tables, id: int, plan: Rewind) -> None:
    """
    Erase a stored step and all later ones. This transaction has locked the failed job, and retries it next.
    """
    forget_steps(connection, tables, id, plan.rows)
    if plan.has_checkpoint:  # it may lie behind the forgotten steps, which the handler would then skip
        erase_checkpoint(connection, tables, id)


def _listed(items: Sequence[object]) -> str:
    last = ", ".join(map(str, items[-MAX_LISTED:]))
    return last if len(items) <= MAX_LISTED else f"{last} and {len(items) - MAX_LISTED:,} earlier ones"
