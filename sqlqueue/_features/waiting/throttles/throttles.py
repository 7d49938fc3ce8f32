"""
Parks the jobs that a rate limit or a circuit breaker has refused, and wakes those that are next.
"""

from collections.abc import Collection, Iterable, Sequence, Set

import sqlalchemy as sa

from sqlqueue._database import delete_by_keys
from sqlqueue._database.schema import EARLIEST, Query, Tables
from sqlqueue._driver.states import Reservation
from sqlqueue._features.waiting.gate import Blocker, Gate, LockRows
from sqlqueue._features.waiting.journal import IDLE_SECONDS, Journal
from sqlqueue._features.waiting.old_snapshots import SnapshotWatch
from sqlqueue._features.waiting.waiting_lists import WaitingLists
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.key_kinds import KeyKind, info_key, key_of_list, list_of, split_key

from .permits import debt_of, first_permit
from .throttle_rows import THROTTLE, ListInfo, all_infos, read_infos, read_next_free
from .throttle_stalls import stalled_throttles
from .ticks import Tick
from .timers import Timer, TimerSet
from .wake_policy import STANDBY_DELAY, seconds_to_wait

__all__ = ["Throttles"]


class Throttles(Gate):
    """
    The gate of rate limits and circuit breakers.

    Jobs request a permit when they start, and not at their claim: outer middleware may decide that they need no permit.
    So it is their settlement that parks them. They are woken by ticks, which a timer or the repair runs.
    """

    kind = THROTTLE

    def __init__(
        self, connection: sa.Connection, tables: Tables, watch: SnapshotWatch, timer_set: TimerSet | None
    ) -> None:
        super().__init__(connection, tables)
        self._watch = watch
        self._timer_set = timer_set
        self._journal = Journal(connection, tables, self.kind)
        self.timers: dict[str, Timer] = {}
        """The timers to set after the commit."""
        self.ended_timers: list[Timer] = []
        self._lists = WaitingLists(connection, tables)
        self._keys: set[str] = set()
        self._shortened: set[str] = set()
        self._stored: dict[str, ListInfo] = {}
        self._infos: dict[str, ListInfo] = {}
        self._moment = EARLIEST
        self._is_tick = False
        self._free_slots = 0

    def remove(self, ending: Ending) -> Iterable[str]:
        key = key_of_list(ending.waited_for)
        if key is None:
            return ()
        self._lists.discard(list_of(key), ending)
        self._shortened.add(key)
        return (key,)

    def lock(self, claimed: Sequence[Delivery], left: Set[str], *, settled: Set[tuple[int, str]], exist: bool) -> None:
        keys = left - self._keys
        self._keys |= keys
        self._lists.lock({list_of(key) for key in keys}, exist=len(keys) == 1)  # one row needs no lock order
        infos, moment = read_infos(self._connection, self._tables, keys, self._journal, lock=True)
        self._moment = max(self._moment, moment)
        self._stored |= infos
        self._infos |= {key: info.without_next() if key in self._shortened else info for key, info in infos.items()}

    def park(self, job: Delivery, throttle: Throttle) -> None:
        """
        Park a job that a throttle has refused. Its key must be locked.
        """
        key = throttle.key
        info = self._infos[key].joined_by(job, throttle.cost) if key in self._infos else ListInfo.begin(throttle, job)
        self._infos[key] = info
        self._lists.add(list_of(key), job, throttle.cost)
        if info.has_several_fair_keys and not job.fair_key:
            self._lists.add_keyless(list_of(key), job)
        self.blocked[list_of(key)].append(job.id)
        if key not in self._stored:
            self.timers[key] = Timer(throttle, delay=0.0, woken=None)
        else:
            delay = 0.0 if throttle.is_per_worker else STANDBY_DELAY
            self.timers[key] = Timer(throttle, delay, self._stored[key].woken, is_standby=True)

    def tick(self, free_slots: int) -> None:
        """
        Let the transaction wake the waiters of all its throttles. `free_slots` caps that for per-worker rates.
        """
        self._is_tick = True
        self._free_slots = free_slots

    def successors(self, *, is_repair: bool = False) -> dict[int, str]:
        """
        The waiters to wake for the next permits, if this transaction is a tick or a repair.
        """
        timer_set = self._timer_set
        if timer_set is None or not (is_repair or self._is_tick):
            return {}
        timers = {key: timer for key in self._keys if (timer := timer_set.timer_of(key)) is not None}
        self.ended_timers += timers.values()
        this_tick = Tick(
            self._connection, self._tables, self._lists, timer_set, self._moment, is_repair, self._free_slots
        )
        found: dict[int, str] = {}
        for key, (info, timer, ids) in this_tick.decide(self._infos, timers).items():
            if not info.throttle.is_per_worker:  # each worker remembers for itself what it has woken
                self._infos[key] = info
            if timer is not None:
                self.timers[key] = timer
            found |= dict.fromkeys(ids, key)
        return found

    def flush(self, woken: Set[int]) -> None:
        table = self._tables.keys
        with_keyless = {list_of(key) for key, info in self._infos.items() if info.has_several_fair_keys}
        empty = self._lists.flush(woken, with_keyless)
        ended = []
        changed = []
        for key, info in self._infos.items():
            stored = self._stored.get(key)
            # Keep the settings marked as outdated until the woken job requests a permit.
            if list_of(key) in empty and not (info.is_outdated and key in self.timers):
                ended.append(info_key(key))
                self.timers.pop(key, None)
                if info.entry is not None:
                    self._journal.drop(key)
                continue
            row = info.to_row(is_forwarded=self._journal_keeps(key, info))
            if stored is None or row != stored.to_row(is_forwarded=stored.entry is not None):
                changed.append(row)
        delete_by_keys(self._connection, table, ended)
        if changed:
            self._database.insert_missing(self._connection, table, changed, update=("job_id", "owner", "count"))
        self._journal.flush()

    def _journal_keeps(self, key: str, info: ListInfo) -> bool:
        """
        Put the changing part of a `ListInfo` into the journal, or take it out. Returns whether it is there.
        """
        entry = info.entry
        if not self._watch.forwards(info_key(key), entry):
            if entry is not None:
                self._journal.drop(key)
            return False
        floor = str(self._lists.floor(list_of(key), info.floor))
        if entry is None or (entry.job_id, entry.owner) != (info.woken, floor) or entry.age > IDLE_SECONDS / 3:
            self._journal.put(key, info.woken, floor)
        return True

    @staticmethod
    def in_use(tables: Tables) -> Query:
        return all_infos(tables)

    @staticmethod
    def lock_rows(tables: Tables, keys: Collection[str]) -> LockRows:
        return tables.keys, WaitingLists.lock_rows([list_of(key) for key in keys])

    def stalls(self, holds: Set[tuple[int, str]]) -> dict[str, int]:
        if self._timer_set is None:
            return {}
        return stalled_throttles(self._connection, self._tables, self._journal, self._timer_set)

    @staticmethod
    def name_of(awaited: str | None) -> str | None:
        key = key_of_list(awaited)
        return key and ("its circuit breaker" if KeyKind.BREAKER.matches(key) else "its rate limit")

    def explain(self, row: sa.RowMapping, *, is_parked: bool, shows_keys: bool) -> Blocker | None:
        key = key_of_list(Reservation.of(row).holder)
        if not is_parked or key is None:
            return None
        is_breaker = KeyKind.BREAKER.matches(key)
        reason = "its circuit breaker has paused it" if is_breaker else "its rate limit is reached"
        infos, moment = read_infos(self._connection, self._tables, [key], self._journal, lock=False)
        if key not in infos:
            return Blocker(reason)
        throttle = infos[key].throttle
        next_free = read_next_free(self._connection, self._tables, infos, worker=None)[key]
        debt = 0 if is_breaker or throttle.is_per_worker else int(debt_of(throttle, next_free, moment))
        details = _describe(throttle, "permit" if debt or infos[key].has_costs else "start", shows_keys=shows_keys)
        if infos[key].has_costs:
            (cost,) = self._lists.costs(list_of(key), {row["id"]: row["priority"]})
            details += f", of which it needs {cost:,}"
        if debt:
            details += f", with a debt of {debt:,}"
        if not throttle.is_per_worker and seconds_to_wait(throttle, next_free, moment) >= 1:
            at = first_permit(throttle, next_free, moment)
            details += f", {'until' if is_breaker else 'the next at'} {at:%Y-%m-%d %H:%M:%S} UTC"
        return Blocker(f"{reason}: {details}")


def _describe(throttle: Throttle, unit: str, *, shows_keys: bool) -> str:
    seconds = throttle.interval.total_seconds()
    if throttle.is_breaker:
        settings = f"a pause of {seconds:,.10g} s"
    elif seconds < 1:
        rounded = float(f"{1 / seconds:.4g}")  # the interval was rounded up to a microsecond
        settings = f"{rounded:,.10g} {unit}s a second"
    else:
        settings = f"one {unit} every {seconds:,.10g} s"
    if throttle.is_per_worker:
        return f"{settings} on each worker"
    key = split_key(throttle.key)
    if key.owner:
        return f"{settings} for {key.owner}"
    return f"{settings} for the key {key.text}" if shows_keys and not key.is_digest else settings
