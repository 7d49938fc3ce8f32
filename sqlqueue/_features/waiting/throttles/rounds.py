"""
A round: one transaction chooses the waiters for the next permits of some throttles, and their next alarms.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from typing import Any, NamedTuple

import sqlalchemy as sa

from sqlqueue._database import Database, by_primary_key, database_of, now, read_by_keys
from sqlqueue._database.controls import list_controls, paused_queues
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._driver.states import has_lease, is_parked, waits_for
from sqlqueue._features.waiting.waiting_lists import WaitingLists
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.key_kinds import key_of_list, list_of

from .pacer import Alarm, Pacer, ServedQueues
from .pacing import BACKUP_DELAY, MAX_WOKEN, PATIENCE, LastRound, Step, Woken, next_step, seconds_to_wait
from .precedence import Precedence
from .throttle_rows import Pace, digest_of, read_planned

__all__ = ["Decision", "Round", "doubted_throttles", "read_woken"]

LONG_WAIT = 2.0  # seconds. After a shorter wait the next job shows soon enough whether a deploy has changed anything


class Decision(NamedTuple):
    pace: Pace
    alarm: Alarm | None
    """None if this worker has no more to do for the throttle."""
    ids: Sequence[int] = ()
    """The jobs to wake."""


@dataclass(eq=False)
class Round:
    """
    Decides which waiters one transaction wakes, and when the alarms ring next.

    Args:
        _moment: the database's time.
        _room: how many jobs the worker can take for each of its own rates. None in a repair.
    """

    _connection: sa.Connection
    _tables: Tables
    _lists: WaitingLists
    _pacer: Pacer
    _moment: datetime
    _room: int | None

    def decide(self, paces: Mapping[str, Pace], alarms: Mapping[str, Alarm]) -> dict[str, Decision]:
        """
        Decide for the throttles, by key, unless another worker has taken them over. Their lists must be locked.
        """
        is_repair = self._room is None
        ours = {}
        for key, pace in paces.items():
            own_woken = alarms[key].woken if key in alarms else None
            if pace.throttle.is_per_worker:
                ours[key] = replace(pace, woken=own_woken)
            elif is_repair or own_woken == pace.woken:
                ours[key] = pace
        planned = read_planned(self._connection, self._tables, ours, self._pacer.worker)
        doubted = doubted_throttles(self._pacer, ours, planned, self._moment) if is_repair else set()
        jobs = read_woken(self._connection, self._tables, ours.values())
        decisions = {}
        for key, pace in ours.items():
            alarm = alarms.get(key) or Alarm(pace.throttle, delay=0.0, woken=pace.woken)
            last = jobs.get(pace.woken or 0)
            decisions[key] = self._decide(pace, alarm, planned[key], last, is_doubted=pace.throttle in doubted)
        return decisions

    def _decide(
        self, pace: Pace, alarm: Alarm, planned: datetime, last: sa.Row[Any] | None, *, is_doubted: bool
    ) -> Decision:
        """
        Args:
            last: the job that was woken last, if it still exists.
        """
        throttle = pace.throttle
        heads = self._lists.first(list_of(throttle.key), 1, pace.floor)
        own = alarm._replace(throttle=throttle, woken=pace.woken, is_backup=False, rests=False)
        if not heads:
            # A doubt has to last until the job that was woken for it has asked.
            is_awaited = pace.is_doubted and last is not None and (last.is_due or last.has_lease)
            return Decision(pace, own._replace(delay=PATIENCE) if is_awaited else None)
        (head,) = heads
        is_served = digest_of(str(head.queue)) in self._served
        if throttle.is_per_worker:
            if not is_served:
                return Decision(pace, alarm=None)
            if self._room is None and self._pacer.worker is not None:  # see `Pacer.for_claim`
                return Decision(pace, own._replace(delay=0.0))
        elif is_doubted:
            would_run = is_served and self._pacer.registry.knows(head.name)
            pace = replace(pace, is_doubted=pace.is_doubted or would_run)
        elif alarm.is_backup and (later := _stand_by(alarm, pace, planned, self._moment)) is not None:
            return Decision(pace, later)
        return self._take_step(pace, own, head, planned, _state_of(last, head))

    def _take_step(self, pace: Pace, alarm: Alarm, head: sa.Row[Any], planned: datetime, woken: Woken) -> Decision:
        """
        Carry out what `pacing.py` says, for a list whose waiters this worker wakes.
        """
        is_per_worker = pace.throttle.is_per_worker
        now = self._pacer.clock()
        step = next_step(pace, planned, self._moment, woken, last=alarm.last, now=now, timing=self._pacer.timing)
        if step.rests and not is_per_worker:  # the repair does not know what each worker has woken
            resting = alarm._replace(delay=self._length_of_rest, rests=True)
            return Decision(pace, resting if pace.queue in self._served else None)
        if not step.permits:
            return Decision(pace, alarm._replace(delay=step.again_in))
        if is_per_worker and self._room is not None and step.permits > self._room:
            step = Step(self._room, again_in=0.0)
        this_round = LastRound(now, step.permits, planned, step.covered)
        return self._wake(pace, alarm._replace(delay=step.again_in), head, this_round)

    def _wake(self, pace: Pace, alarm: Alarm, head: sa.Row[Any], this_round: LastRound) -> Decision:
        """
        Choose the waiters for the permits of this round.
        """
        name = list_of(pace.throttle.key)
        size = self._pacer.registry.chunk_sizes.get(head.name, 1)  # a chunk needs one permit
        count = min(this_round.permits, max(MAX_WOKEN // size, 1)) * size
        first = [head] if count == 1 else self._lists.first(name, count, pace.floor)
        if not first:  # deleted in the meantime
            return Decision(pace, alarm)
        paused = self._paused if pace.has_several_queues else set()
        if not paused.isdisjoint(row.queue for row in first):
            # They would use no permit. Waking them takes them off the list until their queue is resumed.
            many = self._lists.first(name, max(MAX_WOKEN, count), pace.floor)
            return Decision(pace, alarm._replace(delay=0.0), [row.id for row in many if row.queue in paused])
        precedence = Precedence(self._connection, self._tables, self._lists, self._pacer.queues, paused)
        priorities, turns = precedence.choose(pace, first, alarm.turns)
        self._lists.offer(name, priorities)
        ids = list(priorities)
        return Decision(
            replace(pace, woken=ids[-1]), Alarm(pace.throttle, alarm.delay, ids[-1], this_round, turns), ids
        )

    @cached_property
    def _served(self) -> ServedQueues:
        return ServedQueues(self._pacer.viewpoint)

    @cached_property
    def _length_of_rest(self) -> float:
        return self._pacer.length_of_rest()

    @cached_property
    def _paused(self) -> Set[str]:
        return paused_queues(list_controls(self._connection, self._tables))


def read_woken(connection: sa.Connection, tables: Tables, paces: Iterable[Pace]) -> dict[int, sa.Row[Any]]:
    """
    By id, the jobs that were woken last, as far as they still exist.
    """
    query = _jobs(tables, database_of(connection.dialect))
    ids = {pace.woken for pace in paces if pace.woken is not None}
    return {row.id: row for row in read_by_keys(connection, query, ids)}


def doubted_throttles(
    pacer: Pacer, paces: Mapping[str, Pace], planned: Mapping[str, datetime], moment: datetime
) -> set[Throttle]:
    """
    The shared throttles of this worker's queues with a long wait that its code does not explain.
    """
    served = ServedQueues(pacer.viewpoint)
    ours = {key: pace for key, pace in paces.items() if pace.has_several_queues or pace.queue in served}
    shared = {key: pace.throttle for key, pace in ours.items() if not pace.throttle.is_per_worker}
    waits = {throttle: seconds_to_wait(throttle, planned[key], moment) for key, throttle in shared.items()}
    return pacer.doubts({throttle: wait for throttle, wait in waits.items() if wait > LONG_WAIT})


def _stand_by(alarm: Alarm, pace: Pace, planned: datetime, moment: datetime) -> Alarm | None:
    """
    A backup's next alarm, or None if it has to take over. The other worker is preferred: it knows whose turn it is.

    That worker is gone if a permit is overdue, or if new jobs keep taking the permits.
    """
    wait = seconds_to_wait(pace.throttle, planned, moment)
    has_missed = alarm.woken == pace.woken and alarm.last.planned not in (None, planned)
    missed = alarm.missed + has_missed
    if not wait or missed > 1:  # the first may have been the permit of the last woken job
        return None
    return alarm._replace(delay=wait + BACKUP_DELAY, woken=pace.woken, last=LastRound(planned=planned), missed=missed)


def _state_of(woken: sa.Row[Any] | None, head: sa.Row[Any]) -> Woken:
    if woken is None:
        return Woken.ENDED
    if woken.is_due:  # a more urgent job, or one of another queue, may get a slot although that one does not
        return Woken.UNCLAIMED if woken.priority >= head.priority and woken.queue == head.queue else Woken.UNDER_WAY
    is_back = woken.is_parked and key_of_list(woken.holder) is not None
    return Woken.UNDER_WAY if woken.has_lease or (woken.is_parked and not is_back) else Woken.ENDED


@built_once
def _jobs(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs
    states = (jobs.c.available_at <= now()).label("is_due"), is_parked(jobs).label("is_parked")
    query = sa.select(jobs.c.id, jobs.c.priority, waits_for(jobs).label("holder"), has_lease(jobs).label("has_lease"))
    return by_primary_key(query.add_columns(jobs.c.queue, *states).where(database.among(jobs.c.id)), jobs)
