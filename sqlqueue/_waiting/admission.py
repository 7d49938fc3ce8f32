"""
Decides which claimed jobs may run, parks the others, and brings back those for which there is room.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from .._database.schema import Tables
from .._driver.wait import mark_abandoned, park, unpark
from .._jobs.delivery import Delivery, Limit
from .._jobs.endings import Ending
from .gate import Gate, Key, keys_of
from .gates import GATES
from .locked_keys import LockedKeys
from .snapshots import SnapshotWatch

__all__ = ["Admission"]


class Admission:
    """
    What one transaction does to all gates. Change the job rows first, and call `flush` last.

    All keys are locked in one step and in sorted order, one kind after the other, so that two transactions do not
    deadlock.

    Args:
        locked: pass it if the transaction runs in `locked.write`. Then locked keys are not handed on, and the caller
            has to leave out their jobs.
        watch: the worker's watch for old snapshots. Without it, keys that are in the journal return to their rows.
    """

    def __init__(
        self,
        connection: sa.Connection,
        tables: Tables,
        locked: LockedKeys | None = None,
        watch: SnapshotWatch | None = None,
    ) -> None:
        self.locked_keys: frozenset[Key] = frozenset() if locked is None else locked.keys
        """The keys that another transaction holds."""
        self._connection = connection
        self._tables = tables
        self._locked = locked
        self._watch = watch
        self._gates: dict[str, Gate] = {}
        """The gates that the transaction has needed so far, by kind."""
        self._left: set[Key] = set()
        self._settled: set[tuple[int, str]] = set()
        self._rows_exist = True
        self._abandoned: list[int] = []
        self._leased: set[int] = set()

    def _gate(self, kind: str) -> Gate:
        if kind not in self._gates:
            self._gates[kind] = GATES[kind](self._connection, self._tables, self._watch)
        return self._gates[kind]

    def settled(self, delivery: Delivery, *, stays: bool) -> None:
        """
        A delivery has ended, and its own worker says so. If it has keys and a lead, its series has ended too.
        """
        for kind in dict(keys_of(delivery)):
            self._settled |= {(delivery.id, delivery.token), (delivery.lead or delivery.id, delivery.token)}
            self._left.update([(kind, key) for key in self._gate(kind).release(delivery, stays=stays)])

    def removed(self, ending: Ending) -> None:
        """
        A job has left the table without a settlement.
        """
        self.recheck([(kind, key) for kind in GATES for key in self._gate(kind).remove(ending)])

    def retried(self, row: sa.Row[Any]) -> None:
        """
        A failed job has come back into the table under its old id.
        """
        self.recheck([(kind, key) for kind in GATES for key in self._gate(kind).restore(row)])

    def recheck(self, keys: Iterable[Key]) -> None:
        """
        These keys may have room. That is always safe: the tables decide.
        """
        for key in keys:
            self._rows_exist = False
            self._left.add(key)

    def lock(self, claimed: Sequence[Delivery] = ()) -> None:
        """
        Lock the keys of these jobs, and all keys that were left since the last call.
        """
        left = self._left - self.locked_keys
        self._left = set()
        all_keys = left.union(*map(keys_of, claimed))
        if not all_keys:
            return
        for kind in GATES:
            if keys := {key for other, key in all_keys if other == kind}:
                own = {key for other, key in left if other == kind}
                with nullcontext() if self._locked is None else self._locked.locking(self._connection, kind, keys):
                    self._gate(kind).lock(claimed, own, settled=self._settled, exist=self._rows_exist and not claimed)

    def park_if_blocked(self, delivery: Delivery) -> bool:
        """
        Park a claimed job at the first of its gates that blocks it.
        """
        for kind in dict(keys_of(delivery)):
            if self._gates[kind].blocks(delivery):
                if delivery.reclaimed_from is not None:
                    self._abandoned.append(delivery.id)
                return True
        return False

    def park_refused(self, refused: Iterable[tuple[Delivery, Limit]]) -> None:
        """
        Park jobs that found these limits full when they started, if they still are.
        """
        waiting = [replace(delivery, ordered_by=None, limits=(limit,)) for delivery, limit in refused]
        if waiting := [job for job in waiting if self.locked_keys.isdisjoint(keys_of(job))]:
            self.lock(waiting)
        for delivery in waiting:
            self.park_if_blocked(delivery)

    def park_backlog(self) -> int:
        """
        Also park unclaimed jobs that would be blocked. Returns how many.
        """
        return sum(gate.block_backlog() for gate in self._gates.values())

    def admit(self, delivery: Delivery) -> None:
        for gate in self._gates.values():
            gate.admit(delivery)

    def followers(self, delivery: Delivery, count: int) -> Sequence[sa.Row[Any]]:
        """
        Up to `count` jobs that may run directly after this one, without being admitted themselves.
        """
        keys = keys_of(delivery)
        if len(keys) != 1:
            return ()
        kind, _ = keys[0]
        return self._gates[kind].followers(delivery, count)

    def successors(self) -> list[int]:
        """
        The jobs for which there is room now. The caller may lease them, and then has to call `leased`.
        """
        self.lock()
        return sorted({id for gate in self._gates.values() for id in gate.successors()})

    def leased(self, ids: Iterable[int]) -> None:
        self._leased.update(ids)

    def flush(self, *, is_repair: bool = False) -> tuple[list[sa.Row[Any]], set[Key]]:
        """
        Write everything. Returns the jobs that were unparked, and the keys whose next job is locked by another
        transaction.
        """
        self.lock()
        gates = self._gates.values()
        if not gates:
            return [], set()
        successors = [
            (id, (gate.kind, key)) for gate in gates for id, key in gate.successors(is_repair=is_repair).items()
        ]
        woken, skipped = unpark(self._connection, self._tables, {id for id, _ in successors})
        park(self._connection, self._tables, {name: ids for gate in gates for name, ids in gate.blocked.items()})
        mark_abandoned(self._connection, self._tables, self._abandoned)
        for gate in gates:
            gate.flush(woken.keys() | self._leased)
        return list(woken.values()), {key for id, key in successors if id in skipped}
