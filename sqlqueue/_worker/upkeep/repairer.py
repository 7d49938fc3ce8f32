"""
Recovers missed handovers and folds.
"""

from collections.abc import Callable
from dataclasses import dataclass

from sqlqueue._consumer.repairs import Repairs
from sqlqueue._consumer.search_budget import Budget
from sqlqueue._features.waiting.gate import Key
from sqlqueue._features.waiting.gates import concerns_each_worker, may_last
from sqlqueue._worker.idle.status_query import StatusQuery

from .changed_limits import ChangedLimits

__all__ = ["REPAIR_EVERY", "Repairer"]

REPAIR_EVERY = 1.0
MAX_PER_RUN = 500  # keys, so that thousands do not delay the other maintenance


@dataclass(eq=False)
class Repairer:
    """
    Repairs a stall when it sees it for the second time, and backs off if that does not help.
    """

    _repairs: Repairs
    _changed_limits: ChangedLimits
    _status_query: StatusQuery
    _clock: Callable[[], float]
    _wake: Callable[[], object]

    def __post_init__(self) -> None:
        self._sightings: dict[tuple[Key, int], int] = {}
        """How often each stall has been seen in the same state."""
        self._stalled: list[Key] = []
        """The keys from the last search that are still to be repaired."""
        self._budget = Budget(self._clock)
        self._last_run = self._clock()

    @property
    def failed_repairs(self) -> list[tuple[Key, int]]:
        """
        The stalls that have outlasted a repair, as when the next job is locked.
        """
        return [stall for stall, seen in self._sightings.items() if seen > 2 and not may_last(stall[0])]

    def run(self) -> float | None:
        """
        Search for stalls, and repair those that persist.

        Returns the seconds until the next run if stalls are left, or if the search was slow: it reads every key in use.
        """
        overview = self._status_query.overview
        if self._changed_limits.run(None if overview is None else overview.waits_in_use):
            self._wake()
        stalled = self._stalled or self._search()
        self._stalled = stalled[MAX_PER_RUN:]
        if self._repairs.repair(stalled[:MAX_PER_RUN]):
            self._wake()
        if self._stalled:
            return 0.0
        pause = self._budget.pause("stalls")
        return pause if pause > REPAIR_EVERY else None

    def run_at_start(self) -> None:
        """
        Repair stalls at first sight, for a worker that may not stay long enough to see them twice.
        """
        self._changed_limits.run()
        self._repairs.repair(list(self._repairs.find_stalls())[:MAX_PER_RUN])

    def _search(self) -> list[Key]:
        began = self._clock()
        stalls = self._repairs.watch(searches=self._has_to_search(began))
        self._last_run = began
        self._sightings = {stall: self._sightings.get(stall, 0) + 1 for stall in stalls.items()}
        self._budget.spend("stalls", self._clock() - began)
        return [key for (key, _), seen in self._sightings.items() if seen in (2, 4, 8, 16) or seen % 32 == 0]

    def _has_to_search(self, now: float) -> bool:
        """
        Whether to search for stalls now. Idle workers alternate, but one that has seen a stall follows it up.
        """
        overview = self._status_query.overview
        if overview is None or self._sightings:
            return True
        if concerns_each_worker(overview.waits_in_use):
            return True
        return bool(overview.waits_in_use) and self._status_query.has_had_slice(self._last_run, now, REPAIR_EVERY)
