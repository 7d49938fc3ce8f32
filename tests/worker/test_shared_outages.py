"""
After an outage that all workers shared, a live worker keeps its jobs, and those of a dead one still come back.
"""

import sys
from contextlib import contextmanager

import pytest
import sqlalchemy as sa

from sqlqueue import Key, Worker
from sqlqueue.middleware import WithoutOverlapping
from sqlqueue.testing import Clock
from tests.support.internals import own_database
from tests.support.rows import Trap, at_commit, at_statement
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, held_at, push, work_off

LEASE = 15
GRACE = 30


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr("sqlqueue._database.connections.transactions.RETRY_PAUSE", 0)


@pytest.fixture
def runs(queue):
    runs = []
    queue.job(name="charge")(lambda: runs.append("charge"))
    return runs


@pytest.fixture
def worker(queue):
    """It is the first worker, so it starts without a grace."""
    with SteppedWorker(queue, lease=LEASE, concurrency=1, is_embedded=True) as worker:
        worker.advance(0)
        yield worker


def lease_elsewhere(queue, **options):
    push(queue, "charge", **options)
    (delivery,) = queue.claim(lease=LEASE)
    return delivery


def skip(queue, worker, seconds):
    Clock(queue).advance(seconds)
    worker.now += seconds


def work(queue, worker, seconds=0):
    """Skip some time, and let the worker do what is due then."""
    skip(queue, worker, seconds)
    worker.services.claimer.wakeup.set()
    worker.advance(0.1)


@contextmanager
def refusing(queue, word=""):
    def refuse(connection):
        raise sa.exc.OperationalError("", None, Exception("the connection is refused"))

    with at_statement(own_database(queue).engine, Trap(refuse, times=sys.maxsize), word) as trap:
        yield
    assert trap.sprung


def outage(queue, worker, seconds=2 * LEASE, service="claimer"):
    """One service of the worker meets the start of an outage."""
    worker.now = max(worker.now, worker.deadlines[service])
    worker.services.claimer.wakeup.set()
    with refusing(queue):
        worker.step(service)
    skip(queue, worker, seconds)


@pytest.mark.every_database
@pytest.mark.parametrize("seconds", [2 * LEASE, 3600])
def test_the_grace_begins_at_the_first_answer(queue, worker, runs, seconds):
    alive = lease_elsewhere(queue, max_attempts=1)
    lease_elsewhere(queue)
    outage(queue, worker, seconds)
    work(queue, worker)
    work(queue, worker, GRACE - 1)
    queue.complete(alive)
    assert runs == []
    work(queue, worker, 2)
    assert (runs, queue.failed.count()) == (["charge"], 0)


def test_other_jobs_start_during_the_grace(queue, worker, runs):
    alive = lease_elsewhere(queue)
    outage(queue, worker)
    push(queue, "charge", 3)
    work(queue, worker)
    assert len(runs) == 3
    queue.complete(alive)


def test_without_an_outage_there_is_no_grace(queue, worker, runs):
    lease_elsewhere(queue)
    work(queue, worker, 1.5 * LEASE)
    assert runs == ["charge"]


@pytest.mark.every_database
def test_a_claim_that_hangs_through_the_outage_takes_no_job(queue, worker, runs):
    def hang(connection):
        worker.now += 2 * LEASE

    alive = lease_elsewhere(queue, max_attempts=1)
    with at_statement(own_database(queue).engine, Trap(hang), "max_attempts, ") as trap:
        work(queue, worker, 2 * LEASE)
    assert trap.sprung
    work(queue, worker, GRACE - 1)
    queue.complete(alive)
    assert (runs, queue.failed.count()) == ([], 0)


@pytest.mark.parametrize("service", ["heartbeat", "steering"])
def test_a_worker_that_did_not_claim_during_the_outage_gives_a_grace(queue, worker, runs, service):
    alive = lease_elsewhere(queue)
    outage(queue, worker, service=service)
    work(queue, worker)
    queue.complete(alive)
    assert runs == []


def test_an_error_that_is_not_the_databases_gives_no_grace(queue, worker, runs, monkeypatch):
    monkeypatch.setattr("sqlqueue._worker.upkeep.heartbeat.describe_worker", lambda registry: 1 / 0)
    lease_elsewhere(queue)
    skip(queue, worker, 2 * LEASE)
    worker.step("heartbeat")
    work(queue, worker)
    assert runs == ["charge"]


def test_a_full_worker_gives_a_grace(queue, worker, runs):
    gate = Gate()
    queue.job(name="long")(gate.pass_through)
    alive = lease_elsewhere(queue)
    push(queue, "long")
    with held_at(gate, worker):
        outage(queue, worker, service="renewer")
    work(queue, worker)
    queue.complete(alive)
    assert (runs, worker.counts) == ([], {"done": 1})


def test_heartbeats_do_not_end_an_outage_of_the_jobs_table(queue, worker, runs):
    alive = lease_elsewhere(queue)
    for _ in range(5):
        skip(queue, worker, GRACE)
        with refusing(queue, "sqlqueue_jobs"):
            worker.advance(0.1)
    work(queue, worker, 1)
    queue.complete(alive)
    assert runs == []


def test_a_second_outage_starts_the_grace_again(queue, worker, runs):
    alive = lease_elsewhere(queue)
    outage(queue, worker)
    work(queue, worker)
    outage(queue, worker)
    work(queue, worker)
    work(queue, worker, GRACE - 1)
    queue.complete(alive)
    assert runs == []


def test_repeated_errors_do_not_hold_a_dead_workers_job_for_ever(queue, worker, runs):
    outage(queue, worker, 3600)  # it must be forgotten when its grace has ended
    work(queue, worker)
    work(queue, worker, GRACE + 1)
    lease_elsewhere(queue)
    for _ in range(9):
        outage(queue, worker, 10)
        work(queue, worker)
    assert runs == ["charge"]


@pytest.mark.every_database
@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize(("key", "others"), [(None, [None]), ("a", ["a", "b"]), (None, [None, "b"])], ids=["plain", "fair", "keyless"])
def test_claims_in_the_grace_do_not_lock_the_rows_that_others_have_to_renew(queue, observer, worker, runs, key, others):
    def probe(connection):
        with observer.connect() as other:
            found.append(other.scalar(sa.text(f"SELECT id FROM sqlqueue_jobs WHERE id = {alive.id} FOR UPDATE SKIP LOCKED")))

    found = []
    alive = lease_elsewhere(queue, fair_by=key)
    for other in others:
        push(queue, "charge", 2, fair_by=other)
    outage(queue, worker)
    for other in others:
        push(queue, "charge", 2, fair_by=other)
    with at_commit(own_database(queue).engine, Trap(probe, times=sys.maxsize)):
        worker.run_until(lambda: len(runs) == 4 * len(others), within=5)
    assert set(found) == {alive.id}


# --- workers that start


@pytest.mark.parametrize(("ago", "is_spared"), [(2 * LEASE, True), (280, True), (330, False)])
def test_a_new_worker_gives_a_grace_to_leases_that_ended_within_five_minutes(queue, worker, runs, ago, is_spared):
    """Without that limit, workers that are restarted every few seconds would never take a dead worker's job."""
    lease_elsewhere(queue)
    Clock(queue).advance(ago)
    with SteppedWorker(queue, lease=LEASE) as new:
        work(queue, new)
        work(queue, new, GRACE - 1 if is_spared else 0)
        assert runs == ([] if is_spared else ["charge"])
        work(queue, new, 2)
    assert runs == ["charge"]


def stop_when_empty(queue):
    with SteppedWorker(queue, stop_when_empty=True) as worker:
        worker.advance(0.1)
    return worker.counts["done"]


TAKERS = {
    "once": lambda queue: Worker(queue).run_once(),
    "stop_when_empty": stop_when_empty,
    "drain": lambda queue: queue.drain(),
    "claim": lambda queue: queue.claim(),
}


@pytest.mark.parametrize("way", TAKERS)
def test_a_short_run_gets_a_dead_workers_job_at_once(queue, worker, runs, way):
    lease_elsewhere(queue)
    Clock(queue).advance(2 * LEASE)
    assert TAKERS[way](queue)


@pytest.mark.parametrize("way", ["once", "stop_when_empty"])
def test_a_short_run_that_has_waited_for_the_database_gives_the_grace(queue, worker, runs, monkeypatch, way):
    def refuse(connection):
        raise sa.exc.OperationalError("", None, Exception("the connection is refused"))

    monkeypatch.setattr("sqlqueue._worker.startup.ERROR_PAUSE", 0)
    lease_elsewhere(queue)
    Clock(queue).advance(2 * LEASE)
    with at_statement(own_database(queue).engine, Trap(refuse, times=20), ""):
        assert not TAKERS[way](queue)
    assert runs == []


def test_a_short_run_whose_start_has_hung_without_an_error_gives_the_grace(queue, worker, runs, monkeypatch):
    monkeypatch.setattr("sqlqueue._worker.services.SLOW_START", 0)
    lease_elsewhere(queue)
    Clock(queue).advance(2 * LEASE)
    assert not Worker(queue).run_once()
    assert runs == []


def test_a_worker_that_stops_when_empty_waits_for_the_end_of_its_grace(queue, runs):
    lease_elsewhere(queue)
    with SteppedWorker(queue, lease=LEASE, stop_when_empty=True) as worker:
        outage(queue, worker)
        work(queue, worker)
        assert runs == []
        work(queue, worker, GRACE)
    assert runs == ["charge"]


# --- slots, turns and heartbeats

GATES = {
    "limit": {"limit": 1, "limit_key": Key("one")},
    "taken at the start": {"middleware": [WithoutOverlapping("one", release_after=1)]},
    "order key": {"ordered_by": "one"},
}


@contextmanager
def running_elsewhere(queue, runs, kind):
    """A job holds a slot or a turn, in a worker that renews nothing. Yields its id."""
    gate = Gate()
    queue.job(name="holder", queue="elsewhere", **GATES[kind])(gate.pass_through)
    queue.job(name="next", **GATES[kind])(lambda: runs.append("next"))
    (id,) = push(queue, "holder")
    with SteppedWorker(queue, lease=LEASE) as holder, held_at(gate, holder):
        queue.pause("elsewhere")  # so that no other worker runs it again
        yield id


@pytest.mark.parametrize(("kind", "is_cancelled"), [("limit", False), ("taken at the start", False), ("limit", True), ("order key", True)])
def test_a_slot_or_a_turn_stays_taken_during_the_grace(queue, worker, runs, kind, is_cancelled):
    """A cancelled job has a hold, like the first job of a series."""
    with running_elsewhere(queue, runs, kind) as holder:
        if is_cancelled:
            queue.cancel(holder)
        outage(queue, worker, 100)  # then every sweep is due
        push(queue, "next")
        for _ in range(19):
            work(queue, worker, 1.3)
        assert runs == []
        for _ in range(7):
            work(queue, worker, 1.3)
        assert runs == ["next"]


def test_an_operator_does_not_give_away_the_slot_of_an_expired_lease(queue, worker, runs):
    with running_elsewhere(queue, runs, "limit"):
        first, _ = push(queue, "next", 2)
        work(queue, worker)
        outage(queue, worker)
        queue.cancel(first)
        work(queue, worker)
        assert runs == []
        work_off(queue)
        assert runs == ["next"]


def test_a_worker_is_not_taken_for_vanished_during_the_grace(queue, worker):
    with SteppedWorker(queue):
        outage(queue, worker, 3600)
        work(queue, worker)
        work(queue, worker, GRACE - 1)
        assert len(queue.workers()) == 2
        work(queue, worker, 13)
        assert len(queue.workers()) == 1
