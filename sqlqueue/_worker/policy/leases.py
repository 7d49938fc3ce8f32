"""
Which leases a worker renews, and when it gives one up.
"""

from collections.abc import Iterable
from typing import Protocol

__all__ = ["due", "expired", "interval"]

MAX_INTERVAL = 5.0  # operators see progress this often
LONG_RUN = 15.0  # seconds after which they also see a job's start time


class Held(Protocol):
    """
    The attributes of a `HeldJob` that decide on its lease's renewal.
    """

    confirmed: float
    started: float | None
    is_start_written: bool

    def has_lock(self) -> bool: ...
    @property
    def outcome(self) -> object: ...
    @property
    def progress(self) -> object: ...
    @property
    def written_progress(self) -> object: ...


def interval(lease: float, *, after_failure: bool = False) -> float:
    """
    Seconds between two checks for leases to renew. A failed renewal leaves two thirds of the lease for retries.
    """
    return min(lease / 3, MAX_INTERVAL) / (4 if after_failure else 1)


def due[H: Held](now: float, jobs: Iterable[H], lease: float) -> list[H]:
    """
    The jobs to renew: before a third of their lease is over, or when they have progress or a start time to write.
    """
    next_check = now + interval(lease)

    def is_due(job: H) -> bool:
        is_old = next_check - job.confirmed > lease / 3
        if is_old or job.started is None or job.outcome is not None:
            return is_old
        shows_start = now - job.started > LONG_RUN and not job.is_start_written and not job.has_lock()
        return job.progress is not job.written_progress or shows_start

    return [job for job in jobs if is_due(job)]


def expired[H: Held](now: float, jobs: Iterable[H], lease: float) -> list[H]:
    """
    The jobs that another worker may have claimed by now.

    A job whose handler has locked its row is not among them: renewals skip that row, and so do claims.
    """
    return [job for job in jobs if job.outcome is None and now - job.confirmed > lease and not job.has_lock()]
