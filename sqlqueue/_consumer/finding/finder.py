"""
What one consumer remembers between claims, and when it searches for lanes again.

Dead rows stay in the index while any transaction may see them, and a complete search reads them all. So a worker makes
few complete searches, and in between *probes*: it reads only the recent part of the known lanes.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence, Set
from functools import partial
from typing import Any, NamedTuple

import sqlalchemy as sa

from sqlqueue._consumer.admitting import Admitted
from sqlqueue._consumer.lanes import Lane, find_lanes
from sqlqueue._consumer.requests import MAX_ROWS_PER_STATEMENT, ClaimRequest
from sqlqueue._consumer.screening import Screening
from sqlqueue._consumer.search_budget import CHEAP_SEARCH, FULL_SCAN, Budget
from sqlqueue._database import database_of
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._driver.claim_filter import MAX_PREFETCH_BYTES, ClaimFilter
from sqlqueue._features.unique.freeing import LOCKED_KEY_PAUSE

from .fairness import Fairness
from .known_lanes import MAX_PROBED, KnownLanes
from .probes import probe_lanes
from .search import Search

__all__ = ["Finder", "Plan"]

MAX_LANE_AGE = 0.5  # seconds for which a busy worker can miss a new, more urgent lane
MAX_SELECTIONS = 256


class Plan(NamedTuple):
    """
    Which lanes a claim reads. Decided before the claim's transaction, which may be repeated.
    """

    request: ClaimRequest
    known: KnownLanes | None
    lanes: list[Lane]
    may_search: bool
    lookahead: int


class Finder:
    """
    Remembers the lanes of each requested list of queues, the next fair key, and the paused queues.

    Other code changes it only by reporting events.

    Args:
        backed_off_queues: returns the queues whose relays are backing off from their brokers.
    """

    def __init__(
        self, database: QueueDatabase, backed_off_queues: Callable[[], Set[str]], clock: Callable[[], float]
    ) -> None:
        self.backed_off_queues = backed_off_queues
        self.paused: frozenset[str] = frozenset()
        self.lookahead = 0
        """Above 0 while claims find mostly blocked jobs."""
        self._expects_quarantine = False
        self._database = database
        self._clock = clock
        self._budget = Budget(clock)
        self._fairness = Fairness(database.tables, clock, self._budget)
        self._known: dict[tuple[str, ...], KnownLanes] = {}
        self._fastest = math.inf
        """The shortest search so far: about the time that the network takes."""

    # --- for a claim

    def plan(self, request: ClaimRequest, *, must_search: bool = False) -> Plan | None:
        """
        Decide which lanes a claim reads. Returns None if there is no reason to open a transaction.

        Args:
            must_search: the claim will unpark jobs, in lanes that may not be known.
        """
        lookahead = self.lookahead
        self.lookahead = 0
        queues = tuple(request.queues)
        known = self._known.get(queues)
        if must_search:
            return Plan(request, known, [], may_search=True, lookahead=lookahead)
        lanes: list[Lane] = []
        pause = 0.0 if known is None else self._budget.pause(("lanes", queues))
        may_search = not (pause and request.best_effort)
        if known is not None and not may_search:
            lanes = known.promising()
            known.come_back(pause)  # or jobs in other lanes would not be found before the next poll
        elif known is not None and not (known.is_outdated or request.is_poll) and (pause or known.age < MAX_LANE_AGE):
            lanes = known.due()
        locks_rows = database_of(self._database.engine.dialect).locks_rows
        # On SQLite a transaction that writes locks out everybody else, so open one only if a job is due.
        if not lanes and may_search and (request.is_poll or not locks_rows):
            search = partial(self._search_lanes, queues=queues, may_probe=request.best_effort and locks_rows)
            known = self._database.read(search, autocommit=True)
            lanes = known.due()
            may_search = False
        lanes = self.open(lanes)
        return Plan(request, known, lanes, may_search, lookahead) if lanes or may_search else None

    def search(self, connection: sa.Connection, plan: Plan, screening: Screening) -> Search:
        """
        Build a claim's `Search`: over the planned lanes, then, if they have too few jobs, over newly read ones.
        """

        def selections() -> Iterator[tuple[KnownLanes, list[Lane]]]:
            if plan.known is not None:
                yield plan.known, plan.lanes
            if plan.may_search:
                # SQLite keeps no dead rows.
                may_probe = plan.request.best_effort and database_of(connection.dialect).locks_rows
                found = self._search_lanes(connection, tuple(plan.request.queues), may_probe=may_probe)
                yield found, self.open(found.due())

        return Search(
            connection,
            self._clock,
            self._budget,
            self._fairness,
            plan.request,
            screening,
            selections(),
            plan.lookahead,
            self._expects_quarantine,
        )

    def note_claim(self, plan: Plan, search: Search, screening: Screening, admitted: Admitted) -> None:
        """
        After a claim's commit, update where and how much the next claim reads.
        """
        self.lookahead = _next_lookahead(admitted)
        self._expects_quarantine = screening.takes_no_abandoned
        known = self._known.get(tuple(plan.request.queues))
        if screening.has_locked_keys and known is not None:
            known.come_back(LOCKED_KEY_PAUSE)
        if plan.request.weights:
            self._fairness.queues.count(job.queue for job in admitted.deliveries if job.chunk in (None, job.id))
        if not admitted.surplus:
            for passed, key, mark in search.passed:
                passed.low_water_marks[key] = mark
        for job in admitted.surplus:
            if (fair := self._fairness.contended(Lane(job.delivery.queue, job.delivery.priority))) is not None:
                fair.rewind(job.row)
        if admitted.surplus and known is not plan.known:
            self.invalidate()  # the search in the claim's transaction saw the surplus rows as leased

    def announced(self, lane: Lane, request: ClaimRequest) -> tuple[Lane, ClaimFilter]:
        """
        The lane that a notification has named, and a filter to claim from it.

        The filter matches only jobs that need no further statement, and that have an attempt left if the database's
        reply to the claim is lost.
        """
        known = self._known.get(tuple(request.queues))
        found = known and known.find(lane.queue, lane.priority)
        mark = known.mark(found, prefetch=True) if known and found else None
        never_rerun = {*request.never_rerun, *request.chunk_sizes}
        options: dict[str, Any] = {"prefetch": True, "plain": True, "asks_for_keys": False, "never_rerun": never_rerun}
        return found or lane, ClaimFilter(lane.queue, lane.priority, request.limit, mark, **options)

    # --- questions

    def open(self, lanes: list[Lane]) -> list[Lane]:
        """
        The lanes of queues that are not paused, and whose relays are not backing off.
        """
        closed = self.paused | self.backed_off_queues()
        return [lane for lane in lanes if lane.queue not in closed] if closed else lanes

    def open_lanes(self, queues: Sequence[str]) -> list[Lane]:
        """
        Read all lanes anew, whatever it costs. Omits paused queues and those whose relays back off.
        """
        return self.open(self._database.read(partial(self._search_lanes, queues=tuple(queues)), autocommit=True).lanes)

    def timers(self, queues: Sequence[str]) -> tuple[float | None, float | None]:
        """
        Seconds until the next known job is due, and until a claim should be tried again. Each is None if unknown.
        """
        known = self._known.get(tuple(queues))
        return (None, None) if known is None else known.timers()

    # --- events

    def pause(self, queues: frozenset[str]) -> bool:
        """
        Replace the set of paused queues. Returns whether any queue was resumed.
        """
        before = self.paused
        self.paused = queues
        return not before <= queues

    def invalidate(self) -> None:
        """
        Mark all known lanes as outdated, because jobs may be due anywhere. Claims reread them as often as cost allows.
        """
        for known in list(self._known.values()):
            known.is_outdated = True

    def note_unparked(self, jobs: Iterable[sa.Row[Any]]) -> None:
        """
        Let claims read back to these unparked jobs. If searches for lanes are slow, the next may be seconds away.
        """
        for job in jobs:
            for known in list(self._known.values()):
                known.rewind(job.queue, job.priority, job.due_at)

    def _search_lanes(
        self, connection: sa.Connection, queues: tuple[str, ...], *, may_probe: bool = False
    ) -> KnownLanes:
        """
        Find and remember the lanes of these queues. `may_probe` allows a cheaper read, which may miss long-due rows.
        """
        began = self._clock()
        before = self._known.get(queues)
        tables = self._database.tables
        probed = None
        if may_probe and before and self._prefers_probe(queues, before):
            starts = before.probe_starts(began)
            if starts and max(len(starts), len(queues)) <= MAX_PROBED:
                probed = probe_lanes(connection, tables, queues, starts)
        lanes = find_lanes(connection, tables, queues) if probed is None else probed
        ended = self._clock()
        self._fastest = min(self._fastest, ended - began)
        self._budget.spend(("lanes", queues), ended - began)
        if probed is None:
            self._budget.spend(("all lanes", queues), ended - began)
        if len(self._known) >= MAX_SELECTIONS:  # somebody asks for other queues each time
            self._known.clear()
        found = KnownLanes.after(before, self._clock, began, lanes, is_complete=probed is None)
        self._known[queues] = found
        return found

    def _prefers_probe(self, queues: tuple[str, ...], known: KnownLanes) -> bool:
        # At least one probe follows a slow complete search, which shows how much of its time the network took.
        if known.is_complete:
            return self._budget.cost(("all lanes", queues)) > CHEAP_SEARCH
        return self._budget.pause(("all lanes", queues), factor=FULL_SCAN, unavoidable=self._fastest) > 0


def _next_lookahead(admitted: Admitted) -> int:
    """
    How many extra rows the next claim leases. The number doubles while most jobs are blocked, to park them in bulk.
    """
    if admitted.surplus or len(admitted.parked) <= len(admitted.deliveries):
        return 0
    if admitted.parked_unread > len(admitted.parked):
        return 1  # parking them unread is cheaper
    small_jobs = sum(len(job.row.payload) <= MAX_PREFETCH_BYTES for job in admitted.parked)
    return min(2 * small_jobs, MAX_ROWS_PER_STATEMENT)
