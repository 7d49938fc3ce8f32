"""
Jobs that wait for each other, beside plain jobs in the same run: `python -m benchmarks.waiting [WORKLOAD…]`.

No-op jobs, one worker with its defaults, and a new database for each workload. It uses the public interface only, so it also measures
earlier releases.
"""

import argparse
import logging
import os
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass

import sqlalchemy as sa

from sqlqueue import BoundJob, Fail, Queue, Worker

from .sections import Medians, medians, parse_arguments
from .servers import BenchServers

TENANT_LIMIT = 2


@dataclass(frozen=True, slots=True)
class Result:
    jobs: int
    """How many the time is divided by."""
    seconds: float
    cpu: float
    """Seconds of this process, without the server's."""
    updates: tuple[int, ...]
    complete: bool


class Bench:
    """
    An empty queue on which one workload is measured, for at most `cap` seconds.
    """

    def __init__(self, url: str, cap: float) -> None:
        self.engine = sa.create_engine(url, poolclass=sa.NullPool)
        self.queue = Queue(url)
        self.queue.metadata.create_all(self.engine)
        self.worker = Worker(self.queue, max_time=cap)

    def drain(self, count: int, *, limit: int | None = None, ordered_by: str | None = None) -> Result:
        ran: list[int] = []

        def noop(number: int) -> None:
            ran.append(number)
            if len(ran) == count:
                self.worker.stop()

        job = (self.queue.job(name="noop", limit=limit) if limit else self.queue.job(name="noop"))(noop)
        bind = job.options(ordered_by=ordered_by).bind if ordered_by else job.bind
        self._push([bind(number) for number in range(count)])
        measured = self._measure(self.worker.run)
        assert len(set(ran)) == len(ran), "a job ran twice"
        assert not ordered_by or ran == sorted(ran), "jobs ran out of order"
        return Result(len(ran), *measured, complete=len(ran) == count)

    def tenant(self, count: int) -> Result:
        """The time until one tenant's job has run, which stands behind `count` jobs of another tenant."""
        served: set[str] = set()

        @self.queue.job(name="noop", limit=TENANT_LIMIT, limit_key=lambda context: str(context.arguments["tenant"]))
        def noop(tenant: str) -> None:
            served.add(tenant)
            if tenant == "small":
                self.worker.stop()

        self._push([*[noop.bind("large")] * count, noop.bind("small")])
        measured = self._measure(self.worker.run)
        return Result(count, *measured, complete="small" in served)

    def retry(self, count: int) -> Result:
        """The cap limits how many jobs fail beforehand. The retry is one call, and is not interrupted."""

        @self.queue.job(name="broken")
        def broken() -> None:
            raise Fail("broken")

        self._push([broken.bind()] * count)
        logging.disable(logging.ERROR)
        Worker(self.queue, stop_when_empty=True, max_time=self.worker.max_time).run()
        logging.disable(logging.NOTSET)
        failed = self.queue.failed.count()
        measured = self._measure(lambda: self.queue.failed.retry(all=True))
        assert self.queue.pending() == count
        return Result(failed, *measured, complete=failed == count)

    def _push(self, jobs: list[BoundJob]) -> None:
        with self.engine.begin() as connection:
            self.queue.push_many(connection, jobs)
            if connection.dialect.name == "postgresql":
                connection.exec_driver_sql("ANALYZE sqlqueue_jobs")

    def _measure(self, work: Callable[[], object]) -> tuple[float, float, tuple[int, ...]]:
        before = self._updates()
        began, cpu = time.perf_counter(), time.process_time()
        work()
        seconds, cpu = time.perf_counter() - began, time.process_time() - cpu
        return seconds, cpu, tuple(now - then for now, then in zip(self._updates(), before, strict=True))

    def _updates(self) -> tuple[int, ...]:
        """The server's count of updated rows: in all tables and, on PostgreSQL, in the jobs table. SQLite keeps none."""
        if self.engine.dialect.name == "sqlite":
            return ()
        with self.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            if connection.dialect.name != "postgresql":
                return (int(connection.exec_driver_sql("SHOW GLOBAL STATUS LIKE 'Handler_update'").one()[1]),)
            self.queue.close()  # a backend publishes its last counts when it exits
            backends = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend'"
            for _ in range(100):
                time.sleep(0.05)
                if connection.exec_driver_sql(backends).scalar() == 1:
                    break
            counts = "SELECT sum(n_tup_upd), sum(n_tup_upd) FILTER (WHERE relname = 'sqlqueue_jobs') FROM pg_stat_user_tables"
            return tuple(map(int, connection.exec_driver_sql(counts).one()))


WORKLOADS: dict[str, tuple[str, int, Callable[[Bench, int], Result]]] = {
    "plain": ("plain jobs", 20_000, Bench.drain),
    "limit1": ("`limit=1`", 1_000, lambda bench, count: bench.drain(count, limit=1)),
    "limit1-long": ("`limit=1`, with a long backlog to park", 10_000, lambda bench, count: bench.drain(count, limit=1)),
    "limit10": ("`limit=10`", 5_000, lambda bench, count: bench.drain(count, limit=10)),
    "ordered": ("one `ordered_by` key", 2_000, lambda bench, count: bench.drain(count, ordered_by="key")),
    "tenant": ("one tenant's job behind another's backlog", 20_000, Bench.tenant),
    "retry": ("retrying failed jobs", 10_000, Bench.retry),
}
"""The title, the size of the backlog, and what is done with it."""


def note(found: Medians, name: str, backlog: int, result: Result) -> None:
    title, jobs = WORKLOADS[name][0], max(result.jobs, 1)
    found.add(title, "backlog", backlog)
    found.add(title, "seconds", result.seconds)
    if name == "tenant":
        assert result.complete, "the job had not run at the cap"
        return
    found.add(title, "jobs/s", jobs / result.seconds)
    found.add(title, "worker's CPU a job (µs)", result.cpu / jobs * 1e6)
    if result.updates:
        found.add(title, "row updates a job", result.updates[0] / jobs)


@contextmanager
def empty_bench(servers: BenchServers, name: str, cap: float) -> Iterator[Bench]:
    server = servers.get(name)
    database = None if server.url is None else server.create_database()
    bench = Bench(database.url if database else f"sqlite:///{servers.file(f'{time.time_ns()}.db')}", cap)
    try:
        yield bench
    finally:
        bench.queue.close()
        if database:
            server.drop_database(database)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.waiting", description=__doc__)
    parser.add_argument("workloads", nargs="*", metavar="WORKLOAD", help=f"{', '.join(WORKLOADS)} (default: all)")
    parser.add_argument("--database", default="postgresql", choices=("postgresql", "mariadb", "mysql", "sqlite"))
    parser.add_argument("--cap", type=float, default=15, help="seconds after which a worker stops (default: 15)")
    parser.add_argument("--scale", type=float, default=1, help="multiplies each backlog")
    parser.add_argument("--no-fsync", action="store_true", help="private servers do not wait for the disk; nothing to quote")
    asked = parse_arguments(parser)
    if unknown := set(asked.workloads) - set(WORKLOADS):
        parser.error(f"unknown workload: {', '.join(sorted(unknown))}")
    with closing(BenchServers(os.environ)) as servers, medians("waiting", asked) as found:
        servers.durable = not asked.no_fsync
        found.uses(servers.get(asked.database))
        for name in [*(asked.workloads or WORKLOADS)] * asked.rounds:
            _, size, workload = WORKLOADS[name]
            backlog = max(1, round(size * asked.scale))
            with empty_bench(servers, asked.database, asked.cap) as bench:
                note(found, name, backlog, workload(bench, backlog))


if __name__ == "__main__":
    main()
