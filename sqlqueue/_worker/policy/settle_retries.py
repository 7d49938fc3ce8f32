"""
How long a worker tries to write an outcome that the database refuses with an unknown error.

The outcome itself may be the cause, as with a trigger. But a proxy may also report an outage in its own way.
"""

import math
from collections.abc import Hashable, Sequence

from sqlqueue._model.deliveries.grace import Grace

__all__ = ["Refusals"]

RETRY_PAUSE = 1.0  # seconds. Each try makes its whole group fail, whose jobs are then settled one by one


class Refusals:
    """
    Jobs whose outcomes the database has refused. Each is retried for about a lease after the last sign of an outage.
    """

    def __init__(self, lease: float, grace: Grace) -> None:
        self._retries = math.ceil(lease / RETRY_PAUSE)
        self._grace = grace
        self._counts: dict[Hashable, int] = {}
        self._retry_at = -math.inf

    def note(self, now: float, job: Hashable) -> bool:
        """
        Note that the database has refused a job's outcome. Returns whether to try again.
        """
        self._counts[job] = 0 if self._grace() else self._counts.get(job, 0) + 1
        if now >= self._retry_at:
            self._retry_at = now + RETRY_PAUSE
        return self._counts[job] <= self._retries

    def resting(self, now: float, unsettled: Sequence[Hashable]) -> set[Hashable]:
        """
        The unsettled jobs whose refused outcome is not yet due for another write. Forgets settled jobs.
        """
        if self._counts:
            self._counts = {job: self._counts[job] for job in unsettled if job in self._counts}
        return set(self._counts) if now < self._retry_at else set()
