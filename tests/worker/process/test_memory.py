"""
Memory stays flat, whatever becomes of the jobs.
"""

from __future__ import annotations

import ctypes
import gc
import logging
import os
import tracemalloc
import weakref
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.orm import Session

import sqlqueue
from sqlqueue import Discard, Fail, Fixed, JobContext, Queue, Release, Worker
from tests.support.internals import (
    DONE,
    Failure,
    Settlement,
    again_in,
    consumer_of,
    database_of,
    failing,
    memory_in_use,
    own_database,
    registry_of,
    renew_leases,
    supervisor_of,
    tables_of,
)
from tests.support.rows import put_each
from tests.support.servers import Database
from tests.support.workers import PATIENCE, eventually, working

pytestmark = [pytest.mark.any_database, pytest.mark.no_reuse]

ROUND, ROUNDS = 30, 12  # what is there however many jobs there were, must not look like much
JOBS = 6 * ROUND * ROUNDS
ENDINGS = ("done", "retrying", "failed", "released", "discarded", "lost")


class Crowd:
    """A worker, and jobs that end in every way there is."""

    def __init__(self, queue: Queue, observer: Engine, worker: Worker) -> None:
        self.queue = queue
        self.worker = worker
        self._table = tables_of(queue).jobs
        self._observer = observer
        self._seen: set[int] = set()
        for name in ENDINGS:
            queue.job(name=name, max_attempts=2, backoff=Fixed(0))(getattr(self, name))

    def done(self) -> None: ...

    def retrying(self, context: JobContext) -> None:
        if context.attempt == 1:
            raise ValueError("the first time")

    def failed(self) -> None:
        raise Fail("for good")

    def released(self, context: JobContext) -> None:
        if context.id not in self._seen:
            self._seen.add(context.id)
            raise Release
        self._seen.remove(context.id)

    def discarded(self) -> None:
        raise Discard

    def lost(self, context: JobContext) -> None:
        with self._observer.connect() as connection:
            connection.execute(sa.delete(self._table).where(self._table.c.id == context.id))

    def run(self, count: int) -> None:
        """So many of each, until nothing is held any more."""
        jobs: list[Any] = [registry_of(self.queue).find(name) for name in ENDINGS]
        with self.queue.begin() as session:
            self.queue.push_many(session, [job.bind() for job in jobs for _ in range(count)])
        assert self.queue.wait_empty(PATIENCE * 10)
        services = supervisor_of(self.worker).services
        eventually(lambda: services.settler.is_idle and not services.slots.busy, "everything is settled and forgotten")
        assert services.slots.take() is None
        assert self._seen == set()
        self.queue.failed.forget(all=True)

    def counts(self) -> Counter[str]:
        return supervisor_of(self.worker).services.in_flight.counts


@pytest.fixture
def crowd(queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture) -> Iterator[Crowd]:
    for name in ("sqlqueue", "sqlqueue.jobs"):
        caplog.set_level(logging.CRITICAL, name)  # pytest keeps every line
    if not database_of(own_database(queue).engine.dialect).locks_rows:
        with observer.connect() as connection:
            connection.exec_driver_sql("PRAGMA journal_mode = WAL")  # where all share one lock, the rounds are short
    with working(queue, concurrency=4) as worker:
        yield Crowd(queue, observer, worker)


def objects() -> int:
    gc.collect()
    # SQLAlchemy's weak references come and go by the hundred, and the driver of SQLite keeps a hundred statements for each connection.
    return sum(type(found).__name__ not in ("ReferenceType", "Statement") for found in gc.get_objects())


def own_bytes() -> int:
    """What the library's own lines have asked for; drivers fill their caches for a long while."""
    traces = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, f"{Path(sqlqueue.__file__).parent}/*")])
    return sum(found.size for found in traces.statistics("filename"))


@pytest.mark.slow
def test_no_outcome_leaves_anything_behind(crowd: Crowd) -> None:
    """W6, by the objects and bytes that are left."""
    crowd.run(ROUND)  # caches fill, pools open what they need
    tracemalloc.start()
    try:
        crowd.run(ROUND)  # what is older was not seen, and what replaces it would count
        crowd.run(1)  # the last group is kept until another one comes
        ran = 2 * ROUND + 1
        # Periodic tasks build their statements when they first run. A leak would show in every window.
        for _ in range(3):
            before, own_before = objects(), own_bytes()
            for _ in range(ROUNDS):
                crowd.run(ROUND)
            crowd.run(1)
            ran += ROUND * ROUNDS + 1
            new_objects, new_bytes = objects() - before, own_bytes() - own_before
            if new_objects < JOBS / 2 and new_bytes < 100 * JOBS:  # what is kept of a job would be hundreds
                break
        else:
            pytest.fail(f"{JOBS} jobs left {new_objects} objects and {new_bytes} bytes behind")
    finally:
        tracemalloc.stop()
    expected = {"done": 3, "retrying": 1, "failed": 1, "released": 1, "discarded": 1, "lost": 1}
    counts = crowd.counts()
    counts.pop("returned", None)  # where the machine was held up: what waited in memory was handed back, and ran later
    assert counts == {name: times * ran for name, times in expected.items()}


def memory_held() -> float:
    """Resident memory without glibc's free pages. It keeps the peak of each thread's arena, and threads reach theirs one by one."""
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(0)
    return memory_in_use()


@pytest.mark.chaos
def test_memory_is_flat_over_many_jobs(crowd: Crowd, restart_hang_timer) -> None:
    """W6, by the memory of the process. `nox -s explore` runs a million jobs."""
    count = int(os.environ.get("SQLQUEUE_CHAOS_JOBS", "100000"))
    crowd.run(5_000)  # as large as the later rounds, because this process also holds the jobs of each push
    gc.collect()
    before, highest, ran = memory_held(), 0.0, 0
    while ran < count:
        restart_hang_timer()
        crowd.run(5_000)
        ran += 5_000 * len(ENDINGS)
        highest = max(highest, memory_held())
    print(f"{ran} jobs: {before:.0f} MiB at first, {highest:.0f} MiB at most")
    assert highest - before < 20


def statements_cached(queue: Queue) -> int:
    cache: Any = own_database(queue).engine._compiled_cache
    return len(cache)


def statements_built(queue: Queue) -> int:
    caches: Any = tables_of(queue).built.values()
    return sum(cache.cache_info().currsize for cache in caches)


def every_size(queue: Queue, observer: Engine, sizes: range, prefix: str) -> None:
    """Claims, renewals and settlements with other queues, limits and group sizes each time."""
    for size in sizes:
        names = [f"{prefix}-{size}-{number}" for number in range(2)]
        put_each(observer, queue, [{"queue": names[0], "name": f"job-{size}"}] * size)
        deliveries = queue.claim(names, limit=size, lease=size)
        assert len(deliveries) == size
        renew_leases(own_database(queue), [(delivery.id, delivery.token) for delivery in deliveries], size + 1)
        outcomes = (DONE, again_in(size, f"error {size}"), failing(Failure.from_text(f"error {size}")))
        results = consumer_of(queue).writer.settle([Settlement(one, outcomes[one.id % 3]) for one in deliveries], worker="worker")
        assert len(results.settled) == size
        queue.stats()


@pytest.mark.integration
def test_what_is_remembered_of_statements_does_not_grow_with_what_they_are_about(queue: Queue, observer: Engine) -> None:
    every_size(queue, observer, range(1, 8), "early")
    cached, built = statements_cached(queue), statements_built(queue)
    assert built > 0
    every_size(queue, observer, range(8, 40), "late")
    assert statements_cached(queue) == cached
    assert statements_built(queue) == built


@pytest.mark.databases("postgresql")
def test_statements_with_an_earlier_plan_comment_are_forgotten(queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    @queue.job(name="failing")
    def fail() -> None:
        raise Fail("for good")

    @queue.job(name="kept", keep=60, unique=True, unique_for=60)
    def kept(session: Session, number: int) -> None: ...

    @queue.chunked(name="chunked")
    def chunked(session: Session, numbers: list[int]) -> None: ...

    for period in (1, 2, 3):
        monkeypatch.setattr(type(database_of(engine.dialect)), "plan_comment", lambda _, period=period: f"/* period {period} */ ")
        with queue.begin() as session:
            queue.push_many(session, [fail.bind(), kept.bind(period), kept.bind(-period), chunked.bind(1), chunked.bind(2)])
        assert queue.drain().counts == {"failed": 1, "done": 4}
    gc.collect()
    compiled = " ".join(str(found) for found in gc.get_objects() if issubclass(type(found), sa.Compiled))
    assert [compiled.count(f"/* period {period} */") for period in (1, 2, 3)] == [0, 0, 6]


def test_many_sizes_of_a_push_are_one_statement(queue: Queue, engine: Engine) -> None:
    job = queue.job(name="noop")(lambda number: None)
    sizes: list[int] = []
    for size in range(1, 40):
        with queue.begin() as session:
            queue.push_many(session, [job.bind(number) for number in range(size)])
            job.options(unique=f"key-{size}", delay=size, headers={"size": str(size)}, priority=size).push(session, size)
        cache: Any = engine._compiled_cache
        sizes.append(len(cache))
    assert sizes[-1] == sizes[2]


@pytest.mark.integration
def test_nothing_is_left_of_a_queue_that_nobody_uses_any_more(queue: Queue, database: Database, closed_engines: set[Engine]) -> None:
    """Tests make a queue each: with all that was built for thousands of them the garbage collector would be busy for good."""

    def use_another() -> weakref.ref[Any]:
        other = Queue(database.url)
        job = other.job(name="noop")(lambda number: None)
        with other.begin() as session:
            other.push_many(session, [job.bind(1), job.options(unique="a").bind(2)])
        assert Worker(other, stop_when_empty=True).run() == 0
        other.close()
        while closed_engines:
            closed_engines.pop().dispose()
        return weakref.ref(tables_of(other).jobs)

    left = use_another()
    gc.collect()
    assert left() is None
