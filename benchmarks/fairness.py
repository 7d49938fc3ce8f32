"""
What `fair_by` and weighted queues achieve and cost: `python -m benchmarks.fairness [SCENARIO…]`.

One worker with ten slots, and a new database for each scenario. Without `--publish`, a median that misses its goal makes the exit code 1.
"""

import argparse
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, NamedTuple

import sqlalchemy as sa

from sqlqueue import Worker

from .sections import medians, parse_arguments
from .servers import BenchServers
from .waiting import Bench, empty_bench

DATABASES = ("postgresql", "mariadb", "mysql", "sqlite")
BACKLOG, KEYS, DELAYED_KEYS = 20_000, 1_000, 99_000
JOB_SECONDS, NEWCOMERS, PATIENCE = 0.05, 3, 30.0


class Figure(NamedTuple):
    name: str
    value: float
    least: float = 0.0
    most: float = float("inf")


Rates = dict[str, float]
"""Jobs a second, by the scenarios that have run."""


def server_cpu() -> float:
    """Seconds of all processes that this one has started, which are the private server's. Linux only."""
    stats = {}
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            stats[file.parent.name] = file.read_text().rpartition(")")[2].split()
    children = {pid for pid, fields in stats.items() if fields[1] == str(os.getpid())}
    ticks = (int(tick) for pid, fields in stats.items() if {pid, fields[1]} & children for tick in fields[11:15])
    return sum(ticks) / os.sysconf("SC_CLK_TCK")


def push(bench: Bench, job: Any, count: int, keys: int, **options: Any) -> None:
    """The jobs of one key follow each other. The names of delayed keys sort between the others."""
    suffix = ":later" * bool(options.get("delay"))
    kinds = [job.options(fair_by=f"tenant:{key}{suffix}", **options) for key in range(keys)] or [job.options(**options)]
    with bench.engine.begin() as connection:
        bench.queue.push_many(connection, [kinds[number * len(kinds) // count].bind(number) for number in range(count)])
        if connection.dialect.name == "postgresql":
            connection.exec_driver_sql("ANALYZE sqlqueue_jobs")


def newcomer(bench: Bench, tenants: int, delayed: int = 0) -> Iterator[Figure]:
    """The longest wait of a few newcomers behind jobs of 50 ms, and the slots in use meanwhile."""
    busy, arrived = list[float](), threading.Event()

    @bench.queue.job(name="job")
    def job(number: int) -> None:
        began = time.perf_counter()
        if number < 0:
            arrived.set()
        time.sleep(JOB_SECONDS)
        busy.append(time.perf_counter() - began)

    push(bench, job, BACKLOG, tenants)
    if delayed:
        push(bench, job, delayed, delayed, delay=3600)
    worker, waits = Worker(bench.queue), []
    worker.start()
    while len(busy) < 100:
        time.sleep(0.01)
    began, before = time.perf_counter(), len(busy)
    for number in range(NEWCOMERS):
        time.sleep(0.5)
        arrived.clear()
        with bench.queue.begin() as session:
            job.options(fair_by=f"tenant:new{number}").push(session, -1)
        pushed = time.perf_counter()
        arrived.wait(PATIENCE)
        waits.append(time.perf_counter() - pushed)
    slots = sum(busy[before:]) / (time.perf_counter() - began)
    worker.stop()
    yield Figure("longest wait of a newcomer (s)", max(waits), most=float("inf") if delayed else 2)
    yield Figure("slots in use", slots, least=0 if delayed else 9)


def drain(bench: Bench, rates: Rates, name: str, keys: int, delayed: int = 0, *, goal: tuple[str, float] = ("", 0)) -> Iterator[Figure]:
    """No-op jobs. `goal` is a share of the rate of an earlier scenario."""
    ran, statements = list[int](), list[None]()

    @bench.queue.job(name="job")
    def job(number: int) -> None:
        ran.append(number)
        if len(ran) == BACKLOG:
            bench.worker.stop()

    def count(*_: object) -> None:
        statements.append(None)

    push(bench, job, BACKLOG, keys)
    if delayed:
        push(bench, job, delayed, delayed, delay=3600)
    sa.event.listen(sa.Engine, "before_cursor_execute", count)
    server = server_cpu()
    began, cpu = time.perf_counter(), time.process_time()
    bench.worker.run()
    rates[name], cpu = len(ran) / (time.perf_counter() - began), time.process_time() - cpu
    sa.event.remove(sa.Engine, "before_cursor_execute", count)
    assert len(set(ran)) == len(ran), "a job ran twice"
    yield Figure("jobs/s", rates[name])
    yield Figure("CPU a job in worker and server (µs)", (cpu + server_cpu() - server) / len(ran) * 1e6)
    yield Figure("statements for 1,000 jobs", len(statements) / len(ran) * 1000)
    if goal[0] in rates:
        yield Figure(f"share of the rate of `{goal[0]}`", rates[name] / rates[goal[0]], least=goal[1])


def weighted(bench: Bench) -> Iterator[Figure]:
    ran: list[str] = []

    @bench.queue.job(name="job")
    def job(name: str) -> None:
        ran.append(name)

    with bench.queue.begin() as session:
        bench.queue.push_many(session, [job.options(queue=name).bind(name) for name in ["default"] * 2000 + ["high"] * 2000])
    Worker(bench.queue, {"high": 3, "default": 1}, stop_when_empty=True).run()
    yield Figure("starts that go to `high`, of 1,000", ran[:1000].count("high"), least=675, most=825)


SCENARIOS: dict[str, Callable[[Bench, Rates], Iterator[Figure]]] = {
    "behind-1": lambda bench, rates: newcomer(bench, 1),
    "behind-10": lambda bench, rates: newcomer(bench, 10),
    "behind-10-of-100k": lambda bench, rates: newcomer(bench, 10, KEYS + DELAYED_KEYS - 10),
    "plain": lambda bench, rates: drain(bench, rates, "plain", 0),
    "1k-keys": lambda bench, rates: drain(bench, rates, "1k-keys", KEYS, goal=("plain", 0.6)),
    "100k-keys": lambda bench, rates: drain(bench, rates, "100k-keys", KEYS, DELAYED_KEYS, goal=("1k-keys", 0.5)),
    "weighted": lambda bench, rates: weighted(bench),
}


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.fairness", description=__doc__)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=f"{', '.join(SCENARIOS)} (default: all)")
    parser.add_argument("--database", action="append", choices=DATABASES, help="repeatable (default: all)")
    parser.add_argument("--no-fsync", action="store_true", help="private servers do not wait for the disk; nothing to quote")
    asked = parse_arguments(parser)
    if unknown := set(asked.scenarios) - set(SCENARIOS):
        parser.error(f"unknown scenario: {', '.join(sorted(unknown))}")
    goals: dict[tuple[str, str], Figure] = {}
    with medians("fairness", asked) as found:
        for database in asked.database or DATABASES:
            with closing(BenchServers(os.environ)) as servers:
                servers.durable, rates = not asked.no_fsync, Rates()
                column = found.uses(servers.get(database))
                for name in [name for name in SCENARIOS if name in (asked.scenarios or SCENARIOS)] * asked.rounds:
                    with empty_bench(servers, database, PATIENCE) as bench:
                        for figure in SCENARIOS[name](bench, rates):
                            found.add(row := f"`{name}`: {figure.name}", column, figure.value)
                            goals[row, column] = figure
    misses = [(row, column) for (row, column), goal in goals.items() if not goal.least <= found.median(row, column) <= goal.most]
    for row, column in misses:
        print(f"missed on {column}: {row}")
    return int(bool(misses) and not asked.publish)


if __name__ == "__main__":
    sys.exit(main())
