"""
How long a worker tries to write an outcome that the database refuses with an unknown error.

The outcome itself may be the cause, as with a trigger. But a proxy may also report an outage in its own way.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable

from ..._jobs.grace import Grace

__all__ = ["Refusals"]

RETRY_PAUSE = 1.0  # seconds. Each try makes its whole group fail, whose jobs are then settled one by one


class Refusals:
    """
    The jobs whose outcomes were refused. Each is given up after one lease without another sign of an outage.
    """

    def __init__(self, lease: float, grace: Grace) -> None:
        self._lease = lease
        self._grace = grace
        self._give_up_at: dict[Hashable, float] = {}
        self._retry_at = 0.0

    def note(self, now: float, job: Hashable) -> bool:
        """
        Note a refusal. Returns whether to try again.
        """
        if job not in self._give_up_at or self._grace():
            self._give_up_at[job] = now + self._lease
        if now >= self._retry_at:
            self._retry_at = now + RETRY_PAUSE
        return now < self._give_up_at[job]

    def resting(self, now: float, unsettled: Iterable[Hashable]) -> set[Hashable]:
        """
        Those of the unsettled jobs whose next try is not due. Forgets all that are settled.
        """
        self._give_up_at = {job: self._give_up_at[job] for job in unsettled if job in self._give_up_at}
        return set(self._give_up_at) if now < self._retry_at else set()
