"""
Celery's and Dramatiq's no-op tasks under their own commands, with Redis and with sqlqueue: `python -m benchmarks.tasks`.

Workers find their queue full. The first fifth of the tasks is the warm-up, in which processes start. The database syncs claims and
settlements to disk, while Redis writes nothing to it.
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
from typing import NamedTuple

import redis
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.brokers import Redis
from tests.support.hosts import descendants_of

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
LARGE = ("Celery, 4 children of a 200 MB application", 4, {"LIBRARY": "celery", "POOL": "prefork", "LARGE": "1"})
COMMANDS = {"celery": f"celery --app {MODULE}:app worker --concurrency", "dramatiq": f"dramatiq {MODULE} --processes 1 --threads"}


class Drain(NamedTuple):
    tasks_per_second: float
    first_task: float
    """Seconds from the start of the command."""
    megabytes: float
    """The proportional set size of all its processes after the last task."""


def megabytes(pid: int) -> float:
    sizes = [Path(f"/proc/{each}/smaps_rollup").read_text().partition("\nPss:")[2].split()[0] for each in (pid, *descendants_of(pid))]
    return sum(map(int, sizes)) * 1024 / 10**6


def run_worker(count: int, concurrency: int, settings: dict[str, str]) -> Drain:
    command = f"{COMMANDS[settings['LIBRARY']]} {concurrency}"
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as log:
        # Only the private servers may be used, whatever the caller's environment names.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("CELERY_", "REDIS_", "SQLQUEUE_"))}
        environment, stamps = inherited | settings | {"STAMPS": folder}, Reader(Path(folder))
        subprocess.run([sys.executable, "-m", MODULE, str(count)], env=environment, check=True)
        began = time.time()
        with subprocess.Popen([sys.executable, "-m", *command.split()], env=environment, stdout=log, stderr=log) as worker:
            until = time.monotonic() + PATIENCE
            try:
                while stamps.count() < count and worker.poll() is None and time.monotonic() < until:
                    time.sleep(0.2)
                memory = megabytes(worker.pid) if worker.poll() is None else 0.0
            finally:
                worker.terminate()
        runs = stamps.count()
        if sorted(number for number, _ in stamps.found) != list(range(count)):
            log.seek(0)
            sys.exit(f"{command}: not every task ran exactly once ({runs} runs of {count} tasks)\n{log.read().decode()}")
    starts = sorted(start for _, start in stamps.found)
    warm = starts[count // 5 :]
    return Drain((len(warm) - 1) / (warm[-1] - warm[0]), starts[0] - began, memory)


def ours(url: str, count: int, concurrency: int, settings: dict[str, str]) -> Drain:
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        metadata = Queue().metadata
        metadata.drop_all(connection)
        metadata.create_all(connection)
    return run_worker(count, concurrency, settings | {"SQLQUEUE_URL": url})


def theirs(url: str, count: int, concurrency: int, settings: dict[str, str]) -> Drain:
    with redis.Redis.from_url(url) as client:
        client.flushall()
    return run_worker(count, concurrency, settings | {"REDIS_URL": url})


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
        contestants = [("with Redis", theirs, broker.url), ("with sqlqueue", ours, database.url)]
        for _ in range(options.rounds):
            for title, concurrency, settings in SETUPS:
                for column, drain, url in contestants:
                    found.add(f"{title} (tasks/s)", column, drain(url, options.tasks, concurrency, settings).tasks_per_second)
            title, concurrency, settings = LARGE
            for column, drain, url in contestants:
                figures = drain(url, options.tasks, concurrency, settings)
                for row, value in zip(("drain (tasks/s)", "first task (s)", "memory (MB)"), figures, strict=True):
                    found.extra_table(title).add(row, column, value)
            contestants.reverse()
        server.drop_database(database)


if __name__ == "__main__":
    main()
