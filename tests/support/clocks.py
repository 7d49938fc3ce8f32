"""
Monotonic time that passes only when the test says so.
"""

from __future__ import annotations

from contextlib import AbstractContextManager

from sqlqueue import Queue
from tests.support.internals import own_database, set_clock
from tests.support.rows import before_each
from tests.support.stepped import SteppedWorker


class ManualClock:
    """The clock of `queue.claim()`, `queue.complete()` and `consumer_of(queue)`. Add to `now` to move it."""

    def __init__(self, queue: Queue) -> None:
        self.now = 1000.0
        set_clock(queue, lambda: self.now)


def slow_statements(queue: Queue, clock: ManualClock | SteppedWorker, seconds: float, word: str = "") -> AbstractContextManager[None]:
    """Each of the queue's own statements that contains the word takes so long on this clock."""

    def take_time(connection: object) -> None:
        clock.now += seconds

    return before_each(own_database(queue).engine, word, take_time)
