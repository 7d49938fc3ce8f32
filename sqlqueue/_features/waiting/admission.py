"""
Decides which claimed jobs may run, parks the others, and brings back those for which there is room.
"""

from collections.abc import Collection, Iterable, Sequence, Set
from contextlib import nullcontext
from dataclasses import replace
from typing import Any, NamedTuple, cast

import sqlalchemy as sa

from sqlqueue._database import wake_workers
from sqlqueue._database.schema import Tables
from sqlqueue._driver.wait import mark_abandoned, park, unpark
from sqlqueue._model.deliveries.delivery import Delivery, Limit
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.grace import Grace, cautious_grace
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.key_kinds import is_limit

from .gate import LIMIT, Gate, Key, keys_of
from .gates import GATES, open_gate
from .locked_keys import LockedKeys
from .old_snapshots import SnapshotWatch
from .replacements import REPLACED
from .throttles.throttles import Throttles
from .throttles.timers import Timer, TimerSet

__all__ = ["Admission", "Flushed"]


class Flushed(NamedTuple):
    """
    The jobs that admission has unparked, and the wakeups and timers left for after the commit.
    """

    unparked: Sequence[sa.Row[Any]] = ()
    """The `queue`, `priority` and `due_at` of each unparked job."""
    keys: Set[Key] = frozenset()
    """The keys whose next job is locked by another transaction."""
    timers: Collection[Timer] = ()
    ended_timers: Collection[Timer] = ()


NOTHING = Flushed()


class Admission:
    """
    What one transaction does to all gates. Change the job rows first, and call `flush` last.

    All keys are locked in one step and in sorted order, one kind after the other, so that two transactions do not
    deadlock.

    Args:
        locked: the keys that are locked elsewhere, if the transaction runs in `locked.write`. Their waiters are not
            woken, and the caller has to leave out their jobs.
        watch: the worker's watch for old snapshots. Without it, keys that are in the journal return to their rows.
        timer_set: the worker's throttle timers. Without it, no waiter of a throttle is woken.
        grace: for how long expired leases and holds keep their slots and turns.
    """

    def __init__(
        self,
        connection: sa.Connection,
        tables: Tables,
        locked: LockedKeys | None = None,
        watch: SnapshotWatch | None = None,
        timer_set: TimerSet | None = None,
        *,
        grace: Grace = cautious_grace,
    ) -> None:
        self.locked_keys: frozenset[Key] = frozenset() if locked is None else locked.keys
        """The keys that another transaction holds."""
        self._connection = connection
        self._tables = tables
        self._locked = locked
        self._watch = watch
        self._timer_set = timer_set
        self._grace = grace
        self._gates: dict[str, Gate] = {}
        """The gates that the transaction has needed so far, by kind."""
        self._left: set[Key] = set()
        self._settled: set[tuple[int, str]] = set()
        self._rows_exist = True
        self._abandoned: list[int] = []
        self._leased: set[int] = set()

    def _gate(self, kind: str) -> Gate:
        if kind not in self._gates:
            self._gates[kind] = open_gate(
                kind, self._connection, self._tables, self._watch, self._timer_set, grace=self._grace
            )
        return self._gates[kind]

    @property
    def _throttles(self) -> Throttles:
        return cast(Throttles, self._gate(Throttles.kind))

    def settled(self, delivery: Delivery, *, stays: bool) -> None:
        """
        Tell the gates that a worker has settled its delivery. If that has gate keys and a lead, its series ends too.
        """
        for kind in dict(keys_of(delivery)):
            self._settled |= {(delivery.id, delivery.token), (delivery.lead or delivery.id, delivery.token)}
            self._left.update([(kind, key) for key in self._gate(kind).release(delivery, stays=stays)])

    def removed(self, ending: Ending) -> None:
        """
        Tell the gates that a job was removed without a settlement.
        """
        self.recheck([(kind, key) for kind in GATES for key in self._gate(kind).remove(ending)])

    def replaced_jobs_ended(self, ids: Iterable[int]) -> None:
        """
        Note that these jobs have ended, so that `flush` wakes any jobs that replace them.
        """
        self.recheck([(REPLACED, str(id)) for id in ids])

    def tick(self, keys: Iterable[str], free_slots: int) -> None:
        """
        Wake the next waiters of these throttles, whose timers have fired. `Tick` explains `free_slots`.
        """
        self._throttles.tick(free_slots)
        self.recheck([(Throttles.kind, key) for key in keys])

    def retried(self, row: sa.Row[Any]) -> None:
        """
        Tell the gates that a failed job is queued again under its old id.
        """
        self.recheck([(kind, key) for kind in GATES for key in self._gate(kind).restore(row)])

    def recheck(self, keys: Iterable[Key]) -> None:
        """
        Have these gate keys checked for room. That is always safe, as their rows decide.
        """
        for key in keys:
            self._rows_exist = False
            self._left.add(key)

    def lock(self, claimed: Sequence[Delivery] = (), *, only: str | None = None) -> None:
        """
        Lock these jobs' gate keys, and those that may have got room since the last call (`only`: of that kind).
        """
        later = {key for key in self._left if key[0] != only} if only else set()
        left = self._left - later - self.locked_keys
        self._left = later
        all_keys = left.union(*map(keys_of, claimed))
        if not all_keys:
            return
        kinds = dict(all_keys)
        for kind in GATES:
            if kind in kinds:
                keys = {key for other, key in all_keys if other == kind}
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

    def may_park_replacement(self, delivery: Delivery) -> bool:
        return self.locked_keys.isdisjoint((REPLACED, str(id)) for id in delivery.replaces)

    def park_replacements(self, claimed: Sequence[Delivery]) -> set[int]:
        """
        Park those of the jobs that have to wait for a job that they replace. Returns their ids.
        """
        self.replaced_jobs_ended({id for job in claimed for id in job.replaces})
        self.lock(only=REPLACED)
        parked = [job for job in claimed if self._gate(REPLACED).blocks(job)]
        self._abandoned += [job.id for job in parked if job.reclaimed_from is not None]
        return {job.id for job in parked}

    def pass_on_slots(self, woken_for: Iterable[str | None]) -> None:
        """
        Offer the slots of these limits to the next waiters, as the jobs woken for them must wait for something else.
        """
        self.recheck([(LIMIT, key) for key in woken_for if is_limit(key)])

    def may_park(self, throttle: Throttle) -> bool:
        return (Throttles.kind, throttle.key) not in self.locked_keys

    def park_refused(
        self, by_limits: Iterable[tuple[Delivery, Limit]], by_throttles: Sequence[tuple[Delivery, Throttle]]
    ) -> None:
        """
        Park jobs that a throttle or a limit refused at their start. For a limit, only if it is still full.

        Args:
            by_throttles: jobs that still have their leases. Check `may_park` first.
        """
        waiting = [replace(delivery, ordered_by=None, limits=(limit,)) for delivery, limit in by_limits]
        waiting = [job for job in waiting if self.locked_keys.isdisjoint(keys_of(job))]
        if waiting or by_throttles:
            self.recheck({(Throttles.kind, throttle.key) for _, throttle in by_throttles})
            self.lock(waiting)
        for delivery in waiting:
            self.park_if_blocked(delivery)
        for delivery, throttle in by_throttles:
            self._throttles.park(delivery, throttle)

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
        The ids of the waiters that may run now. The caller may lease them, and then has to call `leased`.
        """
        self.lock()
        return sorted({id for gate in self._gates.values() for id in gate.successors()})

    def leased(self, ids: Iterable[int]) -> None:
        self._leased.update(ids)

    def flush(self, *, is_repair: bool = False, notifies: bool = True) -> Flushed:
        """
        Unpark the successors, park the blocked jobs, and write the gates' rows.

        Args:
            notifies: wake other workers for the jobs that are unparked.
        """
        self.lock()
        gates = self._gates.values()
        if not gates:
            return NOTHING
        successors = [
            (id, (gate.kind, key)) for gate in gates for id, key in gate.successors(is_repair=is_repair).items()
        ]
        woken, skipped = unpark(self._connection, self._tables, {id for id, _ in successors})
        if woken and notifies:
            wake_workers(self._connection, self._tables, [row.queue for row in woken.values()])
        park(self._connection, self._tables, {name: ids for gate in gates for name, ids in gate.blocked.items()})
        mark_abandoned(self._connection, self._tables, self._abandoned)
        for gate in gates:
            gate.flush(woken.keys() | self._leased)
        flushed = Flushed(list(woken.values()), {key for id, key in successors if id in skipped})
        if Throttles.kind not in self._gates:
            return flushed
        return flushed._replace(timers=self._throttles.timers.values(), ended_timers=self._throttles.ended_timers)
