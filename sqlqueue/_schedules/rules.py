"""
When a schedule is due: a cron expression in a time zone, or an interval.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache

from cronsim import CronSim, CronSimError

from sqlqueue._model.deliveries.backoff import seconds
from sqlqueue._model.logs import warn
from sqlqueue._model.text.parsing import parse_duration, parse_timezone
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import OptionError

from .cron import DAYS, normalize, split_timezone, surprises

__all__ = ["EPOCH", "Rule", "cron_rule", "format_in_zone", "in_words", "interval_rule", "read_rule", "shown_rule"]

EPOCH = datetime(2000, 1, 1, tzinfo=UTC)
MAX_INTERVAL = 366 * 86_400
MAX_RULE_LENGTH = 190
INTERVAL_UNITS = ((86_400, "day"), (3600, "hour"), (60, "minute"))


@dataclass(frozen=True, slots=True)
class Rule:
    """
    The due times of a schedule.
    """

    text: str
    """The stored form, which `read_rule` parses."""
    words: str = field(compare=False)
    next_after: Callable[[datetime], datetime] = field(compare=False)
    """The first due time after a moment."""
    zone: tzinfo = field(default=UTC, compare=False)

    def last_between(self, due: datetime, until: datetime) -> datetime:
        """
        The last due time from `due` up to and including `until`. By bisection, as there may be millions.
        """
        while (following := self.next_after(due)) <= until:
            middle = following + (until - following) / 2
            later = self.next_after(middle)
            if later <= until:
                due = later
            else:
                due = following
                until = middle
        return due

    def shifted(self, shift: timedelta) -> Rule:
        """
        This rule with all due times `shift` earlier, for a schedule whose row a test's `Clock` has moved back.
        """
        return replace(self, next_after=lambda moment: self.next_after(moment + shift) - shift) if shift else self


def cron_rule(name: str, cron: object, timezone: object = None, *, default: tzinfo = UTC) -> Rule:
    """
    Parse a user's cron expression, and warn if it looks like a mistake.

    Args:
        default: the time zone if neither the expression nor `timezone` names one.

    Raises:
        OptionError: the expression or the time zone is not valid.
    """
    if not isinstance(cron, str):
        raise OptionError(
            f"schedule {name}: a cron expression must be a string, got {type_name(cron)}; for an interval use every="
        )
    expression, named = split_timezone(cron)
    zones = [parse_timezone(given) for given in (named, timezone) if given is not None] or [default]
    if str(zones[0]) != str(zones[-1]):
        raise OptionError(
            f"schedule {name}: the expression says {zones[0]} and timezone= says {zones[-1]}: give one of the two"
        )
    _check_length(name, expression)
    try:
        rule = _cron(normalize(expression), zones[0])
    except OptionError as error:
        raise OptionError(f"schedule {name}: not a valid cron expression, as in '0 3 * * *': {error}") from None
    _check_length(name, rule.text)
    for surprise in surprises(expression):
        times = [rule.next_after(EPOCH.replace(tzinfo=zones[0]) - timedelta(seconds=1))]
        for _ in range(2):
            times.append(rule.next_after(times[-1]))
        examples = ", ".join(f"{time.astimezone(zones[0]):%b %d %H:%M:%S}" for time in times)
        warn(f"schedule {name}: {expression!r} is read as «{rule.words}» ({examples}, …): {surprise}")
    return rule


def _check_length(name: str, text: str) -> None:
    if len(text) > MAX_RULE_LENGTH:
        raise OptionError(
            f"schedule {name}: the expression must have at most {MAX_RULE_LENGTH} characters with its time zone"
        )


def interval_rule(name: str, every: object, timezone: object = None) -> Rule:
    """
    A rule that is due at the multiples of an interval, regardless of when a worker started.

    Raises:
        OptionError: the interval is not between a second and a year.
    """
    rule = _interval(every)
    no_effect = (
        f"schedule {name}: timezone= has no effect with every=, which counts in UTC; "
        "use a cron expression for local times"
    )
    try:
        if timezone is not None and parse_timezone(timezone) is not UTC:
            warn(no_effect)
    except OptionError as error:  # the time zone is not used, so it need not be valid
        warn(f"{no_effect}. Besides, {error}")
    return rule


@lru_cache(maxsize=4096)
def read_rule(text: str) -> Rule:
    """
    Parse a stored rule.

    Raises:
        OptionError: the text is damaged, or this system does not know its time zone.
    """
    expression, _, zone = str(text).rpartition(" ")
    try:
        return _interval(expression.removeprefix("every ")) if zone == "s" else _cron(expression, parse_timezone(zone))
    except OptionError as error:
        raise OptionError(f"its rule cannot be read: {error}") from None


def in_words(text: str) -> str:
    """
    A stored cron expression or interval in English. Empty if it cannot be read.
    """
    try:
        return read_rule(text).words
    except OptionError:
        return ""


def format_in_zone(moment: datetime, rule: str) -> str:
    """
    Write a time in the zone of a stored rule, and name that zone. UTC for an interval or a rule that cannot be read.
    """
    with suppress(OptionError, OverflowError):
        moment = moment.astimezone(read_rule(rule).zone)
    return f"{moment:%Y-%m-%d %H:%M:%S} {moment.tzinfo}"


@lru_cache(maxsize=4096)
def _cron(expression: str, zone: tzinfo) -> Rule:
    # With "&" before the weekdays, a day has to match both fields, as in Celery. Cron takes the days that match either.
    dates, _, weekdays = expression.partition(" &")

    def next_after(moment: datetime) -> datetime:
        times = CronSim(f"{dates} *" if weekdays else expression, moment.astimezone(zone))
        on_weekdays = (time for time in times if not weekdays or f"{time:%w}" in weekdays)
        # Compare in UTC: in the hour that repeats when DST ends, the next local time may look like an earlier one.
        in_utc = (time.astimezone(UTC) for time in on_weekdays)
        return next(due for due in in_utc if due > moment)

    try:
        if weekdays and not re.fullmatch("[0-6](,[0-6])*", weekdays):
            raise CronSimError("after & the weekdays must be a list of the numbers 0 to 6")
        next_after(EPOCH)
    except (CronSimError, StopIteration, AssertionError, TypeError) as error:
        raise OptionError(str(error) or "it is never due") from None
    return Rule(f"{expression} {zone}", _explain(expression), next_after, zone)


def _explain(expression: str) -> str:
    dates, _, weekdays = expression.partition(" &")
    if weekdays:
        names = " or ".join(DAYS[int(day)].title() for day in weekdays.split(","))
        return f"{_explain(f'{dates} *')}, if that is a {names}"
    fields = expression.split()
    for index, count in zip(range(len(fields) - 4, -1, -1), (24, 60, 60), strict=False):
        start, _, step = fields[index].partition("/")
        if start in ("*", "0") and step.isdigit() and count % int(step):  # cronsim would call */90 "every 90th minute"
            fields[index] = ",".join(map(str, range(0, count, int(step))))
    try:
        return CronSim(" ".join(fields), EPOCH).explain()
    except Exception:  # it runs some expressions that it cannot explain
        return expression


def _interval(every: object) -> Rule:
    given = parse_duration(every, "every") if isinstance(every, str) else every
    interval = timedelta(seconds=seconds(given, "every", minimum=1, maximum=MAX_INTERVAL))
    length = interval.total_seconds()

    def next_after(moment: datetime) -> datetime:
        return EPOCH + ((moment - EPOCH) // interval + 1) * interval

    size, unit = next(((size, unit) for size, unit in INTERVAL_UNITS if length % size == 0), (1, "second"))
    words = f"Every {unit}" if length == size else f"Every {length / size:.15g} {unit}s"
    # Stored rules are compared as text, so keep their short format unless it would round the number.
    number = f"{length:g}" if float(f"{length:g}") == length else f"{length:.15g}"
    return Rule(f"every {number} s", words, next_after)


def shown_rule(text: str) -> str:
    """
    A stored rule without the exponent of a long interval, for display. The stored text must stay: workers compare it.
    """
    found = re.fullmatch(r"every (\d(?:\.\d+)?e\+\d+) s", str(text))  # a damaged row can hold anything
    return text if found is None else f"every {float(found[1]):.0f} s"
