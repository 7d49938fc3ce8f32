"""
How many connections the threads of a worker use at once, also when the server is slow.
"""

import sys
import threading
import time
from contextlib import ExitStack, contextmanager

import pytest

from sqlqueue import Queue
from tests.support.internals import quota, tables_of
from tests.support.network import Network
from tests.support.workers import PATIENCE, eventually, push, working

CHORE, CLAIM, STEER, BEAT, RENEW = quota.Urgency


class Transaction:
    """A thread that is inside a transaction from `has_begun` until `end`."""

    def __init__(self, limit, urgency):
        self.has_begun = threading.Event()
        self._may_end = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(limit, urgency))
        self._thread.start()
        eventually(lambda: self.has_begun.is_set() or self._thread.ident in limit._waiting)
        with limit._changed:  # it has decided by now
            self.has_waited = self._thread.ident in limit._waiting

    def _run(self, limit, urgency):
        with limit.taking(urgency):
            self.has_begun.set()
            self._may_end.wait()

    def end(self):
        self._may_end.set()


class StoppedTime:
    now = 0.0

    def monotonic(self):
        return self.now


@pytest.fixture
def clock(monkeypatch):
    clock = StoppedTime()
    monkeypatch.setattr(quota, "time", clock)
    return clock


@contextmanager
def transactions(*, is_quiet, has_listener):
    limit = quota.ConnectionQuota(lambda: is_quiet, lambda: has_listener)

    def begin(urgency):
        transaction = Transaction(limit, urgency)
        stack.callback(transaction.end)
        return transaction

    with ExitStack() as stack:
        yield begin


@pytest.mark.parametrize(
    ("is_quiet", "has_listener", "urgencies"),
    [
        (True, True, [CLAIM, STEER]),
        (True, False, [CLAIM, CLAIM, STEER]),
        (True, True, [CLAIM, RENEW, STEER]),
        (False, True, [CLAIM, CLAIM, CHORE]),
        (False, True, [CLAIM, CLAIM, STEER, RENEW]),
        (False, False, [CLAIM, CLAIM, CHORE, CHORE]),
        (False, False, [CLAIM, CLAIM, CLAIM, STEER, RENEW]),
        (False, True, [CHORE, CLAIM, CLAIM, RENEW]),
        (False, True, [CHORE, CHORE, CLAIM, RENEW]),
        (False, True, [CHORE, STEER, BEAT, RENEW]),
        (False, True, [CHORE, STEER, RENEW, CLAIM]),
    ],
)
def test_only_the_last_of_these_transactions_waits(clock, is_quiet, has_listener, urgencies):
    with transactions(is_quiet=is_quiet, has_listener=has_listener) as begin:
        assert [begin(urgency).has_waited for urgency in urgencies] == [False] * (len(urgencies) - 1) + [True]


def test_the_most_urgent_transaction_goes_first_and_then_the_oldest(clock):
    with transactions(is_quiet=True, has_listener=True) as begin:
        current, older, newer, urgent = (begin(urgency) for urgency in (CLAIM, CHORE, CLAIM, STEER))
        for following in (urgent, older, newer):
            current.end()
            assert following.has_begun.wait(PATIENCE)
            current = following


@pytest.mark.parametrize("blocked", [[CHORE, CHORE, STEER], [CHORE, STEER, CHORE]])
def test_blocked_housekeeping_leaves_a_connection_to_claims(clock, blocked):
    with transactions(is_quiet=False, has_listener=True) as begin:
        assert [begin(urgency).has_waited for urgency in blocked] == [False, False, True]
        assert not begin(CLAIM).has_waited


def test_a_second_stuck_transaction_does_not_prolong_the_wait(clock):
    with transactions(is_quiet=True, has_listener=True) as begin:
        begin(CHORE)
        clock.now += 0.5
        assert not begin(STEER).has_waited
        assert not begin(CLAIM).has_waited


@pytest.mark.parametrize("last_took", [0.0, 5.0])
def test_a_quiet_worker_opens_another_connection_after_half_a_second(clock, last_took):
    limit = quota.ConnectionQuota(lambda: True, lambda: True)
    with limit.taking(CLAIM):
        clock.now += last_took
    with limit.taking(CLAIM):
        clock.now += 0.49
        second = Transaction(limit, STEER)
        second.end()
        assert second.has_waited
        clock.now += 0.02
        assert second.has_begun.wait(PATIENCE)


def test_a_transaction_inside_another_does_not_wait_for_its_own_thread(clock):
    limit = quota.ConnectionQuota(lambda: True, lambda: True)
    with limit.taking(CLAIM), limit.taking(CLAIM):
        assert len(limit._holders) == 1
    assert not limit._holders


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the proxy needs Linux")
@pytest.mark.databases("postgresql", "mariadb")
@pytest.mark.parametrize(("jobs", "budget"), [(0, 2), (400, 4)], ids=["idle", "busy"])
def test_a_slow_server_gets_no_more_connections_than_the_budget(queue, database, monkeypatch, jobs, budget):
    for module in ("services", "upkeep.maintenance"):  # so that all threads have work at once
        monkeypatch.setattr(f"sqlqueue._worker.{module}.HEARTBEAT_SECONDS", 0.2)
    if not jobs:  # on a busy machine, a slow transaction would count as stuck
        monkeypatch.setattr(quota, "STUCK_AFTER", PATIENCE)
    with Network(database.url) as network, Queue(network.url) as slow:
        job = slow.job(name="job")(lambda: time.sleep(0.3))
        with working(slow):
            eventually(queue.workers)
            network.delay = 0.12
            with queue.begin() as session:
                queue.push_many(session, [queue.job(name="job")(job.function).bind()] * jobs)
            most = 0
            for _ in range(200):
                most = max(most, len(network.connections))
                time.sleep(0.02)
            network.delay = 0
    assert most <= budget


@pytest.mark.integration
@pytest.mark.databases("postgresql")
def test_plain_jobs_run_while_housekeeping_waits_for_locked_tables(queue, database, monkeypatch):
    monkeypatch.setattr("sqlqueue._worker.upkeep.maintenance.PRUNE_EVERY", 0.1)
    monkeypatch.setattr("sqlqueue._worker.idle.status_query.VALID_FOR", 0)  # so that the scheduler reads its own tables
    queue.job(name="job")(lambda: None)
    tables = tables_of(queue)
    names = ", ".join(table.name for table in (tables.history, tables.finished, tables.schedules, tables.stored_schedules))
    blocked = "SELECT pid, query_start FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation'"
    with working(queue), queue.begin() as session:
        push(queue, "job")
        assert queue.wait_empty(timeout=PATIENCE)
        session.connection().exec_driver_sql(f"LOCK TABLE {names}")
        eventually(lambda: len(database.committed(blocked)) >= 2)
        before = set(database.committed(blocked))
        push(queue, "job")
        assert queue.wait_empty(timeout=PATIENCE)
        assert before <= set(database.committed(blocked))  # none of them had to give up first
