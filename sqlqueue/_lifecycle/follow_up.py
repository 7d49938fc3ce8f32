"""
What follows the commit of a transition, and the repair of what nobody has followed up.

Nothing hands a turn or a slot on when a worker dies, when a push replaces the holder, or when a row is deleted by hand. Workers look for
such stalls every second, so they cost a delay and never a job.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import MAX_IDS_PER_STATEMENT, first_line
from .._database.schema import Query, Tables, built_once
from .._telemetry.logs import log
from .._waiting.admission import Admission
from .._waiting.cancelled import cancelled_leases
from .._waiting.limit_rows import limits_in_use
from .._waiting.limits import stalled_limits
from .._waiting.locked_keys import Kind, LockedKeys
from .._waiting.turns import stalled_turns
from .._workflows.counts import unfolded_batches
from .batches import fold_batch
from .transition import FollowUp

__all__ = ["Stall", "find_stalls", "follow_up", "repair_of"]


class Stall(NamedTuple):
    """
    Something that waits although it need not. A busy queue shows these for a moment all the time.
    """

    kind: Kind
    key: Any
    state: int
    """Changes when it makes progress."""


def follow_up(locked: LockedKeys, tables: Tables, work: FollowUp) -> bool:
    """
    Do it in short transactions. Errors are logged. Returns whether more jobs may be due now.
    """

    def hand_on(connection: sa.Connection) -> bool:
        admission = Admission(connection, tables, locked)
        admission.recheck(work.keys)
        return bool(admission.flush(work.wake_at_least)[0])

    def fold(connection: sa.Connection, id: int) -> int | None:
        if ("batch", id) in locked.keys:
            return None
        with locked.locking(connection, "batch", [id]):
            return fold_batch(connection, tables, id)

    has_changed = work.has_woken
    if work.keys:
        with _logging_errors():
            has_changed |= locked.write(hand_on)
    batches = set(work.batches)
    while batches:
        parents = set()
        for id in sorted(batches, reverse=True):
            with _logging_errors():  # one that cannot be read must not keep the others waiting
                parents.add(locked.write(partial(fold, id=id)))
                has_changed = True
        batches = {id for id in parents if id is not None}
    return has_changed


def find_stalls(connection: sa.Connection, tables: Tables) -> set[Stall]:
    """
    Takes no locks, and only one statement if no job waits for another.
    """
    has_turns, has_limits, has_changes = connection.execute(_in_use(tables)).one()
    cancelled = cancelled_leases(connection, tables) if has_turns or has_limits else set()
    found: set[Stall] = set()
    if has_turns:
        found.update(Stall("turn", *one) for one in stalled_turns(connection, tables, cancelled).items())
    if has_limits:
        found.update(Stall("limit", *one) for one in stalled_limits(connection, tables, cancelled).items())
    if has_changes:
        found.update(Stall("batch", *one) for one in unfolded_batches(connection, tables).items())
    return found


def repair_of(stalls: Iterable[Stall]) -> FollowUp:
    """
    What ends these stalls.
    """
    work = FollowUp()
    by_kind: dict[str, set[Any]] = {"turn": work.keys.order, "limit": work.keys.limits, "batch": work.batches}
    for stall in stalls:
        by_kind[stall.kind].add(stall.key)
    # The first waiters of a limit may be in a queue that nobody works on, so many are woken. Those that find no slot are parked again.
    work.wake_at_least = MAX_IDS_PER_STATEMENT // max(len(work.keys.limits), 1)
    return work


@contextmanager
def _logging_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # the jobs have ended all the same
        log.warning("waiting jobs and the callbacks of batches are delayed until a worker tries again: %s", first_line(error))


@built_once
def _in_use(tables: Tables) -> Query:
    return sa.select(sa.select(tables.turns.c.key).exists(), limits_in_use(tables).exists(), sa.select(tables.batch_changes.c.id).exists())
