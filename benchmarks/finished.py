"""
What many finished jobs cost claims, and whether pruning keeps up with a drain: `python -m benchmarks.finished`.
"""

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

from .sections import medians, parse_arguments
from .servers import BenchServers
from .waiting import empty_bench

CLAIMS = 200


def push(queue: Queue, count: int, keep: float) -> None:
    job = queue.job(name=f"keep-{keep:g}", keep=keep)(lambda number: number)
    with queue.begin() as session:
        queue.push_many(session, map(job.bind, range(count)))


def claim(queue: Queue) -> float:
    """The median milliseconds of claiming 10 jobs."""
    push(queue, 10 * CLAIMS, 0)
    times = []
    for _ in range(CLAIMS):
        began = time.perf_counter()
        assert len(queue.claim(limit=10, lease=3600)) == 10
        times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)


def prune_beside_a_drain(queue: Queue, engine: sa.Engine, count: int) -> int:
    """How many records are deleted, of four for each job. Pruning keeps up if that is more than the drain writes."""
    maintenance.PRUNE_EVERY = 0.1  # start at once, as in a drain that has been going for a while
    expired, finished = 4 * count, tables_of(queue).finished.c
    fill(engine, queue, "finished", expired, first=10**9, expires_at=datetime.now(UTC) - timedelta(hours=1))
    push(queue, count, 3600)
    Worker(queue, stop_when_empty=True).run()
    with engine.connect() as connection:
        left = connection.execute(sa.select(sa.func.count()).where(finished.name == "filler")).scalar_one()
    return expired - left


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.finished", description=__doc__)
    parser.add_argument("--database", default="postgresql", choices=("postgresql", "mariadb", "mysql", "sqlite"))
    parser.add_argument("--jobs", type=int, default=20_000, help="the size of each drain")
    parser.add_argument("--kept", type=int, default=1_000_000, help="finished jobs beside which claims are measured")
    asked = parse_arguments(parser)
    with closing(BenchServers(os.environ)) as servers, medians("finished", asked) as found:
        column = found.uses(servers.get(asked.database))
        for _ in range(asked.rounds):
            for count in (1, asked.kept):
                with empty_bench(servers, asked.database, 60) as bench:
                    fill(bench.engine, bench.queue, "finished", count, first=10**9)
                    found.add(f"a claim of ten beside {count:,} kept (ms)", column, claim(bench.queue))
            with empty_bench(servers, asked.database, 60) as bench:
                row = f"expired records deleted during a drain of {asked.jobs:,}, of {4 * asked.jobs:,}"
                found.add(row, column, prune_beside_a_drain(bench.queue, bench.engine, asked.jobs))


if __name__ == "__main__":
    main()
