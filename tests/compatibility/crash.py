"""
A worker that dies with a backlog behind an order key and a limit, for 0.2 and later.

It leaves its row and its leases. On PostgreSQL, from 0.4 on, an old snapshot has moved the keys into the journal. Elsewhere, from 0.5 on,
it dies in a series.
"""

import os
import threading
import time

import sqlalchemy as sa

from sqlqueue import JobContext, Queue, Worker
from sqlqueue.testing import Clock

URL, RELEASE = os.environ["SQLQUEUE_URL"], os.environ["RELEASE"]
HAS_JOURNAL = URL.startswith("postgresql") and RELEASE not in ("0.2", "0.3")
HAS_SERIES = not HAS_JOURNAL and RELEASE not in ("0.2", "0.3", "0.4")
OPTIONS = {"limited": {}, "ordered": {"ordered_by": "key"}}
queue = Queue(URL)
observer = sa.create_engine(URL, isolation_level="AUTOCOMMIT")
runs, may_hang, hanging = [], set(), set()


def job(context: JobContext):
    if context.id in may_hang and (not HAS_SERIES or is_in_series(context.name)):
        hanging.add(context.name)
        if hanging == set(OPTIONS):
            print("null", flush=True)  # the result of `fill`
            os._exit(0)
        threading.Event().wait()
    runs.append([context.name, context.id])


queue.job(name="limited", limit=1)(job)
queue.job(name="ordered", ordered_by="key")(job)


def ask(query):
    with observer.connect() as connection:
        return [list(row) for row in connection.exec_driver_sql(query)]


def jobs():
    return ask("SELECT name, id FROM sqlqueue_jobs ORDER BY id")


def is_in_series(name):
    return len(ask(f"SELECT 1 FROM sqlqueue_jobs WHERE name = '{name}' AND reserved_until IS NOT NULL")) > 2


def forwarded():
    return sum(len(ask(f"SELECT 1 FROM sqlqueue_{table} WHERE job_id = {-(2**62)}")) for table in ("turns", "keys"))


def push(count):
    with queue.begin() as session:
        for number in range(count):
            ids = [queue.push_named(session, name, {}, **options).id for name, options in OPTIONS.items()]
            may_hang.update(ids if number >= 20 else ())  # by then the worker knows that the jobs are short


def wait_until(condition, meanwhile=lambda: None):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        meanwhile()
        time.sleep(0.05)


def fill():
    """A handler ends the process."""
    Worker(queue, concurrency=2, lease=600).start()
    with observer.connect() as report:
        if HAS_JOURNAL:
            report.execution_options(isolation_level="REPEATABLE READ").exec_driver_sql("SELECT 1")
            for _ in range(201):  # a snapshot is old after 200 transactions
                ask("SELECT pg_current_xact_id()")
            wait_until(lambda: forwarded() >= 3, lambda: jobs() or push(3))
        push(32)
        wait_until(lambda: {name for name, _ in jobs()} != set(OPTIONS))
    os.write(2, b"no series has formed: run it again on an idle machine")
    os._exit(1)  # a handler may hang


def finish():
    """Report what the worker has left, what runs while its leases last, and what runs afterwards."""
    found = {"jobs": jobs(), "were forwarded": forwarded()}
    queue.drain()
    found["too early"] = runs.copy()
    Clock(queue).advance(1200)
    worker = Worker(queue)
    worker.start()
    wait_until(lambda: not jobs())
    worker.stop()
    return found | {"runs": runs, "failed": queue.failed.count(), "forwarded": forwarded()}
