"""
Knows which threads of a worker are held up outside the database, which usually means in the application's code.
"""

import math
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

__all__ = ["BlockedThreads"]

HELD_UP = "its thread is held up, probably by a log handler or a listener"


class BlockedThreads:
    """
    Measures how long each thread of a worker has been busy outside the database. Any thread may read the results.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._busy: dict[int, tuple[str, float]] = {}
        """By thread: its activity, and since when it has been outside the database. Infinite during a statement."""

    def timed(self, duty: str, step: Callable[[float], float]) -> Callable[[float], float]:
        """
        Wrap a service's `step` method so that each call is timed.
        """

        def timed_step(now: float) -> float:
            thread = threading.get_ident()
            self._busy[thread] = duty, now
            try:
                return step(now)
            finally:
                del self._busy[thread]

        return timed_step

    @contextmanager
    def timing(self, duty: str) -> Iterator[None]:
        """
        Time a block in a thread that `timed` does not cover.
        """
        thread = threading.get_ident()
        self._busy[thread] = duty, self._clock()
        try:
            yield
        finally:
            self._busy.pop(thread, None)

    def note_asking(self, *, is_asking: bool) -> None:
        """
        Note that this thread has begun or ceased to wait for the database.
        """
        thread = threading.get_ident()
        if thread in self._busy:
            self._busy[thread] = self._busy[thread][0], math.inf if is_asking else self._clock()

    def seconds_of(self, duty: str) -> float:
        """
        For how many seconds an activity, such as "claim", has been held up outside the database. Usually near 0.
        """
        now = self._clock()
        return max([0.0, *[now - since for name, since in list(self._busy.values()) if name == duty]])

    def longer_than(self, seconds: float) -> str | None:
        """
        A message that names an activity, such as "claim", that has been held up for this long, or None.
        """
        long_ago = self._clock() - seconds
        duties = [duty for duty, since in list(self._busy.values()) if since < long_ago]
        return f"it cannot {duties[0]}: {HELD_UP}" if duties else None
