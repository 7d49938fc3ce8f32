"""
How idle workers share what one of them could do for all: polls, timers for due jobs, and sweeps.

The idle workers that serve the same queues are a *fleet*. Each learns its `Place` in the fleet once a second, and they
take turns by the database's clock. So there is no leader and no message between them. If their views differ, or a
worker has died, a turn is taken twice or not at all. That costs a statement or a delay, never a job.
"""

from __future__ import annotations

from typing import NamedTuple

__all__ = ["ALONE", "LONGEST_ROUND", "Place"]

# Seconds in which every worker has a turn to poll, so that one live worker is enough to start a job within a second. It
# is no divisor of usual intervals, or jobs that come every minute would all go to one worker.
LONGEST_ROUND = 0.809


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

    def round_seconds(self, turn: float) -> float:
        """
        How long a round of polls takes. In a large fleet, turns are shorter than `turn` seconds.
        """
        return min(turn * self.size, LONGEST_ROUND)

    def earliest_poll(self, wanted: float, turn: float = LONGEST_ROUND) -> float:
        """
        `wanted` if it falls into one of this worker's turns to poll, or else the start of the next one.
        """
        length = self.round_seconds(turn) / self.size
        is_our_turn = self.size == 1 or self._into_round(wanted, length) < length
        return wanted if is_our_turn else self.next_turn(wanted, length)

    def next_turn(self, after: float, length: float) -> float:
        """
        When this worker's next turn starts, if each takes `length` seconds.
        """
        return after + length * self.size - self._into_round(after, length)

    def has_had_turn(self, since: float, now: float, length: float) -> bool:
        """
        Whether this worker should run a task that the fleet needs every `length` seconds. It last asked at `since`.
        """
        return self.size == 1 or self.next_turn(since, length) <= now

    def _into_round(self, at: float, length: float) -> float:
        """
        Seconds since this worker's last turn has started.
        """
        return (at + self.clock_offset - self.rank * length) % (length * self.size)


ALONE = Place()
