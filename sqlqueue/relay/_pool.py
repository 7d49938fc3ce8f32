"""
The open connections of a relay.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ._destination import Destination, Publisher

__all__ = ["Blocked", "PublisherPool"]


class Blocked(TimeoutError):
    """
    The broker blocks publishers, and would not notice a closed connection. So the pool keeps the connection open.
    """


class PublisherPool:
    """
    Lends each broker connection to one thread at a time.
    """

    def __init__(self, destination: Destination) -> None:
        self._destination = destination
        self._lock = threading.Lock()
        self._idle: dict[int, list[Publisher]] = {}
        """Idle publishers by process id: a forked child must neither use nor close its parent's sockets."""

    @contextmanager
    def borrow(self) -> Iterator[Publisher]:
        with self._lock:
            idle = self._idle.setdefault(os.getpid(), [])
            publisher = idle.pop() if idle else None
        if publisher is None:
            publisher = self._destination.connect()
        try:
            yield publisher
        except BaseException as error:
            self.close()  # the others lead to the same broker
            if isinstance(error, Blocked):
                with self._lock:
                    idle = self._idle.setdefault(os.getpid(), [])
            raise
        finally:
            with self._lock:
                is_kept = self._idle.get(os.getpid()) is idle
                if is_kept:
                    idle.append(publisher)
            if not is_kept:
                _close(publisher)

    def close(self) -> None:
        """
        Close idle publishers now, and borrowed ones when they come back. The pool stays usable.
        """
        with self._lock:
            idle = self._idle.pop(os.getpid(), [])
        for publisher in idle:
            _close(publisher)


def _close(publisher: Publisher) -> None:
    with suppress(Exception):
        publisher.close()
