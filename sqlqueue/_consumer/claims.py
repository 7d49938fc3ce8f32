"""
Claiming: lease due rows in one transaction, and hand out those that may run.
"""

from __future__ import annotations

import itertools
import secrets
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Any

from .._database import ClaimFilter
from .._database.dialects.claim_filter import SMALL
from .._jobs.delivery import Delivery
from .._lifecycle.transition import Transition
from .._telemetry.event_bus import Listeners
from .._unique.freeing import LOCKED_KEY_PAUSE, free_keys_at_start
from .chunking import MAX_CHUNK_BYTES, Chunker
from .fairness import Fairness, KeyLoad
from .lanes import KnownLanes
from .leases import ClaimedRow, Lane, Lease, lease_due, put_back
from .requests import ClaimRequest
from .screening import Candidate, Screening, report
from .shares import share_out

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

    def __init__(
        self, transition: Transition, request: ClaimRequest, clock: Callable[[], float], fairness: Fairness, lookahead: int = 0
    ) -> None:
        self.screening = Screening(transition, request)
        self.deliveries: list[Delivery] = []
        """In order of precedence."""
        self.passed: list[tuple[KnownLanes, tuple[Lane, bool], tuple[Any, int]]] = []
        """Low-water marks to raise as soon as the transaction is committed."""
        self._token = secrets.token_hex(16)
        self._transition = transition
        self._request = request
        self._clock = clock
        self._fairness = fairness
        self._took_turns = False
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
        if self._request.weights:
            self._take_weighted(known, lanes)
        else:
            self._take_in_order(known, lanes, self._wanted)
        if self.screening.has_locked_keys:
            known.come_back(LOCKED_KEY_PAUSE)
        return len(self._candidates) >= self._wanted

    def _take_in_order(self, known: KnownLanes, lanes: Sequence[Lane], total: int) -> None:
        """
        Lease jobs until the claim has so many.
        """
        for lane in lanes:
            for rounds in itertools.count():
                if rounds >= ROUNDS and (self._request.best_effort or self._candidates or self.may_have_more):
                    break  # in any other case the caller would conclude that nothing is due
                if len(self._candidates) >= total or not self._take_some(known, lane, total):
                    break

    def _take_weighted(self, known: KnownLanes, lanes: Sequence[Lane]) -> None:
        """
        Share the claim out among the queues, and again whatever one of them leaves.
        """
        candidates, limit, queues = self._candidates, self._request.limit, {lane.queue for lane in lanes}
        contenders = self._fairness.queues.contenders(self._request.weights)
        while queues and (start := len(candidates)) < self._wanted:
            taken = Counter(one.delivery.queue for one in candidates)
            left = [one._replace(load=one.load + taken[one.name]) for one in contenders if one.name in queues]
            turns, lines = share_out((limit if start < limit else self._wanted) - start, left), dict[str, deque[Candidate]]()
            for queue, count in Counter(turns).items():
                before = len(candidates)
                self._take_in_order(known, [lane for lane in lanes if lane.queue == queue], min(before + count, self._wanted))
                lines[queue] = deque(candidates[before:])
                if len(lines[queue]) < count:
                    queues.remove(queue)
            in_turn = [lines[queue].popleft() for queue in turns if lines[queue]]
            candidates[start:] = itertools.chain(in_turn, *lines.values())  # the rest fills chunks

    def _take_some(self, known: KnownLanes, lane: Lane, total: int) -> bool:
        """
        Lease rows with one statement, unless keys take turns. Returns whether the lane may have more.
        """
        taken, screening = len(self._candidates), self.screening
        is_extra = taken >= self._request.limit
        prefetch, looks_ahead = is_extra and not self._has_lookahead, is_extra and self._has_lookahead
        if prefetch and not known.may_prefetch(lane):
            return False
        count = min((total if is_extra else min(total, self._request.limit)) - taken, MAX_ROWS_PER_STATEMENT)
        fresh_only = screening.takes_no_abandoned
        began = self._clock()
        filters = {"fresh_only": fresh_only, "prefetch": prefetch, "max_bytes": SMALL if looks_ahead else None}
        in_turn, rest, lease = self._lease_fairly(lane, count, known.mark(lane, prefetch), **filters)
        rows = in_turn + rest
        if prefetch and len(rows) < count:
            known.note_prefetch(lane, began)
        self._candidates += screening.screen(lane, rows, lease)
        if len(rows) < count:
            return False
        after = (rest[-1].due, rest[-1].id) if rest else known.mark(lane, prefetch)
        if rest and not (looks_ahead or fresh_only or screening.has_quarantined):
            self.passed.append((known, (lane, prefetch), (rest[-1].due, rest[-1].id)))
        if self._request.chunk_sizes:
            self._fill_chunks(lane, rows, after, fresh_only=screening.takes_no_abandoned, prefetch=prefetch)
        return True

    def _lease_fairly(
        self, lane: Lane, count: int, after: tuple[Any, int] | None, **filters: Any
    ) -> tuple[list[ClaimedRow], list[ClaimedRow], Lease]:
        """
        Returns the rows that were leased in the turns of their keys, and those that were in the plain order.
        """
        connection, is_eager = self._transition.connection, not self._request.best_effort
        if (fair := self._fairness.contended(lane)) is None:
            with self._fairness.asking(is_eager=is_eager) as asks_for_keys:
                rows, lease = self._lease(lane, count, after=after, asks_for_keys=asks_for_keys, **filters)
            if len(rows) < count or rows[0].fair_key is None:  # no job has to wait, or none has a key
                return [], rows, lease
            (fair := self._fairness.of(lane)).search(connection, lane, is_eager=is_eager, leased=rows)
            if not fair.is_contended or filters["prefetch"]:  # those are many, and start soon
                return [], rows, lease
            put_back(connection, self._transition.tables, [(row, None) for row in rows])
        else:
            fair.search(connection, lane, is_eager=is_eager)
        self._took_turns, lease = True, self._new_lease()

        def lease_locked(ids: list[int]) -> list[ClaimedRow]:
            return self._lease(lane, len(ids), ids=ids, only_due=True, **filters)[0]

        # Abandoned jobs may be passed over for long, and their keys would be in the way of all others.
        rows = fair.take(connection, count, self._key_load, self._skip, lease_locked, keeps_places=not filters["fresh_only"])
        return rows, self._lease(lane, count - len(rows), after=after, **filters)[0] if len(rows) < count else [], lease

    @cached_property
    def _key_load(self) -> KeyLoad:
        return self._request.key_load()

    def _fill_chunks(self, lane: Lane, rows: Sequence[ClaimedRow], after: tuple[Any, int] | None, **filters: bool) -> None:
        """
        Lease a chunk for each of these rows that has a chunked handler, as far as one claim may. Not for ordered ones that are likely
        to be blocked.
        """
        sizes = self._request.chunk_sizes
        leading = [row for row in rows if row.name in sizes and not (self._has_lookahead and row.ordered_by)]
        for name, count in Counter(row.name for row in leading).items():
            # The filter admits more jobs like these. Otherwise each claim would search the whole backlog in vain.
            largest = max(len(str(row.payload).encode()) for row in leading if row.name == name)
            max_bytes = max(SMALL, 1 << largest.bit_length())
            size = sizes[name] if max_bytes == SMALL else min(sizes[name], max(MAX_CHUNK_BYTES // max_bytes, 1))
            room = min(MAX_JOBS_PER_CLAIM, self._request.max_jobs) - len(self._candidates) + count
            if (more := (min(count, room // size) * size or room) - count) > 0:
                in_turn, rest, lease = self._lease_fairly(lane, more, after, name=name, max_bytes=max_bytes, **filters)
                self._candidates += self.screening.screen(lane, in_turn + rest, lease)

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
        wanted = ClaimFilter(lane.queue, lane.priority, count, never_rerun=self._request.never_rerun, skip=self._skip, **filters)
        lease = self._new_lease()
        return lease_due(self._transition.connection, self._transition.tables, lease, wanted), lease

    def _new_lease(self) -> Lease:
        return Lease(self._token, self._request.worker, self._request.lease, self._clock(), self._clock)

    @property
    def _skip(self) -> tuple[int, ...]:
        return *self._request.skip, *self.screening.postponed

    def admit(self) -> None:
        """
        Park the jobs that are blocked, and put back what the lookahead has brought too much.
        """
        request, admission = self._request, self._transition.admission
        if not request.weights:
            self._candidates.sort(key=attrgetter("precedence") if self._took_turns else None)
        if request.find_limits is not None:
            request.find_limits([one.delivery for one in self._candidates])
        gated = [one.delivery for one in self._candidates if one.delivery.ordered_by is not None or one.delivery.limits]
        admission.lock(gated)
        if gated or self._has_lookahead or request.chunk_sizes:
            self._choose()
        else:
            self.deliveries = [one.delivery for one in self._candidates]
        if request.weights:
            self._fairness.queues.count(one.queue for one in self.deliveries if one.chunk in (None, one.id))
        if self._surplus:
            put_back(self._transition.connection, self._transition.tables, [(one.row, None) for one in self._surplus])
            self.passed.clear()
            for one in self._surplus if self._took_turns else ():
                if (fair := self._fairness.contended(Lane(one.delivery.queue, one.delivery.priority))) is not None:
                    fair.rewind(one.row)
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
