"""
Recovers the jobs of a worker that has died.

No process looks for them: such a job is due again when its lease ends, and the next claim finds it *abandoned*. That
claim records the death, and runs the job again, fails it, or puts it back because of a quarantine. After an outage it
first leaves the job to its worker for a while: see `_worker/policy/grace.py`.
"""

from collections.abc import Iterable
from enum import IntEnum

from sqlqueue._driver.claim import ClaimedRow
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.text.failure import Failure, Reason

__all__ = ["NOT_AGAIN", "Quarantine", "quarantine_of", "worker_lost"]

NOT_AGAIN = "and this job is configured not to run again after that"


class Quarantine(IntEnum):
    """
    Which abandoned jobs run in this process. Their last worker died, perhaps because of one of them.

    A job on its last attempt must not fail because of another one, so it runs beside no other abandoned job.
    """

    NONE = 0
    ABANDONED = 1
    LAST_ATTEMPT = 2


def quarantine_of(deliveries: Iterable[Delivery]) -> Quarantine:
    """
    Whether any of these deliveries is of an abandoned job, and whether such a job is on its last attempt.
    """
    abandoned = [delivery.last_attempt for delivery in deliveries if delivery.reclaimed_from is not None]
    if any(abandoned):
        return Quarantine.LAST_ATTEMPT
    return Quarantine.ABANDONED if abandoned else Quarantine.NONE


def worker_lost(row: ClaimedRow) -> Failure:
    """
    The failure of an abandoned job that has no attempt left, or must not run again.
    """
    is_last = row.attempts >= row.max_attempts
    why = f" of {row.max_attempts}" if is_last else f", {NOT_AGAIN}"
    message = f"worker {row.holder} died or lost its lease during attempt {row.attempts}{why}"
    return Failure.from_text(message, Reason.WORKER_LOST)
