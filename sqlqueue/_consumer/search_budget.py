"""
Limits how often a consumer runs each costly query.
"""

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
    Spaces out each kind of query, or *search*, in proportion to its duration. Any value names a search.

    Each search has its own budget. Otherwise a scan of the backlog would delay the quick search that finds new jobs.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._runs: dict[Hashable, tuple[float, float, float]] = {}
        """By search: how long its last run took, its cost, and when that run ended."""

    def spend(self, search: Hashable, seconds: float) -> None:
        """
        Record the duration of a query that has just ended.

        Its cost is the shorter of its last two durations: one may only have waited for the network.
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
        Seconds until a costly query may run again. 0 if it may now.

        Args:
            free: a query of up to this many seconds needs no pause.
            unavoidable: the seconds that a cheaper query would take too.
        """
        _, cost, ended = self._runs.get(search, NEVER_RUN)
        if cost <= free:
            return 0.0
        length = min((factor - 1) * (cost - unavoidable), MAX_PAUSE)
        return max(ended + length - self._clock(), 0.0)
