"""
Who holds the slots of a concurrency limit, and who is next. A slot is held for as long as the lease of its job.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence, Set
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import cache, partial
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import MAX_IDS_PER_STATEMENT
from sqlqueue._database.schema import Query, Tables
from sqlqueue._driver.states import PARKED, Reservation
from sqlqueue._features.waiting.gate import LIMIT, Blocker, Gate, LockRows, RivalQueries
from sqlqueue._features.waiting.holds import current_holds
from sqlqueue._features.waiting.journal import FORWARDED, IDLE_SECONDS, OWNER, Entry, Journal
from sqlqueue._features.waiting.old_snapshots import SnapshotWatch
from sqlqueue._features.waiting.waiters import rank_of, read_waiters, rival_queries, waiter_key, waiters_round_robin
from sqlqueue._features.waiting.waiting_lists import HAS_WAITING, WaitingLists
from sqlqueue._model.deliveries.backoff import MAX_DELAY
from sqlqueue._model.deliveries.delivery import Delivery, Limit
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.grace import Grace
from sqlqueue._model.key_kinds import LOCK, KeyKind, is_limit, split_key, split_suffix

from .limit_rows import has_lease_ended, has_live_lease, lock_rows_in_use, read_slots

__all__ = ["Limits"]

MAX_NAMED_HOLDERS = 5
SLOT_COLUMNS = ("key", "job_id", "owner", "expires_at")


@dataclass(slots=True)
class _Usage:
    stored: sa.Row[Any]
    size: int
    floor: int | None
    """No waiter has a lower rank. None if there are no waiters."""
    forwards: bool = False
    """The limit belongs in the journal."""
    holders: dict[int, tuple[int, str]] = field(default_factory=dict)
    """Leases by the numbers of their slots."""
    forwarded: set[int] = field(default_factory=set)
    """The slots that were found forwarded."""
    new_slots: dict[int, Entry] = field(default_factory=dict)


class Limits(Gate):
    """
    Limits how many jobs of a key run at once. A job holds no slot while it waits.
    """

    kind = LIMIT

    def __init__(self, connection: sa.Connection, tables: Tables, watch: SnapshotWatch, grace: Grace) -> None:
        super().__init__(connection, tables)
        self._watch = watch
        self._grace = grace
        self._journal = Journal(connection, tables, self.kind)
        self._lists = WaitingLists(connection, tables)
        self._usage: dict[str, _Usage] = {}
        self._obsolete: set[str] = set()
        """The slots and lock rows to delete."""
        self._last_served: dict[str, Delivery] = {}
        """By shared limit, the last job with a fair key that has left a slot."""

    def release(self, delivery: Delivery, *, stays: bool) -> Iterable[str]:
        if delivery.fair_key is not None:
            self._last_served.update({limit.key: delivery for limit in delivery.limits if limit.is_shared})
        return [limit.key for limit in delivery.limits]

    def remove(self, ending: Ending) -> Iterable[str]:
        if not is_limit(ending.waited_for):
            return ()
        self._lists.discard(ending.waited_for, ending)
        return (ending.waited_for,)

    def lock(self, claimed: Sequence[Delivery], left: Set[str], *, settled: Set[tuple[int, str]], exist: bool) -> None:
        sizes = dict.fromkeys(left, 0)  # the size is not known
        for limit in {limit for delivery in claimed for limit in delivery.limits}:
            sizes[limit.key] = max(limit.size, sizes.get(limit.key, 0))
        new = [
            {"key": key + LOCK, "count": size, "expires_at": PARKED}
            for key, size in sizes.items()
            if key not in self._usage
        ]
        widths = {}
        for row in self._lists.lock_or_insert(new, exist=exist):
            key, _ = split_suffix(row.key)
            self._usage[key] = _Usage(row, sizes[key] or row.size, 0 if row.owner == HAS_WAITING else None)
            widths[key] = max(sizes[key], row.size)  # a deploy may have lowered it
        # The holds must be read after the jobs, because a hold explains why a job's row is missing.
        holds = cache(partial(current_holds, self._connection, self._tables, self._grace))
        slots = read_slots(self._connection, self._tables, widths, lock=True)
        lock_rows = [self._usage[key].stored for key in widths]
        self._journal.read(row.key for row in (*slots, *lock_rows) if row.job_id == FORWARDED)
        for row in slots:
            key, number = split_suffix(row.key)
            slot: Any = row
            if row.job_id == FORWARDED:
                slot = self._journal[row.key]
                self._usage[key].forwarded.add(int(number))
            if (slot.job_id, slot.owner) not in settled and self._is_held(slot, holds, lock=True):
                self._usage[key].holders[int(number)] = slot.job_id, slot.owner
            elif slot is row:
                self._obsolete.add(slot.key)
        for key in widths:
            self._choose_form(self._usage[key])

    def _choose_form(self, usage: _Usage) -> None:
        entry = self._journal[usage.stored.key] if usage.stored.job_id == FORWARDED else None
        was_lowered = max(usage.forwarded, default=0) >= usage.size
        usage.forwards = self._watch.forwards(usage.stored.key, entry) and not was_lowered
        if entry is not None and usage.forwards:
            usage.floor = None if entry.owner is None else int(entry.owner)

    def _is_held(self, slot: Any, holds: Callable[[], Set[tuple[int, str]]], *, lock: bool) -> bool:
        if slot.has_expired or slot.job_id is None:
            return False
        if slot.lease_runs is None:
            return (slot.job_id, slot.owner) in holds()
        if slot.lease_runs:
            return True
        return not has_lease_ended(self._connection, self._tables, slot.job_id, self._grace(), lock=lock)

    def blocks(self, delivery: Delivery) -> bool:
        for limit in delivery.limits:
            if len(self._usage[limit.key].holders) >= limit.size:
                self._lists.add(limit.key, delivery)
                self.blocked[limit.key].append(delivery.id)
                return True
        return False

    def admit(self, delivery: Delivery) -> None:
        for limit in delivery.limits:
            usage = self._usage[limit.key]
            number = next(number for number in range(limit.size) if number not in usage.holders)
            usage.holders[number] = delivery.id, delivery.token
            usage.size = max(usage.size, limit.size)
            expires_at = usage.stored.now + timedelta(seconds=limit.expire_after)
            usage.new_slots[number] = Entry(f"{limit.key}/{number}", delivery.id, delivery.token, expires_at)

    def followers(self, delivery: Delivery, count: int) -> Sequence[sa.Row[Any]]:
        """
        The waiters behind the limit's successors. Empty if the slot can expire early, if the size can be lowered
        meanwhile, or if fair keys share the limit.
        """
        (limit,) = delivery.limits
        floor = self._usage[limit.key].floor
        if (
            floor is None
            or limit.may_change
            or limit.expire_after < MAX_DELAY
            or (limit.is_shared and delivery.fair_key is not None)
        ):
            return ()
        return self._lists.following(limit.key, count, floor)

    def acquire(self, delivery: Delivery, limit: Limit) -> bool:
        """
        Take a slot for a running job whose limit's key was unknown at its claim. Call it in a transaction of its own.

        Returns False if no slot is free, or the lease has ended.
        """
        wanting = replace(delivery, limits=(limit,))
        self.lock([wanting], set(), settled=set(), exist=False)
        holders = self._usage[limit.key].holders
        lease = (delivery.id, delivery.token)
        # The job holds a slot already if the reply to an earlier try was lost.
        may_take_slot = lease not in holders.values() and len(holders) < limit.size
        if may_take_slot and has_live_lease(self._connection, self._tables, *lease):
            self.admit(wanting)
        self.flush(set())
        return lease in holders.values()

    def successors(self, *, is_repair: bool = False) -> dict[int, str]:
        """
        The first waiters of each limit, one for each free slot.

        A repair wakes many, because the first may be in a queue that nobody works on. Those that find no slot are
        parked again.
        """
        at_least = MAX_IDS_PER_STATEMENT // len(self._usage) if is_repair and self._usage else 0
        found: dict[int, str] = {}
        for key, usage in self._usage.items():
            if usage.floor is None:
                continue
            free = usage.size - len(usage.holders)
            if free > 0:
                first = self._lists.read(key, max(free, at_least), usage.floor)
                usage.floor = rank_of(first[0].key) if first else None
                found |= dict.fromkeys(self._round_robin(key, first), key)
        return found

    def _round_robin(self, key: str, first: Sequence[sa.Row[Any]]) -> list[int]:
        """
        The ids of the waiters to wake: picked round-robin by fair key, or `first` if priorities decide.
        """
        ids = [row.job_id for row in first]
        ended = self._last_served.get(key)
        if ended is None or any(row.key != waiter_key(key, ended.priority, row.job_id) for row in first):
            return ids
        lane = ended.queue, ended.priority
        ids, _ = waiters_round_robin(self._connection, self._tables, key, ids, lane=lane, last_served=ended.fair_key)
        self._lists.offer(key, dict.fromkeys(ids, ended.priority))
        return ids

    def flush(self, woken: Set[int]) -> None:
        table = self._tables.keys
        self._lists.replicate_locks()
        changed = []
        slots = []
        for key, usage in self._usage.items():
            slots += self._forward(key, usage) if usage.forwards else self._restore(key, usage)
            owner = HAS_WAITING if usage.floor is not None or key in self._lists.added or usage.forwards else None
            mark = FORWARDED if usage.forwards else None
            size = max(usage.size, max(usage.holders, default=0) + 1)
            if owner is None and not usage.holders:
                self._obsolete.add(key + LOCK)
            elif (owner, size, mark) != (usage.stored.owner, usage.stored.size, usage.stored.job_id):
                changed.append({"key": key + LOCK, "owner": owner, "count": size, "job_id": mark})
        self._lists.delete_rows(woken, self._obsolete)
        if changed:
            self._database.insert_missing(self._connection, table, changed, update=("owner", "count", "job_id"))
        if slots:
            rows = [{name: getattr(slot, name) for name in SLOT_COLUMNS} for slot in slots]
            self._database.insert_all(self._connection, table, rows)
        self._lists.insert_rows()
        self._journal.flush()

    def _forward(self, key: str, usage: _Usage) -> list[Entry]:
        """
        Put the changes of a limit into the journal. Returns the slots to insert.
        """
        journal = self._journal
        for number in usage.forwarded - usage.holders.keys():
            if journal[f"{key}/{number}"].job_id is not None:
                journal.put(f"{key}/{number}", None, None)
        for slot in usage.new_slots.values():
            journal.put(slot.key, slot.job_id, slot.owner, slot.expires_at)
        ranks = [*map(rank_of, self._lists.added.get(key, ()))] + ([] if usage.floor is None else [usage.floor])
        floor = str(min(ranks)) if ranks else None
        entry = journal[key + LOCK] if usage.stored.job_id == FORWARDED else None
        if entry is None or floor != entry.owner or entry.age > IDLE_SECONDS / 3:
            journal.put(key + LOCK, None, floor)
        return [
            Entry(slot.key, FORWARDED, OWNER)
            for number, slot in usage.new_slots.items()
            if number not in usage.forwarded
        ]

    def _restore(self, key: str, usage: _Usage) -> list[Entry]:
        """
        Take a limit out of the journal, if it is there. Returns the slots to insert.
        """
        if usage.stored.job_id == FORWARDED:
            self._journal.drop(key + LOCK)
        forwarded = {number: self._journal[f"{key}/{number}"] for number in usage.forwarded}
        for slot in forwarded.values():
            self._obsolete.add(slot.key)
            self._journal.drop(slot.key)
        return [slot for number, slot in (forwarded | usage.new_slots).items() if number in usage.holders]

    @staticmethod
    def in_use(tables: Tables) -> Query:
        return lock_rows_in_use(tables)

    @staticmethod
    def lock_rows(tables: Tables, keys: Collection[str]) -> LockRows:
        return tables.keys, [{"key": key + LOCK} for key in sorted(keys)]

    @staticmethod
    def rivals(connection: sa.Connection, tables: Tables, member: Delivery) -> RivalQueries:
        return rival_queries(connection, tables, member.limits[0], member.queue, member.priority)

    def stalls(self, holds: Set[tuple[int, str]]) -> dict[str, int]:
        """
        The limits with waiters and a free slot, those with no waiter or holder, and those due to leave the journal.
        """
        connection = self._connection
        tables = self._tables
        journal = self._journal
        is_on = self._watch.is_on
        limits = {split_suffix(row.key)[0]: row for row in connection.execute(self.in_use(tables))}
        forwarded = [key for key, row in limits.items() if row.job_id == FORWARDED]
        journal.read(key + LOCK for key in forwarded if is_on)
        idle = [key for key in forwarded if not is_on or journal[key + LOCK].is_idle]
        floors = {key: journal[key + LOCK].owner for key in set(forwarded).difference(idle)}
        limits = {key: row for key, row in limits.items() if row.job_id != FORWARDED or floors.get(key) is not None}
        held = Counter(
            split_suffix(slot.key)[0]
            for slot in self._read_holders({key: row.size for key, row in limits.items()})
            if self._is_held(slot, lambda: holds, lock=False)
        )
        stalled = [key for key, row in limits.items() if held[key] < (row.size if row.owner == HAS_WAITING else 1)]
        found = dict.fromkeys(idle[:MAX_IDS_PER_STATEMENT], FORWARDED)
        for key in stalled[:MAX_IDS_PER_STATEMENT]:
            waiters = read_waiters(connection, tables, key, 1, floor=int(floors.get(key) or 0))
            found[key] = waiters[0].job_id if waiters else 0
        return found

    @staticmethod
    def name_of(awaited: str | None) -> str | None:
        return "a slot of its limit" if is_limit(awaited) else None

    def explain(self, row: sa.RowMapping, *, is_parked: bool, shows_keys: bool) -> Blocker | None:
        limit = Reservation.of(row).holder
        if not (is_parked and is_limit(limit)):
            return None
        keys = self._tables.keys.c
        size = self._connection.scalar(sa.select(keys["count"]).where(keys.key == limit + LOCK)) or 0
        holders = sorted(slot.job_id for slot in self._read_holders({limit: size}) if slot.lease_runs)
        key = split_key(limit)
        for_key = f" for the key {key.text}" if shows_keys and key.text and not key.is_digest else ""
        details = [f"{size} at once{for_key}"] if size else []
        if holders:
            more = f" and {len(holders) - MAX_NAMED_HOLDERS} more" if len(holders) > MAX_NAMED_HOLDERS else ""
            noun = "jobs" if len(holders) > 1 else "job"
            ids = ", ".join(map(str, holders[:MAX_NAMED_HOLDERS]))
            details.append(f"held by {noun} {ids}{more}")
        if key.kind == KeyKind.LIMIT:
            what = "its concurrency limit is reached"
        else:
            what = "a job that it must not overlap with is running"
        return Blocker(f"{what}: {', '.join(details)}" if details else what, next(iter(holders), None))

    def _read_holders(self, sizes: dict[str, int]) -> list[Any]:
        """
        The slots of these limits, with the journal's entries in place of forwarded ones. Takes no locks.
        """
        slots = read_slots(self._connection, self._tables, sizes, lock=False)
        self._journal.read(slot.key for slot in slots if slot.job_id == FORWARDED)
        return [self._journal[slot.key] if slot.job_id == FORWARDED else slot for slot in slots]
