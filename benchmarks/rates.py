"""
A backlog behind a rate limit: `python -m benchmarks.rates`.

No-op jobs under `RateLimited(100, per=1)`, and four worker processes with their defaults. They connect through a proxy that counts round
trips. Each job is refused once and parked, which is the first phase. The second is the eight seconds after that, or less
if the backlog would run out.
"""

import argparse
import os
import time
from contextlib import closing
from typing import Any

import sqlalchemy as sa

from sqlqueue import Queue, Worker
from sqlqueue.middleware import RateLimited

from .proxy import FORK, CountingProxy
from .sections import Medians, medians, parse_arguments
from .servers import BenchServers

RATE = 100
WORKERS = 4
WINDOW = 8.0
MIN_WINDOW = 2.0
SPARE_JOBS = 50  # that still wait at the end of the second phase
PARKED_BELOW = 50  # due jobs
MAX_PARKING = 300.0


def application(url: str, starts: Any) -> tuple[Queue, Any]:
    queue = Queue(url)

    @queue.job(name="call", middleware=[RateLimited(RATE, per=1)])
    def call(number: int) -> None:
        starts[number] = time.time()

    return queue, call


def await_parking(engine: sa.Engine, queue: Queue, backlog: int) -> None:
    """Wait until the last jobs have been claimed, and refused."""
    jobs = queue.metadata.tables["sqlqueue_jobs"]
    last = sa.select(jobs.c.available_at == jobs.c.due_at, jobs.c.reserved_until).order_by(jobs.c.id.desc()).limit(PARKED_BELOW)
    until = time.monotonic() + MAX_PARKING
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        while any(is_untouched or lease_end for is_untouched, lease_end in connection.execute(last)):
            assert time.monotonic() < until, f"{backlog:,} jobs are not parked in time"
            time.sleep(0.05)


def window_for(waiting: int) -> float:
    """The seconds of the second phase. It ends before the backlog does, or permits that no job wants would count as unused."""
    seconds = min(WINDOW, (waiting - SPARE_JOBS) / RATE)
    assert seconds >= MIN_WINDOW, f"only {waiting} jobs are left after parking: use a larger backlog"
    return seconds


def measure(found: Medians, title: str, url: str, backlog: int, delay: float) -> None:
    starts = FORK.Array("d", backlog, lock=False)
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    queue, call = application(url, starts)
    queue.metadata.create_all(engine)
    with closing(CountingProxy(url, delay)) as proxy:
        workers = [FORK.Process(target=lambda: Worker(application(proxy.url, starts)[0]).run()) for _ in range(WORKERS)]
        try:
            for worker in workers:
                worker.start()
            while len(queue.workers()) < WORKERS:
                time.sleep(0.1)
            with engine.begin() as connection:
                queue.push_many(connection, [call.bind(number) for number in range(backlog)])
            pushed, trips_at_push = time.time(), proxy.round_trips
            await_parking(engine, queue, backlog)
            parked, trips_when_parked = time.time(), proxy.round_trips
            time.sleep(window_for(starts[:].count(0.0)))
            ended, trips = time.time(), proxy.round_trips
        finally:
            for worker in workers:
                worker.kill()
                worker.join()
            queue.close()

    times = sorted(start for start in starts if 0 < start <= ended)
    later = len([start for start in times if start > parked])
    assert len(times) <= 2 + RATE * (ended - pushed), "the rate is exceeded"
    a_start = (trips - trips_when_parked) / later
    for_parking = max(trips_when_parked - trips_at_push - a_start * (len(times) - later), 0) / backlog
    row = f"{title}, {backlog:,} jobs"
    found.add(row, "seconds to park", parked - pushed)
    found.add(row, "permits used, in all (%)", 100 * (len(times) - 1) / (RATE * (ended - times[0])))
    found.add(row, "in the second phase (%)", 100 * later / (RATE * (ended - parked)))
    found.add(row, "round trips a job, to park/to run", for_parking, "park")
    found.add(row, "round trips a job, to park/to run", a_start, "run")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.rates", description=__doc__)
    parser.add_argument("--databases", default="postgresql", help="also mariadb and mysql (default: %(default)s)")
    parser.add_argument("--backlogs", default="1000,100000", help="default: %(default)s")
    parser.add_argument("--delay", type=float, default=0, help="milliseconds that the proxy adds to each round trip")
    asked = parse_arguments(parser)
    with closing(BenchServers(os.environ)) as servers, medians("rates", asked) as found:
        for name in asked.databases.split(",") * asked.rounds:
            server = servers.get(name)
            for backlog in map(int, asked.backlogs.split(",")):
                database = server.create_database()
                try:
                    measure(found, found.uses(server), database.url, backlog, asked.delay / 1000)
                finally:
                    server.drop_database(database)


if __name__ == "__main__":
    main()
