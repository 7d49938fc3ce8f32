"""
How long a costly search has to rest before it runs again.
"""

from __future__ import annotations

__all__ = ["MAX_PAUSE", "pause_after"]

MAX_PAUSE = 5.0  # seconds. A search may only have been slow because the network was, and a job waits for the next one


def pause_after(took: float, factor: float) -> float:
    """
    A multiple of the seconds that a search took, so that it costs a small share of the time.
    """
    return min(factor * took, MAX_PAUSE)
