"""
When the waiters of a throttle are woken, and how many. These rules read no clock and no table.

Waiters are woken shortly before their permits, so the choice among them is made at the last moment. They take their
permits themselves when they start. Some never do: middleware may skip them, their queue may be paused, or a deploy may
have removed the limit. While permits go unused, each tick wakes more waiters than the last.

But if a woken job stays unclaimed, the next one of its queue would too. So a list of one queue is then stuck: no more
of its waiters are woken.
"""

import math
from collections.abc import Iterable
from datetime import datetime, timedelta
from enum import Enum, auto
from functools import partial
from itertools import islice
from typing import NamedTuple

from sqlqueue._model.deliveries.throttles import Throttle

from .permits import first_permit, time_for
from .throttle_rows import ListInfo

__all__ = [
    "MAX_WOKEN",
    "PERMIT_TIMEOUT",
    "STANDBY_DELAY",
    "LastTick",
    "TickPlan",
    "Timing",
    "Woken",
    "is_near",
    "plan_tick",
    "seconds_to_wait",
]

# In seconds.
MIN_ADVANCE = 0.05  # jobs are woken at least so long before their first permit
CONTESTED_ADVANCE = 0.15  # with the gap, as early as a woken job may reserve its permit
MIN_GAP = 0.05  # between two ticks
MAX_TICK = 0.1  # caps a tick's measured duration, or jobs would be woken too early to reserve their permits
PERMIT_TIMEOUT = 0.5  # a woken job has so long to take its permit
STUCK_AFTER = 2.0  # about as long as the repair takes to notice that a list moves again
STANDBY_DELAY = 0.25  # after which a worker that has parked a job checks that another worker wakes the waiters

GROWTH = 4  # each tick wakes so many times more jobs while no permit is taken
MAX_WOKEN = 500  # in one tick, for one throttle


class Woken(Enum):
    """
    What has become of the last job that was woken.
    """

    UNCLAIMED = auto()
    UNDER_WAY = auto()
    """It is leased, parked for something else, or due but no reason to hold back the next waiter."""
    ENDED = auto()  # or it was refused again


class LastTick(NamedTuple):
    """
    What a worker remembers of its last tick that woke jobs.
    """

    at: float = -math.inf
    """By its monotonic clock."""
    permits: int = 0
    next_free: datetime | None = None
    """The throttle's `next_free` then. It changes with each permit."""
    expected: datetime | None = None
    """Its `next_free` once the woken jobs have taken their permits."""


class Timing(NamedTuple):
    """
    How far ahead a worker has to act. On a slow network a job takes longer to be woken, claimed and permitted.
    """

    tick: float = 0.0
    """The seconds that its ticks take."""
    is_contested: bool = False
    """Another throttle may refuse the woken jobs. There has to be time to wake others for the same permits."""

    @property
    def advance(self) -> float:
        """
        A tick begins so long before the first of its permits.
        """
        return max(CONTESTED_ADVANCE if self.is_contested else MIN_ADVANCE, 2 * min(self.tick, MAX_TICK))

    @property
    def gap(self) -> float:
        """
        The expected time from one tick to the next, which includes a claim.
        """
        return max(MIN_GAP, 1.5 * min(self.tick, MAX_TICK))

    @property
    def horizon(self) -> float:
        """
        A tick wakes jobs for the permits within this time.
        """
        return self.advance + self.gap

    def after(self, seconds: float) -> Timing:
        """
        Add a tick's duration to the moving average.
        """
        return Timing(self.tick + (min(seconds, 2 * MAX_TICK) - self.tick) / 4)


class TickPlan(NamedTuple):
    permits: int
    """For how many starts to wake jobs now."""
    again_in: float
    """Seconds from the start of this tick."""
    expected: datetime | None = None
    is_stuck: bool = False


def seconds_to_wait(throttle: Throttle, next_free: datetime, moment: datetime) -> float:
    """
    The time until a throttle lets the next job start.
    """
    return (first_permit(throttle, next_free, moment) - moment).total_seconds()


def is_near(throttle: Throttle, wait: float, timing: Timing) -> bool:
    """
    Whether it is time to wake jobs. A job cannot reserve the end of a breaker's pause.
    """
    return wait <= (0 if throttle.is_breaker else timing.horizon)


def plan_tick(
    info: ListInfo,
    next_free: datetime,
    moment: datetime,
    woken: Woken,
    *,
    last: LastTick,
    now: float,
    timing: Timing,
    costs: Iterable[int] = (),
) -> TickPlan:
    """
    Decide for how many permits a tick wakes jobs, and when the next tick comes.

    Args:
        next_free: see `permits.py`. For a breaker, the end of its pause.
        moment: the database's time.
        now: the worker's time.
        costs: if the list has costs, those of its waiters in the order in which they would be woken.
    """
    throttle = info.throttle
    wait = seconds_to_wait(throttle, next_free, moment)
    is_due = is_near(throttle, wait, timing)
    if not is_due and not info.is_outdated:
        return TickPlan(permits=0, again_in=wait if throttle.is_breaker else wait - timing.advance)
    since = now - last.at
    if woken is Woken.UNCLAIMED and not info.has_several_queues:  # no slot is free, for any of the waiters
        return TickPlan(
            permits=0, again_in=min(max(since / GROWTH, MIN_GAP), PERMIT_TIMEOUT), is_stuck=since > STUCK_AFTER
        )
    if throttle.is_breaker and is_due:
        return TickPlan(MAX_WOKEN, MIN_GAP)

    plan = TickPlan(1, PERMIT_TIMEOUT)  # for outdated settings: one early request corrects them
    if is_due:
        are_on_their_way = woken is not Woken.ENDED and since < timing.horizon
        start = max(next_free, last.expected) if are_on_their_way and last.expected else next_free
        for_waiters = partial(_for_costs, costs) if info.has_costs else _for_next_permits
        plan = for_waiters(throttle, max(start, moment), moment, timing)
    if next_free != last.next_free:
        return plan
    # No permit has been taken since the last tick.
    if woken is not Woken.ENDED and since < PERMIT_TIMEOUT:
        return TickPlan(permits=0, again_in=MIN_GAP)
    return TickPlan(min(max(plan.permits, GROWTH * last.permits), MAX_WOKEN), MIN_GAP)


def _for_costs(
    costs: Iterable[int], throttle: Throttle, next_free: datetime, moment: datetime, timing: Timing
) -> TickPlan:
    """
    Wake waiters up to the first whose permits are not near. A cheaper one behind it would take what it is saving up.
    """
    count = 0
    for cost in islice(costs, MAX_WOKEN):
        at = first_permit(throttle._replace(cost=cost), next_free, moment)
        if (at - moment).total_seconds() > timing.horizon:
            break
        next_free = max(next_free, at) + time_for(cost, throttle)
        count += 1
    return TickPlan(count, MIN_GAP, next_free)


def _for_next_permits(throttle: Throttle, next_free: datetime, moment: datetime, timing: Timing) -> TickPlan:
    within_horizon = (moment + timedelta(seconds=timing.horizon) - next_free) // throttle.interval + throttle.burst
    permits = min(max(within_horizon, 0), MAX_WOKEN)
    expected = next_free + permits * throttle.interval
    # If a loss is costly or likely, check soon that the permit was taken, instead of waiting for the next permit.
    checks_soon = timing.is_contested or throttle.interval.total_seconds() > timing.horizon
    following = 0.0 if checks_soon else seconds_to_wait(throttle, expected, moment)
    return TickPlan(permits, max(following - timing.advance, MIN_GAP), expected)
