"""
Isolated jobs beside threads and Celery's prefork pool, and CPU-bound jobs on one and two processes: `python -m benchmarks.isolated`.

Workers find their queue full. The first fifth of the jobs is the warm-up, in which processes start. The database syncs every commit to
disk, while Redis writes nothing to it.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from importlib.metadata import version
from pathlib import Path

import redis
import sqlalchemy as sa

from sqlqueue import BoundJob
from tests.support.brokers import Redis
from tests.support.servers import NAMES

from . import isolated_jobs as jobs
from .sections import Medians, medians, parse_arguments
from .servers import BenchServers

STAMP_BYTES = 40
CPU_STEPS = 1_000_000
PATIENCE = 120


def jobs_per_second(command: str, count: int, **environment: str) -> float:
    with tempfile.NamedTemporaryFile() as stamps, tempfile.TemporaryFile() as log:
        environment = os.environ | environment | {"STAMPS": stamps.name}
        with subprocess.Popen([sys.executable, "-m", *command.split()], env=environment, stdout=log, stderr=log) as worker:
            until = time.monotonic() + PATIENCE
            try:
                while os.path.getsize(stamps.name) < count * STAMP_BYTES and worker.poll() is None and time.monotonic() < until:
                    time.sleep(0.1)
            finally:
                worker.terminate()
        runs = sorted(tuple(map(float, line.split())) for line in stamps)
        if len(runs) != count:
            log.seek(0)
            sys.exit(f"{command}: {len(runs)} runs of {count} jobs\n{log.read().decode()}")
    measured = runs[count // 5 :]
    return len(measured) / (max(end for _, end in measured) - measured[0][0])


def ours(url: str, job: BoundJob, count: int, options: str) -> float:
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        jobs.queue.metadata.drop_all(connection)
        jobs.queue.metadata.create_all(connection)
        jobs.queue.push_many(connection, [job] * count)
    return jobs_per_second(f"sqlqueue work --app {jobs.__name__}:queue {options}", count, SQLQUEUE_URL=url)


def celery(url: str, count: int, options: str) -> float:
    with jobs.app.connection_for_write(url) as connection:
        for _ in range(count):
            jobs.task.apply_async([0], connection=connection)
    command = f"celery --app {jobs.__name__} worker --pool prefork --without-gossip --without-mingle --without-heartbeat {options}"
    return jobs_per_second(command, count, CELERY_BROKER_URL=url)


def measure(found: Medians, url: str, broker: str, count: int) -> None:
    noop, heavy = jobs.job.bind(0), jobs.job.bind(CPU_STEPS)
    for title, job, number, setups in (
        ("no-op", noop, count, ("--concurrency 1", "--concurrency 1 --isolated", "--concurrency 2 --isolated")),
        ("no-op with a timeout", jobs.job_with_timeout.bind(0), count, ("--concurrency 1 --isolated",)),
        ("CPU-bound", heavy, max(count // 100, 10), ("--concurrency 1", "--concurrency 1 --processes 2", "--concurrency 2 --isolated")),
    ):
        for options in setups:
            found.add(f"`sqlqueue work {options}`", f"{title} (jobs/s)", ours(url, job, number, options))
    for prefetch in (4, 100):
        options = f"--concurrency 2 --prefetch-multiplier {prefetch}"
        found.add(f"Celery's prefork pool, `{options}`", "no-op (jobs/s)", celery(broker, count // 4, options))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.isolated", description=__doc__)
    parser.add_argument("--database", choices=NAMES, default="postgresql")
    parser.add_argument("--jobs", type=int, default=12_000)
    options = parse_arguments(parser)
    program = Redis.find() or sys.exit("redis-server is not installed")
    with (
        closing(BenchServers(os.environ)) as servers,
        tempfile.TemporaryDirectory() as folder,
        Redis(program, Path(folder, "redis")) as broker,
        medians("isolated", options) as found,
    ):
        with redis.Redis.from_url(broker.url) as client:
            client.config_set("appendonly", "no", "save", "")
        jobs.app.conf.broker_url = broker.url
        found.uses(server := servers.get(options.database))
        found.products["Celery"] = version("celery")
        database = server.database(Path(folder)) if server.url is None else server.create_database()
        for _ in range(options.rounds):
            measure(found, database.url, broker.url, options.jobs)
        if server.url is not None:
            server.drop_database(database)


if __name__ == "__main__":
    main()
