"""
The one rule for how often a costly search may run.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable

__all__ = ["CHEAP_CLAIM", "CHEAP_SEARCH", "FULL_SCAN", "REGULAR", "Budget"]

REGULAR = 10  # a search may take a tenth of the time
FULL_SCAN = 100  # or a hundredth, if a cheaper search can run in its place
CHEAP_SEARCH = 0.002  # seconds that are not worth saving
CHEAP_CLAIM = 0.01  # the same for a statement that also leases rows
MAX_PAUSE = 5.0  # seconds. A search may only have been slow because the network was, and a job waits for the next one
MAX_SEARCHES = 1024
NEVER_RUN = (0, 0, 0)


class Budget:
    """
    Pauses each search in proportion to what it costs. A search is named by any value.

    Each search has its own budget. Otherwise a scan of the backlog would delay the quick search that finds new jobs.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._runs: dict[Hashable, tuple[float, float, float]] = {}
        """By search: how long its last run took, its cost, and when that run ended."""

    def spend(self, search: Hashable, seconds: float) -> None:
        """
        Record a search that has just ended.

        Its cost is the shorter of its last two runs: one may only have waited for the network.
        """
        if len(self._runs) >= MAX_SEARCHES and search not in self._runs:  # most belong to lanes that are long gone
            self._runs.clear()
        previous = self._runs.get(search, NEVER_RUN)[0]
        self._runs[search] = (seconds, min(seconds, previous), self._clock())

    def cost(self, search: Hashable) -> float:
        return self._runs.get(search, NEVER_RUN)[1]

    def pause(
        self, search: Hashable, *, factor: int = REGULAR, free: float = CHEAP_SEARCH, unavoidable: float = 0.0
    ) -> float:
        """
        Seconds until the search may run again. 0 if it may now.

        Args:
            free: up to this cost it needs no pause.
            unavoidable: the part of its cost that the cheaper alternative has too.
        """
        _, cost, ended = self._runs.get(search, NEVER_RUN)
        if cost <= free:
            return 0.0
        length = min((factor - 1) * (cost - unavoidable), MAX_PAUSE)
        return max(ended + length - self._clock(), 0.0)
