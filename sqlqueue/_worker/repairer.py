"""
Ends the stalls that nobody else does.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from .._consumer.consumer import Consumer
from .._lifecycle.follow_up import Stall

__all__ = ["Repairer"]

MAX_SHARE = 0.1  # of the time, for the search: it reads every order key and limit that is in use
MAX_PAUSE = 30.0


class Repairer:
    """
    Repairs a stall when it sees it for the second time, and backs off if that does not help.
    """

    def __init__(self, consumer: Consumer, wake: Callable[[], object]) -> None:
        self._consumer = consumer
        self._wake = wake
        self._sightings: dict[Stall, int] = {}
        self._not_before = 0.0

    def run(self) -> None:
        if (began := time.monotonic()) < self._not_before:
            return
        self._sightings = {stall: self._sightings.get(stall, 0) + 1 for stall in self._consumer.find_stalls()}
        self._not_before = began + min((time.monotonic() - began) / MAX_SHARE, MAX_PAUSE)
        if self._consumer.repair([stall for stall, seen in self._sightings.items() if seen in (2, 4, 8, 16) or seen % 32 == 0]):
            self._wake()
