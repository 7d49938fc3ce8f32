"""
Whose fault a failed run was, and what that costs the job.
"""

from __future__ import annotations

from enum import Enum, auto

__all__ = ["Fault", "fault_of"]


class Fault(Enum):
    OWN = auto()
    """The job has had the error alone. Only this uses an attempt, or fails a job for good."""
    UNKNOWN = auto()
    """Several jobs have had the error together, so they run again in smaller groups."""


def fault_of(jobs: int) -> Fault:
    """
    Args:
        jobs: how many have shared the call or the send that failed.
    """
    return Fault.OWN if jobs == 1 else Fault.UNKNOWN
