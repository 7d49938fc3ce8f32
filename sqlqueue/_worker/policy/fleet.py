"""
How idle workers share what one of them could do for all: polls, timers for due jobs, and sweeps.

The idle workers that serve the same queues are a *fleet*. Each learns its `Place` in the fleet once a second, which
gives it a time slice by the database's clock. So there is no leader and no message between them. If their views differ,
or a worker has died, a slice is used twice or not at all. That costs a statement or a delay, never a job.
"""

from typing import NamedTuple

__all__ = ["ALONE", "LONGEST_CYCLE", "Place"]

# Seconds in which every worker has a slice to poll in, so that one live worker is enough to start a job within a
# second. It is no divisor of usual intervals, or jobs that come every minute would all go to one worker.
LONGEST_CYCLE = 0.809


class Place(NamedTuple):
    """
    A worker's position in its fleet. All times are by the worker's own clock.
    """

    rank: int = 0
    """How many of the others have a name that sorts before its own."""
    size: int = 1
    """The others, and itself."""
    clock_offset: float = 0.0
    """Seconds by which the database's clock is ahead."""

    def cycle_seconds(self, longest: float) -> float:
        """
        How long it takes until every worker has had a slice. In a large fleet, slices are shorter than `longest`.
        """
        return min(longest * self.size, LONGEST_CYCLE)

    def earliest_poll(self, wanted: float, longest: float = LONGEST_CYCLE) -> float:
        """
        `wanted` if it falls into one of this worker's time slices, or else the start of the next one.
        """
        length = self.cycle_seconds(longest) / self.size
        is_ours = self.size == 1 or self._into_cycle(wanted, length) < length
        return wanted if is_ours else self.next_slice(wanted, length)

    def next_slice(self, after: float, length: float) -> float:
        """
        When this worker's next time slice starts, if each takes `length` seconds.
        """
        return after + length * self.size - self._into_cycle(after, length)

    def has_had_slice(self, since: float, now: float, length: float) -> bool:
        """
        Whether one of this worker's time slices has begun since `since`, for work needed every `length` seconds.
        """
        return self.size == 1 or self.next_slice(since, length) <= now

    def _into_cycle(self, at: float, length: float) -> float:
        """
        Seconds since this worker's last time slice has started.
        """
        return (at + self.clock_offset - self.rank * length) % (length * self.size)


ALONE = Place()
