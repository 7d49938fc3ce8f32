"""
How a job leaves the jobs table.
"""

from __future__ import annotations

from typing import NamedTuple

from .delivery import Delivery
from .failure import Failure
from .outcomes import Outcome, Status

__all__ = ["LEAVING", "Ending"]

LEAVING = (Status.DONE, Status.DISCARDED, Status.FAILED, Status.SKIPPED)


class Ending(NamedTuple):
    """
    A job that ends, and what it takes part in.
    """

    id: int
    name: str
    status: Status
    has_key: bool
    batch: int | None
    is_chained: bool = False
    delivery: Delivery | None = None
    """None if it ends without a settlement."""
    failure: Failure | None = None
    worker: str | None = None
    attempts: int | None = None
    """What to record instead of the row's own count, which a claim has raised."""
    ordered_by: str | None = None
    waited_for: str | None = None
    """`reserved_by` of a row without a lease, which may name what it is parked for."""
    priority: int = 0

    @staticmethod
    def of(one: Delivery, outcome: Outcome, worker: str | None = None) -> Ending:
        return Ending(one.id, one.name, outcome.status, one.unique, one.batch, one.is_chained, one, outcome.failure, worker)
