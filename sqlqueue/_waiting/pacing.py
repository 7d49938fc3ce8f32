"""
When the waiters of a throttle are woken, and how many. These rules read no clock and no table.

Waiters are woken shortly before their permits, so the choice among them is made at the last moment. They take their
permits themselves when they start. Some never do: middleware may skip them, their queue may be paused, or a deploy may
have removed the limit. While permits go unused, more and more waiters are woken.
"""

from __future__ import annotations

import math
from datetime import datetime, timedelta
from enum import Enum, auto
from typing import NamedTuple

from .._jobs.throttles import BREAKER, Throttle
from .permits import first_permit
from .throttle_rows import Pace

__all__ = [
    "BACKUP_DELAY",
    "MAX_WOKEN",
    "PATIENCE",
    "LastRound",
    "Step",
    "Woken",
    "is_near",
    "next_step",
    "seconds_to_wait",
]

# In seconds.
HORIZON = 0.1  # jobs are woken for the permits within this time
LEAD = 0.05  # that is done so long before the first of these permits
MIN_PAUSE = 0.05  # between two rounds
PATIENCE = 0.5  # a woken job has so long to take its permit
BACKUP_DELAY = 0.25  # after which a worker that has parked a job makes sure that another one wakes the waiters

GROWTH = 4
MAX_WOKEN = 500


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


class Step(NamedTuple):
    permits: int
    """For how many permits to wake jobs now."""
    again_in: float


def seconds_to_wait(throttle: Throttle, planned: datetime, moment: datetime) -> float:
    """
    The time until a throttle lets the next job start.
    """
    return (first_permit(throttle, planned, moment) - moment).total_seconds()


def is_near(throttle: Throttle, wait: float) -> bool:
    """
    Whether it is time to wake jobs. A job cannot reserve the end of a breaker's pause.
    """
    return wait <= (0 if throttle.kind == BREAKER else HORIZON)


def next_step(pace: Pace, planned: datetime, moment: datetime, woken: Woken, *, last: LastRound, now: float) -> Step:
    """
    Decide a round.

    Args:
        planned: the throttle's state.
        moment: the database's time.
        now: the worker's time.
    """
    throttle = pace.throttle
    wait = seconds_to_wait(throttle, planned, moment)
    is_breaker = throttle.kind == BREAKER
    if not is_near(throttle, wait) and not pace.is_doubted:
        return Step(0, wait if is_breaker else wait - LEAD)
    since = now - last.at
    if woken is Woken.UNCLAIMED and not pace.has_several_queues:  # no slot is free, for any of the waiters
        return Step(0, min(max(since / GROWTH, MIN_PAUSE), PATIENCE))
    if is_breaker and not wait:
        return Step(MAX_WOKEN, MIN_PAUSE)

    permits = 1
    again_in = PATIENCE
    if is_near(throttle, wait):
        permits = (moment + timedelta(seconds=HORIZON) - max(planned, moment)) // throttle.interval + throttle.burst
        following = seconds_to_wait(throttle, max(planned, moment) + permits * throttle.interval, moment)
        # At a slow rate, look whether the permit has been taken. The next one would be too late for that.
        again_in = max(following - LEAD, MIN_PAUSE) if throttle.interval.total_seconds() <= HORIZON else MIN_PAUSE
    if planned != last.planned:
        return Step(min(permits, MAX_WOKEN), again_in)
    # No permit has been taken since the last round.
    if woken is not Woken.ENDED and since < PATIENCE:
        return Step(0, MIN_PAUSE)
    return Step(min(max(permits, GROWTH * last.permits), MAX_WOKEN), MIN_PAUSE)
