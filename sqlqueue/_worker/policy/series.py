"""
How many jobs of one key a worker leases together.
"""

from collections.abc import Sequence
from typing import NamedTuple

from .claiming import MAX_WAIT

__all__ = ["MAX_SERIES", "SeriesPolicy"]

MAX_SERIES = 4  # open at once. With more keys, handovers share their statements, which is just as cheap


class _Pace(NamedTuple):
    seconds: float
    """From the commit of one job to that of the next."""
    streak: int
    """How many jobs were done since the last setback."""


class SeriesPolicy:
    """
    Chooses the length of a series.

    A series should take half of the time for which its jobs may wait. It is no longer than the number of consecutive
    successes of each of its job names, so jobs that often fail are not leased and returned over and over.
    """

    def __init__(self) -> None:
        self._paces: dict[str, _Pace] = {}

    def length(self, names: Sequence[str]) -> int:
        """
        How many of these consecutive jobs to lease. The first one is leased anyway.
        """
        seconds = 0.0
        for number, name in enumerate(names):
            pace = self._paces.get(name)
            if pace is None or number > pace.streak:
                return max(number, 1)
            seconds += pace.seconds
            if seconds > MAX_WAIT / 2:
                return max(number, 1)
        return len(names)

    def observe(self, name: str, seconds: float) -> None:
        """
        Record a completed job's duration. A slow job raises the estimate at once, and a quick one lowers it halfway.
        """
        before = self._paces.get(name, _Pace(seconds, streak=0))
        self._paces[name] = _Pace(max(seconds, (before.seconds + seconds) / 2), before.streak + 1)

    def observe_setback(self, name: str) -> None:
        self._paces.pop(name, None)
