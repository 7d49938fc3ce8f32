"""
The shop of examples/fulfilment under `sqlqueue work`, while its workers are killed. See README.md in this folder.
"""

from __future__ import annotations

import random
import re
import time
from collections import Counter
from contextlib import closing
from signal import SIGKILL

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.chaos.long_runs import SEED
from tests.chaos.order_checker import Checker
from tests.support.hosts import Host
from tests.support.workers import PATIENCE, jobs

OPTIONS = "--app tests.chaos.orders:queue --concurrency 4 --lease 3"
WORKERS = 3
ORDERS_PER_KILL = 15
"""Kills follow the progress. By the clock, a busy machine would do little but start workers."""


def kill_workers(host, engine, customers, dice):
    """Until all orders are paid. Each kill hits a worker that holds jobs. Returns the counts, and the output of all workers."""

    def leases():
        with engine.connect() as connection:
            names = connection.exec_driver_sql("SELECT reserved_by FROM sqlqueue_jobs WHERE reserved_until IS NOT NULL").scalars()
            return Counter(int(name.split(":")[1]) for name in names if name.count(":") > 1)

    everybody, counts = [host.work(OPTIONS) for _ in range(WORKERS)], Counter()
    workers = {worker.process.pid: worker for worker in everybody}
    while customers.process.poll() is None:
        time.sleep(dice.uniform(0, 0.1))
        is_due = customers.log.count("customer: served") >= (counts["kills"] + 0.5) * ORDERS_PER_KILL
        if not (is_due and (busy := sorted(leases().keys() & workers.keys()))):
            continue
        pid = dice.choice(busy)
        assert workers.pop(pid).stop(SIGKILL) == -SIGKILL, "[exit] a worker has exited by itself"
        counts.update({"kills": 1, "jobs of killed workers": leases()[pid]})
        everybody.append(worker := host.work(OPTIONS))
        workers[worker.process.pid] = worker
    until = time.monotonic() + PATIENCE
    while jobs(engine, host.queue) and time.monotonic() < until:
        time.sleep(0.2)
    assert [worker.stop() for worker in workers.values() if worker.await_workers()] == [0] * WORKERS
    return counts, "\n".join(worker.log for worker in everybody)


@pytest.fixture
def run(fresh_database, observer_of_shop, tmp_path, monkeypatch):
    def run(orders):
        print(f"seed {SEED}")
        monkeypatch.setenv("DATABASE_URL", fresh_database.url)
        with Queue(fresh_database.url) as queue, closing(Host(queue, fresh_database.url, tmp_path)) as host:
            assert host.python("-c", "from tests.chaos.orders import create_tables; create_tables()").wait() == 0
            customers = host.python("-c", f"from tests.chaos.orders import buy; buy({orders}, {SEED})")
            kills, output = kill_workers(host, observer_of_shop, customers, random.Random(SEED))
            assert customers.wait() == 0, customers.log
        checker = Checker(observer_of_shop, orders, output)
        senders = Counter(re.findall("sender: (held open|commit|rollback|deadlock)", customers.log))
        print(f"{fresh_database.name}: {(counts := {**kills, 'senders': dict(senders), **checker.counts()})}")
        if violations := list(checker.violations()):
            pytest.fail("\n".join([str(Counter(text.partition("]")[0][1:] for text in violations)), *violations[:10]]), pytrace=False)
        return counts

    return run


@pytest.fixture
def observer_of_shop(fresh_database):
    patience = {"timeout": 60} if fresh_database.name == "sqlite" else {}
    yield (engine := sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT", connect_args=patience))
    engine.dispose()


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mysql")
def test_a_few_orders_end_exactly_once_under_kills(run):
    assert run(40)["kills"]


@pytest.mark.chaos
def test_a_thousand_orders_end_exactly_once_under_kills(run):
    counts = run(1000)
    assert counts["jobs of killed workers"]
    assert counts["endings at the deadline"].keys() == {"shipped", "restocked and refunded"}, "[harness] no payment has raced a timeout"
