"""
Runs claims in short transactions, and deals with their errors.
"""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from sqlqueue._database import ErrorKind, first_line, is_failover, kind_of
from sqlqueue._database.controls import list_controls, paused_queues
from sqlqueue._database.errors import may_be_of_one_row
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import FAR
from sqlqueue._driver.claim import undo_lease
from sqlqueue._features.waiting.admission import Flushed
from sqlqueue._features.waiting.locked_keys import LockedKeys
from sqlqueue._features.waiting.throttles.timers import TimerSet
from sqlqueue._lifecycle.transition import FollowUp, Transition
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.logs import log
from sqlqueue._model.telemetry.event_bus import Listeners

from .claims import Claim
from .crash_recovery import quarantine_of
from .finding.finder import Finder
from .finding.search import Search
from .lanes import Lane, first_due
from .outcome_writer import OutcomeWriter
from .repairs import Repairs
from .requests import ClaimRequest

__all__ = ["JobSource"]

CLEARING_TIME = 1.0  # seconds for which a best-effort claim continues while it finds only jobs that must not run
REFUSED_PAUSE = 60.0
MAX_REFUSED = 100  # rows that one claim passes over before it raises the error instead


class _Unwanted(Exception):
    """
    Rolls a claim back.
    """


@dataclass(eq=False)
class JobSource:
    """
    Claims jobs, and skips rows that make a claim's statement fail.
    """

    _database: QueueDatabase
    _transition: Callable[[sa.Connection], Transition]
    _listeners: Listeners
    _clock: Callable[[], float]
    _finder: Finder
    _locked: LockedKeys
    _repairs: Repairs
    _writer: OutcomeWriter
    _timer_set: TimerSet

    def __post_init__(self) -> None:
        self._tables = self._database.tables
        self._refused: dict[int, float] = {}
        """Jobs that the database lets nobody claim, and until when they are passed over."""

    def claim(self, request: ClaimRequest) -> list[Delivery]:
        """
        Take due jobs, in order of precedence.

        Unless the request is `best_effort`, an empty result means that no job can be claimed.
        """
        self._writer.return_lost_claims()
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
            deliveries = claim.admitted.deliveries if claim else []
            if deliveries or not claim or not claim.may_have_more or (request.best_effort and self._clock() > until):
                return deliveries

    def _claim(self, request: ClaimRequest) -> Claim | None:
        """
        Claim in one transaction. Returns None if nothing is due, or if the caller no longer wants jobs.
        """
        own_rates = self._timer_set.for_claim
        began = None
        if own_rates:
            self._timer_set.for_claim = set()
            began = self._clock()
        if (plan := self._finder.plan(request, must_search=bool(own_rates))) is None:
            return None
        claims: list[Claim] = []  # the transaction may be repeated

        def take(connection: sa.Connection) -> tuple[Search, FollowUp, Flushed | None]:
            room = request.limit + request.prefetch
            woken = self._repairs.tick_in_claim(connection, own_rates, room) if own_rates else None
            transition = self._transition(connection)
            claim = Claim(transition, request, self._clock)
            claims.append(claim)
            search = self._finder.search(connection, plan, claim.screening)
            claim.take_due(search)
            work = transition.finish()
            if not request.is_wanted():
                raise _Unwanted
            return search, work, woken

        try:
            search, work, woken = self._locked.write(take)
        except _Unwanted:
            return None
        except DBAPIError as error:
            if claims and (kind_of(error) is ErrorKind.LOST or is_failover(error)):
                self._writer.note_lost(claims[-1].admitted.deliveries)
            raise
        claim = claims[-1]
        try:
            self._finder.note_claim(plan, search, claim.screening, claim.admitted)
            if claim.screening.removed:
                claim.screening.report(self._listeners)
            if woken is not None:
                self._repairs.note_woken(woken, began)
            self._repairs.follow_up(work)
        except BaseException:
            self._writer.note_lost(claim.admitted.deliveries)
            raise
        return claim

    def _claim_one_by_one(self, request: ClaimRequest, until: float) -> list[Delivery]:
        """
        Claim single jobs, because some row makes the whole claim fail. That row is then skipped for a while.
        """
        taken: list[Delivery] = []
        max_refused = math.inf if request.best_effort else len(self._refused) + MAX_REFUSED
        while len(taken) < request.limit and (self._clock() < until or not (taken or request.best_effort)):
            first = None
            try:
                first = self._first_due([lane for lane in self._finder.open_lanes(request.queues) if lane.due_in <= 0])
                if first is None:
                    break
                quarantine = max(request.quarantine, quarantine_of(taken))
                skip = {*request.skip, *self._refused}
                single = replace(request, limit=1, prefetch=0, quarantine=quarantine, skip=skip, best_effort=False)
                claim = self._claim(single)
                if claim is None or not (claim.admitted.deliveries or claim.may_have_more):
                    break
                taken += claim.admitted.deliveries
            except Exception as error:
                if first is not None and may_be_of_one_row(error) and len(self._refused) < max_refused:
                    self._refused[first] = self._clock() + REFUSED_PAUSE
                    log.error(
                        "job %d cannot be claimed and is passed over for %g s: %s",
                        first,
                        REFUSED_PAUSE,
                        first_line(error),
                    )
                elif taken:  # they are ours, and nobody else would run them. The error will show at the next claim.
                    break
                else:
                    raise
        return taken

    def _first_due(self, lanes: Sequence[Lane]) -> int | None:
        """
        The first job that is due in these lanes and that is not being skipped after an error.
        """

        def find(connection: sa.Connection) -> int | None:
            found = (first_due(connection, self._tables, lane, self._refused) for lane in lanes)
            return next((id for id in found if id is not None), None)

        return self._database.read(find, autocommit=True)

    def claim_announced(
        self, connection: sa.Connection, lane: tuple[str, int], request: ClaimRequest
    ) -> list[Delivery]:
        """
        Take jobs of a lane that a notification has named, in one statement on a connection in autocommit.

        If the database's reply is lost, the jobs come back when their lease ends. So it takes only jobs that have an
        attempt left then. `claim` takes all others.
        """
        if not (lanes := self._finder.open([Lane(*lane)])):
            return []
        claim = Claim(self._transition(connection), request, self._clock)
        try:
            deliveries, others = claim.take_announced(*self._finder.announced(lanes[0], request))
        except Exception as error:
            if may_be_of_one_row(error) or (isinstance(error, DBAPIError) and kind_of(error) is ErrorKind.CONFLICT):
                return []
            raise
        if others:
            with suppress(DBAPIError):  # the jobs that were taken beside them have to run
                self._database.change(undo_lease, others, committed_token=claim.token)
        return deliveries

    def prepare_announced(self, connection: sa.Connection, request: ClaimRequest) -> None:
        """
        Warm up a connection by running the statements of `claim_announced` with a limit of 0.

        Their first execution takes several times as long: the server has to load its catalogs and make a plan.
        """
        _, wanted = self._finder.announced(Lane("", priority=0), replace(request, limit=0))
        for mark in (None, (FAR, 0)):
            claim = Claim(self._transition(connection), request, self._clock)
            claim.take_announced(Lane("", priority=0), replace(wanted, after=mark))

    def due_in(self, queues: Sequence[str]) -> float | None:
        """
        Seconds until the next job of these queues may be claimed, 0 or less if one is due. None if there is no job.

        A plain read: a lock on a row does not hide it.
        """
        if paused := self._finder.paused:
            controls = self._database.read(partial(list_controls, tables=self._tables), autocommit=True)
            if paused - paused_queues(controls):
                return 0.0  # a queue was resumed, which steering is about to see
        # Nobody should wait for jobs that nobody can claim: refused ones, and damaged rows that only look due.
        lanes = sorted(self._finder.open_lanes(queues), key=lambda lane: lane.due_in)
        return next((lane.due_in for lane in lanes if lane.due_in > 0 or self._first_due([lane]) is not None), None)
