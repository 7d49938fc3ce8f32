"""
Decides when a relay may send, so that a broker in trouble costs a worker few slots, few statements and few log lines.
"""

import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from sqlqueue._model.deliveries.outcomes import Release
from sqlqueue._model.logs import LOG_AGAIN_AFTER, log

__all__ = ["Backpressure"]

MAX_WAIT = 1.0  # seconds for which a chunk may occupy a slot without sending


class Backpressure:
    """
    Lets a relay send at most `connections` chunks at once.

    In an outage it allows none during a backoff, and then one at a time until the broker answers.
    """

    def __init__(self, name: str, connections: int, backoff: Callable[[int], float]) -> None:
        self.is_down = False
        self._name = name
        self._connections = connections
        self._backoff = backoff
        self._changed = threading.Condition()
        self._sending = 0
        self._failures = 0
        self._is_congested = False
        self._has_warned = False
        self._resume_at = -math.inf
        self._failed_at = -math.inf
        self._down_at = -math.inf
        self._warned_at = {True: -math.inf, False: -math.inf}
        """The last warning about an outage (True) and about anything else, so that a missing topic hides no outage."""

    @property
    def is_backing_off(self) -> bool:
        """
        Whether claiming more messages is pointless.
        """
        return self._is_congested or (self.is_down and self._sending > 0) or time.monotonic() < self._resume_at

    @property
    def uptime(self) -> float:
        """
        Seconds since the broker was last found to be unavailable.
        """
        return time.monotonic() - self._down_at

    @contextmanager
    def admit(self) -> Iterator[None]:
        """
        Wait briefly for permission to send a chunk.

        Raises:
            Release: the chunk cannot be sent now.
        """
        with self._changed:
            if not self._changed.wait_for(lambda: self._sending < (1 if self.is_down else self._connections), MAX_WAIT):
                self._is_congested = True
                raise Release
            if self.is_down:
                pause = self._resume_at - time.monotonic()
                if pause > 0:
                    raise Release(pause)
            self._sending += 1
        try:
            yield
        finally:
            with self._changed:
                self._sending -= 1
                self._is_congested = False
                self._changed.notify_all()

    def shorten_pause(self, seconds: float) -> None:
        with self._changed:
            self._resume_at -= seconds
            self._down_at -= seconds

    def succeeded(self) -> None:
        with self._changed:
            if self._has_warned and self.is_down:
                log.warning("relay %s: the broker is back", self._name)
            self._failures = 0
            self.is_down = False
            self._has_warned = False

    def failed(self, reason: str, *, began: float, is_down: bool, made_progress: bool, share: float) -> float:
        """
        Back off after a send in which the broker did not take all messages. Returns the seconds until those are due.

        Args:
            share: their fraction of a full chunk. While the broker is up it scales the pause, so that a few messages
                for a full queue hardly delay the others.
        """
        with self._changed:
            now = time.monotonic()
            if made_progress or not self._failures:
                self._failures = 1
            elif began > self._failed_at:  # chunks that fail together count once
                self._failures += 1
            delay = self._backoff(self._failures)
            self.is_down = is_down
            self._failed_at = now
            self._down_at = now if is_down else self._down_at
            self._resume_at = max(self._resume_at, now + delay * (1 if is_down else share))
            self.warn(reason, is_down=is_down)
            return delay

    def warn(self, reason: str, *, is_down: bool) -> None:
        with self._changed:
            now = time.monotonic()
            if now - self._warned_at[is_down] >= LOG_AGAIN_AFTER:
                self._warned_at[is_down] = now
                self._has_warned = True
                log.warning("relay %s: messages wait in the database: %s", self._name, reason)
