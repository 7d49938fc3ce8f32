"""
When the waiters of a throttle are woken, and how many. These rules read no clock and no table.

Waiters are woken shortly before their permits, so the choice among them is made at the last moment. They take their
permits themselves when they start. Some never do: middleware may skip them, their queue may be paused, or a deploy may
have removed the limit. While permits go unused, more and more waiters are woken.

But if a woken job stays unclaimed, the next one of its queue would too. Then no more are woken, and the list *rests*.
"""

from __future__ import annotations

import math
from datetime import datetime, timedelta
from enum import Enum, auto
from typing import NamedTuple

from sqlqueue._model.deliveries.throttles import Throttle

from .permits import first_permit
from .throttle_rows import Pace

__all__ = [
    "BACKUP_DELAY",
    "MAX_WOKEN",
    "PATIENCE",
    "LastRound",
    "Step",
    "Timing",
    "Woken",
    "is_near",
    "next_step",
    "seconds_to_wait",
]

# In seconds.
LEAD = 0.05  # jobs are woken at least so long before their first permit
MIN_PAUSE = 0.05  # between two rounds
MAX_ROUND = 0.1  # for a slower round jobs would be woken too early to reserve their permits
PATIENCE = 0.5  # a woken job has so long to take its permit
REST_AFTER = 2.0  # about as long as the repair takes to end a rest
BACKUP_DELAY = 0.25  # after which a worker that has parked a job makes sure that another one wakes the waiters

GROWTH = 4  # each round wakes so many times more jobs while no permit is taken
MAX_WOKEN = 500  # in one round, for one throttle


class Woken(Enum):
    """
    What has become of the last job that was woken.
    """

    UNCLAIMED = auto()
    UNDER_WAY = auto()
    """It is leased, or parked for something else."""
    ENDED = auto()


class LastRound(NamedTuple):
    """
    What a worker remembers of the last time that it woke jobs.
    """

    at: float = -math.inf
    """By its monotonic clock."""
    permits: int = 0
    planned: datetime | None = None
    """The throttle's state at that time. It changes with each permit."""
    covered: datetime | None = None
    """Its state once those jobs have taken their permits."""


class Timing(NamedTuple):
    """
    How far ahead a worker has to act. On a slow network a job takes longer to be woken, claimed and permitted.
    """

    round: float = 0.0
    """The seconds that its rounds take."""

    @property
    def lead(self) -> float:
        """
        A round begins so long before the first of its permits.
        """
        return max(LEAD, 2 * min(self.round, MAX_ROUND))

    @property
    def pause(self) -> float:
        """
        The least time from one round to the next, which includes a claim.
        """
        return max(MIN_PAUSE, 1.5 * min(self.round, MAX_ROUND))

    @property
    def horizon(self) -> float:
        """
        A round wakes jobs for the permits within this time.
        """
        return self.lead + self.pause

    def after(self, seconds: float) -> Timing:
        """
        Learn from a round that has taken so long.
        """
        return Timing(self.round + (min(seconds, 2 * MAX_ROUND) - self.round) / 4)


class Step(NamedTuple):
    permits: int
    """For how many permits to wake jobs now."""
    again_in: float
    """Seconds from the start of this round."""
    covered: datetime | None = None
    rests: bool = False


def seconds_to_wait(throttle: Throttle, planned: datetime, moment: datetime) -> float:
    """
    The time until a throttle lets the next job start.
    """
    return (first_permit(throttle, planned, moment) - moment).total_seconds()


def is_near(throttle: Throttle, wait: float, timing: Timing) -> bool:
    """
    Whether it is time to wake jobs. A job cannot reserve the end of a breaker's pause.
    """
    return wait <= (0 if throttle.is_breaker else timing.horizon)


def next_step(
    pace: Pace, planned: datetime, moment: datetime, woken: Woken, *, last: LastRound, now: float, timing: Timing
) -> Step:
    """
    Decide a round.

    Args:
        planned: the throttle's state.
        moment: the database's time.
        now: the worker's time.
    """
    throttle = pace.throttle
    wait = seconds_to_wait(throttle, planned, moment)
    is_due = is_near(throttle, wait, timing)
    if not is_due and not pace.is_doubted:
        return Step(permits=0, again_in=wait if throttle.is_breaker else wait - timing.lead)
    since = now - last.at
    if woken is Woken.UNCLAIMED and not pace.has_several_queues:  # no slot is free, for any of the waiters
        return Step(permits=0, again_in=min(max(since / GROWTH, MIN_PAUSE), PATIENCE), rests=since > REST_AFTER)
    if throttle.is_breaker and is_due:
        return Step(MAX_WOKEN, MIN_PAUSE)

    step = Step(1, PATIENCE)
    if is_due:
        are_on_their_way = woken is not Woken.ENDED and since < timing.horizon
        start = max(planned, last.covered) if are_on_their_way and last.covered else planned
        step = _for_next_permits(throttle, max(start, moment), moment, timing)
    if planned != last.planned:
        return step
    # No permit has been taken since the last round.
    if woken is not Woken.ENDED and since < PATIENCE:
        return Step(permits=0, again_in=MIN_PAUSE)
    return Step(min(max(step.permits, GROWTH * last.permits), MAX_WOKEN), MIN_PAUSE)


def _for_next_permits(throttle: Throttle, planned: datetime, moment: datetime, timing: Timing) -> Step:
    within_horizon = (moment + timedelta(seconds=timing.horizon) - planned) // throttle.interval + throttle.burst
    permits = min(max(within_horizon, 0), MAX_WOKEN)
    covered = planned + permits * throttle.interval
    # At a slow rate, look soon whether the permit has been taken. The next one would be too late for that.
    is_slow = throttle.interval.total_seconds() > timing.horizon
    following = 0.0 if is_slow else seconds_to_wait(throttle, covered, moment)
    return Step(permits, max(following - timing.lead, MIN_PAUSE), covered)
