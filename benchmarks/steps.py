"""
What jobs that wait for a signal cost, how soon a signal resumes one, and steps against DBOS's: `python -m benchmarks.steps`.
"""

import argparse
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue import Queue, Worker
from tests.support.internals import step_sweep, tables_of

from .arena import ROOT
from .contestants.ours import COUNTS
from .environments import python_of, version_of
from .sections import Medians, medians, parse_arguments
from .servers import BenchServers
from .stamps import Reader
from .steps_jobs import KEY, awaiting_payment
from .waiting import Bench, empty_bench

DATABASES = ("postgresql", "mysql", "mariadb", "sqlite")
POSTGRESQL = "PostgreSQL"
STEPS, CONCURRENCY = 10, 10  # steps of a job, and jobs at once
PATIENCE, SIGNAL_PAUSE, SWEEPS = 120, 0.05, 20
KINDS = {"plain": "steps/s", "writing": "transactional steps/s"}
COMPARISON = "on PostgreSQL"  # the title of the second table
# Each contestant's module, and a count of its jobs that have not succeeded.
CONTESTANTS = {
    "sqlqueue": ("steps_jobs", "SELECT (SELECT count(*) FROM sqlqueue_jobs) + (SELECT count(*) FROM sqlqueue_failed_jobs)"),
    "DBOS": ("steps_dbos", "SELECT count(*) FROM dbos.workflow_status WHERE status <> 'SUCCESS'"),
}
PAGES = "SELECT sum(heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read) FROM pg_statio_user_tables"
INNODB_PAGES = "SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_read_requests'"

Side = dict[str, Bench]
"""The queues that have waiting jobs, or those that have none, by the title of their database."""


class Process(NamedTuple):
    popen: subprocess.Popen[bytes]
    stamps: Reader

    def wait_until(self, is_done: Callable[[], object]) -> None:
        until = time.monotonic() + PATIENCE
        while not is_done():
            if self.popen.poll() is not None or time.monotonic() > until:
                sys.exit(f"the worker has not finished its work: {self.popen.args!r}")
            time.sleep(0.2)

    def starts(self, numbers: Sequence[int]) -> dict[int, float]:
        self.stamps.count()
        assert sorted(number for number, _ in self.stamps.found) == sorted(numbers), "not everything ran exactly once"
        return dict(self.stamps.found)

    def statements(self) -> int:
        path = self.stamps.folder / "counts"
        return COUNTS.unpack(data)[0] if path.exists() and (data := path.read_bytes()) else 0


@contextmanager
def worker(url: str, *arguments: object, module: str = "steps_jobs", python: str | Path = sys.executable) -> Iterator[Process]:
    # Only the private servers may be used, whatever the caller's environment names.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("DBOS", "SQLQUEUE_"))}
    with tempfile.TemporaryDirectory() as folder:
        command = [str(python), "-m", f"benchmarks.{module}", url, folder, *map(str, arguments)]
        with subprocess.Popen(command, cwd=ROOT, env=environment) as popen:
            try:
                yield Process(popen, Reader(Path(folder)))
            finally:
                popen.terminate()


def url_of(bench: Bench) -> str:
    return bench.engine.url.render_as_string(hide_password=False)


def scalar(engine: sa.Engine, query: str) -> int:
    with engine.connect() as connection:
        return int(connection.exec_driver_sql(query).one()[-1])


def on_postgresql(bench: Bench, statement: str) -> None:
    if bench.engine.dialect.name == "postgresql":
        with bench.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            connection.exec_driver_sql(statement)


def suspend(bench: Bench, count: int) -> None:
    """A worker suspends job 1, and SQL copies its rows. One more copy is signalled, to show that copies resume."""
    queue, tables, resumed = bench.queue, tables_of(bench.queue), list[int]()
    job = queue.job(name="order")(awaiting_payment(resumed.append))
    with queue.begin() as session:
        job.push(session, 1)
    Worker(queue, max_jobs=1).run()
    with bench.engine.begin() as connection:
        for table, id in ((tables.jobs, tables.jobs.c.id), (tables.steps, tables.steps.c.id), (tables.signals, tables.signals.c.job_id)):
            present = 1
            while (more := min(present, count + 1 - present)) > 0:
                number, text = id + present, sa.cast(id + present, sa.String(20))
                new = {"id": number, "job_id": number}
                new |= {"payload": '{"number":' + text + "}"} if table is tables.jobs else {"key": KEY + text, "name": KEY + text}
                copies = sa.select(*(new.get(column.name, column) for column in table.c)).where(id <= more)
                connection.execute(table.insert().from_select(table.c.keys(), copies))
                present += more
            assert connection.scalar(sa.select(sa.func.count()).select_from(table)) == count + 1
    for table in (tables.jobs, tables.steps):
        on_postgresql(bench, f"SELECT setval(pg_get_serial_sequence('{table.name}', 'id'), {count + 1})")
    with queue.begin() as session:
        queue.signal(session, f"{KEY}{count + 1}", count + 1)
    Worker(queue, max_jobs=1, max_time=PATIENCE).run()
    assert resumed == [count + 1], "a copied job did not resume"


def in_turn(rounds: int, names: Sequence[str]) -> Iterator[str]:
    for number in range(rounds):
        yield from reversed(names) if number % 2 else names


def measure_idle(found: Medians, part: str, side: Side, window: float) -> None:
    """All databases are idle at the same time. InnoDB counts pages for the whole server, so the other side has no worker meanwhile."""

    def counts(column: str) -> dict[str, int]:
        engine, counted = side[column].engine, {"idle statements/s": workers[column].statements()}
        if engine.dialect.name != "sqlite":
            counted["idle buffers/s"] = scalar(engine, PAGES if column == POSTGRESQL else INNODB_PAGES)
        return counted

    with ExitStack() as stack:
        workers = {column: stack.enter_context(worker(url_of(bench), "idle")) for column, bench in side.items()}
        for process in workers.values():
            process.wait_until(process.statements)
        time.sleep(window / 2)  # polling backs off
        before = {column: (counts(column), time.monotonic()) for column in side}
        time.sleep(window)
        for column, (then, began) in before.items():
            for row, now in counts(column).items():
                found.add(row, column, (now - then[row]) / (time.monotonic() - began), part)


def sweep_milliseconds(sweep: Callable[[], object]) -> float:
    began = time.perf_counter()
    for _ in range(SWEEPS):
        sweep()
    return (time.perf_counter() - began) / SWEEPS * 1000


def drain(bench: Bench, count: int) -> float:
    queue, ran = Queue(url_of(bench)), list[int]()
    draining = Worker(queue, max_time=PATIENCE)
    queue.job(name="order")(awaiting_payment(ran.append))

    @queue.job(name="noop")
    def noop(number: int) -> None:
        ran.append(number)
        if len(ran) == count:
            draining.stop()

    on_postgresql(bench, "VACUUM sqlqueue_jobs")
    with queue.begin() as session:
        queue.push_many(session, map(noop.bind, range(count)))
    on_postgresql(bench, "ANALYZE sqlqueue_jobs")
    began = time.perf_counter()
    draining.run()
    seconds = time.perf_counter() - began
    queue.close()
    assert sorted(ran) == list(range(count)), "not every job ran exactly once"
    return count / seconds


def signal_latencies(bench: Bench, numbers: Sequence[int]) -> list[float]:
    """Milliseconds from just before the sender's COMMIT until `wait_for` returns."""
    sent = {}
    with worker(url_of(bench), "idle") as process, bench.engine.connect() as connection:
        process.wait_until(process.statements)
        time.sleep(1)
        for number in numbers:
            time.sleep(random.uniform(0, 2 * SIGNAL_PAUSE))
            with connection.begin():
                answer = bench.queue.signal(connection, f"{KEY}{number}", number)
                sent[number] = time.time()
            assert answer == "accepted"
        process.wait_until(lambda: process.stamps.count() >= len(numbers))
        return [(start - sent[number]) * 1000 for number, start in process.starts(numbers).items()]


def steps_per_second(servers: BenchServers, contestant: str, kind: str, count: int) -> float:
    server, total, (module, unfinished) = servers.get("postgresql"), count * STEPS, CONTESTANTS[contestant]
    database, python = server.create_database(), python_of("dbos") if contestant == "DBOS" else sys.executable
    engine = sa.create_engine(database.url, poolclass=sa.NullPool)
    with worker(database.url, kind, count, STEPS, CONCURRENCY, module=module, python=python) as process:
        process.wait_until(lambda: process.stamps.count() >= total)
        process.wait_until(lambda: not scalar(engine, unfinished))
        starts = sorted(process.starts(range(total)).values())[total // 5 :]
    assert scalar(engine, "SELECT count(*) FROM bench_orders") == total * (kind == "writing"), "not every row was written exactly once"
    server.drop_database(database)
    return (len(starts) - 1) / (starts[-1] - starts[0])


def measure_waiting(found: Medians, servers: BenchServers, asked: argparse.Namespace) -> None:
    with ExitStack() as stack:
        sides: dict[str, Side] = {
            part: {found.uses(servers.get(name)): stack.enter_context(empty_bench(servers, name, PATIENCE)) for name in DATABASES}
            for part in ("without", "with")
        }
        signals = asked.rounds * asked.signals  # these jobs come on top, so that enough remain
        waiting = {column: asked.waiting + signals * (column == POSTGRESQL) for column in sides["with"]}
        for column, bench in sides["with"].items():
            suspend(bench, waiting[column])
        for side in sides.values():
            on_postgresql(side[POSTGRESQL], "VACUUM ANALYZE")
        # Idle work comes first, because the servers clean up after a drain.
        for part in in_turn(asked.rounds, list(sides)):
            measure_idle(found, part, sides[part], asked.window)
        sweeps = {part: {column: step_sweep(bench.queue) for column, bench in side.items()} for part, side in sides.items()}
        for part in in_turn(asked.rounds, list(sides)):
            for column, sweep in sweeps[part].items():
                found.add("sweep (ms/minute)", column, sweep_milliseconds(sweep), part)
        for column in waiting:
            for part in in_turn(asked.rounds, list(sides)):
                found.add("drain (jobs/s)", column, drain(sides[part][column], asked.jobs), part)
        for column, bench in sides["with"].items():
            assert scalar(bench.engine, "SELECT count(*) FROM sqlqueue_signals WHERE state = 'waiting'") == waiting[column]
        numbers, bench = random.sample(range(1, waiting[POSTGRESQL] + 1), signals), sides["with"][POSTGRESQL]
        samples = [sample for first in range(asked.rounds) for sample in signal_latencies(bench, numbers[first :: asked.rounds])]
        percentiles = statistics.quantiles(samples, n=100, method="inclusive")
        for rank in (50, 99):
            found.extra_table(COMPARISON).add(f"signal latency, p{rank} (ms)", "sqlqueue", percentiles[rank - 1])


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.steps", description=__doc__)
    parser.add_argument("--waiting", type=int, default=100_000, help="jobs that wait for a signal")
    parser.add_argument("--window", type=float, default=10, help="seconds in which idle work is counted")
    parser.add_argument("--jobs", type=int, default=20_000, help="the size of each drain")
    parser.add_argument("--signals", type=int, default=150, help="in each round")
    parser.add_argument("--workflows", type=int, default=300, help=f"jobs of {STEPS} steps in each round")
    asked = parse_arguments(parser)
    python_of("dbos")  # fail early if it cannot be installed
    with closing(BenchServers(os.environ)) as servers, medians("steps", asked) as found:
        measure_waiting(found, servers, asked)
        found.products["DBOS"] = version_of("dbos")
        for kind, row in KINDS.items():
            for contestant in in_turn(asked.rounds, list(CONTESTANTS)):
                found.extra_table(COMPARISON).add(row, contestant, steps_per_second(servers, contestant, kind, asked.workflows))


if __name__ == "__main__":
    main()
