"""
From a chunk of messages to an outcome for each.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence

from .._jobs.chunked import ItemOutcomes
from .._jobs.failure import one_line
from .._jobs.outcomes import Fail, Release
from ._destination import Destination, Message, Receipts, overtaken
from ._pool import PublisherPool
from ._throttle import Throttle

__all__ = ["Sender"]

URL_CREDENTIALS = re.compile(r"(?<=://)\S*@")


class Sender:
    """
    The worker's side of a relay.
    """

    def __init__(self, name: str, destination: Destination, *, size: int, connections: int, backoff: Callable[[int], float]) -> None:
        self.captured: list[Message] | None = None
        """Takes the messages in place of the broker."""
        self.supports_tombstones = getattr(destination, "supports_tombstones", False) is True
        self._size = size
        self._pool = PublisherPool(destination)
        self._throttle = Throttle(name, connections, backoff)

    @property
    def is_holding(self) -> bool:
        return self.captured is None and self._throttle.is_holding

    def shorten_pause(self, seconds: float, /) -> None:
        self._throttle.shorten_pause(seconds)

    def close(self) -> None:
        self._pool.close()

    def send(self, messages: Sequence[Message]) -> ItemOutcomes:
        """
        Raises:
            Release: nothing was sent.
        """
        if (captured := self.captured) is not None:
            captured.extend(messages)
            return ItemOutcomes()
        with self._throttle.turn():
            began, receipts = time.monotonic(), Receipts()
            error = self._publish(messages, receipts)
            outcomes, waiting = _sort_out(messages, receipts)
            if not waiting:
                self._throttle.succeeded()
                return outcomes
            delay = self._throttle.failed(
                _redacted(error or next(iter(receipts.postponed.values()), "the destination did not confirm them")),
                began=began,
                is_down=error is not None,
                made_progress=len(waiting) < len(messages),
                share=len(waiting) / self._size,
            )
        outcomes.update(dict.fromkeys(waiting, Release(delay)))
        return outcomes

    def _publish(self, messages: Sequence[Message], receipts: Receipts) -> str | None:
        """
        Returns the error if the broker is unavailable.
        """
        for message in messages:
            if message.is_tombstone and not self.supports_tombstones:  # its producer has another destination
                receipts.refuse(message, "the destination has no tombstones")
        if receipts.refused and not (messages := [message for message in messages if message not in receipts]):
            return None
        try:
            with self._pool.borrow() as publisher:
                # A frozen broker may store every try once it wakes up. Probing with one message keeps those duplicates few.
                if self._throttle.is_down:
                    probe, *messages = messages
                    publisher.send([probe], receipts)
                    if probe not in receipts.confirmed and probe not in receipts.refused:
                        return None
                if messages:
                    publisher.send(messages, receipts)
        except Exception as error:
            return f"{type(error).__name__}: {error}"
        return None


def _sort_out(messages: Sequence[Message], receipts: Receipts) -> tuple[ItemOutcomes, list[int]]:
    """
    Returns the failures, and the indexes of the messages to send again.

    Everything behind an unanswered message of a key is sent again, even if it was confirmed, so that the newest also arrives last.
    """
    failures, waiting, waiting_keys = ItemOutcomes(), [], set[str | None]()
    too_late = overtaken(messages, receipts) & receipts.postponed.keys() if receipts.postponed else set()
    for index, message in enumerate(messages):
        if message in receipts.refused:
            failures[index] = Fail(_redacted(receipts.refused[message]))
        elif message in too_late:
            failures[index] = Fail(f"{_redacted(receipts.postponed[message])}; a later message of its key has arrived")
        elif message not in receipts.confirmed or (message.key is not None and message.key in waiting_keys):
            waiting.append(index)
            waiting_keys.add(message.key)
    return failures, waiting


def _redacted(reason: object) -> str:
    return one_line(URL_CREDENTIALS.sub("***@", str(reason)))
