"""
What follows the commit of a transition, and the repair of what nobody has followed up.

Nothing hands a turn or a slot on when a worker dies, when a push replaces the holder, or when a row is deleted by hand. Workers look for
such stalls every second, so they cost a delay and never a job.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import first_line
from .._database.schema import Query, Tables, built_once
from .._telemetry.logs import log
from .._waiting.admission import Admission
from .._waiting.gates import GATES, stalled_keys
from .._waiting.locked_keys import BATCH, LockedKeys
from .._waiting.snapshots import SnapshotWatch
from .._workflows.counts import unfolded_batches
from .batches import fold_batch
from .transition import FollowUp

__all__ = ["Stall", "find_stalls", "follow_up", "repair_of"]


class Stall(NamedTuple):
    """
    Something that waits although it need not. A busy queue shows these for a moment all the time.
    """

    kind: str
    key: Any
    state: int
    """Changes when it makes progress."""


def follow_up(locked: LockedKeys, watch: SnapshotWatch, tables: Tables, work: FollowUp) -> bool:
    """
    Do it in short transactions. Errors are logged. Returns whether more jobs may be due now.
    """

    def hand_on(connection: sa.Connection) -> bool:
        admission = Admission(connection, tables, locked, watch)
        admission.recheck(work.keys)
        return bool(admission.flush(is_repair=work.is_repair)[0])

    def fold(connection: sa.Connection, id: int) -> int | None:
        if (BATCH, id) in locked.keys:
            return None
        with locked.locking(connection, BATCH, [id]):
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


def find_stalls(connection: sa.Connection, tables: Tables, watch: SnapshotWatch) -> set[Stall]:
    """
    Takes no locks, and only one statement if no job waits for another.
    """
    *gates_in_use, has_changes = connection.execute(_in_use(tables)).one()
    found = {Stall(*key, state) for key, state in stalled_keys(connection, tables, watch, gates_in_use).items()}
    return found | {Stall(BATCH, *batch) for batch in unfolded_batches(connection, tables).items()} if has_changes else found


def repair_of(stalls: Collection[Stall]) -> FollowUp:
    """
    What ends these stalls.
    """
    batches, keys = (
        {stall.key for stall in stalls if stall.kind == BATCH},
        {(stall.kind, stall.key) for stall in stalls if stall.kind != BATCH},
    )
    return FollowUp(batches, keys, is_repair=True)


@contextmanager
def _logging_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # the jobs have ended all the same
        log.warning("waiting jobs and the callbacks of batches are delayed until a worker tries again: %s", first_line(error))


@built_once
def _in_use(tables: Tables) -> Query:
    return sa.select(*(gate.in_use(tables).exists() for gate in GATES.values()), sa.select(tables.batch_changes.c.id).exists())
