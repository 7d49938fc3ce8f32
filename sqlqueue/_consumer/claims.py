"""
Claiming: lease due rows in one transaction, and hand out those that may run.
"""

from __future__ import annotations

import itertools
import secrets
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from .._database import ClaimFilter
from .._database.dialects.claim_filter import SMALL
from .._jobs.delivery import Delivery
from .._lifecycle.transition import Transition
from .._telemetry.event_bus import Listeners
from .._unique.freeing import LOCKED_KEY_PAUSE, free_keys_at_start
from .chunking import MAX_CHUNK_BYTES, Chunker
from .lanes import KnownLanes
from .leases import ClaimedRow, Lane, Lease, lease_due, put_back
from .requests import ClaimRequest
from .screening import Candidate, Screening, report

__all__ = ["MAX_ROWS_PER_STATEMENT", "Claim"]


MAX_JOBS_PER_CLAIM = 1000
MAX_ROWS_PER_STATEMENT = 999  # MariaDB makes a table of a longer list of ids, and reads all jobs for it.
ROUNDS = 20  # a lane full of jobs that must not run does not keep a claim from the other lanes


class Claim:
    """
    The jobs that one transaction leases. Call `admit` once, after all were taken.

    Args:
        lookahead: how many more small rows to lease than were asked for, because many are expected to be blocked.
    """

    def __init__(self, transition: Transition, request: ClaimRequest, clock: Callable[[], float], lookahead: int = 0) -> None:
        self.screening = Screening(transition, request)
        self.deliveries: list[Delivery] = []
        """In order of precedence."""
        self.passed: list[tuple[KnownLanes, tuple[Lane, bool], tuple[Any, int]]] = []
        """Low-water marks to raise as soon as the transaction is committed."""
        self._token = secrets.token_hex(16)
        self._transition = transition
        self._request = request
        self._clock = clock
        self._has_lookahead = lookahead > 0
        self._wanted = request.limit + request.prefetch + lookahead
        self._candidates: list[Candidate] = []
        self._parked: list[Candidate] = []
        self._parked_unread = 0
        self._surplus: list[Candidate] = []

    @property
    def may_have_more(self) -> bool:
        """
        Whether jobs were found that do not run, so that there may be others behind them.
        """
        return bool(self.screening.rejected or self.screening.skipped or self._parked)

    @property
    def has_surplus(self) -> bool:
        return bool(self._surplus)

    @property
    def next_lookahead(self) -> int:
        """
        Doubles while claims find mostly blocked jobs, so that a long run of them is parked in bulk.
        """
        if self._surplus or len(self._parked) <= len(self.deliveries):
            return 0
        if self._parked_unread > len(self._parked):
            return 1  # that way is cheaper
        return min(2 * sum(len(one.row.payload) <= SMALL for one in self._parked), MAX_ROWS_PER_STATEMENT)

    def take_from(self, known: KnownLanes, lanes: Sequence[Lane]) -> bool:
        """
        Lease jobs of these lanes, first those that start at once. Returns True if there are as many as were asked for.
        """
        for lane in lanes:
            for rounds in itertools.count():
                if rounds >= ROUNDS and (self._request.best_effort or self._candidates or self.may_have_more):
                    break  # in any other case the caller would conclude that nothing is due
                if len(self._candidates) >= self._wanted or not self._take_some(known, lane):
                    break
        if self.screening.has_locked_keys:
            known.come_back(LOCKED_KEY_PAUSE)
        return len(self._candidates) >= self._wanted

    def _take_some(self, known: KnownLanes, lane: Lane) -> bool:
        """
        Lease rows with one statement. Returns whether the lane may have more.
        """
        taken, screening = len(self._candidates), self.screening
        is_extra = taken >= self._request.limit
        prefetch, looks_ahead = is_extra and not self._has_lookahead, is_extra and self._has_lookahead
        if prefetch and not known.may_prefetch(lane):
            return False
        count = min((self._wanted if is_extra else self._request.limit) - taken, MAX_ROWS_PER_STATEMENT)
        fresh_only = screening.takes_no_abandoned
        began = self._clock()
        rows, lease = self._lease(
            lane,
            count,
            after=known.mark(lane, prefetch),
            fresh_only=fresh_only,
            prefetch=prefetch,
            max_bytes=SMALL if looks_ahead else None,
        )
        if prefetch and len(rows) < count:
            known.note_prefetch(lane, began)
        self._candidates += screening.screen(lane, rows, lease)
        if len(rows) == count and not (looks_ahead or fresh_only or screening.has_quarantined):
            self.passed.append((known, (lane, prefetch), (rows[-1].due, rows[-1].id)))
        if len(rows) == count and self._request.chunk_sizes:
            self._fill_chunks(lane, rows, fresh_only=screening.takes_no_abandoned, prefetch=prefetch)
        return len(rows) == count

    def _fill_chunks(self, lane: Lane, rows: Sequence[ClaimedRow], **filters: bool) -> None:
        """
        Lease a chunk for each of these rows that has a chunked handler, as far as one claim may. Not for ordered ones that are likely
        to be blocked.
        """
        sizes, after = self._request.chunk_sizes, (rows[-1].due, rows[-1].id)
        leading = [row for row in rows if row.name in sizes and not (self._has_lookahead and row.ordered_by)]
        for name, count in Counter(row.name for row in leading).items():
            # The filter admits more jobs like these. Otherwise each claim would search the whole backlog in vain.
            largest = max(len(str(row.payload).encode()) for row in leading if row.name == name)
            max_bytes = max(SMALL, 1 << largest.bit_length())
            size = sizes[name] if max_bytes == SMALL else min(sizes[name], max(MAX_CHUNK_BYTES // max_bytes, 1))
            room = min(MAX_JOBS_PER_CLAIM, self._request.max_jobs) - len(self._candidates) + count
            if (more := (min(count, room // size) * size or room) - count) > 0:
                self._candidates += self.screening.screen(
                    lane, *self._lease(lane, more, name=name, max_bytes=max_bytes, after=after, **filters)
                )

    def take_successors(self, lanes: Iterable[Lane]) -> None:
        """
        Lease the jobs in these lanes for which this transaction has made room. That saves them being unparked and claimed.
        """
        admission = self._transition.admission
        ids = admission.successors()[: self._wanted]
        for lane in lanes if ids else ():
            rows, lease = self._lease(lane, len(ids), ids=ids, prefetch=True)
            admission.leased(row.id for row in rows)
            self._candidates += self.screening.screen(lane, rows, lease)

    def _lease(self, lane: Lane, count: int, **filters: Any) -> tuple[list[ClaimedRow], Lease]:
        request, skip = self._request, (*self._request.skip, *self.screening.postponed)
        wanted = ClaimFilter(lane.queue, lane.priority, count, never_rerun=request.never_rerun, skip=skip, **filters)
        lease = Lease(self._token, request.worker, request.lease, self._clock(), self._clock)
        return lease_due(self._transition.connection, self._transition.tables, lease, wanted), lease

    def admit(self) -> None:
        """
        Park the jobs that are blocked, and put back what the lookahead has brought too much.
        """
        request, admission = self._request, self._transition.admission
        self._candidates.sort()
        if request.find_limits is not None:
            request.find_limits([one.delivery for one in self._candidates])
        gated = [one.delivery for one in self._candidates if one.delivery.ordered_by is not None or one.delivery.limits]
        admission.lock(gated)
        if gated or self._has_lookahead or request.chunk_sizes:
            self._choose()
        else:
            self.deliveries = [one.delivery for one in self._candidates]
        if self._surplus:
            put_back(self._transition.connection, self._transition.tables, [(one.row, None) for one in self._surplus])
            self.passed.clear()
        if self._parked and not self.deliveries:
            self._parked_unread = admission.park_backlog()
        if request.starting:
            self._free_keys_at_start()

    def report(self, listeners: Listeners) -> None:
        """
        Count, log and emit the jobs that were failed or skipped, once that is committed.
        """
        if self.screening.rejected and self._request.count_failed is not None:
            self._request.count_failed(self.screening.rejected)
        if self.may_have_more:
            report(listeners, self.screening, self._request.worker)

    def _choose(self) -> None:
        """
        Sort the candidates into deliveries, parked jobs and surplus.
        """
        request, admission = self._request, self._transition.admission
        chunker = Chunker(self._transition, request, self._candidates, self._take_by_id)
        max_jobs = min(request.max_jobs, max(MAX_JOBS_PER_CLAIM, self._wanted))
        runs = 0  # single jobs and chunks
        left_out: set[int] = set()
        for one in self._candidates:  # grows by the followers that chunks lease
            delivery, room = one.delivery, max_jobs - len(self.deliveries)
            if one.id in chunker.joined:
                continue
            joins = chunker.has_room_for(one)
            if admission.park_if_blocked(delivery):
                self._parked.append(one)
                left_out.add(one.id)
            elif room <= 0 or not (joins or runs < request.limit + request.prefetch * delivery.may_wait):
                self._surplus.append(one)
                left_out.add(one.id)
            else:
                is_chunked = delivery.name in request.chunk_sizes
                taken = chunker.add(one, starts_at_once=runs < request.limit, room=room, decided=left_out) if is_chunked else [one]
                self.deliveries += [member.delivery for member in taken]
                admission.admit(delivery)
                runs += not joins

    def _take_by_id(self, lane: Lane, ids: list[int]) -> list[Candidate]:
        found = self.screening.screen(lane, *self._lease(lane, len(ids), ids=ids))
        self._transition.admission.lock([one.delivery for one in found])  # a push may have given one another key meanwhile
        self._candidates += found
        return found

    def _free_keys_at_start(self) -> None:
        starting = {one.id: one for one in self.deliveries if one.until_started}
        keyed = [(one.id, str(one.row.unique_key)) for one in self._candidates if one.id in starting]
        free_keys_at_start(self._transition.connection, self._transition.tables, keyed, starting=True)
        for delivery in starting.values():
            delivery.unique = delivery.until_started = False
