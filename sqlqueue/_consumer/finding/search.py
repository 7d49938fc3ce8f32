"""
The filters of one claim: which lane comes next, how many rows it gives, and which.
"""

import itertools
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from operator import attrgetter
from typing import Any

import sqlalchemy as sa

from sqlqueue._consumer.chunking import fill_filters
from sqlqueue._consumer.lanes import Lane
from sqlqueue._consumer.requests import MAX_ROWS_PER_STATEMENT, ClaimRequest, KeyLoad
from sqlqueue._consumer.screening import Candidate, Screening
from sqlqueue._consumer.search_budget import CHEAP_CLAIM, Budget
from sqlqueue._driver.claim import ClaimedRow
from sqlqueue._driver.claim_filter import MAX_PREFETCH_BYTES, ClaimFilter

from .fairness import Fairness
from .known_lanes import KnownLanes
from .round_robin import share_out
from .search_steps import SearchStep, SearchSteps

__all__ = ["Search"]

MAX_STATEMENTS_PER_LANE = 20  # a lane full of jobs that must not run does not keep a claim from the other lanes
MAX_CLEARED_AHEAD = 100  # rows that a statement leases in addition, because they probably must not run either


@dataclass(eq=False)
class Search:
    """
    Yields the filters by which a claim leases rows, until it has enough jobs that may run.

    Args:
        _selections: lists of lanes to take from. A later list is only read if the earlier ones had too few jobs.
        lookahead: how many more small rows to lease than were asked for, because many are expected to be blocked.
        _expects_quarantine: abandoned jobs are probably waiting to run one at a time.
    """

    _connection: sa.Connection
    _clock: Callable[[], float]
    _budget: Budget
    _fairness: Fairness
    _request: ClaimRequest
    _screening: Screening
    _selections: Iterable[tuple[KnownLanes, Sequence[Lane]]]
    lookahead: int
    _expects_quarantine: bool

    def __post_init__(self) -> None:
        self.passed: list[tuple[KnownLanes, tuple[Lane, bool], tuple[Any, int]]] = []
        """Low-water marks to raise once the transaction is committed."""
        self.has_surplus = self.lookahead > 0
        """It may have leased more rows than the claim wants."""
        self._candidates = self._screening.candidates
        self._wanted = self._request.limit + self._request.prefetch + self.lookahead
        self._has_fair_keys = False
        self._queue_picks: list[str] = []

    def steps(self) -> SearchSteps[None]:
        for known, lanes in self._selections:
            for tier in _by_priority(lanes) if self._request.priority_first else (lanes,):
                if self._request.weights:
                    yield from self._by_weight(known, tier)
                else:
                    yield from self._by_precedence(known, tier, self._wanted)
                if len(self._candidates) >= self._wanted:
                    return

    def accepts(self, step: SearchStep, rows: Sequence[ClaimedRow], began: float) -> bool:
        """
        Record the rows that a filter has leased. Returns False if they must be put back to serve fair keys round-robin.
        """
        step.rows = rows
        step.took = self._clock() - began
        # With fewer rows than were wanted, no job has to wait for another key.
        if step.may_meet_keys and len(rows) == step.wanted.limit and rows[0].fair_key is not None:
            fair = self._fairness.of(step.lane)
            fair.search(self._connection, step.lane, is_eager=not self._request.best_effort, leased=rows)
            step.is_refused = fair.is_contended and not step.wanted.prefetch  # prefetched jobs are many, and start soon
        return not step.is_refused

    def in_order(self) -> list[Candidate]:
        """
        The leased jobs in the order in which they should start.
        """
        key = attrgetter("precedence") if self._has_fair_keys else None
        candidates = sorted(self._candidates, key=key)  # the sort is stable, so the keys keep their order
        if self._request.weights:
            lines = {queue: deque(line) for queue, line in itertools.groupby(candidates, attrgetter("delivery.queue"))}
            by_weight = [lines[queue].popleft() for queue in self._queue_picks if lines.get(queue)]
            candidates = [*by_weight, *itertools.chain(*lines.values())]  # the rest fills chunks
        if self._request.priority_first:
            candidates.sort(key=lambda job: job.precedence[1])
        return candidates

    def _by_precedence(self, known: KnownLanes, lanes: Sequence[Lane], total: int) -> SearchSteps[None]:
        """
        Take from one lane after the other, until the claim has `total` jobs.
        """
        for lane in lanes:
            before = self._screening.removed
            for statements in itertools.count():
                removed = self._screening.removed
                if statements >= MAX_STATEMENTS_PER_LANE and (self._request.best_effort or self._candidates or removed):
                    break  # in any other case the caller would conclude that nothing is due
                # With one free slot and one row a statement, twenty expired jobs would let the next lane overtake this
                # one.
                ahead = min((removed - before) // 2, MAX_CLEARED_AHEAD)
                if len(self._candidates) >= total:
                    break
                # Otherwise each quarantined job would cost a lease and its undoing for every free slot.
                takes_one = self._expects_quarantine and not statements and not self._screening.takes_no_abandoned
                target = len(self._candidates) + 1 if takes_one else total
                may_have_more = yield from self._from_lane(known, lane, target, ahead)
                if not may_have_more:
                    break

    def _by_weight(self, known: KnownLanes, lanes: Sequence[Lane]) -> SearchSteps[None]:
        """
        Divide the claim among the queues by weight. If a queue has too few jobs, the others get the rest of its share.
        """
        candidates = self._candidates
        limit = self._request.limit
        queues = {lane.queue for lane in lanes}
        contenders = self._fairness.queues.contenders(self._request.weights)
        while queues:
            start = len(candidates)
            if start >= self._wanted:
                break
            taken = Counter(job.delivery.queue for job in candidates)
            left = [queue._replace(load=queue.load + taken[queue.name]) for queue in contenders if queue.name in queues]
            picks = share_out((limit if start < limit else self._wanted) - start, left)
            for queue, count in Counter(picks).items():
                before = len(candidates)
                queue_lanes = [lane for lane in lanes if lane.queue == queue]
                yield from self._by_precedence(known, queue_lanes, min(before + count, self._wanted))
                got = len(candidates) - before
                if got < count:
                    queues.remove(queue)
                    # Otherwise jobs that a later selection prefetches would take these picks, and start before those
                    # for the free slots.
                    picks = _without_picks(picks, queue, keep=got)
            self._queue_picks += picks

    def _from_lane(self, known: KnownLanes, lane: Lane, total: int, ahead: int) -> SearchSteps[bool]:
        """
        Take from one lane: first jobs that start at once, then those that are prefetched or expected to be parked.

        Returns whether the lane may have more.

        Args:
            ahead: how many more rows to lease, in place of those that are expected to fail or to be skipped.
        """
        request = self._request
        taken = len(self._candidates)
        is_extra = taken >= request.limit
        prefetch = is_extra and not self.lookahead
        looks_ahead = is_extra and self.lookahead > 0
        # Where few jobs may wait in memory, a prefetch reads the whole lane.
        if prefetch and self._budget.pause(("prefetch", lane.queue, lane.priority), free=CHEAP_CLAIM):
            return False
        target = total if is_extra else min(total, request.limit)
        count = min(target - taken + ahead, MAX_ROWS_PER_STATEMENT)
        self.has_surplus |= ahead > 0
        mark = known.mark(lane, prefetch)
        max_bytes = MAX_PREFETCH_BYTES if looks_ahead else None
        wanted = ClaimFilter(lane.queue, lane.priority, count, mark, prefetch=prefetch, max_bytes=max_bytes)
        plain = yield from self._fairly(lane, wanted)
        is_full = len(plain.rows) == plain.wanted.limit
        if prefetch:
            self._budget.spend(("prefetch", lane.queue, lane.priority), 0.0 if is_full else plain.took)
        if is_full and plain.rows:
            mark = plain.rows[-1].due, plain.rows[-1].id
            may_have_skipped_rows = looks_ahead or self._screening.takes_no_abandoned
            if not may_have_skipped_rows:
                self.passed.append((known, (lane, prefetch), mark))
        if is_full and request.chunk_sizes:
            rest = replace(wanted, after=mark)
            for filling in fill_filters(request, self._candidates, taken, rest, has_lookahead=self.lookahead > 0):
                yield from self._fairly(lane, filling)
        return is_full

    def _fairly(self, lane: Lane, wanted: ClaimFilter) -> SearchSteps[SearchStep]:
        """
        Serve the lane's fair keys round-robin, and fill up in the plain order. Returns the latter's filter and rows.
        """
        is_eager = not self._request.best_effort
        if (fair := self._fairness.contended(lane)) is not None:
            fair.search(self._connection, lane, is_eager=is_eager)
        else:
            # Under an old snapshot the check for keys passes over all finished jobs that had one.
            check = "key check", lane.queue, lane.priority
            checks = is_eager or not self._budget.pause(check, free=CHEAP_CLAIM)
            step = SearchStep(lane, wanted if checks else replace(wanted, asks_for_keys=False), may_meet_keys=True)
            yield step
            if checks and step.rows:  # without a row the server skips it
                self._budget.spend(check, step.took)
            if not step.is_refused:
                return step
            fair = self._fairness.of(lane)
        start = len(self._candidates)
        self._has_fair_keys = True
        fair_ids = yield from fair.take(self._connection, lane, wanted, self._key_load, self._screening)
        position = {id: number for number, id in enumerate(fair_ids)}
        ordered = sorted((position[job.id], job) for job in self._candidates[start:])
        self._candidates[start:] = [job for _, job in ordered]
        step = SearchStep(lane, replace(wanted, limit=wanted.limit - len(fair_ids)))
        if step.wanted.limit:
            yield step
        return step

    @cached_property
    def _key_load(self) -> KeyLoad:
        return self._request.key_load()


def _by_priority(lanes: Sequence[Lane]) -> list[list[Lane]]:
    ranks = sorted({lane.precedence[1] for lane in lanes})
    return [[lane for lane in lanes if lane.precedence[1] == rank] for rank in ranks]


def _without_picks(picks: list[str], queue: str, *, keep: int) -> list[str]:
    """
    Drop all but the first `keep` occurrences of a queue from a list of queue names.
    """
    seen = itertools.count()
    return [name for name in picks if name != queue or next(seen) < keep]
