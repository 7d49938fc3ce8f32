"""
The lanes that a search has found, remembered for a while.

Rows that are gone stay in the way as long as any transaction anywhere may still see them, and a complete search passes over all of them.
So a worker makes few of those, and probes the recent part of the known lanes in between.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence, Set
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa

from .._database.schema import Tables, in_utc
from .lane_probes import probe_lanes
from .leases import Lane, find_lanes
from .pacing import pause_after

__all__ = ["KnownLanes", "LaneCache"]

REMEMBERED = 0.5  # seconds for which a busy worker can miss a new, more urgent lane
SHARE = 10  # a search may follow after ten times as long as the last one took
CHEAP_SEARCH = 0.002  # seconds. Shorter ones are not worth saving.
COMPLETE_SHARE = 100  # likewise for a complete search, while probes can stand in for it
MAX_PROBED = 20  # lanes and named queues
TICK, LOOK_BACK = 0.25, 2.0  # seconds. See `probe_starts`
SLOW_PREFETCH = 0.02
LATE_COMMIT = timedelta(seconds=1)  # a job may become visible so much later than it was due
FEW = 5
SELECTIONS = 256


@dataclass(slots=True)
class KnownLanes:
    """
    The lanes that one search has found.
    """

    clock: Callable[[], float]
    searched_at: float
    took: float
    """The shorter of this search and the one before: a single slow one may only have waited for the network."""
    lanes: list[Lane]
    moment: datetime | None = None
    """When it searched, by the database's clock, as far as that is known."""
    emptied: list[Lane] = field(default_factory=list)
    """Some lanes in which there was something before."""
    low_water_marks: dict[tuple[Lane, bool], tuple[Any, int]] = field(default_factory=dict)
    """
    By lane and whether the claim prefetches: the due time and id up to which everything has been taken. It is a hint: a job that was pushed
    before it may be committed after it. The next search finds that.
    """
    no_prefetch: dict[tuple[str, int], float] = field(default_factory=dict)
    """
    By lane until when nothing is prefetched from it. Where few jobs may wait in a worker's memory, each such search reads the whole lane.
    """
    is_outdated: bool = False
    """Jobs were returned to positions before the low-water marks."""
    complete_at: float = -math.inf
    """When the last complete search began."""
    _back_at: float | None = None

    @property
    def age(self) -> float:
        return self.clock() - self.searched_at

    @property
    def next_search(self) -> float:
        """
        Seconds until the next search may follow.
        """
        return self.took + pause_after(self.took, SHARE - 1) - self.age if self.took > CHEAP_SEARCH else 0.0

    @property
    def is_fresh(self) -> bool:
        return not self.is_outdated and self.age < max(REMEMBERED, pause_after(self.took, SHARE))

    def due(self) -> list[Lane]:
        """
        The lanes in which rows are due by now.
        """
        age = self.age
        return [lane for lane in self.lanes if lane.due_in <= age]

    def promising(self) -> list[Lane]:
        """
        The lanes in which rows are due, and a few others in which there may be something by now.
        """
        age = self.age
        return [lane for place, lane in enumerate(self.lanes) if lane.due_in <= age or place < FEW] + self.emptied[:FEW]

    def find(self, queue: str, priority: int) -> Lane | None:
        return next((lane for lane in (*self.lanes, *self.emptied) if (lane.queue, lane.priority) == (queue, priority)), None)

    def probe_starts(self, now: float) -> dict[Lane, datetime]:
        """
        From which due time on each lane has to be read again.

        A job is committed some time after it was due. So each tick looks back 4 s, every second one 8 s, every fourth one 16 s, and so on:
        a late job waits for a small part of its delay, and the cost grows with the logarithm of the snapshot's age.
        """
        if self.moment is None:
            return {}
        level = min((int(now / TICK) ^ int(self.searched_at / TICK)).bit_length(), 20)
        since = self.moment - (timedelta(seconds=LOOK_BACK * 2**level) if level else LATE_COMMIT)
        starts = {lane: min(since, in_utc(lane.first)) if lane.due_in <= 0 else since for lane in (*self.lanes, *self.emptied)}
        for (lane, _), (due, _) in list(self.low_water_marks.items()):
            starts[lane] = min(starts.get(lane, since), in_utc(due))
        return starts

    def note_prefetch(self, lane: Lane, began: float) -> None:
        """
        Note that a search for jobs to prefetch has found too few. If it took long, the next one has to wait.
        """
        now = self.clock()
        if now - began > SLOW_PREFETCH:
            self.no_prefetch[lane.queue, lane.priority] = now + pause_after(now - began, SHARE)

    def may_prefetch(self, lane: Lane) -> bool:
        return self.no_prefetch.get((lane.queue, lane.priority), 0.0) < self.clock()

    def soonest(self) -> float | None:
        """
        Seconds until there is a reason to claim again, as far as that is known. Negative if it is overdue.
        """
        waits = [lane.due_in - self.age for lane in self.lanes if lane.due_in > 0]
        if self._back_at is not None:  # also if it has passed: the claim that set it may have taken longer
            waits.append(self._back_at - self.clock())
        return min(waits, default=None)

    def come_back(self, pause: float) -> None:
        """
        Note that there is a reason to claim again in so many seconds.
        """
        self._back_at = self.clock() + pause

    def mark(self, lane: Lane, prefetch: bool) -> tuple[Any, int] | None:
        """
        The due time and id of the first row that a claim has to look at. None if it is not known.
        """
        if (found := self.low_water_marks.get((lane, prefetch))) is not None:
            return found
        if lane.due_in <= 0:
            return lane.first, 0
        return None if self.moment is None else (self.moment - LATE_COMMIT, 0)  # nothing was due there


class LaneCache:
    """
    The last search of each selection of queues, and which queues are closed to claims.

    Args:
        held_queues: returns those that a relay holds during an outage of its broker.
    """

    def __init__(self, tables: Tables, held_queues: Callable[[], Set[str]], clock: Callable[[], float]) -> None:
        self._tables = tables
        self.held_queues = held_queues
        self._clock = clock
        self._paused: frozenset[str] = frozenset()
        self._known: dict[tuple[str, ...], KnownLanes] = {}
        self._last_took = 0.0
        self._complete_took = (0.0, 0.0)
        """Of the last two complete searches."""
        self._fastest = math.inf
        """The shortest search so far: about the time that the network takes."""

    def __len__(self) -> int:
        return len(self._known)

    def get(self, queues: Sequence[str]) -> KnownLanes | None:
        return self._known.get(tuple(queues))

    @property
    def paused(self) -> frozenset[str]:
        return self._paused

    def pause(self, queues: frozenset[str]) -> bool:
        """
        Close these queues in place of the earlier ones. Returns whether any was resumed.
        """
        before, self._paused = self._paused, queues
        return not before <= queues

    def open(self, lanes: list[Lane]) -> list[Lane]:
        """
        The lanes of queues that are neither paused nor held.
        """
        closed = self._paused | self.held_queues()
        return [lane for lane in lanes if lane.queue not in closed] if closed else lanes

    def soonest(self, queues: Sequence[str]) -> float | None:
        """
        Seconds until the next job may be claimed, as far as the last search knows.
        """
        known = self.get(queues)
        return None if known is None else known.soonest()

    def invalidate(self) -> None:
        """
        Make claims search again as soon as they may.
        """
        for known in list(self._known.values()):
            known.is_outdated = True

    def rewind(self, queue: str, priority: int, due: datetime) -> None:
        """
        Lower the low-water marks for a job that is back at its old position. Under an old snapshot the next search may be seconds away.
        """
        for known in list(self._known.values()):
            if lane := known.find(queue, priority):
                for prefetch in (False, True):
                    if (mark := known.mark(lane, prefetch)) is not None:
                        known.low_water_marks[lane, prefetch] = min(mark, (due, 0))

    def search(self, connection: sa.Connection, queues: Sequence[str], *, best_effort: bool = False) -> KnownLanes:
        """
        Search for the lanes of these queues, and remember them. With `best_effort` it may miss rows that have been due for long.
        """
        began, before = self._clock(), self.get(queues)
        if best_effort and before and (lanes := self._probe(connection, queues, before)) is not None:
            complete_at = before.complete_at
        else:
            lanes, complete_at = find_lanes(connection, self._tables, queues), began
            self._complete_took = self._complete_took[1], self._clock() - began
        took_before, self._last_took = self._last_took, self._clock() - began
        self._fastest = min(self._fastest, self._last_took)
        found = KnownLanes(self._clock, began, min(took_before, self._last_took), lanes, lanes[0].searched if lanes else None)
        found.complete_at = complete_at
        if before:
            found.no_prefetch = {lane: until for lane, until in before.no_prefetch.items() if until > began}
            names = {(lane.queue, lane.priority) for lane in lanes}
            emptied = (lane for lane in (*before.lanes, *before.emptied) if (lane.queue, lane.priority) not in names)
            found.emptied = [replace(lane, due_in=math.inf) for lane in emptied][: max(MAX_PROBED - len(lanes), FEW)]
            if found.moment is None and before.moment is not None:
                found.moment = before.moment + timedelta(seconds=began - before.searched_at)
        if len(self._known) >= SELECTIONS:  # somebody asks for other queues each time
            self._known.clear()
        self._known[tuple(queues)] = found
        return found

    def _probe(self, connection: sa.Connection, queues: Sequence[str], known: KnownLanes) -> list[Lane] | None:
        """
        Returns None if a complete search is cheap, due or needed.
        """
        now, took = self._clock(), min(self._complete_took)
        # At least one probe follows each complete search, which shows what probes save.
        extra = took - self._fastest
        is_due = known.complete_at < known.searched_at and now - known.complete_at >= extra + pause_after(extra, COMPLETE_SHARE - 1)
        if took <= CHEAP_SEARCH or is_due or not (starts := known.probe_starts(now)) or max(len(starts), len(queues)) > MAX_PROBED:
            return None
        return probe_lanes(connection, self._tables, queues, starts)
