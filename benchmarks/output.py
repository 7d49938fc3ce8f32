"""
A job's output against DBOS's streams, on PostgreSQL: `python -m benchmarks.output`.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

import sqlalchemy as sa

from .arena import ROOT
from .environments import python_of, version_of
from .output_loads import MAX_JOBS, Load
from .sections import Count, Medians, medians, parse_arguments
from .servers import BenchServers
from .steps import PATIENCE, in_turn

MODULES = {"sqlqueue": "output_jobs", "DBOS": "output_dbos"}
MANY_JOBS, LARGE = 20, 1000
WARM_UP = Load(jobs=MANY_JOBS, values=10)
PACES = {"10 values a second": Load(jobs=1, values=30, pause=1 / 10), "75 values a second": Load(jobs=1, values=150, pause=1 / 75)}
FOLLOWED = Load(jobs=MAX_JOBS, values=3, pause=0.5)
# DBOS's client ignores the name in its URL.
FOLLOWER_NAMES = ("follower", "dbos_transact_client")
CONNECTIONS = f"SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name IN {FOLLOWER_NAMES}"

type Delays = dict[tuple[str, str], list[float]]
"""Milliseconds, by pace and contestant."""


class Process:
    """
    A contestant's writers or followers, which obey lines of JSON.
    """

    def __init__(self, popen: subprocess.Popen[str], reader: ThreadPoolExecutor) -> None:
        assert popen.stdin is not None
        assert popen.stdout is not None
        self._input, self._output, self._reader = popen.stdin, popen.stdout, reader

    def next_answer(self) -> Future[Any]:
        return self._reader.submit(lambda: json.loads(self._output.readline() or sys.exit("a contestant's process has ended")))

    def send(self, command: object) -> Future[Any]:
        print(json.dumps(command), file=self._input, flush=True)
        return self.next_answer()

    def ask(self, command: object) -> Any:
        return self.send(command).result(PATIENCE)


@contextmanager
def started(contestant: str, url: str, role: str) -> Iterator[Process]:
    # Only the private servers may be used, whatever the caller's environment names.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("DBOS", "SQLQUEUE_"))}
    python = python_of("dbos") if contestant == "DBOS" else sys.executable
    command = [str(python), "-m", f"benchmarks.{MODULES[contestant]}", url, role]
    with (
        subprocess.Popen(command, cwd=ROOT, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as popen,
        ThreadPoolExecutor(1) as reader,
    ):
        try:
            process = Process(popen, reader)
            process.next_answer().result(PATIENCE)
            yield process
        finally:
            popen.kill()


def values_per_second(writers: Process, followers: Process, load: Load) -> float:
    ids = writers.ask(load)
    seconds: float = writers.ask("go")
    followers.ask([ids, load.values])  # checks what was stored
    followers.next_answer().result(PATIENCE)
    return load.jobs * load.values / seconds


def follow_live(writers: Process, followers: Process, load: Load, count: int) -> Future[list[float]]:
    """Let `count` followers share the jobs of a load. The result is the delay of each value for each follower."""
    ids = writers.ask(load)
    followers.ask([[ids[number % len(ids)] for number in range(count)], load.values])
    writers.send("go")
    return followers.next_answer()


def most_connections(url: str, following: Future[Any]) -> int:
    most, until = 0, time.monotonic() + PATIENCE
    with sa.create_engine(url, poolclass=sa.NullPool, isolation_level="AUTOCOMMIT").connect() as connection:
        while not following.done() and time.monotonic() < until:
            most = max(most, connection.exec_driver_sql(CONNECTIONS).scalar_one())
            time.sleep(0.02)
    following.result(0)
    assert most, "the followers' connections were not recognized"
    return most


def measure(found: Medians, delays: Delays, contestant: str, url: str, asked: argparse.Namespace) -> None:
    named = sa.make_url(url).update_query_dict({"application_name": FOLLOWER_NAMES[0]}).render_as_string(hide_password=False)
    with started(contestant, url, "write") as writers, started(contestant, named, "follow") as followers:
        follow_live(writers, followers, WARM_UP, WARM_UP.jobs).result(PATIENCE)
        for jobs, values, who in ((1, asked.values, "one job"), (MANY_JOBS, asked.each, f"{MANY_JOBS} jobs at once")):
            for padding, size in ((0, "short values"), (LARGE, "values of 1 kB")):
                load = Load(jobs, values, padding)
                found.add(f"{size}, {who} (values/s)", contestant, values_per_second(writers, followers, load))
        for pace, load in PACES.items():
            delays[pace, contestant] += follow_live(writers, followers, load, 1).result(PATIENCE)
        held = most_connections(url, follow_live(writers, followers, FOLLOWED, asked.followers))
        found.add(f"connections of {asked.followers:,} followers", contestant, Count(held))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.output", description=__doc__)
    parser.add_argument("--values", type=int, default=1000, help="that one job writes alone")
    parser.add_argument("--each", type=int, default=150, help=f"values that each of {MANY_JOBS} jobs writes")
    parser.add_argument("--followers", type=int, default=1000, help=f"of {FOLLOWED.jobs} jobs, in one process")
    asked = parse_arguments(parser)
    python_of("dbos")  # fail early if it cannot be installed
    delays: Delays = defaultdict(list)
    with closing(BenchServers(os.environ)) as servers, medians("output", asked) as found:
        found.uses(server := servers.get("postgresql"))
        found.products["DBOS"] = version_of("dbos")
        for contestant in in_turn(asked.rounds, list(MODULES)):
            database = server.create_database()
            measure(found, delays, contestant, database.url, asked)
            server.drop_database(database)
        for (pace, contestant), samples in delays.items():
            percentiles = statistics.quantiles(samples, n=100, method="inclusive")
            for rank in (50, 95):
                found.add(f"delay at {pace}, p{rank} (ms)", contestant, percentiles[rank - 1])


if __name__ == "__main__":
    main()
