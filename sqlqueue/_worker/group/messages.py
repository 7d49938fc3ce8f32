"""
What the supervising process and its workers tell each other. A worker also sends its `Health`, if it is asked to.
"""

from typing import Any, NamedTuple

from sqlqueue.events import Event

__all__ = ["Ended", "Failed", "Heartbeat", "Loaded", "Log", "LogLine", "Logged", "Shards", "Stop"]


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
    Asks the supervising process for a worker per shard instead of this one. It may not have imported the application.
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


class Loaded(NamedTuple):
    """
    The worker has imported the application. It waits for a `Log`, so the supervising process's lines are logged first.
    """

    has_log_handlers: bool


class LogLine(NamedTuple):
    level: int
    place: tuple[str, int]
    text: str
    values: tuple[object, ...]
    origin: dict[str, Any]
    """The attributes of the record that say when and in which process it was made."""


class Log(NamedTuple):
    """
    Asks a worker to log these lines of the supervising process.
    """

    lines: list[LogLine]


class Logged(NamedTuple):
    """
    A worker's confirmation that it has logged the lines of a non-empty `Log` message.
    """
