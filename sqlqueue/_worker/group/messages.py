"""
What the supervising process and its workers tell each other.
"""

from __future__ import annotations

from typing import NamedTuple

from ...events import Event

__all__ = ["Ended", "Failed", "Heartbeat", "Shards", "Stop"]


class Heartbeat(NamedTuple):
    has_started: bool
    """The worker has found its database and tables."""
    events: list[Event]
    """The events since the last heartbeat, for the group's metrics."""


class Ended(NamedTuple):
    reason: str


class Failed(NamedTuple):
    message: str


class Shards(NamedTuple):
    """
    Asks to replace this worker with one per shard. The supervising process may not have imported the application.
    """

    names: tuple[str, ...]


class Stop(NamedTuple):
    """
    Asks a worker to stop.

    This is not a signal, because some platforms signal every process of a service, and a worker would count the
    forwarded signal as the second one.
    """

    reason: str
    abort: bool = False
    """Return the running jobs instead of waiting for them."""
