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
    """Those since the last heartbeat, for the group's metrics."""


class Ended(NamedTuple):
    reason: str


class Failed(NamedTuple):
    message: str


class Shards(NamedTuple):
    """
    The application has shards, so each needs a worker in this one's place. The supervising process may not have imported it.
    """

    names: tuple[str, ...]


class Stop(NamedTuple):
    """
    Not a signal: some platforms signal every process of a service, and a worker would count the forwarded signal as the second one.
    """

    reason: str
    abort: bool = False
    """Return the running jobs instead of waiting for them."""
