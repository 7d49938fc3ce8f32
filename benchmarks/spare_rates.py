"""
Jobs under a rate limit that is never reached, beside plain jobs: `python -m benchmarks.spare_rates`.

One worker process with its defaults drains a backlog of no-op jobs. The time runs from the first start to the last.
"""

import argparse
import os
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Any

import sqlalchemy as sa

from sqlqueue import JobContext, Queue, Worker
from sqlqueue.middleware import RateLimited

from .proxy import FORK
from .sections import Count, Medians, medians, parse_arguments
from .servers import BenchServers

JOBS = 5000
TENANTS = 20
PLAIN = "no rate limit"


def tenant(context: JobContext) -> int:
    return int(context.arguments["number"]) % TENANTS


CASES: dict[str, Sequence[RateLimited]] = {
    PLAIN: [],
    "1,000,000 a second": [RateLimited(1_000_000, per=1)],
    "100,000 an hour, all as a burst": [RateLimited(100_000, per=3600, burst=100_000)],
    f"1,000,000 a second for each of {TENANTS} tenants": [RateLimited(1_000_000, per=1, key=tenant)],
    "a function that returns 1,000,000": [RateLimited(lambda context: 1_000_000, per=1)],
}


def application(url: str, middleware: Sequence[RateLimited], starts: list[float], *, is_async: bool) -> tuple[Queue, Any]:
    def call(number: int) -> None:
        starts.append(time.monotonic())

    async def call_async(number: int) -> None:
        starts.append(time.monotonic())

    queue = Queue(url)
    return queue, queue.job(name="call", middleware=list(middleware))(call_async if is_async else call)


def drain(url: str, case: str, is_async: bool, results: Any) -> None:
    starts: list[float] = []
    commits: list[object] = []
    queue, call = application(url, CASES[case], starts, is_async=is_async)
    with queue.begin() as session:
        queue.push_many(session, [call.bind(number) for number in range(JOBS)])
    sa.event.listen(sa.Engine, "commit", commits.append)
    cpu = time.process_time()
    Worker(queue, max_jobs=JOBS, stop_when_empty=True).run()
    results.send((len(starts), max(starts) - min(starts), time.process_time() - cpu, len(commits)))


def measure(found: Medians, title: str, url: str, case: str, *, is_async: bool) -> None:
    with Queue(url) as queue:
        queue.metadata.create_all(sa.create_engine(url, poolclass=sa.NullPool))
    receiver, sender = FORK.Pipe(duplex=False)
    worker = FORK.Process(target=drain, args=(url, case, is_async, sender))
    worker.start()
    sender.close()
    started, seconds, cpu, commits = receiver.recv()
    worker.join()
    assert started == JOBS, f"only {started:,} jobs have started"
    row, part = f"{title}, {case}", "async" if is_async else "plain"
    found.add(row, "jobs/s", JOBS / seconds, part)
    found.add(row, "of the rate without a limit (%)", 100 * JOBS / seconds / found.cells[f"{title}, {PLAIN}"]["jobs/s"][part][-1], part)
    found.add(row, "worker's CPU time a job (µs)", 1e6 * cpu / JOBS, part)
    found.add(row, "transactions", Count(commits), part)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.spare_rates", description=__doc__)
    parser.add_argument("--databases", default="postgresql", help="also mariadb and mysql (default: %(default)s)")
    asked = parse_arguments(parser)
    with closing(BenchServers(os.environ)) as servers, medians("spare_rates", asked) as found:
        for name in asked.databases.split(",") * asked.rounds:
            server = servers.get(name)
            for is_async in (False, True):
                for case in CASES:
                    database = server.create_database()
                    try:
                        measure(found, found.uses(server), database.url, case, is_async=is_async)
                    finally:
                        server.drop_database(database)


if __name__ == "__main__":
    main()
