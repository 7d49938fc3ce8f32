"""
Warns when a run differs from the job's record. A deploy can cause that on purpose, so it is no error.
"""

from __future__ import annotations

import zlib
from collections.abc import Collection
from datetime import date, datetime
from decimal import Decimal
from itertools import islice
from typing import Any
from uuid import UUID

import sqlalchemy as sa

from ..._arguments.annotations import is_row
from ..._jobs.steps import Kind
from ..._runs.handler_run import HandlerRun
from ..._steps.records import WAITING, Step
from ..._telemetry.logs import log

__all__ = ["checksum_of", "warn_of_drift", "warn_of_leftovers"]

SCALARS = frozenset((str, int, bool, float, type(None), UUID, Decimal, date, datetime))
MAX_ITEMS = 20
MAX_LEVELS = 3
MAX_TEXT = 200
MAX_NAMES = 5
ADVICE = "Unless its code has changed, the handler depends on a value that differs between runs: read that in a step"


def checksum_of(args: tuple[Any, ...], kwargs: dict[str, Any]) -> int | None:
    """
    A number from 1 to 65,536 for the plain values among a step's arguments. It is too short to give a value away.
    """
    if not (args or kwargs):
        return None
    outline = _outline([*args, *kwargs.values()], MAX_LEVELS)
    return 1 + zlib.crc32(outline.encode(errors="replace")) % 65_536


def _outline(value: Any, levels: int) -> str:
    kind = type(value)
    if kind is int:
        return hex(value)  # str() refuses a very large one
    if kind in SCALARS:
        return str(value)[:MAX_TEXT]
    if levels and kind in (list, tuple, dict):
        items = list(islice(value.values() if kind is dict else value, MAX_ITEMS))
        return f"{len(value)}[{','.join(_outline(item, levels - 1) for item in items)}]"
    if is_row(kind):
        return _outline(getattr(sa.inspect(value, raiseerr=False), "identity", None), 1)
    return "?"


def warn_of_drift(run: HandlerRun, difference: str) -> None:
    log.warning("job %d (%s) %s. %s", *run.held.label, difference, ADVICE, job=run.delivery)


def warn_of_leftovers(
    run: HandlerRun, stored: Collection[Step], reached: Collection[tuple[Kind, str]], *, is_over: bool
) -> None:
    """
    Name the stored steps that a run has not reached.

    Args:
        is_over: the job is ending. Otherwise it is being suspended.
    """
    missed = [
        step for step in stored if (Kind.STEP if step.kind == Kind.BACKOFF else step.kind, step.name) not in reached
    ]
    verb = "ends" if is_over else "is suspended"
    if waits := [step for step in (stored if is_over else missed) if step.state == WAITING]:
        warn_of_drift(run, f"{verb}, and has left open {_listed(waits)}")
    elif missed and run.cursor is None:  # a job skips the steps before its checkpoint
        warn_of_drift(run, f"{verb} without reaching {_listed(missed)} of an earlier run")


def _listed(steps: Collection[Step]) -> str:
    names = ", ".join(f"the {step.kind} {step.name!r}" for step in islice(steps, MAX_NAMES))
    return names if len(steps) <= MAX_NAMES else f"{names} and {len(steps) - MAX_NAMES:,} more"
