"""
Work that repeats at intervals.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import NamedTuple

from .._database import first_line
from .._telemetry.logs import LOG_AGAIN_AFTER, log
from .settings import Environment

__all__ = ["Periodic", "Task"]


class Task(NamedTuple):
    name: str
    """For the log."""
    every: float
    run: Callable[[], float | None]
    """May return the seconds until its next run."""


class Periodic:
    """
    Runs tasks one at a time, with jitter, so that workers that were started together do not do the same at the same time.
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
        Run the task that is most overdue. Returns when to call it again.
        """
        self._due = due = self._due or {task: now + task.every * self._random() for task in self._tasks}
        if due[task := min(due, key=due.__getitem__)] <= now:
            pause = self.attempt(task.name, task.run)
            due[task] = self._clock() + (task.every * (0.75 + self._random() / 2) if pause is None else pause)
        return min(due.values())

    def attempt(self, name: str, run: Callable[[], float | None]) -> float | None:
        """
        Run something that can wait when it fails. The claimer and the settler log the errors that matter.
        """
        try:
            return run()
        except Exception as error:
            if (now := self._clock()) - self._logged.get(name, -math.inf) >= LOG_AGAIN_AFTER:  # some tasks run every second
                self._logged[name] = now
                log.info("maintenance: %s: %s", name, first_line(error))
            return None
