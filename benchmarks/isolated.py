"""
Isolated jobs beside threads and Celery's prefork pool, and CPU-bound jobs on one and two processes: `python -m benchmarks.isolated`.

Workers find their queue full. The first fifth of the jobs is the warm-up, in which processes start. The database syncs every commit to
disk, while Redis writes nothing to it.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

import redis
import sqlalchemy as sa

from sqlqueue import BoundJob
from tests.support.brokers import Redis
from tests.support.servers import NAMES

from . import isolated_jobs as jobs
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
    rate = jobs_per_second(f"sqlqueue work --app {jobs.__name__}:queue {options}", count, SQLQUEUE_URL=url)
    print(f"{rate:10,.1f} jobs/s  sqlqueue {options} ({job.name})", flush=True)
    return rate


def celery(url: str, count: int, options: str) -> float:
    with jobs.app.connection_for_write(url) as connection:
        for _ in range(count):
            jobs.task.apply_async([0], connection=connection)
    command = f"celery --app {jobs.__name__} worker --pool prefork --without-gossip --without-mingle --without-heartbeat {options}"
    rate = jobs_per_second(command, count, CELERY_BROKER_URL=url)
    print(f"{rate:10,.1f} jobs/s  Celery prefork {options}", flush=True)
    return rate


def measure(url: str, broker: str, count: int) -> None:
    print("no-op jobs")
    noop = jobs.job.bind(0)
    thread = ours(url, noop, count, "--concurrency 1")
    child, timed = (ours(url, job, count, "--concurrency 1 --isolated") for job in (noop, jobs.job_with_timeout.bind(0)))
    pool = ours(url, noop, count, "--concurrency 2 --isolated")
    peer = max(celery(broker, count // 4, f"--concurrency 2 --prefetch-multiplier {prefetch}") for prefetch in (4, 100))
    print("CPU-bound jobs")
    heavy = jobs.job.bind(CPU_STEPS)
    setups = ("--concurrency 1 --processes 1", "--concurrency 1 --processes 2", "--concurrency 2 --isolated")
    one, two, children = (ours(url, heavy, max(count // 100, 10), options) for options in setups)
    print(f"overhead of isolation: {1000 / child - 1000 / thread:.2f} ms a job, {1000 / timed - 1000 / thread:.2f} ms with a timeout")
    print(f"two children: {pool / peer:.1f} times as fast as Celery's better setting")
    print(f"CPU-bound: {two / one:.2f} times as fast on two workers, {children / one:.2f} on two children")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.isolated", description=__doc__)
    parser.add_argument("--database", choices=NAMES, default="postgresql")
    parser.add_argument("--jobs", type=int, default=12_000)
    options = parser.parse_args()
    program = Redis.find() or sys.exit("redis-server is not installed")
    with (
        closing(BenchServers(os.environ)) as servers,
        tempfile.TemporaryDirectory() as folder,
        Redis(program, Path(folder, "redis")) as broker,
    ):
        with redis.Redis.from_url(broker.url) as client:
            client.config_set("appendonly", "no", "save", "")
        jobs.app.conf.broker_url = broker.url
        server = servers.get(options.database)
        database = server.database(Path(folder)) if server.url is None else server.create_database()
        measure(database.url, broker.url, options.jobs)
        if server.url is not None:
            server.drop_database(database)


if __name__ == "__main__":
    main()
