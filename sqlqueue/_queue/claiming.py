"""
The methods of `Queue` that claim and settle jobs without a worker.
"""

from collections.abc import Mapping, Sequence
from datetime import timedelta

from sqlqueue._model.deliveries.delivery import Delivery

from .parts import HasParts

__all__ = ["ClaimingMethods"]


class ClaimingMethods(HasParts):
    def claim(
        self,
        queues: str | Sequence[str] | Mapping[str, int] | None = None,
        *,
        limit: int = 1,
        lease: float | timedelta | None = None,
        wait: float | timedelta = 0,
    ) -> list[Delivery]:
        """
        Claim due jobs, for a loop of your own instead of a worker.

        Args:
            queues: one name, several in order of precedence, or weights by name. Without it, all queues.
            limit: how many jobs at most, 1 to 1000.
            lease: how long they are yours, in seconds or as a timedelta. 60 s if not given. Call `renew` to extend it.
            wait: how long to wait for a job if none is due.

        Returns:
            The deliveries in order. Complete, release or fail each of them.
        """
        return self._parts.admin.deliveries.claim(queues, limit=limit, lease=lease, wait=wait)

    def complete(self, delivery: Delivery) -> None:
        """
        Delete a job that is done.

        After a database error it is safe to call this again, as it is for `release` and `fail`: each takes effect once.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone. Nothing was changed.
            LockTimeout: another open transaction has locked the row or its unique key. Try again.
        """
        self._parts.admin.deliveries.complete(delivery)

    def release(
        self, delivery: Delivery, *, delay: float | timedelta = 0, error: BaseException | str | None = None
    ) -> None:
        """
        Put a job back on its queue, due in `delay` seconds. This uses an attempt only if `error` is given.

        A job whose deadline comes before that fails at once. One that has been replaced is discarded.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone. Nothing was changed.
            LockTimeout: another open transaction has locked the row. Try again.
        """
        self._parts.admin.deliveries.release(delivery, delay=delay, error=error)

    def fail(self, delivery: Delivery, error: BaseException | str) -> None:
        """
        Move a job to the failed table.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone. Nothing was changed.
            LockTimeout: another open transaction has locked the row or its unique key. Try again.
        """
        self._parts.admin.deliveries.fail(delivery, error)

    def renew(self, delivery: Delivery, *, lease: float | timedelta | None = None) -> Delivery:
        """
        Extend a lease to `lease` seconds from now, 60 if not given. Returns the delivery with its new end.

        It never shortens a lease. A lease that has ended begins again if no other worker has claimed the job since.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone.
            LockTimeout: another open transaction has locked the row. Try again.
        """
        return self._parts.admin.deliveries.renew(delivery, lease=lease)
