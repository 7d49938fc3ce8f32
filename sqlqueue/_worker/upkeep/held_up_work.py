"""
What a worker could do, and what locks keep it from doing.

A worker skips locked rows, or gives up on them after a moment, so the server does not show it as waiting.
"""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass

from sqlqueue._consumer.consumer import Consumer
from sqlqueue._consumer.lanes import Lane
from sqlqueue._consumer.locked_jobs import find_locked_jobs
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._schedules.scheduler import Scheduler
from sqlqueue._worker.pipeline.intake import Intake
from sqlqueue._worker.pipeline.outcome_reporter import OutcomeReporter
from sqlqueue._worker.pipeline.settler import Settler

from .repairer import Repairer

__all__ = ["HeldUpWork"]


@dataclass(eq=False)
class HeldUpWork:
    """
    Collects the signs that database locks hold up a worker's work. None of them tells whose lock it is.
    """

    _queues: Sequence[str]
    _database: QueueDatabase
    _consumer: Consumer
    _intake: Intake
    _settler: Settler
    _reporter: OutcomeReporter
    _repairer: Repairer
    _scheduler: Scheduler

    @property
    def lock_timeouts(self) -> int:
        return self._reporter.repeated_lock_timeouts

    def can_take(self, lane: Lane) -> bool:
        """
        Whether this worker claims the jobs of a lane at present.
        """
        is_served = not self._queues or lane.queue in self._queues
        return is_served and self._intake.is_open and bool(self._consumer.finder.open([lane]))

    def find(self, suspect: str) -> set[Hashable]:
        """
        The jobs, keys and schedules that locks hold up now. Ordinary contention shows too, but not twice in a row.

        Args:
            suspect: the worker whose abandoned jobs count. Those of others may be locked by their own handlers.
        """
        return {
            *self._database.change(find_locked_jobs, worker=suspect, is_wanted=self.can_take),
            *self._settler.blocked,
            *self._consumer.locked.keys,
            *self._repairer.failed_repairs,
            *self._scheduler.late_schedules(),
        }
