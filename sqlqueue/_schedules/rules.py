"""
Schedules as values: what is pushed again and again, and when.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from .._jobs.backoff import seconds
from .._jobs.options import check_job_name
from .._jobs.workflows import Workflow
from ..errors import OptionError, RegistrationError

__all__ = ["DeclaredSchedules", "Schedule", "cron_schedule", "interval_schedule"]

EPOCH = datetime(2000, 1, 1, tzinfo=UTC)
LONGEST = 366 * 86_400
RULE_LENGTH = 190


@dataclass(frozen=True, slots=True)
class Schedule:
    """
    A schedule as the code declares it.
    """

    name: str
    rule: str
    """When it is due, for people and for comparing it with what the database has."""
    work: Callable[[], Workflow]
    """Makes what is pushed."""
    catch_up: bool
    next_after: Callable[[datetime], datetime]
    """The first due time after a moment."""


def cron_schedule(name: str, cron: str, work: Callable[[], Workflow], *, timezone: str, catch_up: bool) -> Schedule:
    """
    Raises:
        OptionError: the expression or the time zone is not valid.
    """
    zone = _zone(timezone)

    def next_after(moment: datetime) -> datetime:
        # In UTC: in the hour that comes twice when clocks are put back, the next time may look like an earlier one.
        return next(due for found in CronSim(cron, moment.astimezone(zone)) if (due := found.astimezone(UTC)) > moment)

    try:
        next_after(EPOCH)
    except (CronSimError, StopIteration, AttributeError, TypeError) as error:
        why = str(error) or "it is never due"
        raise OptionError(f"schedule {name}: not a valid cron expression, as in '0 3 * * *': {why}") from None
    return _checked(Schedule(name, f"{' '.join(cron.split())} {timezone}", work, catch_up, next_after))


def interval_schedule(name: str, every: float | timedelta, work: Callable[[], Workflow], *, catch_up: bool) -> Schedule:
    """
    Due at the multiples of an interval, so that it does not matter when a worker has started.

    Raises:
        OptionError: the interval is not between a second and a year.
    """
    interval = timedelta(seconds=seconds(every, "every", minimum=1, maximum=LONGEST))

    def next_after(moment: datetime) -> datetime:
        return EPOCH + ((moment - EPOCH) // interval + 1) * interval

    return _checked(Schedule(name, f"every {interval.total_seconds():g} s", work, catch_up, next_after))


def _checked(schedule: Schedule) -> Schedule:
    check_job_name(schedule.name)
    if type(schedule.catch_up) is not bool:
        raise OptionError("catch_up must be True or False")
    if len(schedule.rule) > RULE_LENGTH:
        raise OptionError(f"schedule {schedule.name}: the expression must have at most {RULE_LENGTH} characters with its time zone")
    return schedule


def _zone(timezone: str) -> tzinfo:
    if timezone == "UTC":
        return UTC  # also where the system knows no time zones
    try:
        return ZoneInfo(timezone)
    except (OSError, TypeError, ValueError, LookupError):
        raise OptionError(
            f"timezone must be a name such as Europe/Berlin that this system knows, got {timezone!r}; 'pip install tzdata' adds all names"
        ) from None


class DeclaredSchedules:
    """
    The schedules in this process's code.
    """

    def __init__(self) -> None:
        self.by_name: Mapping[str, Schedule] = {}
        self._lock = threading.Lock()

    def add(self, schedule: Schedule) -> None:
        """
        Raises:
            RegistrationError: another schedule has the name.
        """
        with self._lock:
            known = self.by_name.get(schedule.name)
            if known is not None and known.rule != schedule.rule:
                raise RegistrationError(f"two schedules are named {schedule.name}: {known.rule}, and {schedule.rule}")
            self.by_name = {**self.by_name, schedule.name: schedule}
