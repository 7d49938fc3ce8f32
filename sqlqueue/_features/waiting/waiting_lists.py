"""
The waiters of throttles and of replaced jobs.

A list is stored like a limit of one whose slot is free: see `limit_rows.py`. So if only workers of releases 0.3 to 0.5
are left, their repair wakes these jobs, although they know nothing of what the jobs wait for.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence, Set
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import MAX_IDS_PER_STATEMENT, database_of, in_groups, lock_or_insert
from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import PARKED
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import Ending

from .limits.limit_rows import HAS_WAITING, LOCK, locking_limits
from .waiters import KEYLESS, first_waiters, rank_of, waiter_key

__all__ = ["WaitingLists"]


class WaitingLists:
    """
    The lists that one transaction has locked. The name of a list is also what its jobs are parked for.
    """

    def __init__(self, connection: sa.Connection, tables: Tables) -> None:
        self._connection = connection
        self._tables = tables
        self._database = database_of(connection.dialect)
        self._locked: set[str] = set()
        self._added: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """By list, the keys and job ids of new waiters."""
        self._keyless: dict[str, int] = {}
        self._heads: dict[str, dict[int, str]] = {}
        """By list, the job ids and keys of the waiters that were read. One more is read than is woken."""
        self._obsolete: set[str] = set()

    @staticmethod
    def lock_rows(names: Collection[str]) -> list[dict[str, Any]]:
        return [{"key": name + LOCK, "count": 1, "owner": HAS_WAITING, "expires_at": PARKED} for name in sorted(names)]

    def lock(self, names: Set[str], *, exist: bool = False) -> None:
        locking = locking_limits(self._tables, self._database)
        lock_or_insert(self._connection, self._tables.keys, locking, self.lock_rows(names - self._locked), exist=exist)
        self._locked |= names

    def add(self, name: str, job: Delivery) -> None:
        self._added[name][waiter_key(name, job.priority, job.id)] = job.id

    def add_keyless(self, name: str, job: Delivery) -> None:
        """
        Let `first_keyless` find a job that has been added.
        """
        self._keyless[waiter_key(name, job.priority, job.id, KEYLESS)] = job.id

    def discard(self, name: str, ending: Ending) -> None:
        self._obsolete.add(waiter_key(name, ending.priority, ending.id))

    def first(self, name: str, count: int, floor: int = 0) -> Sequence[sa.Row[Any]]:
        """
        The first waiters, by priority and id. The rows have `id`, `name`, `queue` and `priority`.
        """
        rows, stale = first_waiters(self._connection, self._tables, name, count + 1, floor=floor, with_names=True)
        self._obsolete.update(stale)
        self._heads[name] = {row.id: row.key for row in rows}
        return rows[:count]

    def first_keyless(self, name: str, count: int, floor: int = 0) -> Sequence[sa.Row[Any]]:
        """
        Like `first`, among the jobs of `add_keyless`.
        """
        connection = self._connection
        rows, stale = first_waiters(connection, self._tables, name, count, floor=floor, with_names=True, part=KEYLESS)
        self._obsolete.update(stale)
        return rows

    def offer(self, name: str, priorities: Mapping[int, int]) -> None:
        """
        Name waiters that may be woken although `first` has not returned them: their priorities by their ids.
        """
        self._heads[name].update({id: waiter_key(name, priority, id) for id, priority in priorities.items()})

    def floor(self, name: str, before: int) -> int:
        """
        A rank below which no job waits, given the one that held before this transaction.
        """
        read = [rank_of(key) for key in self._heads[name].values()] if name in self._heads else [before]
        return min([*read, *map(rank_of, self._added.get(name, ()))], default=before)

    def flush(self, woken: Set[int], with_keyless: Set[str] = frozenset()) -> set[str]:
        """
        Write the changes, after the jobs were woken. Returns the lists that are empty, and thus deleted.

        Args:
            with_keyless: the lists for which `add_keyless` may ever have been called.
        """
        self._database.replicate_locks(self._connection, self._tables.keys, [name + LOCK for name in self._added])
        for name in self._locked - self._added.keys() - self._heads.keys():
            self.first(name, 0)
        empty = {name for name, head in self._heads.items() if head.keys() <= woken and name not in self._added}
        self._obsolete.update(name + LOCK for name in empty)
        for name in empty & with_keyless:  # none of these rows has a parked job any more, so all are read
            self.first_keyless(name, MAX_IDS_PER_STATEMENT)
        self._obsolete.update(key for head in self._heads.values() for id, key in head.items() if id in woken)
        for keys in in_groups(sorted(self._obsolete)):
            self._connection.execute(self._database.delete_by_key(self._tables.keys), {"ids": keys})
        parts = (*self._added.values(), self._keyless)
        if rows := [{"key": key, "job_id": id} for added in parts for key, id in added.items()]:
            self._database.insert_missing(self._connection, self._tables.keys, rows)
        return empty
