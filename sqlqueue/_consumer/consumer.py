"""
Claim, settle and renew jobs, in short transactions on the queue's own connections.
"""

from __future__ import annotations

import math
import os
import re
import secrets
import socket
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

import sqlalchemy as sa
from sqlalchemy.engine import Engine
from sqlalchemy.exc import DBAPIError, SQLAlchemyError

from .._database import MAX_IDS_PER_STATEMENT, ClaimFilter, ErrorKind, database_of, first_line, is_failover, kind_of
from .._database.connections.transactions import Run
from .._database.controls import list_controls, paused_queues
from .._database.queue_database import QueueDatabase
from .._database.schema import in_utc
from .._jobs.context import Progress
from .._jobs.delivery import Delivery
from .._jobs.outcomes import RETURNED
from .._jobs.registry import Registry
from .._lifecycle.follow_up import Stall, find_stalls, follow_up, repair_of
from .._lifecycle.transition import FollowUp, Transition
from .._telemetry.event_bus import Listeners
from .._telemetry.logs import log
from .._unique.freeing import LONGEST_AGO, SWEPT, delete_expired, expired_keys
from .._waiting.cancelled import renew_cancelled_leases
from ..errors import SqlQueueError
from .claims import Claim
from .judging import judge, quarantine_of
from .lanes import LaneCache
from .leases import ClaimedRow, Lane, Lease, first_due, lease_due, lost_leases, put_back, renew
from .requests import ClaimRequest
from .screening import report
from .settlements import Results, Settlement, settle

__all__ = ["Consumer", "host_name"]


MAX_MAYBE_APPLIED = 10_000  # more than a worker ever has unsettled
CLEARING_TIME = 1.0  # seconds for which a best-effort claim goes on that finds only jobs that must not run
REFUSED_PAUSE = 60.0
MAX_REFUSED = 100  # rows that one claim passes over before it raises the error instead
NO_PROGRESS: Mapping[int, Progress] = {}
SWEEPING_TIME = 2.0
LOST_CLAIM_TIME = 5.0  # seconds for which a server may be busy with a COMMIT whose connection is gone


class Consumer:
    """
    Claims, settles and renews.
    """

    def __init__(self, database: QueueDatabase, registry: Registry, listeners: Listeners) -> None:
        self._database = database
        self.read: Run = database.read
        self.write: Run = database.write
        self.close: Callable[[], None] = database.close
        self._tables = database.tables
        self._registry = registry
        self._listeners = listeners
        self.reset()

    def reset(self) -> None:
        """
        Forget what is known about the rows, for another database.
        """
        self.paused: frozenset[str] = frozenset()
        """Queues from which nothing is claimed. A worker keeps this up to date."""
        self.lookahead: int = 0
        """Above 0 while claims find mostly blocked jobs."""
        self._lanes = LaneCache()
        self._lost_claims: list[tuple[float, list[Settlement]]] = []
        """Claims whose COMMIT got no answer: until when to try, and what returns their jobs."""
        self._maybe_applied: dict[tuple[int, str], None] = {}
        """Leases whose settlement got no answer to its COMMIT. If such a job is gone, that may be the settlement's own work."""
        self._refused: dict[int, float] = {}
        """Jobs that the database lets nobody claim, and until when they are passed over."""

    @property
    def engine(self) -> Engine:
        """
        The queue's own engine in this process.
        """
        return self._database.engine

    # --- claiming ---------------------------------------------------------------------------------------------------------

    def claim(self, request: ClaimRequest) -> list[Delivery]:
        """
        Take due jobs, in order of precedence. Unless the request is `best_effort`, an empty result means that no job can be claimed.
        """
        if self._lost_claims:
            self.give_back()
        if self._refused:
            self._refused = {id: until for id, until in self._refused.items() if until > time.monotonic()}
            request = replace(request, skip=list(self._refused))
        if not request.best_effort:
            self._forget_resumed()
        until = time.monotonic() + CLEARING_TIME
        while True:
            try:
                claim = self._claim(request)
            except Exception as error:
                if not _may_be_of_one_row(error):
                    raise
                return self._claim_one_by_one(request, until)
            deliveries = claim.deliveries if claim else []
            if deliveries or not claim or not claim.may_have_more or (request.best_effort and time.monotonic() > until):
                return deliveries

    def _claim(self, request: ClaimRequest) -> Claim | None:
        """
        Claim in the known lanes, and if that is not enough in those that a search finds. Returns None if nothing is due.
        """
        lookahead, self.lookahead = self.lookahead, 0
        known = self._lanes.get(request.queues)
        may_search = known is None or not request.best_effort or known.next_search <= 0
        lanes: list[Lane] = []
        if known is not None and may_search:
            lanes = known.due() if known.is_fresh else []
        elif known is not None:
            lanes = known.promising()
            known.come_back(known.next_search)  # or what is in other lanes would not be found before the next poll
        if not lanes and may_search and not database_of(self.engine.dialect).locks_rows:
            # A transaction that writes locks out everybody else, so open one only if a job is due.
            known = self.read(lambda connection: self._lanes.search(connection, self._tables, request.queues))
            lanes, may_search = known.due(), False
        lanes = self._open(lanes)
        if not lanes and not may_search:
            return None
        claims: list[Claim] = []

        def take(connection: sa.Connection) -> FollowUp:
            transition = Transition(connection, self._tables, self._registry)
            claims.append(claim := Claim(transition, request, lookahead))
            enough = known is not None and claim.take_from(known, lanes)
            if may_search and not enough:
                found = self._lanes.search(connection, self._tables, request.queues)
                claim.take_from(found, self._open(found.due()))
            claim.admit()
            return transition.finish()

        try:
            work = self.write(take)
        except DBAPIError as error:
            if claims and (kind_of(error) is ErrorKind.LOST or is_failover(error)):
                self._note_lost(claims[-1])
            raise
        claim = claims[-1]
        self.lookahead = claim.next_lookahead
        for passed, key, mark in claim.passed:
            passed.low_water_marks[key] = mark
        self._report(claim, request)
        self.follow_up(work)
        return claim

    def _note_lost(self, claim: Claim) -> None:
        """
        A claim may have been committed. Nobody would run its jobs, and when their leases end they would count as abandoned.
        """
        self._lost_claims.append((time.monotonic() + LOST_CLAIM_TIME, [Settlement(delivery, RETURNED) for delivery in claim.deliveries]))

    def _report(self, claim: Claim, request: ClaimRequest) -> None:
        if claim.screening.rejected and request.count_failed is not None:
            request.count_failed([(queue, row.name) for queue, row, _ in claim.screening.rejected])
        if claim.may_have_more:
            report(self._listeners, claim.screening, request.worker)

    def follow_up(self, work: FollowUp) -> bool:
        """
        Returns whether more jobs may be due now. Errors are logged.
        """
        if has_changed := follow_up(self.write, self._tables, work):
            self._lanes.invalidate()
        return has_changed

    def find_stalls(self) -> set[Stall]:
        return self.read(lambda connection: find_stalls(connection, self._tables))

    def repair(self, stalls: Iterable[Stall] | None = None) -> bool:
        """
        End these stalls, or all. Returns whether more jobs may be due now.
        """
        return self.follow_up(repair_of(self.find_stalls() if stalls is None else stalls))

    def _claim_one_by_one(self, request: ClaimRequest, until: float) -> list[Delivery]:
        """
        Some row cannot be claimed, and takes the others with it. Pass over it for a while, and take the others.
        """
        taken: list[Delivery] = []
        max_refused = math.inf if request.best_effort else len(self._refused) + MAX_REFUSED
        while len(taken) < request.limit and (time.monotonic() < until or not (taken or request.best_effort)):
            first = None
            try:
                lanes = self.read(lambda connection: self._lanes.search(connection, self._tables, request.queues)).due()
                first = self._first_due(self._open(lanes))
                if first is None:
                    break
                quarantine = max(request.quarantine, quarantine_of(taken))
                claim = self._claim(
                    replace(request, limit=1, prefetch=0, quarantine=quarantine, skip=list(self._refused), best_effort=False)
                )
                if claim is None or not (claim.deliveries or claim.may_have_more):
                    break
                taken += claim.deliveries
            except Exception as error:
                if first is not None and _may_be_of_one_row(error) and len(self._refused) < max_refused:
                    self._refused[first] = time.monotonic() + REFUSED_PAUSE
                    log.error("job %d cannot be claimed and is passed over for %g s: %s", first, REFUSED_PAUSE, first_line(error))
                elif taken:  # they are ours, and nobody else would run them. The error will show at the next claim.
                    break
                else:
                    raise
        return taken

    def _forget_resumed(self) -> None:
        """
        Drop pauses that have ended since a worker last looked. That worker may have stopped long ago.
        """
        if self.paused:
            still_paused = paused_queues(self.read(lambda connection: list_controls(connection, self._tables)))
            self.paused &= still_paused

    def _open(self, lanes: list[Lane]) -> list[Lane]:
        """
        The lanes of queues that are neither paused nor held by a relay.
        """
        closed = self.paused | self._registry.held_queues()
        return [lane for lane in lanes if lane.queue not in closed] if closed else lanes

    def _first_due(self, lanes: Sequence[Lane]) -> int | None:
        """
        The first job that is due in these lanes and that is not passed over.
        """

        def find(connection: sa.Connection) -> int | None:
            found = (first_due(connection, self._tables, lane, self._refused) for lane in lanes)
            return next((id for id in found if id is not None), None)

        return self.read(find)

    def claim_announced(self, connection: sa.Connection, lane: tuple[str, int], request: ClaimRequest) -> list[Delivery]:
        """
        Take jobs of a lane that a notification has named, in one statement on a connection in autocommit.

        If its answer is lost, the jobs come back when the lease ends. So it takes only those that have another attempt then. `claim` takes
        all others.
        """
        if not self._open([Lane(*lane)]):
            return []
        known = self._lanes.get(request.queues)
        place = next((one for one in known.lanes if (one.queue, one.priority) == lane), None) if known else None
        mark = known.mark(place, True) if known and place else None
        lease = Lease(secrets.token_hex(16), request.worker, request.lease, time.monotonic())
        wanted = ClaimFilter(
            *lane, request.limit, mark, prefetch=True, never_rerun={*request.never_rerun, *request.chunk_sizes}, plain=True
        )
        try:
            rows = lease_due(connection, self._tables, lease, wanted)
        except Exception as error:
            if _may_be_of_one_row(error) or (isinstance(error, DBAPIError) and kind_of(error) is ErrorKind.CONFLICT):
                return []
            raise
        deliveries: list[Delivery] = []
        others: list[ClaimedRow] = []
        for row in rows:
            verdict = judge(row, place or Lane(*lane), lease, now=in_utc(row.now))
            if isinstance(verdict, Delivery) and request.find_limits is not None:
                request.find_limits([verdict])
            if isinstance(verdict, Delivery) and not verdict.limits:
                deliveries.append(verdict)
            else:
                others.append(row)
        if others:
            with suppress(DBAPIError):  # the jobs that were taken beside them have to run
                self.write(lambda connection: put_back(connection, self._tables, [(row, None) for row in others]))
        return deliveries

    def give_back(self) -> None:
        """
        Return the jobs of claims whose COMMIT got no answer, if it was applied.
        """
        for lost in list(self._lost_claims):
            until, back = lost
            results = self.settle(back, worker="")
            if not results.blocked and (results.settled or time.monotonic() > until):
                with suppress(ValueError):  # another thread has done it
                    self._lost_claims.remove(lost)

    def due_in(self, queues: Sequence[str]) -> float | None:
        """
        Seconds until the next job of these queues may be claimed, 0 or less if one is due. None if there is no job.

        A plain read: a lock on a row does not hide it.
        """
        self._forget_resumed()
        lanes = self._open(self.read(lambda connection: self._lanes.search(connection, self._tables, queues)).lanes)
        # Nobody should wait for jobs that nobody can claim: refused ones, and damaged rows that only look due.
        lanes = sorted(lanes, key=lambda lane: lane.due_in)
        return next((lane.due_in for lane in lanes if lane.due_in > 0 or self._first_due([lane]) is not None), None)

    def soonest(self, queues: Sequence[str]) -> float | None:
        """
        Seconds until the next job may be claimed as far as the last search knows, without asking the database.
        """
        known = self._lanes.get(queues)
        return None if known is None else known.soonest()

    # --- settling and renewing --------------------------------------------------------------------------------------------

    def settle(
        self, group: Sequence[Settlement], *, worker: str, is_last_try: bool = False, handover: ClaimRequest | None = None
    ) -> Results:
        """
        Settle deliveries, at most one of each job. Each succeeds or fails alone. The caller has to fold the batches of the result.

        Args:
            is_last_try: let jobs end although their unique keys are locked elsewhere.
            handover: also lease jobs that have waited for these.
        """
        results = Results()
        for start in range(0, len(group), MAX_IDS_PER_STATEMENT):
            try:
                found = self._settle(group[start : start + MAX_IDS_PER_STATEMENT], worker, is_last_try=is_last_try, handover=handover)
            except Exception:
                if not start:
                    raise
                # Return what was settled. The error shows again at the next try.
                results.blocked.update(settlement.delivery.id for settlement in group[start:])
                break
            results.add(found)
        return results

    def _settle(self, group: Sequence[Settlement], worker: str, *, is_last_try: bool, handover: ClaimRequest | None) -> Results:
        maybe_applied = self._maybe_applied
        claims: list[Claim] = []

        def note() -> None:
            maybe_applied.update(dict.fromkeys((one.id, one.token) for one, _ in group))
            while len(maybe_applied) > MAX_MAYBE_APPLIED:  # some never ask again
                del maybe_applied[next(iter(maybe_applied))]
            if claims:
                self._note_lost(claims[-1])

        def write(connection: sa.Connection) -> tuple[Results, FollowUp]:
            repeated = {one.id for one, _ in group if (one.id, one.token) in maybe_applied} if maybe_applied else frozenset()
            transition = Transition(connection, self._tables, self._registry)
            results = settle(transition, group, worker, repeated=repeated, is_last_try=is_last_try)
            if handover is not None:
                claims.append(claim := Claim(transition, handover))
                # Only within the lanes of the settled jobs: the worker serves these, and no priority is overtaken.
                claim.take_successors(self._open([Lane(*lane) for lane in {(one.queue, one.priority) for one, _ in group if one.is_gated}]))
                claim.admit()
                results.successors = claim.deliveries
            return results, transition.finish()

        try:
            results, work = self._database.write(write, maybe_applied=note)
        except Exception as error:
            if handover is None or not _may_be_of_one_row(error):
                raise
            return self._settle(group, worker, is_last_try=is_last_try, handover=None)  # a successor may be the cause
        if handover is not None:
            self._report(claims[-1], handover)
        results.batches = work.batches
        results.has_woken = self.follow_up(FollowUp(keys=work.keys, has_woken=work.has_woken or results.has_woken))
        for one, _ in group if maybe_applied else ():
            if one.id not in results.blocked:
                maybe_applied.pop((one.id, one.token), None)
        return results

    def renew(
        self,
        leases: Sequence[tuple[int, str]],
        seconds: float,
        progress: Mapping[int, Progress] = NO_PROGRESS,
        started: Mapping[int, float] | None = None,
    ) -> tuple[set[int], set[int]]:
        """
        Extend at most 500 leases, and write their progress and start. Returns the ids that were extended, and those whose lease is
        certainly lost.
        """
        renewed = self.write(lambda connection: renew(connection, self._tables, leases, seconds, progress=progress, started=started))
        rest = [lease for lease in leases if lease[0] not in renewed]
        try:
            lost = self.read(lambda connection: lost_leases(connection, self._tables, rest)) if rest else set()
            if gone := [lease for lease in rest if lease[0] in lost]:
                self.write(lambda connection: renew_cancelled_leases(connection, self._tables, gone, seconds))
        except DBAPIError:
            if not renewed:
                raise
            lost = set()  # return what was renewed. The error shows again at the next renewal.
        return renewed, lost

    def sweep_keys(self, since: datetime = LONGEST_AGO) -> datetime:
        """
        Delete keys that expired after `since` and that no job holds, for two seconds at most. Returns the `since` for the next call.
        """
        until = time.monotonic() + SWEEPING_TIME
        while True:
            keys, since = self.read(lambda connection, since=since: expired_keys(connection, self._tables, since))  # type: ignore[misc]
            deleted = self.write(lambda connection, keys=keys: delete_expired(connection, self._tables, keys)) if keys else 0  # type: ignore[misc]
            if deleted < SWEPT or time.monotonic() > until:
                return since


def _may_be_of_one_row(error: Exception) -> bool:
    """
    Whether a single row can be the reason why a claim has failed: a constraint, a trigger, an unexpected value.
    """
    if isinstance(error, DBAPIError):
        return kind_of(error) in (ErrorKind.OTHER, ErrorKind.DUPLICATE)
    return not isinstance(error, SQLAlchemyError | SqlQueueError | OSError)


def host_name() -> str:
    """
    Host and process, for people who look at rows. Ownership rests on tokens, never on this name.
    """
    host = re.sub(r"[^A-Za-z0-9_.-]", "-", socket.gethostname())[:120]
    return f"{host}:{os.getpid()}"
