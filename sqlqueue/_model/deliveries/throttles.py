"""
Throttles: rate limits and circuit breakers, which make jobs wait for a time and not for other jobs.
"""

from datetime import timedelta
from typing import NamedTuple

from sqlqueue._model.key_kinds import KeyKind, split_key

__all__ = ["Throttle"]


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
    def is_breaker(self) -> bool:
        return self.kind == KeyKind.BREAKER

    @property
    def kind(self) -> str:
        return split_key(self.key).kind

    @property
    def label(self) -> str:
        return "circuit breaker" if self.is_breaker else "rate limit"
