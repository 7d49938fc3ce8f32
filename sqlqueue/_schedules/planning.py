"""
Decides which of a schedule's past due times are pushed, and which are skipped.
"""

from datetime import datetime, timedelta
from typing import NamedTuple

from sqlqueue.errors import OptionError

from .rules import Rule, read_rule

__all__ = ["PAUSED", "Plan", "Skip", "hand_over", "is_waiting", "plan"]

MAX_LATENESS = timedelta(minutes=5)
MAX_BACKLOG = timedelta(minutes=1)
"""A running worker that was held up pushes each due time of this period."""

PAUSED = "it was paused"
MISSED = "no worker was there in time"
REPLACED = "its rule was replaced"


class Skip(NamedTuple):
    """
    The due times from `first` to `last` push nothing.
    """

    first: datetime
    last: datetime
    reason: str


class Plan(NamedTuple):
    """
    Which of a schedule's due times before `next_at` are pushed (`times`), and which are skipped.
    """

    times: tuple[datetime, ...]
    skips: tuple[Skip, ...]
    next_at: datetime


def plan(rule: Rule, due: datetime, moment: datetime, started: datetime, *, paused: bool, catch_up: bool) -> Plan:
    """
    Plan a run for each time that fell due while this worker was running, or else one run for all missed times.

    Args:
        due: the first due time that nobody has dealt with. Not after `moment`.
        started: since when this worker runs the schedule.
    """
    last = rule.last_between(due, moment)
    next_at = rule.next_after(moment)
    if paused:
        return Plan((), (Skip(due, last, PAUSED),), next_at)
    if moment - last > MAX_LATENESS:
        if catch_up:
            return Plan((due,), (Skip(rule.next_after(due), last, MISSED),) if due < last else (), next_at)
        return Plan((), (Skip(due, last, MISSED),), next_at)
    since = max(started, moment - MAX_BACKLOG)
    times = [due if due > since else min(rule.next_after(since), last)]
    while times[-1] < last:
        times.append(rule.next_after(times[-1]))
    skips = (Skip(due, rule.last_between(due, times[0] - timedelta.resolution), MISSED),) if due < times[0] else ()
    return Plan(tuple(times), skips, next_at)


def is_waiting(retry_at: datetime | None, moment: datetime) -> bool:
    """
    Whether a lock has recently blocked a schedule. If so, it pushes its missed job however late that is.
    """
    return retry_at is not None and moment - retry_at <= MAX_LATENESS


def hand_over(
    old_rule: str, shift: timedelta, due: datetime, first: datetime, moment: datetime
) -> tuple[datetime, tuple[Skip, ...]]:
    """
    A schedule's next due time after its rule (cron or interval) has changed, and the times skipped.

    The latest time that is due by the old rule is still to be pushed.

    Args:
        shift: how far a test's `Clock` has moved the old rule. The new one starts unmoved.
        due: the next time by the old rule.
        first: the next time by the new one. After a deploy's rollback it may have passed, and then replaces `due`.
    """
    if due > moment:
        return first, ()
    try:
        rule = read_rule(old_rule).shifted(shift)
    except OptionError:
        return min(due, first), ()
    last = rule.last_between(due, moment)
    if first <= moment:
        return first, (Skip(due, last, REPLACED),)
    skips = (Skip(due, rule.last_between(due, last - timedelta.resolution), MISSED),) if due < last else ()
    return last, skips
