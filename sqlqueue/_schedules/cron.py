"""
Turns cron expressions, as people and other schedulers write them, into what cronsim reads.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress

from sqlqueue._model.text.parsing import MONTHS, parse_timezone, tidy
from sqlqueue.errors import OptionError

__all__ = ["DAYS", "normalize", "split_timezone", "surprises"]

NICKNAMES = {
    "yearly": "0 0 1 1 *",
    "annually": "0 0 1 1 *",
    "monthly": "0 0 1 * *",
    "weekly": "0 0 * * 0",
    "daily": "0 0 * * *",
    "midnight": "0 0 * * *",
    "hourly": "0 * * * *",
    "minutely": "* * * * *",
}
DAYS = ("sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday")
FIELDS = (("second", 0, 60), ("minute", 0, 60), ("hour", 0, 24), ("day", 1, 31), ("month", 1, 12), ("weekday", 0, 7))
"""Each field's name, first value and number of values."""
WORDS = {"month": MONTHS, "weekday": DAYS}


def split_timezone(text: str) -> tuple[str, str | None]:
    """
    Split a cron string into the expression and its zone: a `CRON_TZ=` or `TZ=` prefix, or a name at the end.
    """
    text = tidy(text)
    prefix = re.fullmatch(r"(?i)(?:CRON_)?TZ ?= ?(\S+) (.*)", text)
    if prefix:
        return prefix[2], prefix[1]
    expression, _, last = text.rpartition(" ")
    return (expression, last) if expression and _is_zone(last) else (text, None)


def _is_zone(word: str) -> bool:
    if re.fullmatch(r"(?i)[a-z]+/[a-z].*", word):  # also with a typo, which gets the error of a zone
        return True
    with suppress(OptionError):
        return word[0].isalpha() and bool(parse_timezone(word))  # a bare offset could be part of the weekdays
    return False


def normalize(expression: str) -> str:
    """
    Rewrite an expression for cronsim.

    One that cronsim already accepts stays unchanged: workers of different releases compare rules as strings.

    Raises:
        OptionError: an unknown nickname, or the wrong number of fields.
    """
    nickname = expression.lower().removeprefix("@")
    if nickname in NICKNAMES:
        return NICKNAMES[nickname]
    if expression.startswith("@"):
        raise OptionError(f"the nicknames are @{', @'.join(NICKNAMES)}; for an interval use every=")
    fields = _split(expression)
    if len(fields) not in (5, 6):
        raise OptionError(f"it needs 5 fields (minute, hour, day, month, weekday), and has {len(fields)}")
    if len(fields) == 6 and "?" in (fields[2], fields[4]):
        raise OptionError("its last field looks like a year: leave that out")
    if len(fields) == 6 and fields[3] == "?" and fields[5][0].isdigit():
        raise OptionError(
            "with seconds and ?, weekday 1 is Sunday in some schedulers and Monday in others: use names, as in mon"
        )
    pairs = zip(fields, FIELDS[-len(fields) :], strict=True)
    return " ".join(",".join(_normalize_term(term, *kind) for term in field.split(",")) for field, kind in pairs)


def _split(expression: str) -> list[str]:
    return re.sub(r" ?([,-]) ?", r"\1", expression).split()


def _normalize_term(term: str, field: str, first: int, count: int) -> str:
    if term == "?" and field in ("day", "weekday"):
        return "*"
    words = WORDS.get(field, ())
    term = re.sub(r"[A-Za-z]{4,}", lambda found: _abbreviate(found[0], words), term)
    span = re.fullmatch(r"(\w+)-(\w+)", term.lower())
    if not words or not span:
        return term
    numbers = {spelling: number for number, word in enumerate(words, first) for spelling in (word[:3], str(number))}
    start = numbers.get(span[1])
    end = numbers.get(span[2])
    if start is None or end is None or start <= end:
        return term
    return ",".join(words[(number - first) % count][:3] for number in range(start, end + count + 1))  # sat-sun, nov-feb


def _abbreviate(given: str, words: Sequence[str]) -> str:
    return next((word[:3] for word in words if f"{word}s".startswith(given.lower())), given)


def surprises(expression: str) -> Iterator[str]:
    """
    Reasons why a valid cron expression may not mean what its author thinks.
    """
    fields = _split(expression)
    if len(fields) == 6 and fields[0].isdigit() and fields[1] != "*" and fields[5] == "*" and "?" not in fields:
        yield "with six fields, the first is the second and not the minute"
    # Celery would take the days that match both.
    if len(fields) >= 5 and re.fullmatch(r"\d+-\d+", fields[-3]) and fields[-1][0] not in "*?&":
        yield (
            "it is due on each of these days of the month, and also on each such weekday; "
            "the first Monday of a month is mon#1"
        )
    for field, (name, _, count) in zip(fields, FIELDS[-len(fields) :], strict=True):
        if (found := re.fullmatch(r"[*0]/(\d+)", field)) is None:
            continue
        step = int(found[1])
        if step > count or (count % step and name in ("second", "minute", "hour")):
            yield (
                f"{field} starts over when the {name}s do, so it is not every {step} {name}s; "
                "for an interval use every="
            )
