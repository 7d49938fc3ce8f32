"""
Who holds the slots of a concurrency limit, and who is next. A slot is held for as long as the lease of its job.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cache
from typing import Any

import sqlalchemy as sa

from .._database import MAX_IDS_PER_STATEMENT, database_of, in_groups, lock_or_insert
from .._database.schema import Tables
from .._jobs.delivery import Delivery, Limit
from .limit_rows import HAS_WAITING, LOCK, has_lease_ended, limits_in_use, locking_limits, read_slots, read_waiters, waiter_key
from .parking import PARKED

__all__ = ["Limits", "stalled_limits"]


@dataclass(slots=True)
class _Usage:
    stored: sa.Row[Any]
    size: int
    has_waiting: bool
    holders: dict[int, tuple[int, str]] = field(default_factory=dict)
    """Leases by the numbers of their slots."""
    new_waiters: list[dict[str, Any]] = field(default_factory=list)


class Limits:
    """
    The limits that one transaction has locked.

    Args:
        cancelled: returns the leases of cancelled jobs that may still run.
    """

    def __init__(self, connection: sa.Connection, tables: Tables, cancelled: Callable[[], Set[tuple[int, str]]]) -> None:
        self._connection = connection
        self._tables = tables
        self._database = database_of(connection.dialect)
        self._cancelled = cancelled
        self._usage: dict[str, _Usage] = {}
        self._new_slots: list[dict[str, Any]] = []
        self._obsolete: set[str] = set()
        """Rows to delete."""
        self._offered: dict[int, str] = {}
        """The rows of the waiters that `successors` has returned."""

    def lock(self, sizes: Mapping[str, int], *, settled: Set[tuple[int, str]], exist: bool) -> None:
        """
        Lock limits, and free the slots whose leases are over.

        Args:
            sizes: by key. 0 if the caller does not know it.
            settled: leases whose handlers have certainly ended.
            exist: the limits are expected to be in use.
        """
        new = [{"key": key + LOCK, "count": size, "expires_at": PARKED} for key, size in sizes.items() if key not in self._usage]
        widths = {}
        for row in lock_or_insert(self._connection, self._tables.keys, locking_limits(self._tables, self._database), new, exist=exist):
            key = row.key.removesuffix(LOCK)
            self._usage[key] = _Usage(row, sizes[key] or row.size, row.owner == HAS_WAITING)
            widths[key] = max(sizes[key], row.size)  # a deploy may have lowered it
        cancelled = cache(self._cancelled)
        # Locked as well, because release 0.2 takes slots without locking the limit.
        for slot in list(read_slots(self._connection, self._tables, widths, lock=True)):
            key, _, number = slot.key.rpartition("/")
            if (slot.job_id, slot.owner) not in settled and self._is_held(slot, cancelled):
                self._usage[key].holders[int(number)] = slot.job_id, slot.owner
            else:
                self._obsolete.add(slot.key)

    def _is_held(self, slot: sa.Row[Any], cancelled: Callable[[], Set[tuple[int, str]]]) -> bool:
        if slot.has_expired:
            return False
        if slot.lease_runs is None:
            return (slot.job_id, slot.owner) in cancelled()
        return bool(slot.lease_runs) or not has_lease_ended(self._connection, self._tables, slot.job_id)

    def is_full(self, limit: Limit) -> bool:
        return len(self._usage[limit.key].holders) >= limit.size

    def is_held_by(self, limit: Limit, delivery: Delivery) -> bool:
        return (delivery.id, delivery.token) in self._usage[limit.key].holders.values()

    def take_slot(self, limit: Limit, delivery: Delivery) -> None:
        usage = self._usage[limit.key]
        number = next(number for number in range(limit.size) if number not in usage.holders)
        usage.holders[number] = delivery.id, delivery.token
        usage.size = max(usage.size, limit.size)
        expires_at = usage.stored.now + timedelta(seconds=limit.expire_after)
        self._new_slots.append({"key": f"{limit.key}/{number}", "job_id": delivery.id, "owner": delivery.token, "expires_at": expires_at})

    def add_waiter(self, key: str, delivery: Delivery) -> None:
        self._usage[key].new_waiters.append({"key": waiter_key(key, delivery.priority, delivery.id), "job_id": delivery.id})

    def remove_waiter(self, key: str, priority: int, id: int) -> None:
        self._obsolete.add(waiter_key(key, priority, id))

    def successors(self, at_least: int = 0) -> dict[int, str]:
        """
        The first waiters of each limit, one for each free slot, with the keys of their limits.

        Args:
            at_least: so many of each limit that has a free slot.
        """
        found: dict[int, str] = {}
        for key, usage in self._usage.items():
            if usage.has_waiting and (free := usage.size - len(usage.holders)) > 0:
                ids = self._first_waiters(key, max(free, at_least))
                usage.has_waiting = bool(ids)
                found |= dict.fromkeys(ids, key)
        return found

    def _first_waiters(self, key: str, count: int) -> list[int]:
        ids: list[int] = []
        page, after = count, None
        while True:
            rows = read_waiters(self._connection, self._tables, key, page, after)
            for row in rows:
                if row.key != waiter_key(row.waits_for, row.priority, row.job_id):
                    self._obsolete.add(row.key)
                elif len(ids) < count:
                    ids.append(row.job_id)
                    self._offered[row.job_id] = row.key
            if len(ids) == count or len(rows) < page:
                return ids
            page, after = min(4 * page, MAX_IDS_PER_STATEMENT), rows[-1].key

    def flush(self, woken: Iterable[int]) -> None:
        """
        Args:
            woken: the successors that were leased or unparked.
        """
        table = self._tables.keys
        self._obsolete.update(self._offered[id] for id in woken if id in self._offered)
        changed = []
        for key, usage in self._usage.items():
            owner = HAS_WAITING if usage.has_waiting or usage.new_waiters else None
            size = max(usage.size, max(usage.holders, default=0) + 1)
            if owner is None and not usage.holders:
                self._obsolete.add(key + LOCK)
            elif (owner, size) != (usage.stored.owner, usage.stored.size):
                changed.append({"key": key + LOCK, "owner": owner, "count": size})
        for keys in in_groups(sorted(self._obsolete)):
            self._connection.execute(self._database.delete_by_key(table), {"ids": keys})
        if changed:
            self._database.insert_missing(self._connection, table, changed, update=("owner", "count"))
        if self._new_slots:  # if release 0.2 has taken one meanwhile, this fails, and the transaction is repeated
            self._database.insert_all(self._connection, table, self._new_slots)
        if waiters := [row for usage in self._usage.values() for row in usage.new_waiters]:
            self._database.insert_missing(self._connection, table, waiters)


def stalled_limits(connection: sa.Connection, tables: Tables, cancelled: Set[tuple[int, str]]) -> dict[str, int]:
    """
    The limits that have waiters and a free slot, or nobody at all, each with its first waiter's id or 0. Takes no locks.
    """
    limits = {row.key.removesuffix(LOCK): row for row in connection.execute(limits_in_use(tables))}
    held = Counter(
        slot.key.rpartition("/")[0]
        for slot in read_slots(connection, tables, {key: row.size for key, row in limits.items()}, lock=False)
        if not slot.has_expired and (slot.lease_runs or (slot.job_id, slot.owner) in cancelled)
    )
    stalled = [key for key, row in limits.items() if held[key] < (row.size if row.owner == HAS_WAITING else 1)]
    return {key: next((row.job_id for row in read_waiters(connection, tables, key, 1)), 0) for key in stalled[:MAX_IDS_PER_STATEMENT]}
