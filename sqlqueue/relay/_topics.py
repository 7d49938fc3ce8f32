"""
What a destination has learnt about its topics.
"""

import math
import time
from collections.abc import Iterable
from datetime import timedelta

from sqlqueue._model.deliveries.backoff import seconds

from ._destination import Message, Receipts

__all__ = ["Topics"]

MAX_TOPICS = 1000  # routing keys may contain ids


class Topics:
    """
    Decides how long messages wait for a missing or forbidden topic. The connections of one destination share it.
    """

    def __init__(self, wait: float | timedelta) -> None:
        self.wait = seconds(wait, "topic_wait")
        self._accepted: set[str] = set()
        self._missing: dict[str, tuple[float, float]] = {}
        """When the broker first and last reported each topic as missing."""

    def restart_waits(self) -> None:
        """
        Restart the timers of missing topics at a new connection: a restarted broker may not know its topics yet.
        """
        self._missing = dict.fromkeys(self._missing, (-math.inf, -math.inf))

    def is_doubtful(self, topic: str) -> bool:
        return topic in self._missing or self._is_new(topic)

    def _is_new(self, topic: str) -> bool:
        return topic not in self._accepted and len(self._accepted) < MAX_TOPICS

    def accepted(self, topics: Iterable[str]) -> None:
        for topic in topics:
            self._missing.pop(topic, None)
            if self._is_new(topic):
                self._accepted.add(topic)

    def missing(self, message: Message, reason: str, receipts: Receipts) -> None:
        """
        Postpone a message whose topic is missing, or refuse it once `topic_wait` has passed.

        The wait is also timed per topic. Otherwise the messages of one key would each wait in full, one after another.
        """
        now = time.monotonic()
        first, last = self._missing.get(message.topic, (now, now))
        if now - last > self.wait:  # it may have been there in between
            first = now
        if len(self._missing) >= MAX_TOPICS:
            self._missing.clear()
        self._missing[message.topic] = first, now
        if now - first >= self.wait:
            receipts.refuse(message, reason)
        else:
            receipts.postpone(message, reason, fail_after=self.wait)

    def denied(self, message: Message, reason: str, receipts: Receipts) -> None:
        """
        Handle a permission error, which may concern one topic or all of them.

        The latter is an outage and must fail nothing. So only a new topic counts as missing, and only if others worked.
        """
        if self._accepted and self._is_new(message.topic):
            self.missing(message, reason, receipts)
        else:
            receipts.postpone(message, reason)
