"""
Decides which claimed jobs may run, parks the others, and brings back those for which there is room.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import sqlalchemy as sa

from .._database.schema import Tables
from .._jobs.delivery import Delivery, Limit
from .cancelled import cancelled_leases
from .limit_rows import has_lease
from .limits import Limits
from .lines import lock_backlog
from .locked_keys import Kind, LockedKeys
from .parking import mark_abandoned, park, unpark
from .turns import Turns

__all__ = ["Admission", "Keys", "acquire_slot"]


@dataclass(slots=True)
class Keys:
    """
    Order keys and limits that may have room for another job.
    """

    order: set[str] = field(default_factory=set)
    limits: set[str] = field(default_factory=set)

    def __bool__(self) -> bool:
        return bool(self.order or self.limits)


class Admission:
    """
    What one transaction does to turns and limits. Change the job rows first, and call `flush` last.

    All keys are locked in one step and in sorted order, turns before limits, so that two transactions do not deadlock.

    Args:
        locked: if the transaction is one of its `write`. Then locked keys are not handed on, and the caller has to leave out their jobs.
    """

    def __init__(self, connection: sa.Connection, tables: Tables, locked: LockedKeys | None = None) -> None:
        self.locked = locked
        self._connection = connection
        self._tables = tables
        # Not cached: it has to be read after the job whose absence it explains.
        cancelled = partial(cancelled_leases, connection, tables)
        self._turns = Turns(connection, tables, cancelled)
        self._limits = Limits(connection, tables, cancelled)
        self._left = Keys()
        self._lowest: dict[str, int] = {}
        self._settled: set[tuple[int, str]] = set()
        self._rows_exist = True
        self._blocked: defaultdict[str | None, list[int]] = defaultdict(list)
        self._blocked_keys: set[str] = set()
        self._abandoned: list[int] = []
        self._leased: set[int] = set()

    def settled(self, delivery: Delivery, *, keeps_turn: bool) -> None:
        """
        A delivery has ended, and its own worker says so.
        """
        self._settled.add((delivery.id, delivery.token))
        self._left.limits.update(limit.key for limit in delivery.limits)
        if delivery.fair_key is not None:
            self._limits.note_turn(delivery)
        if delivery.ordered_by is not None and not keeps_turn:
            self._left.order.add(delivery.ordered_by)

    def removed(self, id: int, *, ordered_by: str | None, waited_for: str | None, priority: int) -> None:
        """
        A job has left the table without a settlement.
        """
        if isinstance(ordered_by, str):  # on SQLite a damaged row can hold anything
            self.recheck(Keys(order={ordered_by}))
        if waited_for is not None:
            self.recheck(Keys(limits={waited_for}))
            self._limits.remove_waiter(waited_for, priority, id)

    def retried(self, id: int, ordered_by: str) -> None:
        """
        A job has come back into the table under its old id.
        """
        self._note_id(id, ordered_by)
        self.recheck(Keys(order={ordered_by}))

    def _note_id(self, id: int, ordered_by: str) -> None:
        self._lowest[ordered_by] = min(id, self._lowest.get(ordered_by, id))

    def recheck(self, keys: Keys) -> None:
        """
        These keys may have room. That is always safe: the tables decide.
        """
        self._rows_exist = False
        self._left.order |= keys.order
        self._left.limits |= keys.limits

    def lock(self, claimed: Sequence[Delivery] = (), limits: Iterable[Limit] = ()) -> None:
        """
        Lock the keys of these jobs, these limits, and all keys that were left since the last call.
        """
        left, self._left = self._left, Keys()
        if self.locked is not None and (locked := self.locked.keys):
            left.order -= {key for kind, key in locked if kind == "turn"}
            left.limits -= {key for kind, key in locked if kind == "limit"}
        sizes = dict.fromkeys(left.limits, 0)
        for limit in {*limits, *(limit for delivery in claimed for limit in delivery.limits)}:
            sizes[limit.key] = max(limit.size, sizes.get(limit.key, 0))
        exist = self._rows_exist and not claimed and sizes.keys() == left.limits
        wanted = set()
        for delivery in claimed:
            if delivery.ordered_by is not None:
                wanted.add(delivery.ordered_by)
                self._note_id(delivery.id, delivery.ordered_by)
        if wanted or left.order:
            with self._locking("turn", wanted | left.order):
                self._turns.lock(wanted, left.order, lowest=self._lowest, settled={id for id, _ in self._settled}, exist=exist)
        if sizes:
            with self._locking("limit", sizes):
                self._limits.lock(sizes, settled=self._settled, exist=exist)

    def _locking(self, kind: Kind, keys: Collection[str]) -> AbstractContextManager[None]:
        return nullcontext() if self.locked is None else self.locked.locking(self._connection, kind, keys)

    def park_if_blocked(self, delivery: Delivery) -> bool:
        """
        Park a claimed job unless it has its turn and all its limits have a free slot. It holds no slot while it waits.
        """
        if delivery.ordered_by is not None and not self._turns.has_turn(delivery.ordered_by, delivery.id):
            self._park(delivery, None)
            self._blocked_keys.add(delivery.ordered_by)
            return True
        return any(self.park_if_full(delivery, limit) for limit in delivery.limits)

    def park_if_full(self, delivery: Delivery, limit: Limit) -> bool:
        if not self._limits.is_full(limit):
            return False
        self._limits.add_waiter(limit.key, delivery)
        self._park(delivery, limit.key)
        return True

    def _park(self, delivery: Delivery, limit: str | None) -> None:
        self._blocked[limit].append(delivery.id)
        if delivery.reclaimed_from is not None:
            self._abandoned.append(delivery.id)

    def park_backlog(self) -> int:
        """
        Also park unclaimed jobs of the order keys that have blocked some. Their rows need not be read for that. Returns how many.
        """
        if not self._blocked_keys:
            return 0
        first = max(min(self._blocked[None]), *map(self._turns.floor, self._blocked_keys))  # only its claim finds a job below a floor
        ids = lock_backlog(self._connection, self._tables, self._blocked_keys, first, self._turns.holders())
        self._blocked[None] += ids
        return len(ids)

    def had_waiters(self, key: str) -> bool:
        return self._turns.had_waiters(key)

    def floor(self, key: str) -> int:
        """
        No job of this locked order key has a lower id.
        """
        return self._turns.floor(key)

    def admit(self, delivery: Delivery) -> None:
        """
        Give a job that is not blocked its slots.
        """
        for limit in delivery.limits:
            self._limits.take_slot(limit, delivery)

    def successors(self) -> list[int]:
        """
        The jobs for which there is room now. The caller may lease them, and then has to call `leased`.
        """
        self.lock()
        return sorted({*self._turns.successors(), *self._limits.successors()})

    def leased(self, ids: Iterable[int]) -> None:
        self._leased.update(ids)

    def flush(self, wake_at_least: int = 0) -> tuple[list[sa.Row[Any]], Keys]:
        """
        Write everything. Returns the jobs that were unparked, and the keys whose next job is locked by another transaction.

        Args:
            wake_at_least: so many waiters of each limit that has a free slot.
        """
        self.lock()
        by_turn, by_limit = self._turns.successors(), self._limits.successors(wake_at_least)
        woken, skipped = unpark(self._connection, self._tables, {*by_turn, *by_limit})
        park(self._connection, self._tables, self._blocked)
        mark_abandoned(self._connection, self._tables, self._abandoned)
        self._turns.flush()
        self._limits.flush(woken.keys() | self._leased)
        return list(woken.values()), Keys(
            {by_turn[id] for id in skipped & by_turn.keys()}, {by_limit[id] for id in skipped & by_limit.keys()}
        )


def acquire_slot(connection: sa.Connection, tables: Tables, delivery: Delivery, limit: Limit) -> bool:
    """
    Take a slot for a running job, if the claim could not know its key. Returns False if none is free, or the lease has ended.
    """
    limits = Limits(connection, tables, partial(cancelled_leases, connection, tables))
    limits.lock({limit.key: limit.size}, settled=set(), exist=False)
    # It holds one already if the answer to an earlier try was lost.
    if not (limits.is_held_by(limit, delivery) or limits.is_full(limit)) and has_lease(connection, tables, delivery.id, delivery.token):
        limits.take_slot(limit, delivery)
    limits.flush(())
    return limits.is_held_by(limit, delivery)
