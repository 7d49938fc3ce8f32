"""
When a worker stops waiting for its jobs.

It ends in two stages. First it claims nothing more, and running jobs go on. Then it closes: after the last job, or by
handing them back.
"""

import math
from dataclasses import dataclass
from typing import NamedTuple

from sqlqueue._model.text.wording import duration_text

__all__ = [
    "SHUTDOWN_POLL_SECONDS",
    "STAGE_TIMEOUT",
    "Close",
    "HandBack",
    "KeepRunning",
    "Situation",
    "check_interval",
    "decide",
]

STAGE_TIMEOUT = 5.0  # seconds for each stage of a shutdown, such as the last claim and the last outcomes
SHUTDOWN_POLL_SECONDS = 0.02  # the end of a job does not wake the supervising thread


class Situation(NamedTuple):
    is_claiming: bool
    jobs: int
    """How many the worker holds. Stuck ones do not count: nobody waits for them."""
    asked_at: float = math.inf
    """When it was first asked to stop. A limit such as `max_time` does not count, so it never cuts jobs short."""
    aborted_because: str | None = None
    has_failed: bool = False


@dataclass(slots=True)
class KeepRunning:
    seconds: float


@dataclass(slots=True)
class HandBack:
    why: str


@dataclass(slots=True)
class Close:
    pass


def check_interval(lease: float) -> float:
    """
    How often the supervising thread checks leases and resets the watchdog.
    """
    return min(1.0, lease / 12)


def decide(now: float, worker: Situation, *, lease: float, timeout: float | None) -> KeepRunning | HandBack | Close:
    may_get_jobs = worker.is_claiming and now < worker.asked_at + STAGE_TIMEOUT
    if worker.has_failed or not (may_get_jobs or worker.jobs):
        return Close()
    if worker.aborted_because is not None:
        return HandBack(worker.aborted_because)
    if timeout is not None and now >= worker.asked_at + timeout:
        return HandBack(f"{duration_text(timeout)} to shut down are over")
    return KeepRunning(
        check_interval(lease) if worker.is_claiming and worker.asked_at == math.inf else SHUTDOWN_POLL_SECONDS
    )
