"""
How messages name types, counts and durations.
"""

from itertools import takewhile

__all__ = ["class_name", "duration_text", "plain_number", "plural", "range_text", "type_name"]

DAY = 86_400
YEAR = 365.25 * DAY


def type_name(value: object) -> str:
    """
    The name of a value's type, for messages.
    """
    return class_name(type(value))


def class_name(kind: type) -> str:
    """
    The name of a class, with its public module unless it is built in: numpy has a `bool` too.

    It runs no code of a metaclass.
    """
    name = str(type.__dict__["__name__"].__get__(kind))
    try:
        module = type.__dict__["__module__"].__get__(kind)
    except AttributeError:
        return name
    if type(module) is not str or module == "builtins":
        return name
    package, *submodules = module.split(".")
    public = takewhile(lambda part: not part.startswith("_"), submodules)
    return ".".join((package, *public, name))


def plain_number(number: float) -> str:
    """
    A number with at most six decimals, and never with an exponent.
    """
    return f"{number:.6f}".rstrip("0").removesuffix(".")


def plural(count: int, noun: str) -> str:
    """
    Write a count with its noun: 1 job, 2,000 jobs.
    """
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def duration_text(seconds: float) -> str:
    """
    A duration in seconds, or if it is longer than a day, rounded to days or years: 0.5 s, 11.6 days, 100 years.
    """
    if seconds <= DAY:
        return f"{plain_number(seconds)} s"
    unit, size = ("day", DAY) if seconds < 2 * YEAR else ("year", YEAR)
    count = seconds / size
    number = plain_number(round(count, 1 if count < 100 else 0))
    return f"{number} {unit}" if number == "1" else f"{number} {unit}s"


def range_text(minimum: float, maximum: float) -> str:
    """
    Describe a range of seconds: "between 1 and 60 seconds", "between 1 second and 100 years".
    """
    least = plain_number(minimum)
    if maximum <= DAY:
        return f"between {least} and {plain_number(maximum)} seconds"
    unit = {"0": "", "1": " second"}.get(least, " seconds")
    return f"between {least}{unit} and {duration_text(maximum)}"
