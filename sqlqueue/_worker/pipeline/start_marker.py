"""
Writes the start marks of tasks that must not be repeated. See `_lifecycle/start_marks.py`.
"""

from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial

from sqlqueue._database import DATABASE_ERRORS, first_line
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._lifecycle.start_marks import mark_all, mark_each
from sqlqueue._model.deliveries.outcomes import RETURNED, Outcome, Status
from sqlqueue._model.logs import log
from sqlqueue._model.retry_or_fail import RETRY_DELAY
from sqlqueue._model.runs.held_job import HeldJob

__all__ = ["StartMarker"]

MAX_GROUP_SIZE = 20  # each size is a statement of its own


@dataclass(eq=False)
class StartMarker:
    """
    Writes start marks. One slot at a time writes for all that wait, so they share a commit and a connection.
    """

    _database: QueueDatabase
    _lock: AbstractContextManager[object]
    _waiting: dict[HeldJob, None] = field(default_factory=dict)
    _refused: dict[HeldJob, Outcome | None] = field(default_factory=dict)

    def mark(self, held: HeldJob) -> Outcome | None:
        """
        Record that a task starts. Returns its outcome if it cannot start.
        """
        held.delivery.is_marked = True  # before the write, whose answer may be lost
        self._waiting[held] = None
        with self._lock:
            if held in self._waiting:
                token = held.delivery.token
                others = [other for other in list(self._waiting) if other is not held and other.delivery.token == token]
                self._write([held, *others][:MAX_GROUP_SIZE])
        return self._refused.pop(held)

    def _write(self, group: list[HeldJob]) -> None:
        database = self._database
        jobs = [held.delivery for held in group]
        write = partial(database.write, maybe_applied=lambda: None)  # it is idempotent
        refusal = RETURNED
        marked: set[int] = set()
        try:
            if write(partial(mark_all, tables=database.tables, jobs=jobs), autocommit=True):
                marked = {job.id for job in jobs}
            else:
                marked = write(partial(mark_each, tables=database.tables, jobs=jobs))
        except DATABASE_ERRORS as error:
            log.warning("%d tasks wait, because their start could not be recorded: %s", len(group), first_line(error))
            refusal = Outcome(Status.RELEASED, RETRY_DELAY, note="its start could not be recorded")
        for held in group:
            del self._waiting[held]
            self._refused[held] = None if held.delivery.id in marked else refusal
