"""
What is measured. `python -m tests.costs.scenarios` reads the URL of an empty database, and prints the counts for each job as JSON.

It takes a process of its own: it stops the clock, and what other tests have imported, cached or registered would change the calls.
"""

from __future__ import annotations

import asyncio
import gc
import json
import logging
import random
import sys
import threading
from collections import Counter
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib.util import find_spec
from unittest.mock import patch

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Queue
from tests.costs.meters import call_tracer, database_meter, tracing
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE

# A claim takes up to 999 jobs, a settlement 500, and a series 25. Jobs that commit one by one take much longer.
MANY, SOME, FEW = 1000, 400, 100
WARM_UP = [12] * 6  # psycopg prepares a statement when it is sent for the sixth time
ORDERS = sa.Table("orders", sa.MetaData(), sa.Column("number", sa.Integer))


def nothing(number: int) -> None:
    pass


def write_order(session: Session, number: int) -> None:
    session.execute(ORDERS.insert(), {"number": number})


def with_result(number: int) -> int:
    return number


def call_service(number: int) -> None:
    raise ConnectionError(f"request {number} was refused")


@contextmanager
def pushing(url):
    """Each push has a transaction of the application to itself."""

    def push(count):
        for number in range(count):
            with Session(engine) as session, session.begin():
                job.push(session, number)

    engine = sa.create_engine(url)
    with Queue(engine) as queue:
        job = queue.job(name="job")(nothing)
        yield lambda count: partial(push, count)
    engine.dispose()


@contextmanager
def working(
    url, handler=nothing, *, status="done", has_engine=False, push_options=lambda number: {}, prepare=lambda worker: None, **options
):
    """One worker drains a backlog, from the first claim to the last settlement."""

    def fill(count):
        with queue.begin() as session:
            queue.push_many(session, [job.options(**push_options(number)).bind(number) for number in range(count)])
        worker.now += 2  # what it remembers of the last backlog has expired
        return partial(drain, worker.counts[status] + count)

    def drain(total):
        worker.run_until(lambda: worker.counts[status] == total, within=60)

    engine = sa.create_engine(url)
    with Queue(engine if has_engine else url) as queue:
        job = queue.job(name="job", **options)(handler)
        with SteppedWorker(queue, lease=3600) as worker:  # no lease ends by the database's clock
            # Their cost is by the second, not by the job. Maintenance would also turn the journal on.
            worker.stalled = {"renewer", "steering", "scheduling", "heartbeat", "maintenance"}
            prepare(worker)
            yield fill
    engine.dispose()


def working_async(url):
    """A slot starts one job, and the event loop takes the others that wait. The next step waits until all have ended."""
    ended = threading.Semaphore(0)

    async def handler(number: int) -> None:
        asyncio.current_task().add_done_callback(lambda task: ended.release())

    def prepare(worker):
        start = worker.services.slots.run

        def run(waiting):
            count = 1 + len(worker.services.slots._waiting)
            start(waiting, wait=False)
            assert all(ended.acquire(timeout=PATIENCE) for _ in range(count))

        worker.services.slots.run = run

    return working(url, handler, prepare=prepare)


# A scenario is a context manager. It gives a function that prepares so many jobs, and returns the work that is measured.
SCENARIOS = {
    "push": (FEW, pushing),
    "plain": (MANY, working),
    "async": (MANY, working_async),
    "transactional_url": (FEW, partial(working, handler=write_order)),
    "transactional_engine": (FEW, partial(working, handler=write_order, has_engine=True)),
    "kept": (MANY, partial(working, handler=with_result, keep=3600)),
    "ordered": (SOME, partial(working, push_options=lambda number: {"ordered_by": "key"})),
    "transactional_ordered": (SOME, partial(working, handler=write_order, push_options=lambda number: {"ordered_by": "key"})),
    "limited": (SOME, partial(working, limit=1)),
    "fair": (MANY, partial(working, push_options=lambda number: {"fair_by": f"tenant-{number % 10}"})),
    "unique": (MANY, partial(working, push_options=lambda number: {"unique": f"key-{number}"})),
    "failing": (MANY, partial(working, handler=call_service, status="failed", retry_on=())),
}


@contextmanager
def empty_tables(engine, tables):
    """On PostgreSQL their sizes and statistics decide on plans, so nothing may depend on when a vacuum or another transaction runs."""
    is_postgresql = engine.dialect.name == "postgresql"
    with engine.begin() as connection:
        for table in tables:
            if is_postgresql:
                connection.exec_driver_sql(f"ALTER TABLE {table.name} SET (autovacuum_enabled = off)")
            if table.name != "sqlqueue_controls":  # it holds the version
                connection.execute(sa.text(f"TRUNCATE {table.name} RESTART IDENTITY") if is_postgresql else table.delete())
    with engine.connect() as connection:
        if is_postgresql:  # under this snapshot no dead row is pruned
            connection.execution_options(isolation_level="REPEATABLE READ").exec_driver_sql("SELECT 1")
        yield


def measure(url):
    """By scenario, count and cause."""
    engine, counts, found = sa.create_engine(url), Counter(), {}
    metadata = Queue(url).metadata
    metadata.create_all(engine)
    ORDERS.create(engine)
    trace = call_tracer(counts)
    # For the event loop. The watch for silent connections works by the second.
    threading.settrace(lambda *event: None if threading.current_thread().name == "sqlqueue-silence" else trace(*event))
    with database_meter(url, counts) as metered:
        for name, (jobs, scenario) in SCENARIOS.items():
            random.seed(0)
            with empty_tables(engine, metadata.sorted_tables), scenario(metered) as prepare:
                for count in WARM_UP:
                    prepare(count)()
                work = prepare(jobs)
                counts.clear()
                with tracing(trace):
                    work()
                for (count, cause), total in (+counts).items():
                    found.setdefault(name, {}).setdefault(count, {})[cause] = total / jobs
    engine.dispose()
    return found


def measure_fleets(url):
    if find_spec("tests.support.simulation") is None:  # `--compare` with an older commit
        return {}
    from tests.costs.fleet import recorded_counts  # only now, so that its imports do not change the calls of the other scenarios

    return recorded_counts(url)


if __name__ == "__main__":
    logging.getLogger("sqlqueue.jobs").addHandler(logging.NullHandler())
    gc.disable()  # finalizers are calls
    with ExitStack() as stack:
        # Pools ping and shrink by the clock, and plans expire. A worker's name is stored in its jobs, so its length changes their size.
        for target, value in {"time.monotonic": 1000.0, "socket.gethostname": "host", "os.getpid": 1}.items():
            stack.enter_context(patch(target, lambda value=value: value))
        url = input()
        found = measure(url)
        gc.enable()
        json.dump(found | measure_fleets(url), sys.stdout)
