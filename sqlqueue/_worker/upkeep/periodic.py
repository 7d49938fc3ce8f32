"""
Work that repeats at intervals.
"""

import math
from collections.abc import Callable, Sequence
from typing import NamedTuple

from sqlqueue._database import first_line
from sqlqueue._model.logs import LOG_AGAIN_AFTER, log
from sqlqueue._worker.settings import Environment

__all__ = ["Periodic", "Task"]


class Task(NamedTuple):
    name: str
    """For the log."""
    every: float
    run: Callable[[], float | None]
    """May return the seconds until its next run."""


class Periodic:
    """
    Calls periodic functions one at a time, with jitter, so that workers started together are not in lockstep.
    """

    def __init__(self, environment: Environment, tasks: Sequence[Task]) -> None:
        self._clock = environment.clock
        self._random = environment.random
        self._tasks = tasks
        self._due: dict[Task, float] = {}
        self._logged: dict[str, float] = {}
        """When the failure of a task was last logged."""

    def step(self, now: float) -> float:
        """
        Call the periodic function that is most overdue. Returns the time of the next pass.
        """
        if not self._due:
            self._due = {task: now + task.every * self._random() for task in self._tasks}
        due = self._due
        task = min(due, key=due.__getitem__)
        if due[task] <= now:
            pause = self.attempt(task.name, task.run)
            due[task] = self._clock() + (task.every * (0.75 + self._random() / 2) if pause is None else pause)
        return min(due.values())

    def attempt(self, name: str, run: Callable[[], float | None]) -> float | None:
        """
        Call `run`, and only log its failure: upkeep can wait, and the claimer and settler report serious errors.
        """
        try:
            return run()
        except Exception as error:
            now = self._clock()
            if now - self._logged.get(name, -math.inf) >= LOG_AGAIN_AFTER:  # some tasks run every second
                self._logged[name] = now
                log.info("maintenance: %s: %s", name, first_line(error))
            return None
