"""
The protocol between a relay and a broker.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Protocol

from sqlqueue._model.deliveries.backoff import seconds

__all__ = ["Destination", "Message", "Publisher", "Receipts", "overtaken"]


@dataclass(frozen=True, slots=True, eq=False)
class Message:
    """
    A message on its way to the broker.
    """

    id: str
    """A UUID made at the push. It is the same on every redelivery."""
    topic: str
    body: bytes = field(repr=False)
    key: str | None = field(default=None, repr=False)
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The headers from the push and from `queue.headers.fill`, such as the trace context."""
    content_type: str = "application/json"
    pushed_at: datetime | None = None
    """When it was pushed, in UTC by the database's clock. A relay always sets it."""
    is_tombstone: bool = False
    """Whether it deletes its key. Its body is empty then."""

    def json(self) -> Any:
        """
        Parse the body.
        """
        return json.loads(self.body)


class Receipts:
    """
    Collects the broker's answers. A message without an answer stays in the table and is sent again.
    """

    def __init__(self) -> None:
        self.confirmed: set[Message] = set()
        """The messages that the broker has stored."""
        self.refused: dict[Message, str] = {}
        """The reason for each refused message."""
        self.postponed: dict[Message, str] = {}
        """The reason for each postponed message."""
        self.fail_after: dict[Message, float] = {}
        """The `fail_after` of the postponed messages that have one, in seconds."""

    def __contains__(self, message: Message) -> bool:
        return message in self.confirmed or message in self.refused or message in self.postponed

    def confirm(self, message: Message) -> None:
        """
        The broker has stored the message, so it may leave the table.
        """
        self.confirmed.add(message)

    def refuse(self, message: Message, reason: str) -> None:
        """
        The broker will never take this message. It moves to the failed table with the reason.
        """
        self.refused[message] = reason

    def postpone(self, message: Message, reason: str, *, fail_after: float | timedelta | None = None) -> None:
        """
        The broker works, but does not take this message now, for example because its queue is full.

        It is sent again later.

        If a later message of its key has been confirmed, it could only arrive out of order, and moves to the failed
        table instead.

        Args:
            fail_after: for an answer that may be final, such as an unknown topic. The message moves to the failed table
                when it gets such an answer this long after the first one.
        """
        if fail_after is not None:
            self.fail_after[message] = seconds(fail_after, "fail_after")
        self.postponed[message] = reason


class Publisher(Protocol):
    """
    A connection to a broker. One thread uses it at a time.
    """

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        """
        Publish the messages, those of one key in the given order, and record the broker's answers.

        Every wait needs a timeout.

        An exception means that the broker is unavailable. Its text is logged, the answers so far count, and the
        publisher is closed.
        """

    def close(self) -> None:
        """
        Close the connection without waiting for the broker.
        """


class Destination(Protocol):
    """
    The address and settings of a broker. Creating one must not connect: producers create it too.

    It gets tombstones only if it has the attribute `supports_tombstones = True`.
    """

    def connect(self) -> Publisher:
        """
        Open a new connection.

        Workers call this from several threads. An exception means that the broker is unavailable.
        """


def overtaken(messages: Sequence[Message], receipts: Receipts) -> set[Message]:
    """
    The unconfirmed messages that precede a confirmed message with the same key.
    """
    found = set()
    keys = set()
    for message in reversed(messages):
        if message in receipts.confirmed:
            keys.add(message.key)
        elif message.key is not None and message.key in keys:
            found.add(message)
    return found
