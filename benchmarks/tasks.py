"""
Celery's and Dramatiq's no-op tasks on their own workers with Redis, and on `sqlqueue work`: `python -m benchmarks.tasks`.

Workers find their queue full. The first fifth of the tasks is the warm-up, in which processes start. The database syncs claims and
settlements to disk, while Redis writes nothing to it.
"""

from __future__ import annotations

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

from sqlqueue import Queue
from tests.support.brokers import Redis

from .sections import medians, parse_arguments
from .servers import BenchServers
from .stamps import Reader

MODULE = "benchmarks.tasks_noop"
PATIENCE = 120
# Title, concurrency, and the settings that MODULE reads.
SETUPS = (
    ("Celery, prefork pool of 2", 2, {"LIBRARY": "celery", "POOL": "prefork"}),
    ("Celery, prefork pool of 2, `acks_late`", 2, {"LIBRARY": "celery", "POOL": "prefork", "ACKS_LATE": "1"}),
    ("Celery, 8 threads", 8, {"LIBRARY": "celery", "POOL": "threads"}),
    ("Dramatiq, 8 threads", 8, {"LIBRARY": "dramatiq"}),
)
OWN_WORKERS = {"celery": f"celery --app {MODULE}:app worker --concurrency", "dramatiq": f"dramatiq {MODULE} --processes 1 --threads"}


def tasks_per_second(command: str, count: int, settings: dict[str, str]) -> float:
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as log:
        # Only the private servers may be used, whatever the caller's environment names.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("CELERY_", "REDIS_", "SQLQUEUE_"))}
        environment, stamps = inherited | settings | {"STAMPS": folder}, Reader(Path(folder))
        subprocess.run([sys.executable, "-m", MODULE, str(count)], env=environment, check=True)
        with subprocess.Popen([sys.executable, "-m", *command.split()], env=environment, stdout=log, stderr=log) as worker:
            until = time.monotonic() + PATIENCE
            try:
                while stamps.count() < count and worker.poll() is None and time.monotonic() < until:
                    time.sleep(0.2)
            finally:
                worker.terminate()
        runs = stamps.count()
        if sorted(number for number, _ in stamps.found) != list(range(count)):
            log.seek(0)
            sys.exit(f"{command}: not every task ran exactly once ({runs} runs of {count} tasks)\n{log.read().decode()}")
    starts = sorted(start for _, start in stamps.found)[count // 5 :]
    return (len(starts) - 1) / (starts[-1] - starts[0])


def ours(url: str, count: int, concurrency: int, settings: dict[str, str]) -> float:
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        metadata = Queue().metadata
        metadata.drop_all(connection)
        metadata.create_all(connection)
    return tasks_per_second(f"sqlqueue work --app {MODULE}:queue --concurrency {concurrency}", count, settings | {"SQLQUEUE_URL": url})


def theirs(url: str, count: int, concurrency: int, settings: dict[str, str]) -> float:
    with redis.Redis.from_url(url) as client:
        client.flushall()
    return tasks_per_second(f"{OWN_WORKERS[settings['LIBRARY']]} {concurrency}", count, settings | {"REDIS_URL": url})


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.tasks", description=__doc__)
    parser.add_argument("--tasks", type=int, default=4000)
    options = parse_arguments(parser)
    program = Redis.find() or sys.exit("redis-server is not installed")
    with (
        closing(BenchServers(os.environ)) as servers,
        tempfile.TemporaryDirectory() as folder,
        Redis(program, Path(folder, "redis")) as broker,
        medians("tasks", options) as found,
    ):
        found.uses(server := servers.get("postgresql"))
        with redis.Redis.from_url(broker.url) as client:
            client.config_set("appendonly", "no", "save", "")
            found.products |= {"Redis": client.info()["redis_version"], "Celery": version("celery"), "Dramatiq": version("dramatiq")}
        database = server.create_database()
        contestants = [("own worker with Redis (tasks/s)", theirs, broker.url), ("`sqlqueue work` (tasks/s)", ours, database.url)]
        for _ in range(options.rounds):
            for title, concurrency, settings in SETUPS:
                for column, drain, url in contestants:
                    found.add(title, column, drain(url, options.tasks, concurrency, settings))
            contestants.reverse()
        server.drop_database(database)


if __name__ == "__main__":
    main()
