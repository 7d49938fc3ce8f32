"""
Tells an operator about the running jobs: where they are, and that a stopping worker waits for them.
"""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass

from sqlqueue._model.logs import LOG_AGAIN_AFTER, log
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.text.failure import one_line

from .pipeline.in_flight import InFlight
from .policy.claiming import REACHED_MAX_MEMORY
from .process.stacks import Frame, describe_stack

__all__ = ["RunningJobs"]

FIRST_REMINDER = 1.0  # seconds
MAX_NAMED_JOBS = 10


@dataclass(eq=False)
class RunningJobs:
    """
    The jobs of a worker that have started and not ended.
    """

    _in_flight: InFlight
    _stacks_of: Callable[[list[HeldJob]], dict[HeldJob, list[Frame]]]
    _remind_at: float | None = None

    def all(self) -> list[HeldJob]:
        return [held for held in self._in_flight.running() if held.started is not None]

    def describe_wait(self, reason: str) -> str:
        """
        Why the worker is stopping, and which jobs it waits for.
        """
        text = f"stopping ({one_line(reason)})"
        labels = [held.label for held in self.all()]
        if not labels:
            return text
        named = ", ".join(f"{id} ({one_line(str(name))})" for id, name in labels[:MAX_NAMED_JOBS])
        rest = f" and {len(labels) - MAX_NAMED_JOBS} more" if len(labels) > MAX_NAMED_JOBS else ""
        return f"{text}, waits for {'job' if len(labels) == 1 else 'jobs'} {named}{rest}"

    def remind_of_wait(self, reason: str) -> None:
        """
        Log at intervals which jobs a stopping worker waits for, or it would seem to ignore its queues.
        """
        now = time.monotonic()
        self._remind_at = self._remind_at or now + FIRST_REMINDER
        if now >= self._remind_at and self.all():
            self._remind_at = now + LOG_AGAIN_AFTER
            level = logging.WARNING if reason == REACHED_MAX_MEMORY else logging.INFO
            log.log(level, "the worker is %s", self.describe_wait(reason))

    def log_stacks(self) -> None:
        """
        Log the stack of each running job or chunk. It waits for child processes to send theirs.
        """
        jobs = [held for held in self.all() if held.delivery.chunk in (None, held.delivery.id)]
        if not jobs:
            log.warning("no job is running")
        try:
            stacks = self._stacks_of(jobs)
        except Exception as error:  # an error in a worker's thread would stop the worker
            log.warning("the stacks of the running jobs cannot be read: %s", error)
            return
        for held, frames in stacks.items():
            now = time.monotonic()
            message = "job %d (%s) has been running for %.0f s, and is at %s"
            log.warning(message, *held.label, now - (held.started or now), describe_stack(frames), job=held.delivery)
