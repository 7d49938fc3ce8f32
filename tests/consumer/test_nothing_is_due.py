"""
Whatever says that no job is due is right about it.
"""

import time

import pytest
import sqlalchemy as sa

from sqlqueue import Worker
from tests.support.clocks import ManualClock, slow_statements
from tests.support.internals import job_source, own_database, tables_of
from tests.support.rows import Trap, at_commit, at_statement, driver_of, holding, lock_of, moment_of, put, put_key
from tests.support.stepped import SteppedWorker
from tests.support.workers import push, work_off

pytestmark = pytest.mark.sampled


def claim_one(queue):
    deliveries = queue.claim()
    for delivery in deliveries:
        queue.complete(delivery)
    return len(deliveries)


WAYS = {
    "run_once": lambda queue: int(Worker(queue).run_once()),
    "--once": lambda queue: work_off(queue, concurrency=1, async_concurrency=1, max_jobs=1).counts["done"],
    "stop_when_empty": lambda queue: work_off(queue).counts["done"],
    "claim": claim_one,
    "drain": lambda queue: queue.drain().counts["done"],
}


@pytest.fixture(params=WAYS)
def run(queue, request):
    """Runs a due job, and returns how many it has run."""
    queue.job(name="noop")(lambda: None)
    return lambda: WAYS[request.param](queue)


def test_a_claim_after_a_slow_search_for_lanes(queue):
    queue.job(name="noop")(lambda: None)
    with slow_statements(queue, ManualClock(queue), 0.1):
        assert [claim_one(queue), claim_one(queue)] == [0, 0]
        for priority in (0, 5):
            push(queue, "noop", priority=priority)
            assert claim_one(queue) == 1


def test_a_worker_after_a_slow_search_for_lanes(queue):
    queue.job(name="first")(lambda: push(queue, "second", priority=5))
    queue.job(name="second")(lambda: push(queue, "third", priority=7))
    queue.job(name="third")(lambda: None)
    push(queue, "first")
    worker = SteppedWorker(queue, stop_when_empty=True)
    worker.stalled = {"heartbeat", "maintenance", "steering", "scheduling"}
    with slow_statements(queue, worker, 0.1):
        assert worker.run() == {"done": 3}


@pytest.fixture
def behind_expired_jobs(queue, observer):
    put(observer, queue, 50, due_in=-60, deadline=moment_of(observer))
    queue.job(name="behind")(lambda: None).enqueue_now()


@pytest.mark.usefixtures("behind_expired_jobs")
@pytest.mark.parametrize("max_jobs", [None, 1])
def test_behind_more_expired_jobs_than_a_worker_clears_in_one_claim(queue, max_jobs):
    worker = SteppedWorker(queue, stop_when_empty=True, concurrency=1, max_jobs=max_jobs)
    with slow_statements(queue, worker, 0.1, "UPDATE sqlqueue_jobs"):
        assert worker.run() == {"done": 1, "failed": 50}


@pytest.mark.databases("sqlite")
@pytest.mark.usefixtures("behind_expired_jobs")
@pytest.mark.parametrize("way", ["run_once", "claim", "drain"])
def test_behind_expired_jobs_that_take_more_than_a_second_to_clear(queue, way):
    with at_statement(own_database(queue).engine, Trap(lambda connection: time.sleep(1.01)), "UPDATE sqlqueue_jobs") as slow:
        assert WAYS[way](queue) == 1
    assert slow.sprung


def test_after_a_pause_that_an_earlier_worker_has_seen(queue, run):
    push(queue, "noop")
    queue.pause("default")
    assert not Worker(queue).run_once()
    queue.resume("default")
    assert run() == 1


def test_after_a_job_has_resumed_another_queue(queue):
    queue.job(name="resume")(lambda: queue.resume("mail"))
    queue.job(name="mail", queue="mail")(lambda: None)
    queue.pause("mail")
    push(queue, "mail")
    push(queue, "resume")
    assert work_off(queue).counts["done"] == 2


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_behind_expired_jobs_whose_unique_keys_are_locked(queue, engine, observer, run):
    for id in put(observer, queue, 25, due_in=-60, deadline=moment_of(observer)):
        put_key(observer, queue, id, f"key-{id}")
    push(queue, "noop")
    with holding(engine, lock_of(tables_of(queue).keys)):
        assert run() == 1


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("value", ["99999", "29990101", "9.5", "x'31'", "'3 days'", "datetime('now', '-1 minute') || '-08:00'"])
def test_beside_a_row_whose_due_time_sorts_otherwise_than_it_reads(queue, observer, run, value):
    put(observer, queue, payload="[]")
    with observer.connect() as connection:
        connection.execute(sa.update(tables_of(queue).jobs).values(available_at=sa.literal_column(value)))
    push(queue, "noop")
    assert run() == 1
    assert run() == 0


@pytest.mark.databases("sqlite")
def test_behind_rows_that_the_database_refuses(queue, observer, monkeypatch):
    """A claim passes over a few. With more it raises, as it cannot tell whether a job is behind them."""
    clock = ManualClock(queue)
    monkeypatch.setattr(job_source, "MAX_REFUSED", 3)
    put(observer, queue, 5, due_in=-60, name="bad")
    good = put(observer, queue)
    with observer.connect() as connection:
        connection.exec_driver_sql(
            "CREATE TRIGGER t BEFORE UPDATE ON sqlqueue_jobs WHEN old.name = 'bad' BEGIN SELECT RAISE(ABORT, 'no'); END"
        )
    with slow_statements(queue, clock, 1.0, "UPDATE"), pytest.raises(sa.exc.IntegrityError):
        queue.claim()
    assert [delivery.id for delivery in queue.claim()] == good


@pytest.mark.databases("mysql")
def test_after_a_claim_that_the_group_applied_although_its_commit_failed(queue, observer):
    import pymysql

    def apply_and_refuse(connection):
        driver_of(connection).commit()
        raise sa.exc.OperationalError("COMMIT", {}, pymysql.err.OperationalError(3100, "Error on observer"))

    (id,) = put(observer, queue)
    with at_commit(own_database(queue).engine, Trap(apply_and_refuse)), pytest.raises(sa.exc.OperationalError):
        queue.claim()
    assert [(delivery.id, delivery.attempt) for delivery in queue.claim()] == [(id, 1)]
