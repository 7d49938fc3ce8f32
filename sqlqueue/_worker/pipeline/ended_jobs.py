"""
Ended jobs on their way from the slots to the settler.
"""

import math

from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._worker.wakeups import Wakeup

__all__ = ["EndedJobs"]


class EndedJobs:
    """
    A queue of ended jobs. Any thread may add to it, and only the settler takes from it.
    """

    def __init__(self, wakeup: Wakeup) -> None:
        self.wakeup = wakeup
        self._jobs: list[HeldJob] = []
        self._wake_at = math.inf

    def __len__(self) -> int:
        return len(self._jobs)

    def put(self, held: HeldJob) -> None:
        self._jobs.append(held)
        if len(self._jobs) >= self._wake_at:
            self.wakeup.set()

    def wake_at(self, count: float) -> None:
        """
        Wake the settler when this many ended jobs wait for it.
        """
        self._wake_at = count

    def first(self, count: int) -> list[HeldJob]:
        return self._jobs[:count]

    def drop(self, count: int) -> None:
        del self._jobs[:count]
