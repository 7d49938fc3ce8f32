"""
Pushes the `on_cancel` jobs that a process without their code has left to the workers.
"""

from collections.abc import Callable
from dataclasses import dataclass

from sqlqueue._consumer.finding.finder import Finder
from sqlqueue._database import MAX_IDS_PER_STATEMENT
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._lifecycle.reactions import declare_on_cancel, find_notes, push_noted
from sqlqueue._model.jobs.registry import Registry

__all__ = ["CancelNotes"]


@dataclass(eq=False)
class CancelNotes:
    _database: QueueDatabase
    _registry: Registry
    _finder: Finder
    _wake: Callable[[], object]

    def declare(self) -> None:
        """
        Name the jobs that have an `on_cancel`, so that nobody forgets a cancelled one before its push.
        """
        if self._registry.reacts_to_cancels:
            self._database.change(declare_on_cancel, self._registry)

    def run(self) -> bool:
        """
        Take up to 500 notes. Returns whether more may be left.
        """
        notes = self._database.query(find_notes, self._registry)
        if not notes:
            return False
        count = self._database.change(push_noted, self._registry, notes)
        self._finder.invalidate()
        self._wake()
        return count == MAX_IDS_PER_STATEMENT

    def run_if_urgent(self) -> bool:
        """
        `run`, if a note may lead to a push. Otherwise notes are only deleted, which can wait for the sweep.
        """
        return self._registry.reacts_to_cancels and self.run()

    def run_to_end(self) -> None:
        while self.run_if_urgent():
            pass
