"""
The names of the job states, and the SQL condition for each.
"""

from collections.abc import Collection
from datetime import datetime

import sqlalchemy as sa

from sqlqueue._database import now
from sqlqueue._database.schema import FAR, Tables, built_once
from sqlqueue._driver.states import SUSPENSIONS, has_lease, is_parked, waits_for
from sqlqueue._features.finished.expiry import TOMBSTONE
from sqlqueue._model.text.failure import Reason
from sqlqueue.errors import OptionError

__all__ = [
    "FAILED_FILTERS",
    "FINISHED",
    "QUEUED",
    "QUEUED_FILTERS",
    "STATES",
    "STATE_FILTERS",
    "backs_off",
    "check_state",
    "due_since",
    "in_state",
    "is_cancelled",
    "is_kept",
    "state_of",
]

QUEUED = ("pending", "running", "delayed", "retrying", "blocked")
FINISHED = ("done", "discarded", "skipped")
STATES = (*QUEUED, "failed", *FINISHED)
"""A job is in exactly one of these."""
QUEUED_FILTERS = (*QUEUED, "queued", "waiting", "abandoned", "reserved", "due")
FAILED_FILTERS = ("failed", "cancelled")
"""A cancelled job has the state "failed". Only reports show it apart."""
STATE_FILTERS = (*STATES, "cancelled", "finished", "all", *QUEUED_FILTERS[len(QUEUED) :])
"""What a search accepts: states, groups of states, and synonyms."""


def check_state(state: object, allowed: Collection[str] = STATE_FILTERS) -> str:
    """
    Validate a state, and return it in lower case.

    Raises:
        OptionError: it is not in `allowed`.
    """
    if not isinstance(state, str) or state.lower() not in allowed:
        raise OptionError(f"state must be one of {', '.join(allowed)}, got {state!r:.50}")
    return state.lower()


def backs_off(jobs: sa.FromClause) -> sa.ColumnElement[bool]:
    """
    Whether a job that is due later waits for a retry. A suspended job does not, even if it has used attempts.
    """
    return sa.and_(jobs.c.attempts > 0, waits_for(jobs).is_(None) | waits_for(jobs).not_in(SUSPENSIONS))


@built_once
def in_state(tables: Tables, state: str) -> sa.ColumnElement[bool]:
    """
    The condition on the jobs table for one of `QUEUED_FILTERS`.
    """
    jobs = tables.jobs.c
    is_due = jobs.available_at <= now()
    is_held = has_lease(tables.jobs)
    is_later = ~is_held & ~is_due & (jobs.available_at <= FAR)
    conditions: dict[str, sa.ColumnElement[bool]] = {
        "pending": is_due,
        "running": is_held & ~is_due,
        "delayed": is_later & ~backs_off(tables.jobs),
        "retrying": is_later & backs_off(tables.jobs),
        "blocked": ~is_held & is_parked(tables.jobs),
        "queued": sa.true(),
        "waiting": ~is_held,
        "abandoned": is_held & is_due,
    }
    return conditions[{"reserved": "running", "due": "pending"}.get(state, state)]


@built_once
def state_of(tables: Tables, table: sa.Table) -> sa.ColumnElement[str]:
    """
    SQL for the state of a row in the jobs, failed or finished table.
    """
    if table is tables.jobs:
        return sa.case(*((in_state(tables, state), state) for state in QUEUED))
    return sa.literal("failed") if table is tables.failed else table.c.state


def due_since(tables: Tables) -> sa.ColumnElement[datetime]:
    """
    Since when a pending or blocked job has been due. NULL for other jobs.
    """
    jobs = tables.jobs.c
    is_due_and_blocked = in_state(tables, "blocked") & (jobs.due_at <= now())
    return sa.case((in_state(tables, "pending"), jobs.available_at), (is_due_and_blocked, jobs.due_at))


def is_cancelled(failed: sa.FromClause) -> sa.ColumnElement[bool]:
    """
    Whether a row of the failed table is a cancelled job. No index has the reason, so this reads the row.
    """
    return failed.c.reason == Reason.CANCELLED.value


def is_kept(tables: Tables) -> sa.ColumnElement[bool]:
    """
    Whether a finished job has not expired. Answers must not depend on when a worker last pruned.
    """
    # COALESCE keeps planners away from the index on expires_at: nearly all rows match.
    return (sa.func.coalesce(tables.finished.c.expires_at, now()) > now()) & (tables.finished.c.state != TOMBSTONE)
