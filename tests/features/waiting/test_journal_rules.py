"""
The journal on PostgreSQL keeps the order of a key and the size of a limit through a two-phase commit, a failover and a deploy.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.configured_servers import server_with
from tests.support.old_snapshot import forwarded, old_snapshot
from tests.support.rows import keys_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.databases("postgresql")


@pytest.fixture(scope="module")
def private_url(server):
    """On a shared server, a long transaction of any other test would count as an old snapshot."""
    with server_with(server.name, "-c", "max_prepared_transactions=1") as url:
        yield url


@pytest.fixture
def url(private_url):
    execute(private_url, "TRUNCATE sqlqueue_jobs, sqlqueue_turns, sqlqueue_keys, sqlqueue_controls")
    return private_url


def connect(url):
    return sa.create_engine(url, poolclass=sa.NullPool, isolation_level="AUTOCOMMIT")


def execute(url, statement):
    with connect(url).connect() as connection:
        connection.exec_driver_sql(statement)


def run_jobs(worker, count=4):
    """Without a check for old snapshots in between."""
    worker.stalled.add("maintenance")
    done = worker.counts["done"] + count
    push(worker.worker.queue, "job", count)
    worker.run_until(lambda: worker.counts["done"] == done, within=5)


def run_rounds(worker, rounds=3):
    """Enough to forward a key, and to raise its floor."""
    for _ in range(rounds):
        run_jobs(worker)
        worker.maintain(1.5)
    run_jobs(worker)


def assert_later_job_waits(worker):
    """For an earlier job of its key in the queue "other", which no worker has claimed yet."""
    queue, done = worker.worker.queue, worker.counts["done"]
    push(queue, "job")
    worker.advance(0.5)
    assert worker.counts["done"] == done
    assert SteppedWorker(queue, ["default", "other"], stop_when_empty=True).run() == {"done": 2}


def test_a_job_of_a_prepared_transaction_precedes_later_pushes(url):
    with Queue(url) as queue, old_snapshot(url):
        job = queue.job(name="job", ordered_by="key")(lambda: None)
        with SteppedWorker(queue, ["default"]) as worker, sa.create_engine(url, poolclass=sa.NullPool).connect() as connection:
            run_rounds(worker)
            job.options(queue="other").push(connection)
            run_rounds(worker, 1)  # the worker waits for this transaction to end
            connection.exec_driver_sql("PREPARE TRANSACTION 'push'")  # it loses its identity in pg_locks, but has not ended
            run_rounds(worker, 2)
            execute(url, "COMMIT PREPARED 'push'")
            assert forwarded(connect(url), queue)
            assert_later_job_waits(worker)


def test_jobs_keep_their_order_when_a_failover_has_lowered_the_ids(url):
    with Queue(url) as queue:
        job = queue.job(name="job", ordered_by="key")(lambda: None)
        execute(url, "SELECT setval(pg_get_serial_sequence('sqlqueue_jobs', 'id'), 1000000)")
        with SteppedWorker(queue, ["default"]) as worker:
            with old_snapshot(url):
                run_rounds(worker)
            # The replica has neither the old snapshot nor the latest transactions.
            execute(url, "TRUNCATE sqlqueue_turns, sqlqueue_keys; SELECT setval(pg_get_serial_sequence('sqlqueue_jobs', 'id'), 1)")
            worker.maintain(1.5)
            with old_snapshot(url):
                run_rounds(worker, 5)
                job.options(queue="other").enqueue_now()
                assert forwarded(connect(url), queue)
                assert_later_job_waits(worker)


def test_a_lowered_limit_counts_the_holders_of_its_old_slots_and_leaves_no_rows(url):
    observer = connect(url)
    with Queue(url) as queue, Queue(url) as deployed:
        queue.job(name="job", limit=3)(lambda: None)
        deployed.job(name="job", limit=1)(lambda: None)
        with SteppedWorker(deployed) as new:
            with old_snapshot(url):
                run_rounds(new)
                with SteppedWorker(queue, concurrency=3) as old:
                    run_rounds(old)
                    old.stalled.add("slots")
                    last = push(queue, "job", 3)[-1]
                    old.run_until(lambda: queue.lookup(last).state == "running")
                    assert [old.run_slot(), old.run_slot()] == [True, True]
                    old.advance(0.1)
                    assert len(forwarded(observer, queue)) == 4  # the limit and its three slots

                    done = new.counts["done"]
                    push(deployed, "job")
                    new.advance(0.5)
                    assert new.counts["done"] == done
                    assert old.run_slot()
                new.run_until(lambda: new.counts["done"] == done + 1, within=5)
                run_jobs(new)
            for _ in range(3):
                new.maintain(1.5)
            assert keys_in(observer, queue) == {}
