"""
The reports of settled jobs, until the log and the listeners have taken them.
"""

from __future__ import annotations

import threading
from collections import deque

from sqlqueue._consumer.settlements import Results
from sqlqueue._model.runs.held_job import HeldJob

from .outcome_reporter import OutcomeReporter

__all__ = ["PendingReports"]


class PendingReports:
    """
    Usually it holds one group for a moment. It stays short, because a worker claims nothing while a report is held up.
    """

    def __init__(self, reporter: OutcomeReporter) -> None:
        self._reporter = reporter
        self._groups: deque[tuple[list[HeldJob], Results, str]] = deque()
        self._delivering = threading.Lock()

    @property
    def jobs(self) -> set[HeldJob]:
        groups = list(self._groups)
        return {held for group, results, _ in groups for held in group if held.delivery.id not in results.blocked}

    def add(self, group: list[HeldJob], results: Results, problem: str) -> None:
        """
        Keep the arguments for `OutcomeReporter.finish`.
        """
        self._groups.append((group, results, problem))

    def deliver(self) -> None:
        """
        Report all groups in their order, unless another thread is doing that.
        """
        if not (self._groups and self._delivering.acquire(blocking=False)):
            return
        try:
            while self._groups:
                try:
                    self._reporter.finish(*self._groups[0])
                finally:
                    self._groups.popleft()
        finally:
            self._delivering.release()
