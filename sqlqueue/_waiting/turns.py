"""
Whose turn it is among the jobs with one `ordered_by`.

A row of `sqlqueue_turns` names that job, from its first claim through all its retries. The next one is the due job with the lowest id.

While a cancelled job may still run, the row has its id negated. So if the job is retried meanwhile, it does not inherit the turn.

The journal's entry of a forwarded key has the holder, and a *floor*: no job of the key has a lower id, or will get one. The search for the
next job starts there, past the rows of finished jobs.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass
from functools import cache
from typing import Any

import sqlalchemy as sa

from .._database import MAX_IDS_PER_STATEMENT, Database, after, by_ordered_index, database_of, in_groups, json_rows, lock_or_insert, now
from .._database.schema import Query, Tables, built_once
from .journal import FORWARDED, ONE, Entry, Journal, has_prefix, name_of, prefix_of
from .parking import is_parked
from .snapshots import watch_of

__all__ = ["Turns", "from_floor", "holder_of", "in_line", "note_moved", "stalled_turns"]

NOBODY = 0
ZERO = sa.literal_column("0", sa.Integer())
KIND, MOVED = "turn", "moved"  # in the journal
MOVE_KEPT = 3600 * 1_000_000  # microseconds


@dataclass(slots=True)
class _Turn:
    stored: sa.Row[Any]
    holder: int
    has_waiting: bool
    entry: Entry | None
    """If the row was found forwarded."""
    forwards: bool
    """It is to be forwarded."""
    floor: int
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
        self._journal = Journal(connection, tables, KIND)
        self._watch = watch_of(connection.engine, tables)

    def lock(self, wanted: Set[str], left: Set[str], *, lowest: Mapping[str, int], settled: Set[int], exist: bool) -> None:
        """
        Lock keys, and pass on each turn whose holder is gone.

        A key without a row gets one for the time. Otherwise a concurrent claim could give the turn to a job that is being deleted here.

        Args:
            wanted: the keys of claimed jobs.
            left: the keys of jobs that have left the table.
            lowest: for some of these keys, the id of a job that may lie below the floor: a retried job keeps its id.
            settled: the ids of jobs whose handlers have certainly ended.
            exist: the rows are expected to be there.
        """
        new = [{"key": key, "job_id": NOBODY, "has_waiting": False} for key in (wanted | left) - self._turns.keys()]
        rows = lock_or_insert(self._connection, self._tables.turns, _locking(self._tables, self._database, exist), new, exist=exist)
        self._journal.read(row.key for row in rows if row.job_id == FORWARDED)
        self._turns |= {row.key: self._turn_of(row) for row in rows}
        for key, id in lowest.items():
            self._turns[key].floor = min(self._turns[key].floor, id)
            self._watch.note_claimed(id)
        # The usual settlement has read the successor along with the lock. If that one is gone by now, its wakeup fails and is repeated.
        passed = {row.key for row in rows if exist and row.job_id in settled and (row.first is not None or not row.has_waiting)}
        for key in passed:
            self._turns[key].update(self._turns[key].stored, is_wanted=False)
        vacant = {key for key in wanted if self._turns[key].holder == NOBODY}
        # The others are read in a statement of their own, which sees what was committed while we waited for the lock.
        for keys in in_groups(sorted(({row.key for row in rows} | left | vacant) - passed)):
            cancelled = cache(self._cancelled)
            for state in self._read(keys):
                turn = self._turns[state.key]
                holder = abs(turn.holder)
                if holder != NOBODY and holder not in settled and any(id == holder for id, _ in cancelled()):
                    turn.is_cancelled = True
                    if state.holder_is_parked is None:  # it has left the line
                        turn.holder = -holder
                elif not turn.is_taken:
                    turn.update(state, is_wanted=state.key in wanted)

    def _turn_of(self, row: sa.Row[Any]) -> _Turn:
        if row.job_id == FORWARDED and not self._database.walks_dead_rows:  # release 0.4 has copied it from PostgreSQL
            return _Turn(row, NOBODY, True, None, False, 0)
        entry = self._journal[row.key] if row.job_id == FORWARDED else None
        forwards = self._watch.forwards(row.key, entry)
        if entry is None:
            return _Turn(row, row.job_id, row.has_waiting, None, forwards, 0)
        return _Turn(row, entry.job_id or NOBODY, True, entry, forwards, int(entry.owner or 0) if forwards else 0)

    def _read(self, keys: Iterable[str]) -> Iterator[sa.Row[Any]]:
        """
        The first job of each key, and the state of its stored holder. Raises the floors.
        """
        turns = {key: self._turns[key] for key in keys}
        if plain := [key for key, turn in turns.items() if turn.entry is None]:
            yield from self._connection.execute(_reading(self._tables, self._database), {"ids": plain}).all()
        if forwarded := [(turn.entry, turn.floor) for turn in turns.values() if turn.entry is not None]:
            horizon = self._watch.horizon  # before the statement, which then sees every job below it
            values = {"rows": _listed(forwarded), "horizon": horizon}
            for state in self._connection.execute(_reading_forwarded(self._tables), values).all():
                turns[state.key].floor = state.floor
                yield state

    def floor(self, key: str) -> int:
        return self._turns[key].floor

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
        for keys in in_groups([key for key, turn in self._turns.items() if turn.holder == NOBODY and not turn.forwards]):
            self._connection.execute(self._database.delete_by_key(table), {"ids": keys})
        changed = []
        for key, turn in self._turns.items():
            holder, has_waiting = (FORWARDED, True) if turn.forwards else (turn.holder, turn.has_waiting)
            if holder != NOBODY and (holder, has_waiting) != (turn.stored.job_id, turn.stored.has_waiting):
                changed.append({"key": key, "job_id": holder, "has_waiting": has_waiting})
            if turn.forwards and (turn.entry is None or (turn.holder, str(turn.floor)) != (turn.entry.job_id, turn.entry.owner)):
                self._journal.put(key, turn.holder, str(turn.floor))
            elif turn.entry is not None and not turn.forwards:
                self._journal.drop(key)
        if changed:
            self._database.insert_missing(self._connection, table, changed, update=("job_id", "has_waiting"))
        self._journal.flush()


def note_moved(connection: sa.Connection, tables: Tables, id: int, key: str) -> None:
    """
    A push has replaced a job of another order key, whose id may lie below the floor of this one. A push locks no turn, so it leaves a note.
    """
    database, name = database_of(connection.dialect), name_of(MOVED, key, id)
    if database.walks_dead_rows:
        values = {"job_id": id, "expires_at": after(sa.literal(MOVE_KEPT, sa.BigInteger()))}
        while not database.insert_if_absent(connection, tables.keys, {"key": name, **values}):
            if connection.execute(sa.update(tables.keys).where(tables.keys.c.key == name).values(values)).rowcount:
                break


def holder_of(connection: sa.Connection, tables: Tables, key: str) -> int | None:
    """
    The job whose turn it is. Takes no locks.
    """
    id: int | None = connection.scalar(sa.select(tables.turns.c.job_id).where(tables.turns.c.key == key))
    if id == FORWARDED:
        journal = Journal(connection, tables, KIND)
        journal.read([key])
        id = journal[key].job_id
    return abs(id) if id else None


def stalled_turns(connection: sa.Connection, tables: Tables, cancelled: Iterable[tuple[int, str]]) -> dict[str, int]:
    """
    The keys whose turn is with a job that is gone, delayed or still parked, and that job's id. Also forwarded ones that are due to be
    restored. Takes no locks.
    """
    turns = tables.turns.c
    is_stalled = sa.func.coalesce(_holder_is_parked(tables, tables.turns), 1) == 1
    running = {id for id, _ in cancelled} - {abs(FORWARDED)}
    query = sa.select(turns.key, turns.job_id).where(is_stalled).limit(MAX_IDS_PER_STATEMENT + len(running))
    found: dict[str, int] = {}
    if watch_of(connection.engine, tables).is_on:
        query, found = query.where(turns.job_id != FORWARDED), _stalled_in_journal(connection, tables)
    found |= {row.key: row.job_id for row in connection.execute(query)}
    return {key: id for key, id in found.items() if abs(id) not in running}


def _stalled_in_journal(connection: sa.Connection, tables: Tables) -> dict[str, int]:
    keys = connection.scalars(sa.select(tables.turns.c.key).where(tables.turns.c.job_id == FORWARDED)).all()
    journal = Journal(connection, tables, KIND)
    journal.read(keys)
    found = dict.fromkeys([key for key in keys if journal[key].is_idle][:MAX_IDS_PER_STATEMENT], FORWARDED)
    for group in in_groups([(journal[key], 0) for key in keys if journal[key].job_id]):
        rows = connection.execute(_stalled_forwarded(tables), {"rows": _listed(group)})
        found |= {row.key: row.job_id for row in rows}
    return found


def in_line(tables: Tables) -> sa.ColumnElement[bool]:
    """
    Whether a job counts for the order of its key. A delayed one does not, until it is due.
    """
    jobs = tables.jobs.c
    # What is parked or leased was due before. Without that a clock that steps back could let nobody follow.
    return sa.or_(jobs.due_at <= now(), is_parked(tables), jobs.reserved_until.is_not(None))


def from_floor(query: Query, tables: Tables, key: sa.ColumnElement[str], floor: sa.ColumnElement[int]) -> Query:
    """
    The jobs of a key from this id on, in order. With `ordered_by = key` PostgreSQL may walk the primary key, through all keys' jobs.
    """
    jobs = tables.jobs.c
    return query.where(sa.tuple_(jobs.ordered_by, jobs.id) >= sa.tuple_(key, floor), jobs.ordered_by <= key).order_by(
        jobs.ordered_by, jobs.id
    )


def _holder_is_parked(tables: Tables, source: sa.FromClause) -> sa.ScalarSelect[int]:
    """
    1 if the holder is parked for its turn and not for a limit, otherwise 0. NULL if it is out of the line.
    """
    jobs, turns = tables.jobs.c, source.c
    parked = sa.case((is_parked(tables) & jobs.reserved_by.is_(None), 1), else_=0)
    return sa.select(parked).where(jobs.id == turns.job_id, jobs.ordered_by == turns.key, in_line(tables)).scalar_subquery()


def _state(tables: Tables, is_needed: sa.ColumnElement[bool] | None = None) -> tuple[sa.Label[int], ...]:
    jobs = tables.jobs.c
    first = sa.select(jobs.id).where(jobs.ordered_by == tables.turns.c.key, in_line(tables)).order_by(jobs.id).limit(ONE)
    found = by_ordered_index(first, tables).scalar_subquery()
    chosen = found if is_needed is None else sa.case((is_needed, found))
    return chosen.label("first"), _holder_is_parked(tables, tables.turns).label("holder_is_parked")


@built_once
def _locking(tables: Tables, database: Database, with_state: bool) -> Query:
    turns = tables.turns.c
    state = _state(tables, turns.has_waiting & (turns.job_id > ZERO)) if with_state else ()
    return database.lock_by_key(sa.select(tables.turns, *state), tables.turns, wait=True)


@built_once
def _reading(tables: Tables, database: Database) -> Query:
    return sa.select(tables.turns.c.key, *_state(tables)).where(database.among(tables.turns.c.key))


def _listed(turns: Iterable[tuple[Entry, int]]) -> str:
    """
    The parameter of `_forwarded`, from entries and their floors.
    """
    return json.dumps([(entry.key, entry.job_id, floor, prefix_of(MOVED, entry.key)) for entry, floor in turns])


def _forwarded() -> sa.FromClause:
    return json_rows({"key": sa.Text(), "job_id": sa.BigInteger(), "floor": sa.BigInteger(), "moved": sa.Text()})


@built_once
def _reading_forwarded(tables: Tables) -> Query:
    jobs, keys, given, horizon = tables.jobs.c, tables.keys.c, _forwarded(), sa.bindparam("horizon", type_=sa.BigInteger())
    still_there = sa.select(jobs.id).where(jobs.id == keys.job_id).scalar_subquery()
    moved = sa.select(sa.func.min(still_there)).select_from(tables.keys).where(has_prefix(tables, given.c.moved)).scalar_subquery()
    # The OFFSET keeps PostgreSQL from repeating the subquery wherever the floor is used.
    listed = sa.select(given.c.key, given.c.job_id, sa.func.least(given.c.floor, moved).label("floor")).offset(ZERO).subquery("turn")
    lowest = from_floor(sa.select(tables.jobs.c.id), tables, listed.c.key, listed.c.floor).limit(ONE)
    # A delayed job counts for the floor. LEAST ignores NULL.
    floor = sa.case((listed.c.floor < horizon, sa.func.least(lowest.scalar_subquery(), horizon)), else_=listed.c.floor)
    first = lowest.where(in_line(tables)).scalar_subquery()
    return sa.select(listed.c.key, first.label("first"), _holder_is_parked(tables, listed).label("holder_is_parked"), floor.label("floor"))


@built_once
def _stalled_forwarded(tables: Tables) -> Query:
    listed = _forwarded()
    return sa.select(listed.c.key, listed.c.job_id).where(sa.func.coalesce(_holder_is_parked(tables, listed), 1) == 1)
