"""
Throttles: rate limits and circuit breakers, which make jobs wait for a time and not for other jobs.
"""

from __future__ import annotations

from datetime import timedelta
from typing import NamedTuple

__all__ = ["BREAKER", "RATE", "Throttle"]

# The kinds, with which their keys begin.
RATE = "rate"
BREAKER = "exceptions"


class Throttle(NamedTuple):
    """
    A rate limit or a circuit breaker, for one key.
    """

    key: str
    """The key in its stored form."""
    interval: timedelta
    """The time between two permits, or the length of a breaker's pause."""
    burst: int = 1
    is_per_worker: bool = False
    """Each worker has the whole rate. The key ends with `@` and the name of a queue."""

    @property
    def kind(self) -> str:
        return self.key.partition(":")[0]

    @property
    def label(self) -> str:
        return "rate limit" if self.kind == RATE else "circuit breaker"
