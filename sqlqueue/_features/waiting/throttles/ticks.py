"""
A tick: one transaction that chooses the waiters for the next permits of some throttles, and sets their next timers.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from itertools import chain
from typing import Any, NamedTuple

import sqlalchemy as sa

from sqlqueue._database import Database, by_primary_key, database_of, now, read_by_keys
from sqlqueue._database.controls import list_controls, paused_queues
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._driver.states import has_lease, is_parked, waits_for
from sqlqueue._features.waiting.waiting_lists import WaitingLists
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.key_kinds import key_of_list, list_of

from .permits import is_fast
from .throttle_rows import ListInfo, digest_of, read_next_free
from .timers import ServedQueues, Timer, TimerSet
from .wake_order import RoundRobin, WakeOrder
from .wake_policy import (
    GROWTH,
    MAX_WOKEN,
    PERMIT_TIMEOUT,
    STANDBY_DELAY,
    LastTick,
    TickPlan,
    Woken,
    plan_tick,
    seconds_to_wait,
)

__all__ = ["Decision", "Tick", "long_waits", "outdated_throttles", "read_woken"]

LONG_WAIT = 2.0  # seconds. After a shorter wait the next job shows soon enough whether the settings have changed


class Decision(NamedTuple):
    info: ListInfo
    timer: Timer | None
    """None if this worker has no more to do for the throttle."""
    ids: Sequence[int] = ()
    """The jobs to wake."""


@dataclass(eq=False)
class Tick:
    """
    Decides which waiters one transaction wakes, and when the timers fire next.

    Args:
        _moment: the database's time.
        _free_slots: how many jobs the worker can take for each per-worker rate. A repair does not know that.
    """

    _connection: sa.Connection
    _tables: Tables
    _lists: WaitingLists
    _timer_set: TimerSet
    _moment: datetime
    _is_repair: bool
    _free_slots: int

    def decide(self, infos: Mapping[str, ListInfo], timers: Mapping[str, Timer]) -> dict[str, Decision]:
        """
        Decide for the throttles, by key, unless another worker has taken them over. Their lists must be locked.
        """
        ours = {}
        for key, info in infos.items():
            own_woken = timers[key].woken if key in timers else None
            if info.throttle.is_per_worker:
                ours[key] = replace(info, woken=own_woken)
            elif self._is_repair or own_woken == info.woken:
                ours[key] = info
        next_free = read_next_free(self._connection, self._tables, ours, self._timer_set.worker)
        outdated = outdated_throttles(self._timer_set, ours, next_free, self._moment) if self._is_repair else set()
        jobs = read_woken(self._connection, self._tables, ours.values())
        decisions = {}
        for key, info in ours.items():
            timer = timers.get(key) or Timer(info.throttle, delay=0.0, woken=info.woken)
            last = jobs.get(info.woken or 0)
            decisions[key] = self._decide(info, timer, next_free[key], last, is_outdated=key in outdated)
        return decisions

    def _decide(
        self, info: ListInfo, timer: Timer, next_free: datetime, last: sa.Row[Any] | None, *, is_outdated: bool
    ) -> Decision:
        """
        Decide for one throttle. `last` is the job that was woken last, if it still exists.
        """
        throttle = info.throttle
        heads = self._lists.first(list_of(throttle.key), 1, info.floor)
        own = timer._replace(throttle=throttle, woken=info.woken, is_standby=False, is_stuck=False)
        if not heads:
            # Keep the settings marked as outdated until the woken job requests a permit.
            is_awaited = info.is_outdated and last is not None and (last.is_due or last.has_lease)
            return Decision(info, own._replace(delay=PERMIT_TIMEOUT) if is_awaited else None)
        (head,) = heads
        is_served = digest_of(str(head.queue)) in self._served
        if throttle.is_per_worker:
            if not is_served:
                return Decision(info, timer=None)
            if self._is_repair and self._timer_set.worker is not None:  # see `TimerSet.for_claim`
                return Decision(info, own._replace(delay=0.0))
        elif is_outdated:
            would_run = is_served and self._timer_set.registry.knows(head.name)
            info = replace(info, is_outdated=info.is_outdated or would_run)
        elif timer.is_standby and (later := _stand_by(timer, info, next_free, self._moment)) is not None:
            return Decision(info, later)
        if is_fast(throttle) and last is not None and key_of_list(last.holder) not in (None, throttle.key):
            own = own._replace(is_contested=True)
        return self._follow_policy(info, own, head, next_free, _state_of(last, head))

    def _follow_policy(
        self, info: ListInfo, timer: Timer, head: sa.Row[Any], next_free: datetime, woken: Woken
    ) -> Decision:
        """
        Carry out what `wake_policy.py` says, for a list whose waiters this worker wakes.
        """
        is_per_worker = info.throttle.is_per_worker
        now = self._timer_set.clock()
        costs = self._costs(info, head, timer.rotation)
        if info.has_costs and (first := next(costs, None)) is not None:
            info = info.with_cost(first)
            costs = chain([first], costs)
        timing = self._timer_set.timing._replace(is_contested=timer.is_contested)
        plan = plan_tick(info, next_free, self._moment, woken, last=timer.last, now=now, timing=timing, costs=costs)
        if plan.is_stuck and not is_per_worker:  # the repair can watch only the woken jobs of shared throttles
            stuck = timer._replace(delay=self._stuck_interval, is_stuck=True)
            return Decision(info, stuck if info.queue in self._served else None)
        if not plan.permits:
            return Decision(info, timer._replace(delay=plan.again_in))
        if is_per_worker and not self._is_repair and plan.permits > self._free_slots:
            plan = TickPlan(self._free_slots, again_in=0.0)
        this_tick = LastTick(now, plan.permits, next_free, plan.expected)
        return self._wake(info, timer._replace(delay=plan.again_in), head, this_tick)

    def _costs(self, info: ListInfo, head: sa.Row[Any], rotation: RoundRobin) -> Iterator[int]:
        """
        Yield the costs of the next waiters, one for each start. It reads further ones only on demand.
        """
        name = list_of(info.throttle.key)
        size = self._timer_set.registry.chunk_sizes.get(head.name, 1)
        paused = self._paused if info.has_several_queues else set()
        order = WakeOrder(self._connection, self._tables, self._lists, self._timer_set.queues, paused)
        known = 0
        count = 2 * size
        while first := self._lists.first(name, count, info.floor):
            costs = self._lists.costs(name, order.choose(info, first, rotation)[0])[::size]
            yield from costs[known:]
            if len(first) < count or count >= MAX_WOKEN:
                return
            known = len(costs)
            count *= GROWTH

    def _wake(self, info: ListInfo, timer: Timer, head: sa.Row[Any], this_tick: LastTick) -> Decision:
        """
        Choose the waiters for the permits of this tick.
        """
        name = list_of(info.throttle.key)
        size = self._timer_set.registry.chunk_sizes.get(head.name, 1)  # a chunk needs one permit
        count = min(this_tick.permits, max(MAX_WOKEN // size, 1)) * size
        first = [head] if count == 1 else self._lists.first(name, count, info.floor)
        if not first:  # deleted in the meantime
            return Decision(info, timer)
        paused = self._paused if info.has_several_queues else set()
        if not paused.isdisjoint(row.queue for row in first):
            # They would use no permit. Waking them takes them off the list until their queue is resumed.
            many = self._lists.first(name, max(MAX_WOKEN, count), info.floor)
            return Decision(info, timer._replace(delay=0.0), [row.id for row in many if row.queue in paused])
        order = WakeOrder(self._connection, self._tables, self._lists, self._timer_set.queues, paused)
        priorities, rotation = order.choose(info, first, timer.rotation)
        self._lists.offer(name, priorities)
        ids = list(priorities)
        return Decision(
            replace(info.without_next(), woken=ids[-1]),
            Timer(info.throttle, timer.delay, ids[-1], this_tick, rotation, is_contested=timer.is_contested),
            ids,
        )

    @cached_property
    def _served(self) -> ServedQueues:
        return ServedQueues(self._timer_set.view)

    @cached_property
    def _stuck_interval(self) -> float:
        return self._timer_set.stuck_interval()

    @cached_property
    def _paused(self) -> Set[str]:
        return paused_queues(list_controls(self._connection, self._tables))


def read_woken(connection: sa.Connection, tables: Tables, infos: Iterable[ListInfo]) -> dict[int, sa.Row[Any]]:
    """
    By id, the jobs that were woken last, as far as they still exist.
    """
    query = _jobs(tables, database_of(connection.dialect))
    ids = {info.woken for info in infos if info.woken is not None}
    return {row.id: row for row in read_by_keys(connection, query, ids)}


def outdated_throttles(
    timer_set: TimerSet, infos: Mapping[str, ListInfo], next_free: Mapping[str, datetime], moment: datetime
) -> set[str]:
    """
    The keys of the throttles that have a long wait, and other settings than this worker's code gives them.
    """
    return {throttle.key for throttle in timer_set.find_outdated(long_waits(timer_set, infos, next_free, moment))}


def long_waits(
    timer_set: TimerSet, infos: Mapping[str, ListInfo], next_free: Mapping[str, datetime], moment: datetime
) -> dict[Throttle, float]:
    """
    The seconds that the next waiter has to wait, for the shared throttles of this worker's queues where that is long.
    """
    served = ServedQueues(timer_set.view)
    ours = {key: info for key, info in infos.items() if info.has_several_queues or info.queue in served}
    shared = {key: info.throttle for key, info in ours.items() if not info.throttle.is_per_worker}
    waits = {throttle: seconds_to_wait(throttle, next_free[key], moment) for key, throttle in shared.items()}
    return {throttle.settings: wait for throttle, wait in waits.items() if wait > LONG_WAIT}


def _stand_by(timer: Timer, info: ListInfo, next_free: datetime, moment: datetime) -> Timer | None:
    """
    The next standby timer, or None to take over. The other worker is preferred, because it has the round-robin state.

    That worker is gone if a permit is overdue, or if new jobs keep taking the permits while no waiter is woken.
    """
    wait = seconds_to_wait(info.throttle, next_free, moment)
    has_missed = timer.woken == info.woken and timer.last.next_free not in (None, next_free)
    missed = timer.missed + has_missed
    if not wait or missed > 1:  # the first may have been the permit of the last woken job
        return None
    return timer._replace(
        delay=wait + STANDBY_DELAY, woken=info.woken, last=LastTick(next_free=next_free), missed=missed
    )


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
