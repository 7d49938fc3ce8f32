"""
Recovers missed handovers and folds.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from .._consumer.budget import Budget
from .._consumer.repairs import Repairs
from .._waiting.gate import Key
from .._waiting.gates import may_last

__all__ = ["REPAIR_EVERY", "Repairer"]

REPAIR_EVERY = 1.0


@dataclass(eq=False)
class Repairer:
    """
    Repairs a stall when it sees it for the second time, and backs off if that does not help.
    """

    _repairs: Repairs
    _clock: Callable[[], float]
    _wake: Callable[[], object]

    def __post_init__(self) -> None:
        self._sightings: dict[tuple[Key, int], int] = {}
        """How often each stall has been seen in the same state."""
        self._budget = Budget(self._clock)

    @property
    def failed_repairs(self) -> list[tuple[Key, int]]:
        """
        The stalls that have outlasted a repair, as when the next job is locked.
        """
        return [stall for stall, seen in self._sightings.items() if seen > 2 and not may_last(stall[0])]

    def run(self) -> float | None:
        """
        Search for stalls, and repair those that persist.

        Returns the seconds until the next run if the search was slow: it reads every order key and limit in use.
        """
        began = self._clock()
        self._sightings = {stall: self._sightings.get(stall, 0) + 1 for stall in self._repairs.watch().items()}
        self._budget.spend("stalls", self._clock() - began)
        stalled = [key for (key, _), seen in self._sightings.items() if seen in (2, 4, 8, 16) or seen % 32 == 0]
        if self._repairs.repair(stalled):
            self._wake()
        pause = self._budget.pause("stalls")
        return pause if pause > REPAIR_EVERY else None
