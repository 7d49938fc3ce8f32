"""
What keeping finished jobs costs, beside a plain drain in the same run: `python -m benchmarks.finished`.
"""

from __future__ import annotations

import argparse
import os
import statistics
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta

import sqlalchemy as sa

from sqlqueue import Queue, Worker
from tests.support.internals import maintenance, tables_of
from tests.support.large_tables import fill

from .servers import BenchServers
from .waiting import empty_bench

CLAIMS, ROUNDS = 200, 3


def push(queue: Queue, count: int, keep: float) -> None:
    job = queue.job(name=f"keep-{keep:g}", keep=keep)(lambda number: number)
    with queue.begin() as session:
        queue.push_many(session, map(job.bind, range(count)))


def drain(queue: Queue, count: int, keep: float) -> float:
    """Jobs a second."""
    push(queue, count, keep)
    began = time.perf_counter()
    Worker(queue, stop_when_empty=True).run()
    return count / (time.perf_counter() - began)


def claim(queue: Queue) -> float:
    """The median milliseconds of claiming 10 jobs."""
    push(queue, 10 * CLAIMS, 0)
    times = []
    for _ in range(CLAIMS):
        began = time.perf_counter()
        assert len(queue.claim(limit=10, lease=3600)) == 10
        times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)


def prune_beside_a_drain(queue: Queue, engine: sa.Engine, count: int) -> str:
    """Pruning keeps up if it deletes more records than the drain writes."""
    maintenance.PRUNE_EVERY = 0.1  # start at once, as in a drain that has been going for a while
    expired, finished = 4 * count, tables_of(queue).finished.c
    fill(engine, queue, "finished", expired, first=10**9, expires_at=datetime.now(UTC) - timedelta(hours=1))
    rate = drain(queue, count, 3600)
    with engine.connect() as connection:
        left = connection.execute(sa.select(sa.func.count()).where(finished.name == "filler")).scalar_one()
    return f"{count:,} kept at {rate:,.0f} jobs/s, while {expired - left:,} of {expired:,} expired ones were deleted"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.finished", description=__doc__)
    parser.add_argument("--database", default="postgresql", choices=("postgresql", "mariadb", "mysql", "sqlite"))
    parser.add_argument("--jobs", type=int, default=20_000, help="the size of each drain")
    parser.add_argument("--kept", type=int, default=1_000_000, help="finished jobs beside which claims are measured")
    asked = parser.parse_args()
    with closing(BenchServers(os.environ)) as servers:
        print(asked.database, servers.get(asked.database).version)
        rates: dict[int, list[float]] = {0: [], 3600: []}
        for keep in [*rates] * ROUNDS:
            with empty_bench(servers, asked.database, 60) as bench:
                rates[keep].append(drain(bench.queue, asked.jobs, keep))
        plain, kept = map(statistics.median, rates.values())
        print(f"drain: {plain:,.0f} jobs/s without keep, {kept:,.0f} with it: {kept / plain:.2f}", flush=True)
        for count in (1, asked.kept):
            with empty_bench(servers, asked.database, 60) as bench:
                fill(bench.engine, bench.queue, "finished", count, first=10**9)
                print(f"claim of 10 beside {count:,} kept: {claim(bench.queue):.2f} ms", flush=True)
        with empty_bench(servers, asked.database, 60) as bench:
            print("pruning:", prune_beside_a_drain(bench.queue, bench.engine, asked.jobs))


if __name__ == "__main__":
    main()
