"""
Finds and claims due jobs, in short transactions.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from .._database import ClaimFilter, ErrorKind, database_of, first_line, is_failover, kind_of
from .._database.controls import list_controls, paused_queues
from .._database.errors import may_be_of_one_row
from .._database.queue_database import QueueDatabase
from .._database.schema import in_utc
from .._jobs.delivery import Delivery
from .._jobs.registry import Registry
from .._lifecycle.transition import FollowUp, Transition
from .._telemetry.event_bus import Listeners
from .._telemetry.logs import log
from .._waiting.locked_keys import LockedKeys
from .claims import Claim
from .fairness import Fairness
from .judging import judge, quarantine_of
from .lanes import LaneCache
from .leases import ClaimedRow, Lane, Lease, first_due, lease_due, put_back
from .outcome_writer import OutcomeWriter
from .repairs import Repairs
from .requests import ClaimRequest

__all__ = ["JobSource"]

CLEARING_TIME = 1.0  # seconds for which a best-effort claim goes on that finds only jobs that must not run
REFUSED_PAUSE = 60.0
MAX_REFUSED = 100  # rows that one claim passes over before it raises the error instead


@dataclass(eq=False)
class JobSource:
    """
    Claims jobs, and passes over rows that the database refuses.
    """

    _database: QueueDatabase
    _registry: Registry
    _listeners: Listeners
    _clock: Callable[[], float]
    _lanes: LaneCache
    _locked: LockedKeys
    _repairs: Repairs
    _writer: OutcomeWriter

    def __post_init__(self) -> None:
        self._tables = self._database.tables
        self._fairness = Fairness(self._tables, self._clock)
        self.lookahead: int = 0
        """Above 0 while claims find mostly blocked jobs."""
        self._refused: dict[int, float] = {}
        """Jobs that the database lets nobody claim, and until when they are passed over."""

    def claim(self, request: ClaimRequest) -> list[Delivery]:
        """
        Take due jobs, in order of precedence. Unless the request is `best_effort`, an empty result means that no job can be claimed.
        """
        self._writer.give_back()
        if self._refused:
            self._refused = {id: until for id, until in self._refused.items() if until > self._clock()}
            request = replace(request, skip={*request.skip, *self._refused})
        until = self._clock() + CLEARING_TIME
        while True:
            try:
                claim = self._claim(request)
            except Exception as error:
                if not may_be_of_one_row(error):
                    raise
                return self._claim_one_by_one(request, until)
            deliveries = claim.deliveries if claim else []
            if deliveries or not claim or not claim.may_have_more or (request.best_effort and self._clock() > until):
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
        locks_rows = database_of(self._database.engine.dialect).locks_rows  # not SQLite, which also has no dead rows to avoid
        if not lanes and may_search and not locks_rows:
            # A transaction that writes locks out everybody else, so open one only if a job is due.
            known = self._database.read(lambda connection: self._lanes.search(connection, request.queues))
            lanes, may_search = known.due(), False
        lanes = self._lanes.open(lanes)
        if not lanes and not may_search:
            return None
        claims: list[Claim] = []

        def take(connection: sa.Connection) -> FollowUp:
            transition = Transition(connection, self._tables, self._registry, locked=self._locked)
            claims.append(claim := Claim(transition, request, self._clock, self._fairness, lookahead))
            enough = known is not None and claim.take_from(known, lanes)
            if may_search and not enough:
                found = self._lanes.search(connection, request.queues, best_effort=request.best_effort and locks_rows)
                claim.take_from(found, self._lanes.open(found.due()))
            claim.admit()
            return transition.finish()

        try:
            work = self._locked.write(take)
        except DBAPIError as error:
            if claims and (kind_of(error) is ErrorKind.LOST or is_failover(error)):
                self._writer.note_lost(claims[-1])
            raise
        claim = claims[-1]
        self.lookahead = claim.next_lookahead
        for passed, key, mark in claim.passed:
            passed.low_water_marks[key] = mark
        if claim.has_surplus and self._lanes.get(request.queues) is not known:
            self._lanes.invalidate()  # its search has taken the rows for leased that it then put back
        try:
            claim.report(self._listeners)
            self._repairs.follow_up(work)
        except BaseException:
            self._writer.note_lost(claim)
            raise
        return claim

    def _claim_one_by_one(self, request: ClaimRequest, until: float) -> list[Delivery]:
        """
        Some row cannot be claimed, and takes the others with it. Pass over it for a while, and take the others.
        """
        taken: list[Delivery] = []
        max_refused = math.inf if request.best_effort else len(self._refused) + MAX_REFUSED
        while len(taken) < request.limit and (self._clock() < until or not (taken or request.best_effort)):
            first = None
            try:
                lanes = self._database.read(lambda connection: self._lanes.search(connection, request.queues)).due()
                first = self._first_due(self._lanes.open(lanes))
                if first is None:
                    break
                quarantine = max(request.quarantine, quarantine_of(taken))
                claim = self._claim(
                    replace(request, limit=1, prefetch=0, quarantine=quarantine, skip={*request.skip, *self._refused}, best_effort=False)
                )
                if claim is None or not (claim.deliveries or claim.may_have_more):
                    break
                taken += claim.deliveries
            except Exception as error:
                if first is not None and may_be_of_one_row(error) and len(self._refused) < max_refused:
                    self._refused[first] = self._clock() + REFUSED_PAUSE
                    log.error("job %d cannot be claimed and is passed over for %g s: %s", first, REFUSED_PAUSE, first_line(error))
                elif taken:  # they are ours, and nobody else would run them. The error will show at the next claim.
                    break
                else:
                    raise
        return taken

    def _first_due(self, lanes: Sequence[Lane]) -> int | None:
        """
        The first job that is due in these lanes and that is not passed over.
        """

        def find(connection: sa.Connection) -> int | None:
            found = (first_due(connection, self._tables, lane, self._refused) for lane in lanes)
            return next((id for id in found if id is not None), None)

        return self._database.read(find)

    def claim_announced(self, connection: sa.Connection, lane: tuple[str, int], request: ClaimRequest) -> list[Delivery]:
        """
        Take jobs of a lane that a notification has named, in one statement on a connection in autocommit.

        If its answer is lost, the jobs come back when the lease ends. So it takes only those that have another attempt then. `claim` takes
        all others.
        """
        if not self._lanes.open([Lane(*lane)]):
            return []
        known = self._lanes.get(request.queues)
        place = known.find(*lane) if known else None
        mark = known.mark(place, True) if known and place else None
        lease = Lease(secrets.token_hex(16), request.worker, request.lease, self._clock(), self._clock)
        wanted = ClaimFilter(
            *lane,
            request.limit,
            mark,
            prefetch=True,
            never_rerun={*request.never_rerun, *request.chunk_sizes},
            plain=True,
            asks_for_keys=False,
        )
        try:
            rows = lease_due(connection, self._tables, lease, wanted)
        except Exception as error:
            if may_be_of_one_row(error) or (isinstance(error, DBAPIError) and kind_of(error) is ErrorKind.CONFLICT):
                return []
            raise
        deliveries: list[Delivery] = []
        others: list[ClaimedRow] = []
        is_backlog = len(rows) == request.limit > 1 and (rows[0].fair_key is not None or bool(request.weights))  # then turns count
        for row in rows:
            verdict = judge(row, place or Lane(*lane), lease, now=in_utc(row.now))
            if isinstance(verdict, Delivery) and request.find_limits is not None:
                request.find_limits([verdict])
            if isinstance(verdict, Delivery) and not (verdict.limits or is_backlog):
                deliveries.append(verdict)
            else:
                others.append(row)
        if others:
            with suppress(DBAPIError):  # the jobs that were taken beside them have to run
                self._database.write(lambda connection: put_back(connection, self._tables, [(row, None) for row in others]))
        return deliveries

    def due_in(self, queues: Sequence[str]) -> float | None:
        """
        Seconds until the next job of these queues may be claimed, 0 or less if one is due. None if there is no job.

        A plain read: a lock on a row does not hide it.
        """
        if (paused := self._lanes.paused) and paused - paused_queues(self._database.read(partial(list_controls, tables=self._tables))):
            return 0.0  # a queue was resumed, which steering is about to see
        lanes = self._lanes.open(self._database.read(lambda connection: self._lanes.search(connection, queues)).lanes)
        # Nobody should wait for jobs that nobody can claim: refused ones, and damaged rows that only look due.
        lanes = sorted(lanes, key=lambda lane: lane.due_in)
        return next((lane.due_in for lane in lanes if lane.due_in > 0 or self._first_due([lane]) is not None), None)
