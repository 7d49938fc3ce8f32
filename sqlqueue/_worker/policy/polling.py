"""
When a worker that has emptied its queues looks for jobs again, unless something wakes it.

It has the same reasons in a fleet as alone: an interval has passed, a known job is due, or it was notified. But in a
fleet it waits for its time slice, so that all workers together poll about as often as one.
"""

import math

from sqlqueue._model.deliveries.news import News

from .fleet import ALONE, LONGEST_CYCLE, Place

__all__ = ["MIN_POLL", "PollPolicy"]

MIN_POLL = 0.02  # seconds from the last job to the next poll
SLICE = LONGEST_CYCLE / 40  # about `MIN_POLL`, but a cycle of such slices is no divisor of usual intervals either
POLL_GROWTH = 0.025  # later intervals, as a fraction of the time without a job
NOTIFIED_POLL_GROWTH = 0.5  # the same while pushes notify
MAX_NOTIFIED_POLL = 3.0
NOTIFIED_BACKOFF = 0.5  # while pushes notify, polls back off as if no job had come for so many seconds
NAMED_HEAD_START = 0.1  # seconds for which a job is left to the worker that a notification has named


class PollPolicy:
    """
    Keeps the time of the next poll. Call `restart` after each claim, and then report the reasons for another.

    Args:
        poll_max: the longest interval, if the user has chosen one.
    """

    def __init__(self, poll_max: float | None) -> None:
        self.next_at = math.inf
        self.news = News.NONE
        """The most urgent notification since the last claim. A lesser one cannot bring the poll forward."""
        self.place = ALONE
        self._poll_max = poll_max
        self._slice = min(SLICE, poll_max or SLICE)

    def restart(self) -> None:
        self.next_at = math.inf
        self.news = News.NONE

    def poll_at(self, wanted: float) -> float:
        """
        Poll at this time, or in this worker's first time slice after it. Returns when that is.
        """
        at = self.place.earliest_poll(wanted, self._slice) if wanted < math.inf else wanted
        self.next_at = min(self.next_at, at)
        return at

    def poll_soon(self, now: float, *, jitter: float) -> None:
        """
        Poll after a claim that has found jobs. More may follow, and a due job hides the due times behind it.
        """
        self._poll_after(now, min(_interval(seconds=0.0, jitter=jitter), self._poll_max or math.inf))

    def back_off(self, now: float, silence: float, *, jitter: float, poll_max: float) -> None:
        """
        While pushes do not notify, poll after an interval that grows with `silence`, the seconds without a job.

        Args:
            poll_max: the longest interval on this database.
        """
        longest = self._poll_max or poll_max
        size = self.place.size
        if size > 1:
            # A worker of a fleet finds only its share of the jobs, so its silence makes its intervals longer already.
            longest = max(longest, min(longest * size, LONGEST_CYCLE))
            longest -= self.place.cycle_seconds(self._slice)  # it also waits for its slice
        self._poll_after(now, min(_interval(silence * POLL_GROWTH, jitter), longest))

    def back_off_notified(self, now: float, silence: float, *, jitter: float, listening_for: float) -> None:
        """
        While pushes notify, poll at growing intervals, to find pushes that began before the worker listened.
        """
        longest = self._poll_max or MAX_NOTIFIED_POLL
        is_alone = self.place.size == 1
        # Frequent polls would find nothing, and a notification would have to wait for them.
        silence = max(silence, min(listening_for, NOTIFIED_BACKOFF)) if is_alone else listening_for
        interval = _interval(silence * NOTIFIED_POLL_GROWTH, jitter)
        if is_alone or interval < longest:
            self._poll_after(now, min(interval, longest))
        else:
            self.next_at = min(self.next_at, self.place.next_slice(now, longest))

    def _poll_after(self, now: float, interval: float) -> None:
        """
        Poll after `interval`. In a fleet, only at the start of a time slice: near its end, the next worker polls.
        """
        place = self.place
        if place.size == 1:
            at = now + interval
        else:
            length = place.cycle_seconds(self._slice) / place.size
            at = place.next_slice(now + max(interval - length, 0.0), length)
        self.next_at = min(self.next_at, at)

    def hear(self, now: float, news: News) -> None:
        """
        Poll after a notification that has not named this worker.
        """
        self.news = max(self.news, news)
        if news is News.FOR_ANY:
            self.poll_at(now)
        else:  # the named worker almost always takes the job, so the slices are as long as they may be
            self.next_at = min(self.next_at, self.place.earliest_poll(now + NAMED_HEAD_START))

    def move(self, now: float, place: Place) -> None:
        """
        Take a new place in the fleet, and poll in its next time slice. The poll planned earlier may be far away.
        """
        has_moved = (place.rank, place.size) != (self.place.rank, self.place.size)
        self.place = place
        if has_moved:
            self.next_at = min(self.next_at, place.earliest_poll(now))


def _interval(seconds: float, jitter: float) -> float:
    return max(seconds, MIN_POLL) * (0.75 + jitter / 2)
