"""
The series that a worker runs. See `_consumer/series.py` for what they are in the database.
"""

import math
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from sqlqueue._model.deliveries.outcomes import RETURNED, Status
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._worker.policy.claiming import MAX_WAIT
from sqlqueue._worker.policy.series import MAX_SERIES, SeriesPolicy

from .in_flight import InFlight

__all__ = ["OpenSeries"]

FINISHED = (Status.DONE, Status.DISCARDED)


@dataclass(slots=True)
class _Series:
    current: HeldJob
    """The member that may run. Only its settlement can end the series."""
    since: float
    """When it became the current member."""
    start_by: float
    waiting: deque[HeldJob] = field(default_factory=deque)


class OpenSeries:
    """
    Lets a follower start only after the job before it is settled. Only the settler's thread uses it.
    """

    def __init__(self, clock: Callable[[], float], in_flight: InFlight) -> None:
        self.policy = SeriesPolicy()
        self._clock = clock
        self._in_flight = in_flight
        self._open: dict[tuple[int | None, str], _Series] = {}
        """The open series, by the lease of their lead."""

    def __bool__(self) -> bool:
        return bool(self._open)

    @property
    def room(self) -> int:
        return MAX_SERIES - len(self._open)

    @property
    def waiting(self) -> int:
        return sum(len(series.waiting) for series in self._open.values())

    @property
    def start_by(self) -> float:
        return min((series.start_by for series in self._open.values() if series.waiting), default=math.inf)

    def add(self, members: Iterable[HeldJob]) -> None:
        """
        Track the newly leased jobs of series. Each lead must come before its followers.
        """
        now = self._clock()
        for held in members:
            if held.delivery.lead == held.delivery.id:
                self._open[held.lease] = _Series(held, now, now + MAX_WAIT)
            else:
                self._open[held.delivery.lead, held.delivery.token].waiting.append(held)

    def is_current(self, held: HeldJob) -> bool:
        return self._led_by(held) is not None

    def may_continue(self, held: HeldJob) -> bool:
        """
        Whether the next job of the series may run after this ended one.

        It may not if this one took a slot of another limit at its start.
        """
        series = self._led_by(held)
        if series is None or not series.waiting or held.outcome is None or held.outcome.status not in FINISHED:
            return False
        following = series.waiting[0]
        return following.outcome is None and following.delivery.limits == held.delivery.limits

    def cut_short(self, held: HeldJob) -> list[HeldJob]:
        """
        If this is the current job of a series, make it the last. Returns the followers, which have to be settled.
        """
        series = self._led_by(held)
        return [] if series is None else self._recall(series)

    def expire(self, now: float) -> list[HeldJob]:
        """
        Remove and return the followers that have waited too long. They have to be settled.
        """
        return [held for series in self._open.values() if now >= series.start_by for held in self._recall(series)]

    def advance(self, held: HeldJob, *, is_written: bool) -> HeldJob | None:
        """
        Note that a job with an order key or a limit is settled. Returns the next job of its series, if any.
        """
        delivery = held.delivery
        outcome = held.outcome
        series = self._led_by(held)
        now = self._clock()
        if held.started is not None and outcome is not None:
            if is_written and outcome.status in FINISHED and delivery.may_wait and delivery.chunk is None:
                self.policy.observe(delivery.name, now - (delivery.claimed_at if series is None else series.since))
            else:
                self.policy.observe_setback(delivery.name)
        if series is None:
            return None
        if not series.waiting:
            del self._open[delivery.lead, delivery.token]
            return None
        series.current = series.waiting.popleft()
        series.since = now
        return series.current

    def _led_by(self, held: HeldJob) -> _Series | None:
        series = self._open.get((held.delivery.lead, held.delivery.token))
        return series if series is not None and series.current is held else None

    def _recall(self, series: _Series) -> list[HeldJob]:
        followers = series.waiting
        series.waiting = deque()
        for held in followers:
            self.policy.observe_setback(held.delivery.name)
        return [held for held in followers if held.outcome is None and self._in_flight.end(held, RETURNED)]
