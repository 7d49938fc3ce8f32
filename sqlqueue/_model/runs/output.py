"""
The items of a job's output, and their stored form.

An item is one line of JSON, `[kind, step, time, value]`. A restart has its `since` as a fifth element.
"""

import json
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal, NamedTuple

from sqlqueue._model.arguments.models import write_with_models
from sqlqueue._model.arguments.serialization import HIDDEN, read_value, write_value
from sqlqueue._model.arguments.sizes import SizeGuard
from sqlqueue.errors import ArgumentError

__all__ = [
    "ERROR",
    "KEPT",
    "LOG",
    "RESTART",
    "VALUE",
    "Group",
    "Output",
    "encode_value",
    "items_in",
    "line_of",
    "lines_in",
]

VALUE = "value"
RESTART = "restart"
LOG = "log"
# Followers do not see these two. They tell the next run what it has to restart.
KEPT = "kept"
ERROR = "error"

MAX_VALUE_BYTES = 256 * 1024


@dataclass(frozen=True, slots=True)
class Output:
    """
    One item of a job's output, as `Queue.follow` yields it.
    """

    position: int
    """Grows within a job, with gaps. Pass it as `after` to resume."""
    kind: Literal["value", "restart", "log"]
    """At a `"restart"`, drop the values of `step` whose position is above `since`: that work starts over."""
    step: str | None
    """The name of the step, or None for the handler's own code."""
    value: Any
    """
    What was emitted, as plain JSON values. For a restart, the class of the error that caused it, or None. For a log
    record, a dict with `level`, `logger` and `message`.
    """
    since: int | None
    """None except in a restart."""
    at: datetime
    """By the worker's clock."""


class Group(NamedTuple):
    """
    Consecutive lines that are stored in one row.
    """

    position: int
    """That of the last line."""
    content: str
    is_sensitive: bool


def _as_json(value: object) -> Any:
    return read_value(write_with_models(value, "value", MAX_VALUE_BYTES, with_enums=True), "value", as_json=True)


_ENCODER = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=_as_json)


def encode_value(value: object) -> str:
    """
    Serialize an emitted value as plain JSON.

    Raises:
        ArgumentError: it cannot be serialized, or is too large.
    """
    if type(value) is not str:
        SizeGuard(MAX_VALUE_BYTES).check(value, "value")
    try:
        text = _ENCODER.encode(value)
    except ArgumentError:
        raise
    except (TypeError, ValueError) as error:  # NaN, or a key such as a tuple
        raise ArgumentError(f"value is not JSON serializable: {error}") from None
    if len(text) > MAX_VALUE_BYTES:
        raise ArgumentError(f"value has {len(text):,} bytes as JSON, and may have at most {MAX_VALUE_BYTES:,}")
    return text


def line_of(kind: str, step: str | None, *texts: str) -> str:
    return f'["{kind}",{write_value(step)},{time.time():.3f},{",".join(texts)}]'


def lines_in(groups: Iterable[Group], after: int = 0) -> Iterator[tuple[int, str, bool]]:
    """
    Yield each line after a position once, with its position and whether it is sensitive.

    Groups can overlap, as a write is repeated if its commit is not confirmed.
    """
    for group in groups:
        lines = group.content.split("\n")
        for position, line in enumerate(lines, group.position - len(lines) + 1):
            if position > after:
                after = position
                yield position, line, group.is_sensitive


def items_in(groups: Iterable[Group], after: int = 0, *, logs: bool, hides_secrets: bool = False) -> Iterator[Output]:
    for position, line, is_sensitive in lines_in(groups, after):
        kind, step, at, value, *since = json.loads(line)
        if kind in (VALUE, RESTART) or (logs and kind == LOG):
            shown = HIDDEN if hides_secrets and is_sensitive and kind != RESTART else value
            yield Output(position, kind, step, shown, since[0] if since else None, datetime.fromtimestamp(at, UTC))
