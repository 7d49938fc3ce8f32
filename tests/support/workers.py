"""
What the tests of the worker share: running one here, and looking at what it leaves behind.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Queue, Worker
from tests.support.internals import Summary, after, now, registry_of, tables_of
from tests.support.stepped import SteppedWorker

PATIENCE = 60.0  # seconds; a busy machine may need them, and no test that passes does
"""Seconds after which something that should happen at once has not happened."""


class Gate:
    """A handler says that it has come, and waits until it may go on."""

    def __init__(self) -> None:
        self._came = threading.Semaphore(0)
        self._open = threading.Event()

    def pass_through(self) -> None:
        self._came.release()
        assert self._open.wait(PATIENCE), "nobody opened the gate"

    def await_arrivals(self, count: int = 1) -> None:
        for _ in range(count):
            assert self._came.acquire(timeout=PATIENCE), "no handler came to the gate"

    def open(self) -> None:
        self.opened_at = time.monotonic()
        self._open.set()


def eventually(condition: Callable[[], Any], what: str = "") -> Any:
    """Ask until the answer is true, and return it. The pauses grow, as queries take CPU from what the test waits for."""
    began = time.monotonic()
    while not (answer := condition()):
        waited = time.monotonic() - began
        assert waited < PATIENCE, f"it never came true: {what or condition}"
        time.sleep(min(0.01 + waited / 30, 0.05))
    return answer


def push(queue: Queue, name: str, count: int = 1, /, **options: Any) -> list[int]:
    """Push a registered job without arguments, in one transaction."""
    job: Any = registry_of(queue).find(name).options(**options)
    with queue.begin() as session:
        return [job.push(session).id for _ in range(count)]


def work_off(queue: Queue, **options: Any) -> Summary:
    """Step a worker until its queues are empty."""
    worker = SteppedWorker(queue, stop_when_empty=True, **options)
    worker.run()
    return Summary(str(worker.services.reason), 0.0, worker.counts)


@contextmanager
def held_at(gate: Gate, worker: SteppedWorker, count: int = 1) -> Iterator[None]:
    """The next jobs of a stepped worker wait at the gate, each in a thread, while the test steps the services. Then they end."""
    threads = [threading.Thread(target=worker.run_slot, daemon=True) for _ in range(count)]
    worker.stalled.add("slots")
    worker.advance(0)
    for thread in threads:
        thread.start()
        gate.await_arrivals()
    worker.stalled.remove("slots")
    try:
        yield
    finally:
        gate.open()
        for thread in threads:
            thread.join(PATIENCE)


def work_off_in_threads(queue: Queue, **options: Any) -> Summary:
    """
    `work_off` for handlers that need threads, processes or the real clock. On a busy machine it may return prefetched jobs and claim them
    again, so compare the other counts one by one, or use `ends`.
    """
    worker = Worker(queue, stop_when_empty=True, **options)
    assert worker.run() == 0
    assert worker.summary is not None
    return worker.summary


def ends(summary: Summary) -> dict[str, int]:
    """How the runs of a worker with threads have ended. A returned job has not run."""
    return {status: count for status, count in summary.counts.items() if status != "returned"}


@contextmanager
def working(queue: Queue, queues: str | None = "default", **options: Any) -> Iterator[Worker]:
    """A worker in a thread, stopped at the end of the block."""
    worker = Worker(queue, queues, **options)
    worker.start()
    try:
        yield worker
    finally:
        worker.stop(PATIENCE)


def run_beside(worker: Worker) -> Future[int]:
    """`worker.run()` in a thread: what it returns or raises."""
    ended: Future[int] = Future()

    def run() -> None:
        try:
            ended.set_result(worker.run())
        except BaseException as error:
            ended.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return ended


def jobs(observer: Engine, queue: Queue) -> list[sa.RowMapping]:
    """All rows of the jobs table."""
    table = tables_of(queue).jobs
    with observer.connect() as connection:
        return list(connection.execute(sa.select(table).order_by(table.c.id)).mappings())


def failures(observer: Engine, queue: Queue) -> list[sa.RowMapping]:
    """All rows of the failed table."""
    table = tables_of(queue).failed
    with observer.connect() as connection:
        return list(connection.execute(sa.select(table).order_by(table.c.id)).mappings())


def change(observer: Engine, queue: Queue, values: Mapping[str, Any], *conditions: sa.ColumnElement[bool]) -> None:
    """Change rows of the jobs table behind the worker's back."""
    with observer.connect() as connection:
        connection.execute(sa.update(tables_of(queue).jobs).where(*conditions).values(values))


def expire(observer: Engine, queue: Queue) -> None:
    """Let every lease be a second past its end."""
    change(
        observer,
        queue,
        {"reserved_until": after(-1_000_000), "available_at": after(-1_000_000)},
        tables_of(queue).jobs.c.reserved_until.is_not(None),
    )


def make_due(observer: Engine, queue: Queue) -> None:
    """Let what waits for its next attempt be due now."""
    change(observer, queue, {"available_at": now()}, tables_of(queue).jobs.c.reserved_until.is_(None))
