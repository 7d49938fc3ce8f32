"""
Recognizes code in which an exception from outside would harm other jobs: it would leave a lock taken, cost a pool a
connection for good, or lose the body of a Celery chord.

Only short stretches count. Where a thread may wait again and again, as for a connection or a driver, it has to be
interrupted. A chord is the exception, because its body would be lost and not only late.
"""

from __future__ import annotations

from collections.abc import Iterable
from types import FrameType

__all__ = ["is_closing_chord", "is_fragile"]

POOL = "sqlalchemy.pool."
POOL_HELPERS = ("sqlalchemy.util.", "sqlalchemy.event.", "sqlalchemy.log", "logging", "threading", "weakref")
WAITING = ("threading", "Condition.wait")
LOCKING = {
    ("threading", "Condition.__enter__"),
    ("threading", "Condition.__exit__"),
    ("logging", "Handler.acquire"),
    ("logging", "Handler.release"),
    ("logging", "_acquireLock"),
    ("logging", "_releaseLock"),
}


def is_fragile(frames: Iterable[FrameType]) -> bool:
    """
    Whether a thread is in code that must not be interrupted.

    Args:
        frames: the thread's stack, the innermost first.
    """
    stack = list(frames)
    return _is_locking(stack) or is_closing_chord(stack)


def is_closing_chord(frames: Iterable[FrameType]) -> bool:
    """
    Whether Celery is counting a member of a chord, and so may be sending its body.

    It marks the chord as done in a `finally` block, even if the body was not sent. A kill is safe, as it skips that.
    """
    return any(frame.f_code.co_name == "on_chord_part_return" for frame in frames)


def _is_locking(frames: Iterable[FrameType]) -> bool:
    for frame in frames:
        module = str(frame.f_globals.get("__name__"))
        place = module, frame.f_code.co_qualname
        if place in LOCKING or module.startswith(POOL):
            return True
        if place == WAITING or not module.startswith(POOL_HELPERS):
            break
    return False
