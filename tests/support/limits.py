"""
Jobs with concurrency limits, and the keys of their slots.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Delivery, JobContext, Queue
from tests.support.internals import KeyStore, Limit, acquire_slot, tables_of
from tests.support.rows import put
from tests.support.workers import eventually, jobs


def keys_in(observer: Engine, queue: Queue) -> dict[str, Any]:
    with observer.connect() as connection:
        return {row.key: row for row in connection.execute(sa.select(tables_of(queue).keys))}


def store_of(queue: Queue) -> KeyStore:
    assert queue._database.store is not None
    return queue._database.store


def delivered(queue: Queue, observer: Engine, count: int) -> list[Delivery]:
    put(observer, queue, count)
    return queue.claim(limit=count)


def take(queue: Queue, delivery: Delivery, limit: int = 1, base: str = "a", seconds: float = 3600) -> Any:
    """The key of the slot that the delivery gets, or None."""

    def acquire(connection, tables):
        if not acquire_slot(connection, tables, delivery, Limit(base, limit, seconds)):
            return None
        return connection.scalar(sa.select(tables.keys.c.key).where(tables.keys.c.job_id == delivery.id))

    return store_of(queue).write(acquire)


class Running:
    """A handler that counts how many of it run at once."""

    def __init__(self, seconds: float = 0.01) -> None:
        self.now = self.most = 0
        self.attempts: list[int] = []
        self._seconds = seconds
        self._guard = threading.Lock()

    def __call__(self, context: JobContext) -> None:
        with self._guard:
            self.now += 1
            self.most = max(self.most, self.now)
            self.attempts.append(context.attempt)
        time.sleep(self._seconds)
        with self._guard:
            self.now -= 1


def register(queue: Queue, function: Callable[..., Any], name: str = "job", **options: Any) -> None:
    def handler(context: JobContext) -> Any:
        return function(context)

    queue.job(name=name, **options)(handler)


def wait_until_empty(observer: Engine, queue: Queue) -> None:
    eventually(lambda: not jobs(observer, queue), "all jobs have ended")
