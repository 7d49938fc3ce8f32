"""
Throttles: rate limits and circuit breakers, which make jobs wait for a time and not for other jobs.
"""

import math
from datetime import timedelta
from typing import NamedTuple

from sqlqueue._model.key_kinds import KeyKind, split_key
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import OptionError

__all__ = ["MAX_PERMITS", "Throttle", "check_permits"]

MAX_PERMITS = 1_000_000_000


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
    cost: int = 1
    """The permits that a job asks for."""

    @property
    def settings(self) -> Throttle:
        """
        The throttle without the cost of one job.
        """
        return self if self.cost == 1 else self._replace(cost=1)

    @property
    def is_breaker(self) -> bool:
        return self.kind == KeyKind.BREAKER

    @property
    def kind(self) -> str:
        return split_key(self.key).kind

    @property
    def label(self) -> str:
        return "circuit breaker" if self.is_breaker else "rate limit"


def check_permits(value: object, name: str, least: int = 0) -> int:
    """
    Check a number of permits, and round it up.
    """
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise OptionError(f"{name} must be a number of permits, got {type_name(value)}")
    if not least <= value <= MAX_PERMITS:  # also NaN
        raise OptionError(f"{name} must be between {least:,} and {MAX_PERMITS:,}")
    return math.ceil(value)
