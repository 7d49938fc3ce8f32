"""
Renews leases.
"""

from __future__ import annotations

import threading
import time

from .._consumer.claims import WAITING_LEASE
from .._consumer.consumer import Consumer
from .._database import MAX_IDS_PER_STATEMENT
from .._jobs.context import RunningJob
from .._telemetry.logs import log
from .in_flight import InFlight
from .outages import DATABASE_ERRORS, OutageMonitor, first_line
from .settings import Settings

__all__ = ["LeaseRenewer"]

BLOCKED_PAUSE = 0.05


class LeaseRenewer:
    """
    Renews the leases of all jobs in flight when a third is over.
    """

    def __init__(self, settings: Settings, *, consumer: Consumer, in_flight: InFlight, outages: OutageMonitor) -> None:
        self._settings = settings
        self._consumer = consumer
        self._in_flight = in_flight
        self._outages = outages
        self._waiting_lease = min(settings.lease, WAITING_LEASE)
        self._start_written: set[RunningJob] = set()

    def run(self, stop: threading.Event) -> None:
        """
        Renew until `stop` is set.
        """
        tick = pause = self._waiting_lease / 3
        while not stop.wait(pause):
            # A lease that could not be renewed has two thirds left, enough for several more tries.
            pause = tick if self.renew_all() else tick / 4
            self.expire_unconfirmed()

    def renew_all(self) -> bool:
        """
        Renew the leases that are due. Returns False if some have to be tried again soon.

        Raises:
            UnusableDatabase: there is no hope.
        """
        lease, waiting_lease = self._settings.lease, self._waiting_lease
        held = self._in_flight.all()
        self._start_written.intersection_update(held)
        running = [one for one in held if one.is_running and (one.lease_left < lease * 2 / 3 + waiting_lease / 3 or self._has_news(one))]
        expiring = [one for one in held if not one.is_running and one.lease_left < one.lease_seconds * 2 / 3]
        waiting = [one for one in expiring if one.started is None]
        unsettled = [one for one in expiring if one.started is not None]  # they would run twice if their leases ended
        try:
            return self._renew(running + unsettled, lease) & self._renew(waiting, waiting_lease)
        except DATABASE_ERRORS as error:
            self._outages.failed(error)
            return False

    def renew_one(self, held: RunningJob) -> bool:
        """
        Renew the lease of one job, in its handler's thread. Returns False if that is not possible.
        """
        asked = time.monotonic()
        while held.outcome is None:
            try:
                if self._renew([held], self._settings.lease):
                    return held.confirmed >= asked
            except DATABASE_ERRORS as error:
                log.warning("job %d could not be renewed by its handler: %s", held.delivery.id, first_line(error), job=held.delivery)
            if time.monotonic() - asked > self._settings.lease / 6:
                break
            time.sleep(BLOCKED_PAUSE)
        return False

    def _has_news(self, held: RunningJob) -> bool:
        """
        Whether operators should see something before the next renewal is due.
        """
        is_long = held.started is not None and time.monotonic() - held.started > WAITING_LEASE
        return held.progress is not held.written_progress or (is_long and held not in self._start_written and not held.has_lock())

    def _renew(self, jobs: list[RunningJob], seconds: float) -> bool:
        """
        Renew leases in groups. Returns False if others have locked some of the rows.
        """
        complete = True
        for start in range(0, len(jobs), MAX_IDS_PER_STATEMENT):
            group = {held.delivery.id: held for held in jobs[start : start + MAX_IDS_PER_STATEMENT]}
            noted = {
                id: held for id, held in group.items() if held not in self._start_written or held.progress is not held.written_progress
            }
            progress = {id: said for id, held in noted.items() if (said := held.progress) is not None}
            started = {id: held.started for id, held in noted.items() if held.started is not None and held.outcome is None}
            asked = time.monotonic()
            with self._outages.asking():
                leases = [held.lease for held in group.values()]
                renewed, lost = self._consumer.renew(leases, seconds, progress, started)
            for id in renewed:
                group[id].confirm(asked, seconds)
                group[id].written_progress = progress.get(id, group[id].written_progress)
            self._start_written.update([group[id] for id in renewed if id in started])
            for id in lost:
                if not group[id].has_lock():  # else its own transaction has deleted the row
                    group[id].mark_lost("another worker holds it, or it is gone")
            complete &= len(renewed) + len(lost) == len(group)
        return complete

    def expire_unconfirmed(self) -> None:
        """
        Mark jobs as lost whose lease has ended without a renewal. Asks the clock, not the database.

        Renewals pass over a row that the transaction of its own handler has locked, and so does everybody else.
        """
        for held in self._in_flight.running():
            if held.lease_left < 0 and not held.has_lock():
                held.mark_lost("its lease could not be confirmed in time")
