"""
How often a caller polls while it waits for a result, a batch or an empty queue.
"""

import time
from collections.abc import Iterator

__all__ = ["poll_intervals"]

MIN_POLL_SECONDS = 0.01
MAX_POLL_SECONDS = 0.25


def poll_intervals(timeout: float) -> Iterator[float]:
    """
    Growing pauses, until `timeout` seconds have passed.
    """
    deadline = time.monotonic() + timeout
    pause = MIN_POLL_SECONDS
    while (left := deadline - time.monotonic()) > 0:
        yield min(pause, left)
        pause = min(pause * 1.5, MAX_POLL_SECONDS)
