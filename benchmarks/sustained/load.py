"""
Runs the load, and takes the samples.
"""

import os
import re
import signal
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import sqlalchemy as sa

from tests.support.servers import PASSWORD, find_program

from ..arena import Contestant, Entry
from ..servers import BenchServers, DurablePostgreSQL, Server
from ..stamps import Reader
from .report import Sample, figures

PRODUCER = "producer"  # the role of all but the workers, so that their statements can be told apart
WARM_UP = 3.0
SPENT = """
    SELECT datname, coalesce(sum(shared_blks_hit + shared_blks_read) FILTER (WHERE userid <> to_regrole(:producer)), 0), sum(wal_bytes)
    FROM pg_stat_statements(false) JOIN pg_database ON dbid = oid GROUP BY datname"""
SIZE = "SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables WHERE relname <> 'bench_orders'"


@dataclass(frozen=True, slots=True)
class Load:
    seconds: int
    snapshot: int
    window: int
    rate: int
    commits: int
    keys: int

    @property
    def held_from(self) -> int:
        return (self.seconds - self.snapshot) // 2 // self.window * self.window

    def is_held(self, second: int) -> bool:
        return self.held_from <= second < self.held_from + self.snapshot


class CountingPostgreSQL(DurablePostgreSQL):
    def command(self) -> list[str]:
        return [*super().command(), "-c", "shared_preload_libraries=pg_stat_statements"]


@contextmanager
def private_server() -> Iterator[Server]:
    if (program := find_program("postgresql")) is None:
        raise SystemExit("the program postgres is not installed")
    with closing(BenchServers({})) as servers:
        instance = CountingPostgreSQL(program, servers.folder / "postgresql", servers.guardian.watch)
        try:
            instance.start()
            with connect(instance.url) as connection:
                connection.exec_driver_sql("CREATE EXTENSION pg_stat_statements")
                connection.exec_driver_sql(f"CREATE ROLE {PRODUCER} SUPERUSER LOGIN PASSWORD '{PASSWORD}'")
            yield Server("postgresql", instance.url, instance)
        finally:
            instance.discard()


def connect(url: sa.URL, level: str = "AUTOCOMMIT") -> sa.Connection:
    return sa.create_engine(url, poolclass=sa.NullPool, isolation_level=level).connect()


class Run:
    """
    One kind of job on one queue: a database, a producer and a worker.
    """

    def __init__(self, server: Server, entry: Entry, kind: str, load: Load, exit: ExitStack) -> None:
        self.label, self.kind = entry.label, kind
        url = server.create_database().url
        self.url = sa.make_url(url).set(username=PRODUCER)
        settings = {"kind": kind, "keys": load.keys, "rate": load.rate, "commits": load.commits}
        self.worker = exit.enter_context(closing(Contestant(entry, url, **settings)))
        self.producer = exit.enter_context(closing(Contestant(entry, self.url.render_as_string(hide_password=False), **settings)))
        self.observer = exit.enter_context(connect(self.url))
        self.holder = exit.enter_context(connect(self.url, "REPEATABLE READ"))
        self.samples: list[Sample] = []

    def start_worker(self) -> None:
        self.worker.ask("install")
        self.started = self.worker.start(1, "work_sustained")

    def start_producer(self) -> None:
        self.pushed = self.producer.start(1, "push_sustained")

    def hold_snapshot(self, is_held: bool) -> None:
        if not is_held:
            self.holder.rollback()
        elif not self.holder.in_transaction():
            self.holder.exec_driver_sql("SELECT count(*) FROM bench_orders")

    def sample(self, second: int, buffers: int, wal: int) -> str:
        """Returns a few words for the progress line."""
        memory_of(self.producer)
        size, started = int(self.observer.exec_driver_sql(SIZE).scalar_one()), count(self.started)
        self.samples.append(Sample(second, time.time(), started, buffers, wal, size, memory_of(self.worker), cpu_of(self.worker)))
        before = self.samples[-2:][0]
        return f"{max(count(self.pushed) - started, 0):>8} {(buffers - before.buffers) / max(started - before.started, 1):>7.0f}"


def measure(server: Server, pairs: Sequence[tuple[Entry, str]], load: Load) -> list[dict[str, Any]]:
    """
    Run these queues and kinds at the same time.
    """
    assert server.url is not None
    with ExitStack() as exit:
        statistics = exit.enter_context(connect(server.url))
        runs = [Run(server, entry, kind, load, exit) for entry, kind in pairs]
        for start in (Run.start_worker, Run.start_producer):
            for run in runs:
                start(run)
        for run in runs:
            run.worker.wait_for(run.started, load.rate)
        time.sleep(WARM_UP)
        print(f"{load.rate} jobs a second each. Backlog and buffers a job of: {'; '.join(f'{run.label}, {run.kind}' for run in runs)}")
        began, (idle, total) = time.monotonic(), machine_ticks()
        for second in range(load.seconds + 1):
            time.sleep(max(began + second - time.monotonic(), 0))
            if second % load.window == 0:
                rows = statistics.execute(sa.text(SPENT), {"producer": PRODUCER})
                spent = {name: (int(buffers), int(wal)) for name, buffers, wal in rows}
                columns = [run.sample(second, *spent[run.url.database]) for run in runs]
                print(f"{second:>5} s {'held' if load.is_held(second - 1) else '    '} {' |'.join(columns)}", flush=True)
            for run in runs:
                run.hold_snapshot(load.is_held(second))
        idle_after, total_after = machine_ticks()
        busy = round(1 - (idle_after - idle) / (total_after - total), 2)
        time.sleep(1)  # the last jobs start
        results = []
        for run in runs:
            count(run.started)
            check(run, load.keys)
            found = figures(run.samples, run.pushed.found, run.started.found, time.time(), (load.held_from, load.held_from + load.snapshot))
            results.append({"queue": run.label, "kind": run.kind, "machine_busy": busy} | found)
        for contestant in (contestant for run in runs for contestant in (run.producer, run.worker)):
            os.kill(contestant.pids[0], signal.SIGKILL)  # to let each worker stop in turn takes long on a busy machine
        return results


def check(run: Run, keys: int) -> None:
    numbers = [number for number, _ in run.started.found]
    assert len(set(numbers)) == len(numbers), f"{run.label}, {run.kind}: a job ran twice"
    if run.kind in ("ordered", "chunked"):
        assert sorted(numbers, key=lambda number: number % keys) == sorted(numbers, key=lambda number: (number % keys, number)), (
            f"{run.label}: jobs ran out of order"
        )


def count(stamps: Reader) -> int:
    while len(stamps.found) < stamps.count():  # one call reads only so many
        pass
    return len(stamps.found)


def memory_of(contestant: Contestant) -> int:
    """Bytes, without mapped files: the stamps are one, and it grows."""
    found = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{contestant.pids[0]}/status").read_text())
    if found is None:
        raise RuntimeError(f"{contestant.entry.label} has ended:\n{contestant.logs()}")
    return int(found.group(1)) * 1024


def cpu_of(contestant: Contestant) -> float:
    fields = Path(f"/proc/{contestant.pids[0]}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def machine_ticks() -> tuple[int, int]:
    """Idle ones, and all."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)
