"""
For how long a run repeats a write on which its finished work depends: the record of a step, or the send of a task.
"""

import time

from sqlalchemy.exc import OperationalError

from sqlqueue._database import ErrorKind, kind_of
from sqlqueue._database.errors import is_busy_database
from sqlqueue._model.retry_or_fail import RETRY_DELAY
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.held_job import CANCELLED

__all__ = ["Patience"]


class Patience:
    """
    How long a run retries a write: one lease's length, restarted while its worker cannot renew the lease either.

    So it outlasts every outage that the worker does, but not an error that the write itself causes, as by its size.
    """

    def __init__(self, run: HandlerRun) -> None:
        self._held = run.held
        self._lease = run.delivery.lease_seconds
        self._has_worker = run.host.worker is not None  # the testing kit renews nothing
        self._tried_at = time.monotonic()
        self._give_up_at = self._tried_at + self._lease

    def seconds_left(self, error: Exception) -> float:
        """
        Note the error of a failed write. Returns the seconds left for retries, 0 or less to give up.
        """
        now = time.monotonic()
        kind = kind_of(error)
        may_be_of_proxy = self._has_worker and kind is ErrorKind.OTHER and isinstance(error, OperationalError)
        if self._held.is_left_behind or not (kind.is_transient or may_be_of_proxy):
            return 0.0
        # After a try that has hung through an outage, the lease may have been renewed already.
        has_hung = now - self._tried_at > self._lease / 2 and kind is not ErrorKind.CONFLICT
        if self._expects_renewals(error) and (has_hung or self._held.lease_left < self._lease / 2):
            self._give_up_at = now + self._lease
        self._tried_at = now + RETRY_DELAY  # no caller pauses for longer
        return self._give_up_at - now

    def _expects_renewals(self, error: Exception) -> bool:
        """
        Whether the lease would be renewed but for an outage. Not so while the handler locks its row, or all of SQLite.
        """
        is_locked = self._held.has_lock() or is_busy_database(error)
        return self._has_worker and not is_locked and self._held.lost_because != CANCELLED
