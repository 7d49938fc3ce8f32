"""
Renews the leases that `policy/leases.py` says are due.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass

from sqlqueue._consumer.deliveries import LOCKED_ROW_PAUSE
from sqlqueue._consumer.held_leases import Notes, renew_leases
from sqlqueue._database import DATABASE_ERRORS, first_line, in_groups
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._model.logs import log
from sqlqueue._model.runs.held_job import HeldJob, Progress
from sqlqueue._worker.outages import OutageMonitor
from sqlqueue._worker.policy import leases
from sqlqueue._worker.policy.grace import OutageGrace

from .in_flight import InFlight

__all__ = ["LeaseRenewer"]


@dataclass(eq=False)
class LeaseRenewer:
    """
    Keeps the leases of all jobs in flight: waiting, running, and ended but not settled.
    """

    _lease: float
    _clock: Callable[[], float]
    _database: QueueDatabase
    _in_flight: InFlight
    _outages: OutageMonitor
    _grace: OutageGrace

    def step(self, now: float) -> float:
        """
        Renew the leases that are due. Returns the time of the next pass.

        Raises:
            UnusableDatabase: retrying cannot help.
        """
        try:
            is_complete = self._renew(leases.due(now, self._in_flight.all(), self._lease))
        except DATABASE_ERRORS as error:
            self._outages.failed(error)
            is_complete = False
        now = self._clock()
        self.expire_unconfirmed(now)
        return now + leases.interval(self._lease, after_failure=not is_complete)

    def renew_one(self, held: HeldJob) -> bool:
        """
        Renew the lease of one job, in its handler's thread. Returns False if that is not possible.
        """
        asked = self._clock()
        until = time.monotonic() + self._lease / 6
        while held.outcome is None:
            try:
                if self._renew([held]):
                    return held.confirmed >= asked and not held.lost
            except DATABASE_ERRORS as error:
                message = "job %d could not be renewed by its handler: %s"
                log.warning(message, held.delivery.id, first_line(error), job=held.delivery)
            if time.monotonic() > until:
                break
            time.sleep(LOCKED_ROW_PAUSE)
        return False

    def expire_unconfirmed(self, now: float) -> None:
        """
        Mark jobs as lost whose lease has ended without a renewal. Sends no statement.
        """
        for held in leases.expired(now, self._in_flight.all(), self._lease):
            held.mark_lost("its lease could not be confirmed in time")

    def _renew(self, jobs: list[HeldJob]) -> bool:
        """
        Renew leases in groups. Returns False if other transactions have locked some of the rows.
        """
        complete = True
        for part in in_groups(jobs):
            group = {held.delivery.id: held for held in part}
            progress, started = _updates_of(group)
            asked = self._clock()
            notes = Notes(progress, started, self._clock)
            leads = {id: held.delivery.lead for id, held in group.items() if held.delivery.lead is not None}
            with self._outages.asking("renew"), self._grace.watching(ends_outage=True):
                renewed, lost = renew_leases(self._database, [held.lease for held in part], self._lease, notes, leads)
            for id in renewed:
                group[id].confirm(asked)
                group[id].written_progress = progress.get(id, group[id].written_progress)
                group[id].is_start_written |= id in started
            for id in lost:
                if not group[id].has_lock():  # else its own transaction has deleted the row
                    group[id].mark_lost("another worker holds it, or it is gone")
            complete &= len(renewed) + len(lost) == len(group)
        return complete


def _updates_of(jobs: dict[int, HeldJob]) -> tuple[dict[int, Progress], dict[int, float]]:
    """
    The progress and the start times that a renewal writes, by job id.
    """
    progress = {}
    started = {}
    for id, held in jobs.items():
        latest = held.progress
        if held.is_start_written and latest is held.written_progress:
            continue
        if latest is not None:
            progress[id] = latest
        if held.started is not None and held.outcome is None:
            started[id] = held.started
    return progress, started
