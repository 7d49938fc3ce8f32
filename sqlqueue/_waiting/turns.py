"""
Whose turn it is among the jobs with one `ordered_by`.

A row of `sqlqueue_turns` names that job, from its first claim through all its retries. The next one is the due job with the lowest id.

While a cancelled job may still run, the row has its id negated. So if the job is retried meanwhile, it does not inherit the turn.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from dataclasses import dataclass
from functools import cache
from typing import Any

import sqlalchemy as sa

from .._database import MAX_IDS_PER_STATEMENT, Database, by_ordered_index, database_of, in_groups, lock_or_insert, now
from .._database.schema import Query, Tables, built_once
from .parking import is_parked

__all__ = ["Turns", "in_line", "stalled_turns"]

NOBODY = 0
ONE = sa.literal_column("1", sa.Integer())  # with a parameter as its LIMIT, PostgreSQL plans each execution anew


@dataclass(slots=True)
class _Turn:
    stored: sa.Row[Any]
    holder: int
    has_waiting: bool
    needs_wakeup: bool = False
    is_cancelled: bool = False
    """The holder was cancelled and may still run."""
    is_taken: bool = False
    """This transaction has claimed the holder."""

    def update(self, state: sa.Row[Any], *, is_wanted: bool) -> None:
        """
        Pass the turn on if its holder is out of the line.
        """
        if state.holder_is_parked is not None:
            self.needs_wakeup = bool(state.holder_is_parked)
        else:
            self.holder = state.first if state.first is not None and (is_wanted or self.has_waiting) else NOBODY
            self.needs_wakeup = self.holder != NOBODY and self.has_waiting


class Turns:
    """
    The turns that one transaction has locked.

    Args:
        cancelled: returns the leases of cancelled jobs that may still run.
    """

    def __init__(self, connection: sa.Connection, tables: Tables, cancelled: Callable[[], Set[tuple[int, str]]]) -> None:
        self._connection = connection
        self._tables = tables
        self._database = database_of(connection.dialect)
        self._cancelled = cancelled
        self._turns: dict[str, _Turn] = {}

    def lock(self, wanted: Set[str], left: Set[str], *, settled: Set[int], exist: bool) -> None:
        """
        Lock keys, and pass on each turn whose holder is gone.

        A key without a row gets one for the time. Otherwise a concurrent claim could give the turn to a job that is being deleted here.

        Args:
            wanted: the keys of claimed jobs.
            left: the keys of jobs that have left the table.
            settled: the ids of jobs whose handlers have certainly ended.
            exist: the rows are expected to be there.
        """
        new = [{"key": key, "job_id": NOBODY, "has_waiting": False} for key in (wanted | left) - self._turns.keys()]
        rows = lock_or_insert(self._connection, self._tables.turns, _locking(self._tables, self._database, exist), new, exist=exist)
        self._turns |= {row.key: _Turn(row, row.job_id, row.has_waiting) for row in rows}
        # The usual settlement has read the successor along with the lock. If that one is gone by now, its wakeup fails and is repeated.
        passed = {row.key for row in rows if exist and row.job_id in settled and (row.first is not None or not row.has_waiting)}
        for key in passed:
            self._turns[key].update(self._turns[key].stored, is_wanted=False)
        vacant = {key for key in wanted if self._turns[key].holder == NOBODY}
        # The others are read in a statement of their own, which sees what was committed while we waited for the lock.
        for keys in in_groups(sorted(({row.key for row in rows} | left | vacant) - passed)):
            cancelled = cache(self._cancelled)
            for state in self._connection.execute(_reading(self._tables, self._database), {"ids": keys}).all():
                turn = self._turns[state.key]
                holder = abs(turn.holder)
                if holder != NOBODY and holder not in settled and any(id == holder for id, _ in cancelled()):
                    turn.is_cancelled = True
                    if state.holder_is_parked is None:  # it has left the line
                        turn.holder = -holder
                elif not turn.is_taken:
                    turn.update(state, is_wanted=state.key in wanted)

    def has_turn(self, key: str, id: int) -> bool:
        """
        Whether a claimed job may run. If not, it has to be parked.
        """
        turn = self._turns[key]
        if turn.holder == id and not turn.is_cancelled:
            turn.needs_wakeup, turn.is_taken = False, True
            return True
        turn.has_waiting = True
        return False

    def had_waiters(self, key: str) -> bool:
        """
        Whether jobs of a key may have been parked before this transaction.
        """
        return bool(self._turns[key].stored.has_waiting)

    def holders(self) -> set[int]:
        return {turn.holder for turn in self._turns.values()}

    def successors(self) -> dict[int, str]:
        """
        The jobs that have their turn and may be parked, with their keys.
        """
        return {turn.holder: key for key, turn in self._turns.items() if turn.needs_wakeup}

    def flush(self) -> None:
        table = self._tables.turns
        for keys in in_groups([key for key, turn in self._turns.items() if turn.holder == NOBODY]):
            self._connection.execute(self._database.delete_by_key(table), {"ids": keys})
        changed = [
            {"key": key, "job_id": turn.holder, "has_waiting": turn.has_waiting}
            for key, turn in self._turns.items()
            if turn.holder != NOBODY and (turn.holder, turn.has_waiting) != (turn.stored.job_id, turn.stored.has_waiting)
        ]
        if changed:
            self._database.insert_missing(self._connection, table, changed, update=("job_id", "has_waiting"))


def stalled_turns(connection: sa.Connection, tables: Tables, cancelled: Iterable[tuple[int, str]]) -> dict[str, int]:
    """
    The keys whose turn is with a job that is gone, delayed or still parked, and that job's id. Takes no locks.
    """
    turns = tables.turns.c
    is_stalled = sa.func.coalesce(_holder_is_parked(tables), 1) == 1
    running = {id for id, _ in cancelled}
    query = sa.select(turns.key, turns.job_id).where(is_stalled).limit(MAX_IDS_PER_STATEMENT + len(running))
    return {row.key: row.job_id for row in connection.execute(query) if abs(row.job_id) not in running}


def in_line(tables: Tables) -> sa.ColumnElement[bool]:
    """
    Whether a job counts for the order of its key. A delayed one does not, until it is due.
    """
    jobs = tables.jobs.c
    # What is parked or leased was due before. Without that a clock that steps back could let nobody follow.
    return sa.or_(jobs.due_at <= now(), is_parked(tables), jobs.reserved_until.is_not(None))


def _holder_is_parked(tables: Tables) -> sa.ScalarSelect[int]:
    """
    1 if the holder is parked for its turn and not for a limit, otherwise 0. NULL if it is out of the line.
    """
    jobs, turns = tables.jobs.c, tables.turns.c
    parked = sa.case((is_parked(tables) & jobs.reserved_by.is_(None), 1), else_=0)
    return sa.select(parked).where(jobs.id == turns.job_id, jobs.ordered_by == turns.key, in_line(tables)).scalar_subquery()


def _state(tables: Tables) -> tuple[sa.Label[int], ...]:
    jobs = tables.jobs.c
    first = sa.select(jobs.id).where(jobs.ordered_by == tables.turns.c.key, in_line(tables)).order_by(jobs.id).limit(ONE)
    return by_ordered_index(first, tables).scalar_subquery().label("first"), _holder_is_parked(tables).label("holder_is_parked")


@built_once
def _locking(tables: Tables, database: Database, with_state: bool) -> Query:
    return database.lock_by_key(sa.select(tables.turns, *(_state(tables) if with_state else ())), tables.turns, wait=True)


@built_once
def _reading(tables: Tables, database: Database) -> Query:
    return sa.select(tables.turns.c.key, *_state(tables)).where(database.among(tables.turns.c.key))
