"""
A short cache for counts that read whole tables.
"""

import threading
import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import Any

from sqlqueue._database.connections.reporting import OutOfTime

__all__ = ["MAX_CACHE_SECONDS", "Cache", "unless_out_of_time"]

CACHE_FROM = 0.25  # seconds that a count has to take before it is cached
MAX_CACHE_SECONDS = 60.0  # even the slowest count is repeated this often
CACHE_FACTOR = 20
MAX_CACHED = 100


@dataclass(slots=True)
class _Entry:
    lock: threading.Lock = field(default_factory=threading.Lock)
    value: Any = None
    computed_at: float = 0.0
    expires_at: float = 0.0


class Cache:
    """
    Caches a slow result for a multiple of the time it took, so that any number of readers cost the database little.
    """

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._entries: dict[Hashable, _Entry] = {}

    def get[T](self, key: Hashable, compute: Callable[[], T]) -> tuple[T | None, float]:
        """
        Return a cached or newly computed value, and its age in seconds. A timeout gives None, and is cached too.
        """
        with self._guard:
            entry = self._entries.pop(key, _Entry())
            self._entries[key] = entry  # the most recently used entry comes last
            if len(self._entries) > MAX_CACHED:
                del self._entries[next(iter(self._entries))]
        with entry.lock:
            began = time.monotonic()
            if began < entry.expires_at:
                return entry.value, began - entry.computed_at
            entry.value = unless_out_of_time(compute)
            entry.computed_at = began
            took = time.monotonic() - began
            if took >= CACHE_FROM:
                entry.expires_at = began + took + min(CACHE_FACTOR * took, MAX_CACHE_SECONDS)
            return entry.value, 0.0

    def clear(self) -> None:
        with self._guard:
            self._entries.clear()


def unless_out_of_time[T](compute: Callable[[], T]) -> T | None:
    try:
        return compute()
    except OutOfTime:
        return None
