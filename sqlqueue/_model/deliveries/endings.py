"""
How a job leaves the jobs table.
"""

from typing import NamedTuple

from sqlqueue._model.text.failure import Failure

from .delivery import Delivery, Lineage
from .outcomes import Outcome, Status
from .report import NO_REPORT, RunReport

__all__ = ["LEAVING", "Ending"]

LEAVING = (Status.DONE, Status.DISCARDED, Status.FAILED, Status.SKIPPED)


class Ending(NamedTuple):
    """
    A job that leaves the jobs table, with its unique key, batch and other features that need cleaning up.
    """

    id: int
    name: str
    status: Status
    unique_key: str | None
    batch: int | None
    is_chained: bool = False
    delivery: Delivery | None = None
    """None if it ends without a settlement."""
    failure: Failure | None = None
    worker: str | None = None
    attempts: int | None = None
    """The number of attempts to record instead of the row's count, which a claim has incremented."""
    ordered_by: str | None = None
    waited_for: str | None = None
    """What a job without a lease has waited for, such as the key of a limit."""
    priority: int = 0
    report: RunReport = NO_REPORT
    is_task: bool = False
    """Its payload is that of a task. Only known without a delivery."""
    has_steps: bool = False
    lineage: Lineage | None = None
    replaces: tuple[int, ...] = ()
    """See `Delivery.replaces`. Only known without a delivery."""
    is_stopped: bool = False
    """It is skipped because its batch has stopped, which a retry can undo."""

    @staticmethod
    def of(job: Delivery, outcome: Outcome, worker: str | None = None, report: RunReport = NO_REPORT) -> Ending:
        return Ending(
            id=job.id,
            name=job.name,
            status=outcome.status,
            unique_key=job.unique_key if job.unique else None,
            batch=job.batch,
            is_chained=job.is_chained,
            delivery=job,
            failure=outcome.failure,
            worker=worker,
            report=report,
            has_steps=job.has_steps,
            lineage=job.lineage,
        )
