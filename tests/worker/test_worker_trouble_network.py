"""
A network that swallows what it is given: no connection is closed, and no answer comes.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine, event, make_url

from sqlqueue import JobContext, Queue, UnusableDatabase, Worker
from tests.support.internals import has_claimed, outage_clock, own_database, supervisor_of
from tests.support.network import Network
from tests.support.rows import driver_of
from tests.support.servers import Database
from tests.support.workers import PATIENCE, Gate, eventually, failures, jobs, push, run_beside, working

pytestmark = [
    pytest.mark.databases("postgresql", "mysql", "mariadb"),
    pytest.mark.skipif(sys.platform != "linux", reason="packets are dropped by a filter of Linux"),
]

SHORT = {
    "postgresql": {"keepalives_idle": "1", "keepalives_interval": "1", "keepalives_count": "1", "tcp_user_timeout": "1000"},
    "mysql": {"read_timeout": "1", "write_timeout": "1"},  # the latter while it shakes hands, too
}


def go_dark(network: Network) -> None:
    """Nothing more goes through the connections that there are. The server has noticed; we have not."""
    network.cut("half-open", new_connections=False)


@pytest.fixture
def network(database: Database) -> Iterator[Network]:
    with Network(database.url) as network:
        yield network


@pytest.fixture
def far(network: Network, queue: Queue) -> Iterator[Queue]:
    """A queue on the same tables, through the network, that loses patience soon."""
    url = make_url(network.url)
    far = Queue(url.update_query_dict(SHORT[url.get_backend_name()]))
    yield far
    far.close()


def test_an_idle_worker_whose_connections_went_dark(far: Queue, queue: Queue, network: Network) -> None:
    ran = threading.Event()
    for one in (far, queue):
        one.job(name="note")(ran.set)
    with working(far) as worker:
        eventually(lambda: has_claimed(worker))
        go_dark(network)
        push(queue, "note")
        assert ran.wait(PATIENCE)


@pytest.mark.sampled
@pytest.mark.parametrize("applied", [True, False], ids=["applied", "not-applied"])
def test_a_settlement_whose_connection_went_dark_is_written_once(
    far: Queue, queue: Queue, network: Network, observer: Engine, applied: bool
) -> None:
    runs: Counter[int] = Counter()
    swallowed = threading.Event()
    queue.job(name="note")(lambda: None)

    @far.job(name="note", max_attempts=1)
    def note(context: JobContext) -> None:
        runs[context.id] += 1

    def cut(connection: sa.Connection) -> None:
        if threading.current_thread().name == "sqlqueue-settle" and not swallowed.is_set():
            swallowed.set()
            if applied:
                network.cut_at(b"", "half-open", whole_host=True, forward=True, new_connections=False)
            else:
                go_dark(network)

    ids = push(queue, "note", max_attempts=1)
    event.listen(own_database(far).engine, "commit", cut)
    with working(far, concurrency=1) as worker:
        assert swallowed.wait(PATIENCE)
        assert queue.wait_empty(PATIENCE)
        eventually(lambda: supervisor_of(worker).services.in_flight.counts)
        ids += push(queue, "note", max_attempts=1)
        assert queue.wait_empty(PATIENCE)
        worker.stop(PATIENCE)
        assert worker.summary is not None
        assert worker.summary.counts == {"done": 2}
    assert runs == Counter(ids)
    assert (jobs(observer, queue), failures(observer, queue)) == ([], [])


def test_a_renewal_whose_connection_went_dark_costs_the_lease_at_its_end_and_not_later(
    far: Queue, queue: Queue, network: Network, caplog: pytest.LogCaptureFixture
) -> None:
    """The thread that renews waits for an answer. The handler is told all the same."""
    gate = Gate()
    queue.job(name="wait")(lambda: None)
    far.job(name="wait")(gate.pass_through)

    def is_told() -> bool:
        go_dark(network)  # new connections, too: one could renew in time
        return "may run elsewhere now" in caplog.text

    push(queue, "wait")
    with working(far, concurrency=1, lease=1):
        gate.await_arrivals()
        eventually(is_told)
        gate.open()
        assert queue.wait_empty(PATIENCE)


# --- without anybody's settings


@pytest.fixture
def patient(network: Network, queue: Queue) -> Iterator[Queue]:
    patient = Queue(network.url)
    yield patient
    eventually(lambda: not any(thread.name.startswith("sqlqueue-") for thread in threading.enumerate()))
    patient.close()


@pytest.mark.sampled
@pytest.mark.parametrize("source", ["url", "engine"])
def test_a_connection_that_is_silent_for_half_a_minute_is_given_up(database: Database, source: str) -> None:
    """By the kernel: an answer may take its time, but the other end's kernel acknowledges, and answers probes."""
    queue = Queue(database.url if source == "url" else sa.create_engine(database.url))
    with own_database(queue).engine.connect() as connection:
        driver: Any = driver_of(connection)
        descriptor = driver.fileno() if hasattr(driver, "fileno") else driver._sock.fileno()
        with socket.socket(fileno=os.dup(descriptor)) as one:
            assert one.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            assert one.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) <= 30
            assert 0 < one.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) <= 30_000
    queue.close()


def test_a_host_that_has_gone_dark_keeps_its_locks_for_ten_minutes_at_most(database: Database) -> None:
    """By the server, which otherwise hears of it after hours: nobody could claim what was locked, or push its unique keys."""
    settings = {
        "postgresql": "SELECT setting::int / 1000 FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'",
        "mysql": "SELECT @@wait_timeout",
        "mariadb": "SELECT @@idle_transaction_timeout",
    }
    queue = Queue(database.url)
    with own_database(queue).engine.connect() as connection:
        assert 0 < connection.exec_driver_sql(settings[database.name]).scalar_one() <= 600
    queue.close()


@pytest.mark.chaos
def test_a_worker_survives_a_network_that_went_dark_without_any_settings(patient: Queue, queue: Queue, network: Network) -> None:
    ran = threading.Event()
    for one in (patient, queue):
        one.job(name="note")(ran.set)
    with working(patient) as worker:
        eventually(lambda: has_claimed(worker))
        go_dark(network)
        push(queue, "note")
        survived = ran.wait(60)
        if not survived:
            network.close()  # so that the worker can end
    assert survived


@pytest.mark.slow
def test_a_worker_that_gets_no_answer_at_all_ends_loudly(patient: Queue, network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    skipped = outage_clock(monkeypatch)
    worker = Worker(patient)
    ended = run_beside(worker)
    eventually(lambda: has_claimed(worker))
    until = time.monotonic() + PATIENCE
    while not ended.done() and time.monotonic() < until:
        go_dark(network)  # new connections, too
        skipped.append(30)
        time.sleep(0.05)
    error = ended.exception(0)
    network.close()
    assert isinstance(error, UnusableDatabase)
    assert "no statement has succeeded for 300 s: the database does not answer" in str(error)
