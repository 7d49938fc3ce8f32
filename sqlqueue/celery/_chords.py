"""
Keeps time limits and terminations away while Celery counts a member of a chord, and so may be sending its body.

Celery marks the chord as done in a `finally` block, even if the body was not sent. A kill is safe, as it skips that.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from sqlqueue._execution.time_limits.timeouts import spared_leases
from sqlqueue._tasks.runs import current_task

__all__ = ["protect_chords"]


def protect_chords(backend: Any) -> None:
    """
    Wrap the method with which this backend counts, once. No signal surrounds that call.
    """
    count = backend.on_chord_part_return
    if getattr(count, "func", None) is not _call_spared:
        backend.on_chord_part_return = partial(_call_spared, count)


def _call_spared(count: Callable[..., object], /, *args: Any, **kwargs: Any) -> object:
    task = current_task()
    if task is None:
        return count(*args, **kwargs)
    lease = task.run.held.lease
    try:
        spared_leases.append(lease)  # inside, because an exception that is on its way may arrive after this call
        return count(*args, **kwargs)
    finally:
        spared_leases.remove(lease)
