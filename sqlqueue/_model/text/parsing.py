"""
Reads durations, sizes, timestamps and time zones as people type them, for Python, the command line and the dashboard.

Each function takes the value and the name of its option, and raises an `OptionError` that begins with that name.
"""

import difflib
import math
import re
import unicodedata
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from functools import cache
from zoneinfo import ZoneInfo, available_timezones

from sqlqueue.errors import OptionError

__all__ = ["MONTHS", "parse_duration", "parse_size", "parse_timestamp", "parse_timezone", "tidy"]

MAX_LENGTH = 100
GROUPED = r"(?:\d{1,3}(?:,\d{3})+\.\d+|\d{1,3}(?:\.\d{3})+,\d+|\d{1,3}(?: \d{3})+(?:[.,]\d+)?)"
NUMBER = rf"(?:{GROUPED}|\d+(?:[.,]\d+)?|\.\d+)"
SECONDS_PER_UNIT = {
    spelling: seconds
    for seconds, spellings in {
        0.001: "ms msec millisecond milliseconds",
        1: "s sec secs second seconds",
        60: "m min mins minute minutes",
        3600: "h hr hrs hour hours",
        86_400: "d day days",
        604_800: "w wk week weeks",
    }.items()
    for spelling in spellings.split()
}
MONTHS = (
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
)

DURATION_PART = re.compile(rf"({NUMBER}) ?([a-z]+)(?:,? and |, | )?")
ISO_DURATION = re.compile(rf"p((?:{NUMBER}[wd])*)(?:t((?:{NUMBER}[hms])+))?")
SIZE = re.compile(rf"(?P<number>{NUMBER}) ?(?:(?P<prefix>[kmgt])i?b?|(?P<bytes>b|bytes))?")
OFFSET = re.compile(r"(?:utc|gmt)? ?([+-])([01]?\d|2[0-3])(?::?([0-5]\d))?")
TIME_OF_DAY = re.compile(r"(?:,? |t)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:([ap])m\b)? ?(.*)")
LOOKALIKES = str.maketrans("\u2010\u2013\u2014\u2212", "----", "\ufeff\u200b")


def tidy(text: str) -> str:
    """
    Undo what copying from a document adds: other kinds of spaces, dashes and digits, and surrounding quotes.
    """
    words = unicodedata.normalize("NFKC", text).translate(LOOKALIKES).split()
    return " ".join(words).strip("\"'\u2018\u2019\u201c\u201d ")


def parse_duration(text: str, name: str) -> float:
    """
    The seconds of `90`, `5m`, `1h30m`, `2 days`, `1:30:00` or `PT5M`. The caller checks the range.
    """
    if (seconds := _duration(_short(text, name), name)) is None:
        raise OptionError(f"{name} must be a number of seconds or a duration such as 30s, 5m, 1h30m or 2d")
    return seconds


def _duration(text: str, name: str) -> float | None:
    with suppress(ValueError):
        return float(text)
    if re.fullmatch(rf"{NUMBER} ?M", text):
        raise OptionError(f"{name}: M could mean minutes or months; write m for minutes, or use days, as in 30d")
    if re.fullmatch(r"\d+:\d\d", text):
        raise OptionError(
            f"{name}: this could be hours and minutes, or minutes and seconds; use units, as in 1h30m or 1m30s"
        )
    if clock := re.fullmatch(r"(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)", text):
        return int(clock[1]) * 3600 + int(clock[2]) * 60 + float(clock[3])
    if re.fullmatch(NUMBER, text):
        return _number(text, name)
    text = text.lower()
    if iso := ISO_DURATION.fullmatch(text):
        text = iso[1] + (iso[2] or "")
    parts = DURATION_PART.findall(text)
    if not parts or DURATION_PART.sub("", text):
        return None
    if any(unit.removesuffix("s") in ("mo", "month", "y", "yr", "year") for _, unit in parts):
        raise OptionError(f"{name}: months and years have no fixed length; use days, as in 30d")
    if any(unit not in SECONDS_PER_UNIT for _, unit in parts):
        return None
    return math.fsum(_number(number, name) * SECONDS_PER_UNIT[unit] for number, unit in parts)


def parse_size(text: str, name: str, *, unit: int = 1) -> int:
    """
    The bytes of `512M`, `1.5 GB` or `2Gi`. All prefixes are powers of 1024.

    Args:
        unit: the unit of a bare number, in bytes.
    """
    if (found := SIZE.fullmatch(_short(text, name).lower())) is None:
        raise OptionError(f"{name} must be a size such as 512M or 2G")
    if found["prefix"]:
        factor: int = 1024 ** " kmgt".index(found["prefix"])
    else:
        factor = 1 if found["bytes"] else unit
    return round(_number(found["number"], name) * factor)


def _number(text: str, name: str) -> float:
    if re.fullmatch(r"[1-9]\d{0,2},\d{3}", text):
        raise OptionError(f"{name}: the comma could separate thousands or decimals; write 1500 or 1.5")
    return float(re.sub(r" |[.,](?=.*[.,])", "", text).replace(",", "."))


def _short(text: str, name: str) -> str:
    if len(text) > MAX_LENGTH:
        raise OptionError(f"{name} must have at most {MAX_LENGTH} characters")
    return tidy(text)


def parse_timestamp(text: str, name: str, *, now: datetime | None = None) -> datetime:
    """
    Read a date, a date with a time, `now`, `today`, `yesterday`, or a duration, which means that long ago.

    The default zone is UTC.

    Args:
        now: what relative times count from. The default is this host's clock.
    """
    with suppress(OverflowError):
        if (moment := _timestamp(_short(text, name), name, now or datetime.now(UTC))) is not None:
            return moment.replace(tzinfo=UTC) if moment.utcoffset() is None else moment.astimezone(UTC)
    raise OptionError(
        f"{name} must be a day as in 2026-01-31, a time as in 2026-01-31T12:00:00+01:00, or how long ago, as in 1h"
    )


def _timestamp(text: str, name: str, now: datetime) -> datetime | None:
    with suppress(ValueError):
        return datetime.fromisoformat(text)
    if text.lower() == "now":
        return now
    ago = re.sub(r"(?i)^-| ago$", "", text)
    if re.fullmatch(r"(?i)[\d.p].*[a-z]", ago) and (seconds := _duration(ago, name)) is not None:
        return now - timedelta(seconds=seconds)
    text = text.lower()
    clock = TIME_OF_DAY.search(text)
    date_text = text[: clock.start()] if clock else text
    day = _date(date_text, name, now.astimezone(UTC).date())
    if day is None:
        return None
    hour, minute, second, fraction, half, zone = clock.groups("") if clock else ("0", "0", "", "", "", "")
    hours = int(hour) % 12 + 12 * (half == "p") if half else int(hour)
    if int(hour) > (12 if half else 23) or int(minute) > 59 or int(second or 0) > 59:
        return None
    time = hours, int(minute), int(second or 0), int(fraction[:6].ljust(6, "0"))
    return datetime(day.year, day.month, day.day, *time, tzinfo=parse_timezone(zone or "UTC", f"{name}: the time zone"))


def _date(text: str, name: str, today: date) -> date | None:
    if text in ("today", "yesterday"):
        return today - timedelta(days=text == "yesterday")
    text = re.sub(r"^(mon|tue|wed|thu|fri|sat|sun)[a-z]*,? |(?<=\d)(st|nd|rd|th)\b", "", text)
    words = re.split(r"[-/., ]+", text)
    numbers = [int(word) for word in words if word.isdecimal()]
    long_words = [word for word in words if len(word) >= 3]
    named = [number for number, month in enumerate(MONTHS, 1) for word in long_words if month.startswith(word)]
    if len(words) != 3 or len(numbers) + len(named) != 3 or len(named) > 1:
        return None
    if named:
        year = max(numbers)
        month = named[0]
        day = min(numbers)
    elif len(words[0]) == 4:
        year, month, day = numbers
    elif "." in text and numbers[1] <= 12:  # with dots the day comes first
        day, month, year = numbers
    else:
        year = numbers[2]
        month = min(numbers[:2])
        day = max(numbers[:2])
        if month < day <= 12:
            raise OptionError(f"{name}: the day or the month could come first; write year-month-day, as in 2026-01-31")
    with suppress(ValueError):
        return date(year, month, day) if year >= 1000 else None
    return None


def parse_timezone(value: object, name: str = "timezone") -> tzinfo:
    """
    Read a zone's name in any letter case, an offset such as `+02:00`, or a `tzinfo` that has either.

    `str()` of the result can be parsed again.
    """
    if isinstance(value, timezone):
        value = str(timezone(value.utcoffset(None)))
    elif isinstance(value, tzinfo):
        value = getattr(value, "key", None) or getattr(value, "zone", None)  # zoneinfo, pytz
    if not isinstance(value, str):
        raise OptionError(f"{name} must be a name such as Europe/Berlin, or a ZoneInfo")
    text = _short(value, name)
    if text.lower() in ("utc", "z"):
        return UTC  # also where the system has no time zone database
    with suppress(OSError, ValueError, LookupError):
        return ZoneInfo(text)
    if offset := OFFSET.fullmatch(text.lower()):
        return timezone(timedelta(hours=int(offset[2]), minutes=int(offset[3] or 0)) * (-1 if offset[1] == "-" else 1))
    names = _zone_names()
    key = text.lower().replace(" ", "_")
    if key in names:
        return ZoneInfo(names[key])
    same_city = [zone for zone in names if zone.endswith(f"/{key}")]
    similar = same_city or difflib.get_close_matches(key, names, 1, cutoff=0.8)
    if not names:
        hint = "; this system has no time zone database, 'pip install tzdata' adds one"
    elif re.fullmatch(r"[a-z]{2,3}t", key):
        hint = "; an abbreviation does not say which region's daylight saving time applies"
    else:
        hint = f"; did you mean {names[similar[0]]}?" if similar else ""
    raise OptionError(f"{name} must be a name such as Europe/Berlin, got {text!r}{hint}")


@cache
def _zone_names() -> dict[str, str]:
    return {name.lower(): name for name in sorted(available_timezones())}
