"""
An idle worker, and pushes that should wake it.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Queue
from tests.support.internals import own_database
from tests.support.rows import Trap, at_statement
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE


class Runs:
    """A job that only says that it has run."""

    def __init__(self, queue: Queue) -> None:
        self.queue = queue
        self.count = 0
        queue.job(name="note")(self._note)

    def _note(self) -> None:
        self.count += 1

    def await_wakeups(self, worker: SteppedWorker, count: int = 1) -> None:
        """Until so many more have run. The worker's clock stands still."""
        count, until = self.count + count, time.monotonic() + PATIENCE
        worker.advance(0)
        while self.count < count:
            left = until - time.monotonic()
            assert left > 0, "nobody woke up"
            worker.hear(left)
            worker.advance(0)


@contextmanager
def asleep(queue: Queue, queues: str | None = "default", *, searches_take: float = 0.0, **options: Any) -> Iterator[SteppedWorker]:
    """A worker that has found nothing, and listens."""
    url = own_database(queue).engine.url
    with SteppedWorker(queue, queues, listens=True, **options) as worker:
        if url.get_backend_name() == "sqlite":  # only a poll finds a write within the same tick of the file system's clock as the last
            os.utime(str(url.database), (0, 0))
        if searches_take:  # only the second slow search in a row postpones the next
            with taking(worker, searches_take):
                worker.services.consumer.source.due_in(worker.worker.queues)
        with taking(worker, searches_take):
            worker.step("claimer")
        worker.advance(0)
        yield worker


def taking(worker: SteppedWorker, seconds: float) -> Any:
    """The next statement takes so long."""

    def take(connection: sa.Connection) -> None:
        worker.now += seconds

    return at_statement(own_database(worker.worker.queue).engine, Trap(take))


def from_elsewhere(engine: Engine, queue: Queue, name: str = "default", **options: Any) -> None:
    """A push on a plain Connection, of which no worker of this process hears by itself."""
    with engine.begin() as connection:
        queue.push_named(connection, "note", {}, queue=name, **options)
