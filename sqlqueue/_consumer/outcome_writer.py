"""
Writes the outcome of each delivery exactly once, even if the reply to a COMMIT is lost.
"""

from collections.abc import Callable, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from sqlqueue._database import MAX_IDS_PER_STATEMENT, ErrorKind, kind_of
from sqlqueue._database.errors import may_be_of_one_row
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._driver.settle import complete_one
from sqlqueue._features.waiting.gate import gated
from sqlqueue._features.waiting.gates import rivals_of
from sqlqueue._features.waiting.locked_keys import LockedKeys
from sqlqueue._lifecycle.transition import FollowUp, Transition, needs_row
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.outcomes import RETURNED, Outcome
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.telemetry.event_bus import Listeners

from .claims import Claim
from .finding.finder import Finder
from .lanes import Lane
from .repairs import Repairs
from .requests import ClaimRequest
from .series import has_rivals
from .settlements import Results, Settlement, settle

__all__ = ["OutcomeWriter"]

MAX_MAYBE_APPLIED = 10_000  # more than a worker ever has unsettled
LOST_CLAIM_TIME = 5.0  # seconds for which a server may be busy with a COMMIT whose connection is gone


@dataclass(eq=False)
class OutcomeWriter:
    """
    Settles deliveries in short transactions, and remembers the COMMITs whose replies were lost.
    """

    _database: QueueDatabase
    _registry: Registry
    _transition: Callable[[sa.Connection], Transition]
    _listeners: Listeners
    _clock: Callable[[], float]
    _finder: Finder
    _locked: LockedKeys
    _repairs: Repairs

    def __post_init__(self) -> None:
        self._lost_claims: list[tuple[float, list[Settlement]]] = self._database.lost_claims
        """Claims whose COMMIT got no reply: until when to try, and the settlements that return their jobs."""
        self._maybe_applied: dict[tuple[int, str], Outcome | None] = {}
        """
        Leases whose settlement got no reply to its COMMIT. If such a job is gone, that COMMIT may be the reason.

        The value is the outcome of a job that was discarded as replaced.
        """

    def settle(
        self,
        group: Sequence[Settlement],
        *,
        worker: str,
        is_last_try: bool = False,
        handover: ClaimRequest | None = None,
        replaceable: Set[int] = frozenset(),
    ) -> Results:
        """
        Settle deliveries, at most one of each job.

        Each succeeds or fails alone. The caller has to fold the batches of the result.

        Args:
            is_last_try: settle jobs although their unique keys are locked elsewhere.
            handover: also lease jobs that have waited for these.
            replaceable: the ids of unique jobs to discard if a push has replaced them. The caller has to report that.
        """
        results = Results()
        for start in range(0, len(group), MAX_IDS_PER_STATEMENT):
            part = group[start : start + MAX_IDS_PER_STATEMENT]
            try:
                found = self._settle(part, worker, replaceable, is_last_try=is_last_try, handover=handover)
            except Exception:
                if not start:
                    raise
                # Return what was settled. The error shows again at the next try.
                results.blocked.update(settlement.delivery.id for settlement in group[start:])
                break
            results.add(found)
        return results

    def has_shortcut(self, job: Delivery) -> bool:
        return job.batch is None and not needs_row(self._registry, job)

    def complete_alone(self, job: Delivery) -> bool:
        """
        Complete a job that frees no turn or slot with one statement in autocommit mode, as a shortcut of `settle`.

        That is a job that no other waits for, or one whose series continues. Returns False if the caller has to fall
        back to `settle`: the job is locked, is not ours any more, or a more urgent job may need its slot.
        """
        lease = (job.id, job.token)
        tables = self._database.tables

        def complete(connection: sa.Connection) -> bool:
            unless, values = ([], {}) if job.lead is None else rivals_of(connection, tables, job)
            return complete_one(connection, tables, job, unless, values)

        try:
            note = partial(self._maybe_applied.setdefault, lease)
            is_done = self._database.write(complete, maybe_applied=note, autocommit=True)
        except DBAPIError as error:
            if kind_of(error) not in (ErrorKind.UNSUPPORTED, ErrorKind.OTHER):
                raise
            return False  # a server or a proxy may refuse only this statement
        if is_done:
            self._maybe_applied.pop(lease, None)
        return is_done

    def has_rivals(self, member: Delivery) -> bool:
        """
        Whether a more urgent waiter may need the slot of this job's series.
        """
        ask = partial(has_rivals, tables=self._database.tables, member=member)
        return self._database.read(ask, autocommit=True)

    def _settle(
        self,
        group: Sequence[Settlement],
        worker: str,
        replaceable: Set[int],
        *,
        is_last_try: bool,
        handover: ClaimRequest | None,
    ) -> Results:
        maybe_applied = self._maybe_applied
        claims: list[Claim] = []
        results = Results()

        def note() -> None:
            for job, _, _ in group:
                lease = (job.id, job.token)
                maybe_applied[lease] = results.replaced.get(job.id) or maybe_applied.get(lease)
            while len(maybe_applied) > MAX_MAYBE_APPLIED:  # some never ask again
                del maybe_applied[next(iter(maybe_applied))]
            if claims:
                self.note_lost(claims[-1].admitted.deliveries)

        def write(connection: sa.Connection) -> tuple[Results, FollowUp]:
            nonlocal results
            repeated: dict[int, Outcome | None] = {}
            if maybe_applied:
                leases = [(job.id, job.token) for job, _, _ in group]
                repeated = {id: maybe_applied.get((id, token)) for id, token in leases if (id, token) in maybe_applied}
            transition = self._transition(connection)
            results = settle(
                transition, group, worker, repeated=repeated, replaceable=replaceable, is_last_try=is_last_try
            )
            if handover is not None:
                claim = Claim(transition, handover, self._clock)
                claims.append(claim)
                # Only within the lanes of the settled jobs: the worker serves these, and no priority is overtaken.
                lanes = sorted({(job.queue, job.priority) for job in gated([job for job, _, _ in group])})
                claim.take_successors(self._finder.open([Lane(*lane) for lane in lanes]))
                results.successors = claim.admitted.deliveries
            return results, transition.finish()

        try:
            results, work = self._locked.write(write, maybe_applied=note)
        except Exception as error:
            if handover is None or not may_be_of_one_row(error):
                raise
            # A successor may be the cause.
            return self._settle(group, worker, replaceable, is_last_try=is_last_try, handover=None)
        if handover is not None:
            claims[-1].screening.report(self._listeners)
        results.batches = work.batches
        without_batches = replace(work, batches=set(), has_woken=work.has_woken or results.has_woken)
        results.has_woken = self._repairs.follow_up(without_batches)
        if maybe_applied:
            for job, _, _ in group:
                if job.id not in results.blocked:
                    maybe_applied.pop((job.id, job.token), None)
        return results

    def note_lost(self, deliveries: Sequence[Delivery]) -> None:
        """
        Remember to return the jobs of a claim that may have been committed.

        Otherwise nobody would run them, and they would count as abandoned when their leases end.
        """
        returns = [Settlement(delivery, RETURNED) for delivery in deliveries]
        self._lost_claims.append((self._clock() + LOST_CLAIM_TIME, returns))

    def return_lost_claims(self) -> None:
        """
        Return the jobs of claims whose COMMIT got no reply, in case it was applied.
        """
        for lost in list(self._lost_claims):
            until, back = lost
            results = self.settle(back, worker="")
            if not results.blocked and (results.settled or self._clock() > until):
                with suppress(ValueError):  # another thread has done it
                    self._lost_claims.remove(lost)
