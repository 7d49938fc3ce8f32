"""
The jobs that a worker holds, from their claim until their outcome is written.
"""

from __future__ import annotations

import threading
from collections import Counter

from .._admin.history import Ended
from .._consumer.judging import Quarantine, quarantine_of
from .._jobs.context import RunningJob
from .._jobs.outcomes import Outcome, Status

__all__ = ["InFlight"]


class InFlight:
    """
    The jobs that this worker holds, by id.
    """

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._held: dict[int, RunningJob] = {}
        self.counts: Counter[str] = Counter()
        """How the jobs that are not held any more have ended."""
        self._recent: Counter[tuple[str, str]] = Counter()
        """By queue and status, since the last call of `take_recent`."""

    def __len__(self) -> int:
        return len(self._held)

    def __contains__(self, lease: object) -> bool:
        """
        Whether a lease, a job's id and token, is one of this worker's.
        """
        return isinstance(lease, tuple) and (held := self._held.get(lease[0])) is not None and held.lease == lease

    def add(self, held: RunningJob) -> None:
        with self._guard:
            self._held[held.delivery.id] = held

    def end(self, held: RunningJob, outcome: Outcome) -> bool:
        """
        Note how a job has ended. Returns False if it had ended before: its worker has handed it back while the handler went on.
        """
        with self._guard:
            if held.outcome is not None:
                return False
            held.outcome = outcome
            return True

    def remove(self, held: RunningJob, status: str) -> None:
        """
        Forget a job that is settled, and count how it has ended.
        """
        with self._guard:
            self.counts[status] += 1
            self._recent[held.delivery.queue, status] += 1
            if self._held.get(held.delivery.id) is held:  # else it was claimed again meanwhile
                del self._held[held.delivery.id]

    def take_recent(self) -> list[Ended]:
        """
        How many runs have ended since the last call, for each queue.
        """
        with self._guard:
            recent, self._recent = self._recent, Counter()
        return [
            Ended(queue, recent[queue, Status.DONE], recent[queue, Status.FAILED], recent[queue, Status.RETRYING])
            for queue in sorted({queue for queue, _ in recent})
        ]

    def count(self, status: str, number: int = 1) -> None:
        """
        Count jobs that have ended without being added.
        """
        with self._guard:
            self.counts[status] += number

    def get(self, id: int) -> RunningJob | None:
        return self._held.get(id)

    def all(self) -> list[RunningJob]:
        return list(self._held.values())

    def running(self) -> list[RunningJob]:
        """
        The jobs that have not ended, also those that wait for a slot.
        """
        return [held for held in self.all() if held.outcome is None]

    def quarantine(self) -> Quarantine:
        """
        Which abandoned jobs run here.
        """
        return quarantine_of(held.delivery for held in self.running())
