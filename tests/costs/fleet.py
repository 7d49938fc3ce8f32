"""
Print what a fleet costs the database, when it is idle and with ten jobs of 50 ms a second. The workers run in the simulation.
"""

from __future__ import annotations

import argparse
import os
import statistics
from collections import Counter
from contextlib import closing, contextmanager, nullcontext
from typing import NamedTuple

import sqlalchemy as sa

from tests.costs import record
from tests.costs.meters import driver_meter
from tests.support.servers import NAMES, Servers
from tests.support.simulation.fleet.plans import Member, Plan
from tests.support.simulation.fleet.world import FleetWorld
from tests.support.simulation.tables import Tables

RECORDED_SIZES = (1, 30)
RECORDED_SECONDS = 10
WARM_UP = 4
"""Seconds of jobs before the measurement."""
QUIET_AFTER = 12
"""Seconds without a job before an idle fleet is measured. By then the polls of a notified worker have backed off."""
MAX_LATENESS = 0.04
"""Of a push, in seconds. Exact intervals would meet the workers' polls always at the same point."""
STARTS_A_SECOND = 100
MAX_OWN_QUEUES = 100
"""The workers of a larger fleet share their connections."""
CAUSES = ("status_query", "polls", "heartbeats", "history", "sweeps", "jobs")
CAUSE_OF_TASK = {"steering": "status_query", "schedules": "status_query", "heartbeat": "heartbeats", "dead workers": "heartbeats"}
"""Other periodic tasks are sweeps."""


class Phase(NamedTuple):
    seconds: float
    costs: Counter[tuple[str, str]]
    """By count and cause."""
    waits: list[float]
    """One for each job."""
    worker_rows: int | None
    """How many rows of the workers table were read."""


class Charges:
    """
    Takes the place of a meter's `Counter`, and books each count to the simulated thread that is running.
    """

    def __init__(self, world):
        self._world = world

    def __getitem__(self, key):
        return 0

    def __setitem__(self, key, number):
        self._world.charge(key[0], number)


class MeasuredFleet(FleetWorld):
    """
    Args:
        read_worker_rows: returns a running total.
    """

    def __init__(self, tables, size, seconds, *, with_idle=False, shares_queue=False, read_worker_rows=None):
        super().__init__(tables, 0, Plan((Member(),) * size), shares_queue=shares_queue)
        self.phases = {}
        self._seconds = seconds
        self._with_idle = with_idle
        self._read_worker_rows = read_worker_rows

    def _direct(self):
        self.start_workers(within=max(len(self.plan.members) / STARTS_A_SECOND, 1))
        if self._with_idle:
            self.scheduler.sleep(QUIET_AFTER)
            with self._measuring("idle"):
                self.scheduler.sleep(self._seconds)
        self._push_evenly(WARM_UP)
        with self._measuring("busy"):
            self._push_evenly(self._seconds)

    def _push_evenly(self, seconds):
        plan = self.plan
        for _ in range(round(seconds / plan.interval)):
            lateness = self._traffic.uniform(0, MAX_LATENESS)
            self.scheduler.sleep(lateness)
            self.push("plain", plan.queues[0], plan.job_seconds)
            self.scheduler.sleep(plan.interval - lateness)

    @contextmanager
    def _measuring(self, name):
        first_job = len(self.jobs)
        rows_before = self._read_worker_rows and self._read_worker_rows()
        self.costs.clear()
        yield
        costs = Counter()
        for (count, task), number in self.costs.items():
            costs[count, task if task in CAUSES else CAUSE_OF_TASK.get(task, "sweeps")] += number
        rows = self._read_worker_rows and self._read_worker_rows() - rows_before
        waits = [job.waits[0] if job.waits else self.scheduler.now - job.due_at for job in self.jobs[first_job:]]
        self.phases[name] = Phase(self._seconds, costs, waits, rows)


def measure(tables, size, seconds, **options):
    """The phases by their names."""
    world = MeasuredFleet(tables, size, seconds, **options)
    with driver_meter(tables.url, Charges(world)):
        world.run()
    return world.phases


def recorded_counts(url):
    """For each job, by scenario, count and cause."""
    found = {}
    with closing(Tables(url)) as tables:
        for size in RECORDED_SIZES:
            phase = measure(tables, size, RECORDED_SECONDS)["busy"]
            for (count, cause), total in (+phase.costs).items():
                found.setdefault(f"fleet_{size}", {}).setdefault(count, {})[cause] = total / len(phase.waits)
    return found


@contextmanager
def postgresql_worker_rows(connection):
    """Gives a function that returns how many rows of the workers table have been read."""
    sessions = []

    def note(driver, record):
        sessions.append(driver)

    def read():
        for driver in sessions:  # each one holds back its statistics for a second or more
            if not driver.closed:
                driver.pgconn.exec_(b"SELECT pg_stat_force_next_flush()")
        query = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'sqlqueue_workers'"
        return connection.exec_driver_sql(query).scalar_one()

    sa.event.listen(sa.Pool, "connect", note)
    try:
        yield read
    finally:
        sa.event.remove(sa.Pool, "connect", note)


@contextmanager
def mariadb_worker_rows(connection):
    query = "SELECT rows_read FROM information_schema.table_statistics WHERE table_schema = DATABASE() AND table_name = 'sqlqueue_workers'"
    before = connection.exec_driver_sql("SELECT @@GLOBAL.userstat").scalar_one()
    connection.exec_driver_sql("SET GLOBAL userstat = 1")
    try:
        yield lambda: connection.exec_driver_sql(query).scalar() or 0
    finally:
        connection.exec_driver_sql(f"SET GLOBAL userstat = {before}")


@contextmanager
def counting_worker_rows(database, url):
    """Gives None on the other databases."""
    counter = {"postgresql": postgresql_worker_rows, "mariadb": mariadb_worker_rows}.get(database, lambda connection: nullcontext())
    with sa.create_engine(url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool).connect() as connection, counter(connection) as read:
        yield read


def report(phases):
    """The lines of a table."""
    idle = phases["idle"]
    busy = phases["busy"]

    def line(label, *cells):
        return f"{label:32}" + "".join(f"{cell:>18}" for cell in cells)

    def per_second(label, total):
        return line(label, *(f"{total(phase) / phase.seconds:,.1f}" for phase in (idle, busy)))

    def total_of(count):
        return lambda phase: sum(phase.costs[count, cause] for cause in CAUSES)

    yield line("", "idle", "ten jobs a second")
    yield per_second("round trips a second", total_of("round_trips"))
    for cause in CAUSES:
        yield per_second(f"  {cause}", lambda phase, cause=cause: phase.costs["round_trips", cause])
    yield per_second("commits a second", total_of("commits"))
    if busy.worker_rows is not None:
        yield per_second("rows of workers read a second", lambda phase: phase.worker_rows)
    yield line("round trips a job", "", f"{total_of('round_trips')(busy) / len(busy.waits):,.1f}")
    yield line("median wait, ms", "", f"{1000 * statistics.median(busy.waits):.1f}")
    yield line("longest wait, ms", "", f"{1000 * max(busy.waits):.1f}")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.costs.fleet", description=__doc__)
    parser.add_argument("--database", choices=NAMES, default="postgresql")
    parser.add_argument("--workers", type=int, nargs="+", default=[30], help="one size, or several")
    parser.add_argument("--seconds", type=int, default=10, help="of virtual time for each measurement")
    parser.add_argument("--share", action="store_true", help=f"share connections also among {MAX_OWN_QUEUES} workers or fewer")
    options = parser.parse_args()
    if min(*options.workers, options.seconds) < 1:
        parser.error("--workers and --seconds must be at least 1")
    with closing(Servers(os.environ)) as servers:
        if reason := servers.missing(options.database):
            parser.error(reason)
        with (
            record.empty_database(servers.get(options.database)) as url,
            closing(Tables(url)) as tables,
            counting_worker_rows(options.database, url) as read,
        ):
            for size in options.workers:
                shares_queue = options.share or size > MAX_OWN_QUEUES
                phases = measure(tables, size, options.seconds, with_idle=True, shares_queue=shares_queue, read_worker_rows=read)
                print(f"{options.database}, workers: {size:,}", *report(phases), "", sep="\n", flush=True)


if __name__ == "__main__":
    main()
