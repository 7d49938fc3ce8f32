"""
Click types for durations, sizes, timestamps and choices.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

import click

from sqlqueue._model.text.parsing import parse_duration, parse_size, parse_timestamp
from sqlqueue.errors import OptionError

from .app import WrongUsage

__all__ = ["DURATION", "MEBIBYTES", "QUEUE", "TIMESTAMP", "Parsed", "choice"]

MIB = 1024 * 1024


class Parsed(click.ParamType[Any]):
    """
    A click type that converts with a parser function.
    """

    def __init__(self, name: str, parse: Callable[[str, str], object]) -> None:
        self.name = name
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if not isinstance(value, str):  # a default
            return value
        try:
            return self._parse(value, self.name if param is None else max(param.opts, key=len))
        except OptionError as error:
            raise WrongUsage(str(error)) from None


def _parse_mebibytes(text: str, name: str) -> int:
    with suppress(ValueError):
        return int(text)
    size = parse_size(text, name, unit=MIB)
    if size < MIB:
        raise OptionError(f"{name} must be at least 1M")
    return size // MIB


def _parse_queue(text: str, name: str) -> str:
    if "," in text.strip(", "):
        raise OptionError(f"{name} takes one queue here, not a list")
    return text.strip(", ") or text  # an empty name must not pass for no filter


DURATION = Parsed("duration", parse_duration)
"""Seconds, as a float."""
MEBIBYTES = Parsed("size", _parse_mebibytes)
"""Whole MiB, which is also the unit of a bare number."""
QUEUE = Parsed("queue", _parse_queue)
"""The name of one queue."""
TIMESTAMP = Parsed("time", parse_timestamp)
"""A datetime in UTC."""


def choice(values: Iterable[str]) -> Any:
    """
    A case-insensitive click choice.
    """
    # click would match an enum by its members' names.
    return click.Choice([str(value) for value in values], case_sensitive=False)
