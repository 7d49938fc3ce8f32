"""
The lanes that one query has found, and how far claims have read in each.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any

from sqlqueue._consumer.lanes import Lane
from sqlqueue._database.schema import in_utc

__all__ = ["LATE_COMMIT", "MAX_PROBED", "KnownLanes"]

MAX_PROBED = 20  # lanes and named queues
MAX_GUESSED_LANES = 5  # lanes without due jobs that a claim still tries while it may not search
PROBE_TICK = 0.25  # seconds. See `probe_starts`
LOOK_BACK = 2.0  # seconds. See `probe_starts`
LATE_COMMIT = timedelta(seconds=1)  # a job may become visible so much later than it was due


@dataclass(slots=True)
class KnownLanes:
    clock: Callable[[], float]
    searched_at: float
    lanes: list[Lane]
    is_complete: bool
    """False after a probe."""
    database_time: datetime | None
    """The time of the search by the database's clock, if known."""
    emptied: list[Lane] = field(default_factory=list)
    """Some lanes that only earlier searches found."""
    low_water_marks: dict[tuple[Lane, bool], tuple[Any, int]] = field(default_factory=dict)
    """
    By lane and whether the claim prefetches: the due time and id up to which everything has been taken.

    It is a hint: a job that was pushed before it may be committed after it. The next search finds that.
    """
    is_outdated: bool = False
    """Jobs were returned to positions before the low-water marks."""
    _back_at: float | None = None

    @classmethod
    def after(
        cls, before: KnownLanes | None, clock: Callable[[], float], began: float, lanes: list[Lane], is_complete: bool
    ) -> KnownLanes:
        found = cls(clock, began, lanes, is_complete, lanes[0].searched if lanes else None)
        if before:
            names = {(lane.queue, lane.priority) for lane in lanes}
            emptied = (lane for lane in (*before.lanes, *before.emptied) if (lane.queue, lane.priority) not in names)
            room = max(MAX_PROBED - len(lanes), MAX_GUESSED_LANES)
            found.emptied = [replace(lane, due_in=math.inf) for lane in emptied][:room]
            if found.database_time is None and before.database_time is not None:
                found.database_time = before.database_time + timedelta(seconds=began - before.searched_at)
        return found

    @property
    def age(self) -> float:
        return self.clock() - self.searched_at

    def due(self) -> list[Lane]:
        """
        The lanes in which rows are due by now.
        """
        age = self.age
        return [lane for lane in self.lanes if lane.due_in <= age]

    def promising(self) -> list[Lane]:
        """
        The lanes in which rows are due, and a few others which may have got due rows since the last search.
        """
        age = self.age
        likely = [lane for index, lane in enumerate(self.lanes) if lane.due_in <= age or index < MAX_GUESSED_LANES]
        return likely + self.emptied[:MAX_GUESSED_LANES]

    def find(self, queue: str, priority: int) -> Lane | None:
        for lane in (*self.lanes, *self.emptied):
            if (lane.queue, lane.priority) == (queue, priority):
                return lane
        return None

    def probe_starts(self, now: float) -> dict[Lane, datetime]:
        """
        The due time from which to read each lane in a probe, a search that skips the older part of the index.

        A job is committed some time after it was due. So each probe looks back 4 s, every second one 8 s, every fourth
        one 16 s, and so on: a late commit delays its job by only a small part more, and the cost grows with
        the logarithm of an old snapshot's age.
        """
        if self.database_time is None:
            return {}
        tick = int(now / PROBE_TICK)
        last_tick = int(self.searched_at / PROBE_TICK)
        level = min((tick ^ last_tick).bit_length(), 20)
        since = self.database_time - (timedelta(seconds=LOOK_BACK * 2**level) if level else LATE_COMMIT)
        lanes = (*self.lanes, *self.emptied)
        starts = {lane: min(since, in_utc(lane.first)) if lane.due_in <= 0 else since for lane in lanes}
        for (lane, _), (due, _) in list(self.low_water_marks.items()):
            starts[lane] = min(starts.get(lane, since), in_utc(due))
        return starts

    def timers(self) -> tuple[float | None, float | None]:
        """
        Seconds until the next known job is due, and until a claim should be tried again. Negative if overdue.
        """
        due_in = min((lane.due_in - self.age for lane in self.lanes if lane.due_in > 0), default=None)
        # Also if it has passed: the claim that set it may have taken longer.
        return due_in, None if self._back_at is None else self._back_at - self.clock()

    def come_back(self, pause: float) -> None:
        """
        Ask for another claim in `pause` seconds.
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
        return None if self.database_time is None else (self.database_time - LATE_COMMIT, 0)  # nothing was due there

    def rewind(self, queue: str, priority: int, due: datetime) -> None:
        """
        Make claims read a lane from an earlier point, for a job that has its old due time back.
        """
        if lane := self.find(queue, priority):
            # SQLite compares timestamps as text. It keeps no dead rows, so the whole lane is cheap to read.
            start = "" if isinstance(lane.first, str) else due
            for prefetch in (False, True):
                mark = self.mark(lane, prefetch)
                if mark is not None and in_utc(mark[0]) >= due:  # a mark is a timestamp as the driver reads it
                    self.low_water_marks[lane, prefetch] = (start, 0)
