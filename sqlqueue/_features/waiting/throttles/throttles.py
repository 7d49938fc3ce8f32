"""
Parks the jobs that a rate limit or a circuit breaker has refused, and wakes those that are next.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence, Set
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import delete_by_keys
from sqlqueue._database.schema import EARLIEST, Query, Tables
from sqlqueue._driver.states import Reservation
from sqlqueue._features.waiting.gate import Blocker, Gate
from sqlqueue._features.waiting.journal import IDLE_SECONDS, Journal
from sqlqueue._features.waiting.snapshots import SnapshotWatch
from sqlqueue._features.waiting.waiting_lists import WaitingLists
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.key_kinds import KeyKind, key_of_list, list_of, pace_key, split_key

from .pacer import Alarm, Pacer
from .pacing import BACKUP_DELAY, seconds_to_wait
from .permits import first_permit
from .rounds import Round
from .throttle_rows import THROTTLE, Pace, all_paces, read_paces, read_planned
from .throttle_stalls import stalled_throttles

__all__ = ["Throttles"]


class Throttles(Gate):
    """
    The gate of rate limits and circuit breakers.

    Jobs ask a throttle when they start, and not at their claim: outer middleware may decide that they need no permit.
    So it is their settlement that parks them. They are woken in *rounds*, which an alarm or the repair begins.
    """

    kind = THROTTLE

    def __init__(self, connection: sa.Connection, tables: Tables, watch: SnapshotWatch, pacer: Pacer | None) -> None:
        super().__init__(connection, tables)
        self._watch = watch
        self._pacer = pacer
        self._journal = Journal(connection, tables, self.kind)
        self.alarms: dict[str, Alarm] = {}
        """The alarms to set after the commit."""
        self.ended_alarms: list[Alarm] = []
        self._lists = WaitingLists(connection, tables)
        self._keys: set[str] = set()
        self._stored: dict[str, Pace] = {}
        self._paces: dict[str, Pace] = {}
        self._moment = EARLIEST
        self._room: int | None = None

    def remove(self, ending: Ending) -> Iterable[str]:
        key = key_of_list(ending.waited_for)
        if key is None:
            return ()
        self._lists.discard(list_of(key), ending)
        return (key,)

    def lock(self, claimed: Sequence[Delivery], left: Set[str], *, settled: Set[tuple[int, str]], exist: bool) -> None:
        keys = left - self._keys
        self._keys |= keys
        self._lists.lock({list_of(key) for key in keys}, exist=len(keys) == 1)  # with one key the order cannot matter
        paces, moment = read_paces(self._connection, self._tables, keys, self._journal, lock=True)
        self._moment = max(self._moment, moment)
        self._stored |= paces
        self._paces |= paces

    def park(self, job: Delivery, throttle: Throttle) -> None:
        """
        Park a job that a throttle has refused. Its key must be locked.
        """
        key = throttle.key
        pace = self._paces[key].joined_by(job) if key in self._paces else Pace.begin(throttle, job)
        self._paces[key] = pace
        self._lists.add(list_of(key), job)
        if pace.has_several_fair_keys and not job.fair_key:
            self._lists.add_keyless(list_of(key), job)
        self.blocked[list_of(key)].append(job.id)
        if key not in self._stored:
            self.alarms[key] = Alarm(throttle, delay=0.0, woken=None)
        else:
            delay = 0.0 if throttle.is_per_worker else BACKUP_DELAY
            self.alarms[key] = Alarm(throttle, delay, self._stored[key].woken, is_backup=True)

    def ring(self, room: int) -> None:
        """
        Make the transaction a round for all its keys.

        Args:
            room: how many jobs the worker can take for each of its own rates.
        """
        self._room = room

    def successors(self, *, is_repair: bool = False) -> dict[int, str]:
        """
        The waiters for the next permits, if this is a round.
        """
        pacer = self._pacer
        if pacer is None or not (is_repair or self._room is not None):
            return {}
        alarms = {key: alarm for key in self._keys if (alarm := pacer.alarm_of(key)) is not None}
        self.ended_alarms += alarms.values()
        this_round = Round(self._connection, self._tables, self._lists, pacer, self._moment, self._room)
        found: dict[int, str] = {}
        for key, (pace, alarm, ids) in this_round.decide(self._paces, alarms).items():
            if not pace.throttle.is_per_worker:  # each worker remembers for itself what it has woken
                self._paces[key] = pace
            if alarm is not None:
                self.alarms[key] = alarm
            found |= dict.fromkeys(ids, key)
        return found

    def flush(self, woken: Set[int]) -> None:
        table = self._tables.keys
        with_keyless = {list_of(key) for key, pace in self._paces.items() if pace.has_several_fair_keys}
        empty = self._lists.flush(woken, with_keyless)
        ended = []
        changed = []
        for key, pace in self._paces.items():
            stored = self._stored.get(key)
            # A doubt has to last until the job that was woken for it has asked.
            if list_of(key) in empty and not (pace.is_doubted and key in self.alarms):
                ended.append(pace_key(key))
                self.alarms.pop(key, None)
                if pace.entry is not None:
                    self._journal.drop(key)
                continue
            row = pace.to_row(is_forwarded=self._journal_keeps(key, pace))
            if stored is None or row != stored.to_row(is_forwarded=stored.entry is not None):
                changed.append(row)
        delete_by_keys(self._connection, table, ended)
        if changed:
            self._database.insert_missing(self._connection, table, changed, update=("job_id", "owner"))
        self._journal.flush()

    def _journal_keeps(self, key: str, pace: Pace) -> bool:
        """
        Put the changing part of a pace into the journal, or take it out. Returns whether it is there.
        """
        entry = pace.entry
        if not self._watch.forwards(pace_key(key), entry):
            if entry is not None:
                self._journal.drop(key)
            return False
        floor = str(self._lists.floor(list_of(key), pace.floor))
        if entry is None or (entry.job_id, entry.owner) != (pace.woken, floor) or entry.age > IDLE_SECONDS / 3:
            self._journal.put(key, pace.woken, floor)
        return True

    @staticmethod
    def in_use(tables: Tables) -> Query:
        return all_paces(tables)

    @staticmethod
    def lock_rows(tables: Tables, keys: Collection[str]) -> tuple[sa.Table, list[dict[str, Any]]]:
        return tables.keys, WaitingLists.lock_rows([list_of(key) for key in keys])

    def stalls(self, holds: Set[tuple[int, str]]) -> dict[str, int]:
        if self._pacer is None:
            return {}
        return stalled_throttles(self._connection, self._tables, self._journal, self._pacer)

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
        paces, moment = read_paces(self._connection, self._tables, [key], self._journal, lock=False)
        if key not in paces:
            return Blocker(reason)
        throttle = paces[key].throttle
        details = _describe(throttle, shows_keys=shows_keys)
        planned = read_planned(self._connection, self._tables, paces, worker=None)[key]
        if not throttle.is_per_worker and seconds_to_wait(throttle, planned, moment) >= 1:
            at = first_permit(throttle, planned, moment)
            details += f", {'until' if is_breaker else 'the next at'} {at:%Y-%m-%d %H:%M:%S} UTC"
        return Blocker(f"{reason}: {details}")


def _describe(throttle: Throttle, *, shows_keys: bool) -> str:
    seconds = throttle.interval.total_seconds()
    if throttle.is_breaker:
        settings = f"a pause of {seconds:,.10g} s"
    elif seconds < 1:
        rounded = float(f"{1 / seconds:.4g}")  # the interval was rounded up to a microsecond
        settings = f"{rounded:,.10g} starts a second"
    else:
        settings = f"one start every {seconds:,.10g} s"
    if throttle.is_per_worker:
        return f"{settings} on each worker"
    key = split_key(throttle.key)
    if key.owner:
        return f"{settings} for {key.owner}"
    return f"{settings} for the key {key.text}" if shows_keys and not key.is_digest else settings
