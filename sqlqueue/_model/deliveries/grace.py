"""
For how long an expired lease or hold still counts, because an outage may have kept its worker from renewing it.

A worker computes that in `_worker/policy/grace.py`. Other callers use these fixed values.
"""

from collections.abc import Callable

__all__ = ["UNSEEN_OUTAGE", "Grace", "cautious_grace", "no_grace"]

type Grace = Callable[[], int]
"""Returns the seconds. Call it after the statement that has found the lease expired, as that may have hung."""

UNSEEN_OUTAGE = 300
"""The grace of a process that has not been watching the database. `sqlqueue work` survives no longer outage."""


def no_grace() -> int:
    """
    No grace, for `queue.claim()`, whose first call must get a dead worker's jobs.
    """
    return 0


def cautious_grace() -> int:
    """
    The longest grace, for operators' commands and child processes. They leave expired slots and turns to the repair.
    """
    return UNSEEN_OUTAGE
