"""
A claim has four stages:

1. **find** (`finding/`) says which rows come next, as filters.
2. **lease** (`_driver/claim.py`) takes the rows of a filter, with one statement where the database can.
3. **screen** (`screening.py`) fails, skips or puts back the rows that must not run.
4. **admit** (`admitting.py`) parks the jobs that have to wait for others, and groups the rest into chunks.

The first three repeat until there are enough jobs. The last runs once, so that all keys are locked in one step.
"""

import secrets
from collections.abc import Callable, Iterable

from sqlqueue._driver.claim import ClaimedRow, Lease, lease_due, undo_lease
from sqlqueue._driver.claim_filter import ClaimFilter
from sqlqueue._lifecycle.transition import Transition
from sqlqueue._model.deliveries.delivery import Delivery

from .admitting import Admitted, admit, admit_ungated
from .finding.search import Search
from .lanes import Lane
from .requests import ClaimRequest
from .screening import Candidate, Screening
from .series import lease_followers

__all__ = ["Claim"]


class Claim:
    """
    The jobs that one transaction leases. Call one of the `take` methods, once.
    """

    def __init__(self, transition: Transition, request: ClaimRequest, clock: Callable[[], float]) -> None:
        self.screening = Screening(transition, request)
        self.admitted = Admitted([])
        self.token = secrets.token_hex(16)
        self._transition = transition
        self._request = request
        self._clock = clock

    @property
    def may_have_more(self) -> bool:
        """
        Whether this claim has removed or parked jobs, so that more due jobs may lie behind them.
        """
        return bool(self.screening.removed or self.screening.has_parked or self.admitted.parked)

    def take_due(self, search: Search) -> None:
        """
        Lease the due jobs that the search finds, and leave those that may run in `admitted`.
        """
        for step in search.steps():
            rows, lease = self._lease(step.wanted)
            if search.accepts(step, rows, lease.began):
                self.screening.screen(step.lane, rows, lease)
            else:
                undo_lease(self._transition.connection, self._transition.tables, rows)
        self.admitted = admit(
            self._transition, self._request, search.in_order(), self._take_by_id, has_surplus=search.has_surplus
        )

    def take_successors(self, lanes: Iterable[Lane]) -> None:
        """
        Lease the waiters in these lanes for which a settlement has made room, with their followers.

        That saves them being unparked and claimed.
        """
        transition = self._transition
        request = self._request
        ids = transition.admission.successors()[: request.limit + request.prefetch]
        if ids:
            for lane in lanes:
                self._take_waiting(lane, ids)
        self.admitted = admit(transition, request, sorted(self.screening.candidates), self._take_by_id)
        deliveries = self.admitted.deliveries
        if len(deliveries) <= request.max_series:
            for lead in list(deliveries):
                deliveries += lease_followers(transition, request, lead, self._take_waiting)

    def take_announced(self, lane: Lane, wanted: ClaimFilter) -> tuple[list[Delivery], list[ClaimedRow]]:
        """
        Claim from an announced lane with one statement, outside a transaction.

        Returns the deliveries, and the rows that would need a transaction. The caller has to put those back.
        """
        rows, lease = self._lease(wanted)
        candidates = self.screening.runnable(lane, rows, lease)
        deliveries = admit_ungated(self._request, candidates, is_full=len(rows) == wanted.limit)
        taken = {job.id for job in deliveries}
        return deliveries, [row for row in rows if row.id not in taken]

    def _take_waiting(self, lane: Lane, ids: list[int]) -> list[Candidate]:
        rows, lease = self._lease(ClaimFilter(lane.queue, lane.priority, len(ids), ids=ids, prefetch=True))
        self._transition.admission.leased([row.id for row in rows])
        return self.screening.screen(lane, rows, lease)

    def _take_by_id(self, lane: Lane, ids: list[int]) -> list[Candidate]:
        rows, lease = self._lease(ClaimFilter(lane.queue, lane.priority, len(ids), ids=ids))
        return self.screening.screen(lane, rows, lease)

    def _lease(self, wanted: ClaimFilter) -> tuple[list[ClaimedRow], Lease]:
        lease = Lease(self.token, self._request.worker, self._request.lease, self._clock(), self._clock)
        rows = lease_due(self._transition.connection, self._transition.tables, lease, self.screening.narrow(wanted))
        return rows, lease
