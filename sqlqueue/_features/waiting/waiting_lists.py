"""
The waiters of limits, throttles and replaced jobs. Each list has a lock row, and a row for each parked job.

The list of a throttle or a replaced job is stored like a limit of one whose slot is free: see `limit_rows.py`.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence, Set
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import (
    MAX_IDS_PER_STATEMENT,
    Database,
    database_of,
    delete_by_keys,
    lock_or_insert,
    now,
    read_by_keys,
)
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._driver.states import PARKED
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.key_kinds import KEYLESS, LOCK

from .waiters import first_waiters, rank_of, read_waiters, waiter_key

__all__ = ["HAS_WAITING", "WaitingLists"]

HAS_WAITING = "has-waiting"
"""In the column `owner` of a lock row."""


class WaitingLists:
    """
    The waiting lists that one transaction has locked. The name of a list is also what its jobs are parked for.

    The lock row of a limit also counts its slots, so `Limits` decides what that row holds and when it ends. It calls
    the parts of `lock` and `flush` itself.
    """

    def __init__(self, connection: sa.Connection, tables: Tables) -> None:
        self.added: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """By list, the keys and job ids of new waiters."""
        self._connection = connection
        self._tables = tables
        self._database = database_of(connection.dialect)
        self._locked: set[str] = set()
        self._keyless: dict[str, int] = {}
        self._costs: dict[str, int] = {}
        self._heads: dict[str, dict[int, str]] = {}
        """By list, the job ids and keys of the waiters that were read or offered."""
        self._obsolete: set[str] = set()

    @staticmethod
    def lock_rows(names: Collection[str]) -> list[dict[str, Any]]:
        return [{"key": name + LOCK, "count": 1, "owner": HAS_WAITING, "expires_at": PARKED} for name in sorted(names)]

    def lock(self, names: Set[str], *, exist: bool = False) -> None:
        self.lock_or_insert(self.lock_rows(names - self._locked), exist=exist)
        self._locked |= names

    def lock_or_insert(self, rows: list[dict[str, Any]], *, exist: bool) -> Sequence[sa.Row[Any]]:
        """
        Lock or insert the lists' lock rows. Returns their `key`, `size`, `owner` and `job_id`, and the time as `now`.
        """
        locking = _locking(self._tables, self._database)
        return lock_or_insert(self._connection, self._tables.keys, locking, rows, exist=exist)

    def add(self, name: str, job: Delivery, cost: int = 1) -> None:
        key = waiter_key(name, job.priority, job.id)
        self.added[name][key] = job.id
        if cost != 1:
            self._costs[key] = cost

    def costs(self, name: str, priorities: Mapping[int, int]) -> list[int]:
        """
        The permits that these waiters have asked for, in their order. `priorities` is by job id.
        """
        keys = [waiter_key(name, priority, id) for id, priority in priorities.items()]
        found = {
            row.key: row.cost for row in read_by_keys(self._connection, _costs(self._tables, self._database), keys)
        }
        return [1 if (cost := found.get(key)) is None else cost for key in keys]

    def add_keyless(self, name: str, job: Delivery) -> None:
        """
        Also list a new waiter among those without a fair key.
        """
        self._keyless[waiter_key(name, job.priority, job.id, KEYLESS)] = job.id

    def discard(self, name: str, ending: Ending) -> None:
        self._obsolete.add(waiter_key(name, ending.priority, ending.id))

    def read(self, name: str, count: int, floor: int, *, with_names: bool = False) -> Sequence[sa.Row[Any]]:
        """
        The first waiters, by priority and id. The rows have `key`, `job_id` and `priority`.
        """
        rows, stale = first_waiters(self._connection, self._tables, name, count, floor=floor, with_names=with_names)
        self._obsolete.update(stale)
        self._heads.setdefault(name, {}).update({row.job_id: row.key for row in rows})
        return rows

    def first(self, name: str, count: int, floor: int = 0) -> Sequence[sa.Row[Any]]:
        """
        The first waiters, with their jobs' `id`, `name` and `queue`. Reads one more, so `flush` knows if any is left.
        """
        return self.read(name, count + 1, floor, with_names=True)[:count]

    def following(self, name: str, count: int, floor: int) -> Sequence[sa.Row[Any]]:
        """
        The waiters behind those read so far, up to the first whose job is no longer parked here.
        """
        head = self._heads.setdefault(name, {})
        after = max(head.values(), default=None)
        found = []
        for row in read_waiters(self._connection, self._tables, name, count, floor=floor, after=after, with_names=True):
            if row.key != waiter_key(row.waits_for, row.priority, row.id):
                break
            head[row.id] = row.key
            found.append(row)
        return found

    def first_keyless(self, name: str, count: int, floor: int = 0) -> Sequence[sa.Row[Any]]:
        """
        The first waiters among those without a fair key.
        """
        connection = self._connection
        rows, stale = first_waiters(connection, self._tables, name, count, floor=floor, with_names=True, part=KEYLESS)
        self._obsolete.update(stale)
        return rows

    def offer(self, name: str, priorities: Mapping[int, int]) -> None:
        """
        Register unread waiters that may be woken, so that their rows are deleted then. `priorities` is by job id.
        """
        self._heads[name].update({id: waiter_key(name, priority, id) for id, priority in priorities.items()})

    def floor(self, name: str, before: int) -> int:
        """
        A rank below which no job waits, given the list's floor before this transaction.
        """
        read = [rank_of(key) for key in self._heads[name].values()] if name in self._heads else [before]
        return min([*read, *map(rank_of, self.added.get(name, ()))], default=before)

    def flush(self, woken: Set[int], with_keyless: Set[str] = frozenset()) -> set[str]:
        """
        Write the changes, after the jobs were woken. Returns the lists that are empty, and thus deleted.

        Args:
            with_keyless: the lists for which `add_keyless` may ever have been called.
        """
        self.replicate_locks()
        for name in self._locked - self.added.keys() - self._heads.keys():
            self.first(name, count=0)
        empty = {name for name, head in self._heads.items() if head.keys() <= woken and name not in self.added}
        for name in empty & with_keyless:  # none of these rows has a parked job any more, so all are read
            self.first_keyless(name, MAX_IDS_PER_STATEMENT)
        self.delete_rows(woken, {name + LOCK for name in empty})
        self.insert_rows()
        return empty

    def replicate_locks(self) -> None:
        self._database.replicate_locks(self._connection, self._tables.keys, [name + LOCK for name in self.added])

    def delete_rows(self, woken: Set[int], others: Set[str]) -> None:
        """
        Delete the waiters that were woken or are gone, and in the same statement the rows with the keys in `others`.
        """
        gone = {key for head in self._heads.values() for id, key in head.items() if id in woken}
        delete_by_keys(self._connection, self._tables.keys, gone | self._obsolete | others)

    def insert_rows(self) -> None:
        parts = (*self.added.values(), self._keyless)
        rows: list[dict[str, Any]] = [{"key": key, "job_id": id} for added in parts for key, id in added.items()]
        if self._costs:
            rows = [row | {"count": self._costs.get(row["key"])} for row in rows]
        if rows:
            self._database.insert_missing(self._connection, self._tables.keys, rows)


@built_once
def _costs(tables: Tables, database: Database) -> Query:
    keys = tables.keys.c
    return sa.select(keys.key, keys["count"].label("cost")).where(database.among(keys.key))


@built_once
def _locking(tables: Tables, database: Database) -> Query:
    keys = tables.keys.c
    query = sa.select(keys.key, keys["count"].label("size"), keys.owner, keys.job_id, now().label("now"))
    return database.lock_by_key(query, tables.keys, wait=True)
