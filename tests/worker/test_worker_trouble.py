"""
A database that is away, comes back, says no, or is not there at all.
"""

from __future__ import annotations

import contextlib
import logging
import sys
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine, create_engine, event, make_url, text
from sqlalchemy.exc import DBAPIError

from sqlqueue import JobContext, NotConfigured, Queue, UnusableDatabase, Worker
from tests.support.internals import (
    READS,
    JobSource,
    has_claimed,
    outage_clock,
    own_database,
    supervisor_of,
)
from tests.support.process_list import process_table
from tests.support.rows import Trap, apply_and_lose, at_statement, in_threads, lose, refuse_instead_of_waiting
from tests.support.servers import Database, Server, free_port
from tests.support.stepped import SteppedWorker
from tests.support.workers import (
    PATIENCE,
    Gate,
    ends,
    eventually,
    failures,
    held_at,
    jobs,
    push,
    run_beside,
    work_off_in_threads,
    working,
)

pytestmark = pytest.mark.integration

SERVERS = pytest.mark.databases("postgresql", "mysql", "mariadb")


def kill_connections(observer: Engine) -> int:
    """End every other connection to this database from the server's side; how many there were."""
    killer = create_engine(observer.url, poolclass=sa.pool.NullPool, isolation_level="AUTOCOMMIT")
    with killer.connect() as connection:
        if connection.dialect.name == "postgresql":
            others = "datname = current_database() AND pid <> pg_backend_pid()"
            return len(connection.execute(text(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {others}")).all())
        others = "db = DATABASE() AND id <> CONNECTION_ID()"
        ids = connection.scalars(text(f"SELECT id FROM {process_table(killer)} WHERE {others}")).all()
        for id in ids:
            with contextlib.suppress(DBAPIError):  # it has just gone by itself
                connection.execute(text(f"KILL {id}"))
        return len(ids)


def writes(connection: sa.Connection) -> bool:
    """Whether this is one of the queue's transactions that write: the first that does is a claim."""
    return not connection.get_execution_options().get(READS)


# --- at the start


@SERVERS
def test_a_database_that_cannot_be_reached_is_waited_for_and_given_up(database: Database) -> None:
    queue = Queue(make_url(database.url).set(port=free_port()))
    began = time.monotonic()
    with pytest.raises(UnusableDatabase, match="cannot be reached"):
        Worker(queue, wait_for_database=0.5).run()
    assert time.monotonic() - began >= 0.5
    queue.close()


@SERVERS
def test_a_stop_ends_the_waiting(database: Database) -> None:
    queue = Queue(make_url(database.url).set(port=free_port()))
    worker = Worker(queue, wait_for_database=3600)
    worker.start()
    worker.stop(PATIENCE)
    assert worker.summary is not None
    queue.close()


@SERVERS
def test_a_wrong_password_is_told_at_once(database: Database) -> None:
    queue = Queue(make_url(database.url).set(password="wrong"))
    with pytest.raises(UnusableDatabase, match="denied access") as found:
        Worker(queue, wait_for_database=3600).run()
    assert "wrong" not in str(found.value)
    queue.close()


def test_missing_tables_are_told_at_once(fresh_database: Database) -> None:
    queue = Queue(fresh_database.url)
    with pytest.raises(UnusableDatabase, match=r"tables are missing.*«sqlqueue install»"):
        Worker(queue, wait_for_database=3600).run()
    with pytest.raises(UnusableDatabase, match="tables are missing"):
        Worker(queue, wait_for_database=3600).run_once()
    queue.close()


def test_a_folder_that_is_not_there_is_waited_for(tmp_path: Path) -> None:
    queue = Queue(f"sqlite:///{tmp_path}/mounted/later/queue.db")
    with pytest.raises(UnusableDatabase, match="cannot be reached"):
        Worker(queue, wait_for_database=0.2).run()
    queue.close()


def test_a_queue_without_a_database() -> None:
    with pytest.raises(NotConfigured):
        Worker(Queue()).run()


# --- under way


@pytest.mark.sampled
@pytest.mark.parametrize("busy", [False, True], ids=["idle", "running"])
def test_tables_that_are_dropped_end_the_worker(fresh_database: Database, busy: bool) -> None:
    engine = create_engine(fresh_database.url)
    queue = Queue(engine)
    queue.metadata.create_all(engine)
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    worker = Worker(queue, concurrency=1, lease=1)
    if busy:
        push(queue, "wait")
    ended = run_beside(worker)
    if busy:
        gate.await_arrivals()
    else:
        eventually(lambda: has_claimed(worker))
    for table in reversed(queue.metadata.sorted_tables):
        with engine.begin() as connection:  # one at a time: holding the locks of several could deadlock with the worker
            connection.execute(sa.schema.DropTable(table))
    with pytest.raises(UnusableDatabase, match="tables are missing"):
        ended.result(PATIENCE)
    gate.open()
    queue.close()
    engine.dispose()


@SERVERS
def test_killed_connections_of_an_idle_worker(queue: Queue, engine: Engine, observer: Engine) -> None:
    observer.dispose()  # it is killed too
    ran = threading.Semaphore(0)
    queue.job(name="noop")(ran.release)
    with working(queue) as worker:
        for _ in range(3):
            push(queue, "noop")
            assert ran.acquire(timeout=PATIENCE)
            assert queue.wait_empty(PATIENCE)
            engine.dispose()
            assert kill_connections(observer) > 0
        worker.stop(PATIENCE)
        assert worker.summary is not None
        assert worker.summary.counts == {"done": 3}


@pytest.mark.databases("postgresql")
def test_a_sleeping_worker_tells_in_a_line_that_its_server_has_gone(
    queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    """Only there a worker that has nothing to do waits for word from the server."""
    caplog.set_level(logging.INFO)

    def sleeps() -> bool:
        with observer.connect() as connection:
            return bool(connection.scalar(text("SELECT asleep FROM sqlqueue_workers")))  # written on the listener's connection

    with working(queue):
        eventually(sleeps)
        observer.dispose()  # it is killed too
        kill_connections(observer)
        eventually(lambda: "pushes cannot wake this worker at present" in caplog.text)
    assert [record.getMessage() for record in caplog.records if record.exc_info] == []


@SERVERS
def test_killed_connections_while_a_handler_runs(queue: Queue, engine: Engine, observer: Engine) -> None:
    observer.dispose()  # it is killed too
    gate = Gate()
    runs: Counter[int] = Counter()

    @queue.job(name="wait")
    def wait(context: JobContext) -> None:
        runs[context.id] += 1
        gate.pass_through()

    ids = push(queue, "wait", 5)
    engine.dispose()
    with SteppedWorker(queue, concurrency=5) as worker:
        with held_at(gate, worker, 5):
            kill_connections(observer)
        worker.advance(1)
    assert worker.counts == {"done": 5}
    assert runs == Counter(ids)


@SERVERS
def test_a_claim_that_is_cut_off_costs_no_attempt(queue: Queue, observer: Engine) -> None:
    observer.dispose()  # it is killed too
    seen: list[int] = []

    @queue.job(name="note", max_attempts=1)
    def note(context: JobContext) -> None:
        seen.append(context.attempt)

    cuts: list[int] = []

    def cut(connection: sa.Connection) -> None:
        if not cuts and writes(connection):  # before COMMIT
            cuts.append(kill_connections(observer))

    push(queue, "note")
    with SteppedWorker(queue) as worker:
        event.listen(own_database(queue).engine, "commit", cut)
        worker.step("claimer")
        assert cuts
        worker.advance(1)
    assert worker.counts == {"done": 1}
    assert seen == [1]


@SERVERS
def test_a_settlement_that_is_cut_off_is_written_once(queue: Queue, engine: Engine, observer: Engine) -> None:
    observer.dispose()  # it is killed too
    cuts: list[int] = []
    runs: Counter[int] = Counter()

    @queue.job(name="note")
    def note(context: JobContext) -> None:
        runs[context.id] += 1

    def cut(connection: sa.Connection) -> None:
        if len(cuts) < 2:
            cuts.append(kill_connections(observer))

    ids = push(queue, "note", 20)
    engine.dispose()
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.stalled.add("settler")
        worker.advance(0)
        event.listen(own_database(queue).engine, "commit", cut)
        worker.step("settler")
        assert cuts
        worker.stalled.clear()
        worker.advance(1)
    assert len(cuts) == 2
    assert worker.counts == {"done": 20}
    assert runs == Counter(ids)
    assert (jobs(observer, queue), failures(observer, queue)) == ([], [])


@pytest.mark.sampled
@pytest.mark.parametrize("size", [1, 2])
def test_a_pool_that_is_smaller_than_the_concurrency(queue: Queue, database: Database, size: int) -> None:
    small = create_engine(database.url, pool_size=size, max_overflow=0, pool_timeout=PATIENCE, poolclass=sa.pool.QueuePool)
    tight = Queue(small)
    runs: Counter[int] = Counter()

    @tight.job(name="note")
    def note(context: JobContext) -> None:
        runs[context.id] += 1
        assert context.renew()

    @queue.job(name="note")
    def pushed() -> None: ...

    ids = push(queue, "note", 60)
    assert ends(work_off_in_threads(tight, concurrency=12)) == {"done": 60}
    assert runs == Counter(ids)
    tight.close()


def test_ten_handlers_that_renew_and_settle_share_one_connection(queue: Queue, database: Database) -> None:
    """Whoever does not get the connection soon gives up for the moment, and no lease is lost for it."""
    small = create_engine(database.url, pool_size=1, max_overflow=0, pool_timeout=0.05, poolclass=sa.pool.QueuePool)
    tight = Queue(small)
    gate = Gate()
    contexts: list[JobContext] = []

    @tight.job(name="renew", max_attempts=1)
    def renew(context: JobContext) -> None:
        contexts.append(context)
        gate.pass_through()

    ids = push(tight, "renew", 10)
    with SteppedWorker(tight, concurrency=10, lease=1) as worker, held_at(gate, worker, 10):
        with own_database(tight).engine.connect():
            assert in_threads(10, lambda number: contexts[number].renew()) == [False] * 10
        worker.stalled.add("renewer")
        for _ in range(2):  # longer than the lease
            worker.advance(0.7)
            in_threads(10, lambda number: eventually(contexts[number].renew))
        worker.step("renewer")
        assert not any(context.lost for context in contexts)
    assert worker.counts == {"released": 10}, "each handler was told to stop, but still holds its job"
    assert sorted(context.id for context in contexts) == ids
    tight.close()


def test_a_pool_that_is_empty_for_a_while_is_survived(queue: Queue, database: Database) -> None:
    small = create_engine(database.url, pool_size=1, max_overflow=0, pool_timeout=0.1, poolclass=sa.pool.QueuePool)
    tight = Queue(small)
    ran = threading.Event()
    tight.job(name="noop")(ran.set)
    queue.job(name="noop")(lambda: None)
    push(queue, "noop")
    with SteppedWorker(tight) as worker:
        with own_database(tight).engine.connect():
            worker.step("claimer")
            assert not worker.services.in_flight
        worker.run_until(ran.is_set, within=1)
    tight.close()


def test_a_write_lock_held_longer_than_anybody_waits(queue: Queue, engine: Engine, caplog: pytest.LogCaptureFixture) -> None:
    """Only where one lock is for the whole database; elsewhere nothing of ours is locked by it."""
    queue.job(name="noop")(lambda: None)
    push(queue, "noop")
    sqlite = engine.dialect.name == "sqlite"
    with engine.connect() as connection:
        if sqlite:
            refuse_instead_of_waiting(queue)
            connection.exec_driver_sql("BEGIN IMMEDIATE")
        with SteppedWorker(queue, is_embedded=True) as worker:
            worker.advance(0)
            assert ("trouble with the database" in caplog.text) == sqlite
            connection.rollback()
            worker.run_until(lambda: worker.counts, within=5)
    assert worker.counts == {"done": 1}


@SERVERS
@pytest.mark.own_server
@pytest.mark.parametrize("how", ["stop", "kill"])
def test_a_server_restart_under_a_running_worker(server: Server, queue: Queue, engine: Engine, observer: Engine, how: str) -> None:
    if server.instance is None:
        pytest.skip("not our server")
    gate = Gate()
    runs: Counter[int] = Counter()
    late = threading.Event()

    @queue.job(name="wait")
    def wait(context: JobContext) -> None:
        runs[context.id] += 1
        gate.pass_through()

    queue.job(name="late")(late.set)
    ids = push(queue, "wait", 2)
    engine.dispose()
    with working(queue, concurrency=3) as worker:
        gate.await_arrivals(2)
        getattr(server.instance, how)()
        gate.open()  # so that it has to settle, and to look for more, while nobody answers
        eventually(lambda: supervisor_of(worker).services.outages._failing_since)
        server.instance.start()
        observer.dispose()
        push(queue, "late")
        assert late.wait(PATIENCE)
        assert queue.wait_empty(PATIENCE)
        worker.stop(PATIENCE)
        assert worker.summary is not None
        assert worker.summary.counts == {"done": 3}
    assert runs == Counter(ids)
    assert failures(observer, queue) == []


@SERVERS
@pytest.mark.own_server
@pytest.mark.parametrize("stage", ["idle", "claiming", "settling"])
def test_a_server_that_crashes_at_any_moment(server: Server, queue: Queue, engine: Engine, observer: Engine, stage: str) -> None:
    """A job with a single attempt: the claim was not applied, or the settlement was and nobody heard of it."""
    instance = server.instance
    if instance is None:
        pytest.skip("not our server")
    runs: Counter[int] = Counter()
    crashed = threading.Event()
    one_at_a_time = threading.Lock()

    @queue.job(name="note", max_attempts=1)
    def note(context: JobContext) -> None:
        runs[context.id] += 1

    def crash(connection: sa.Connection) -> None:
        with one_at_a_time:
            if crashed.is_set() or not writes(connection) or bool(runs) != (stage == "settling"):
                return
            # A server's sessions may outlive it for a moment, long enough for an answer.
            (apply_and_lose if runs else lose)(connection)
            instance.kill()
            crashed.set()

    ids = push(queue, "note") if stage != "idle" else []
    engine.dispose()
    if stage != "idle":
        event.listen(own_database(queue).engine, "commit", crash)
    with working(queue) as worker:
        if stage == "idle":
            eventually(lambda: has_claimed(worker))
            instance.kill()
            crashed.set()
        assert crashed.wait(PATIENCE)
        eventually(lambda: supervisor_of(worker).services.outages._failing_since)
        instance.start()
        observer.dispose()
        ids = ids or push(queue, "note")
        assert queue.wait_empty(PATIENCE)
        worker.stop(PATIENCE)
        assert worker.summary is not None
        assert worker.summary.counts == {"done": 1}
    assert runs == Counter(ids)
    assert failures(observer, queue) == []


@SERVERS
def test_a_renewal_that_is_cut_off_costs_no_lease(queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture) -> None:
    observer.dispose()  # it is killed too
    gate = Gate()
    cuts: list[int] = []
    queue.job(name="wait")(gate.pass_through)

    def cut(connection: sa.Connection) -> None:
        if not cuts:
            cuts.append(kill_connections(observer))

    push(queue, "wait")
    with SteppedWorker(queue, concurrency=1, lease=3) as worker, held_at(gate, worker):
        event.listen(own_database(queue).engine, "commit", cut)
        worker.now += 1
        worker.step("renewer")
        assert cuts
        worker.advance(4)
    assert worker.counts == {"done": 1}
    assert "may run elsewhere" not in caplog.text


def test_trouble_is_told_in_one_line_without_values(
    queue: Queue, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Refusal(Exception):
        sqlstate = "55P03"

    def away(*arguments: Any, **options: Any) -> Any:
        raise sa.exc.OperationalError("SELECT :card", {"card": "4111"}, Refusal("lock timeout\nDETAIL: Failing row contains (4111)."))

    monkeypatch.setattr(JobSource, "claim", away)
    with SteppedWorker(queue) as worker:
        worker.advance(0)
    assert "trouble with the database, trying again: lock timeout" in caplog.text
    assert "4111" not in caplog.text


def test_trouble_that_goes_on_is_told_once(queue: Queue, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    def away(*arguments: Any, **options: Any) -> Any:
        raise sa.exc.OperationalError("SELECT 1", {}, Exception("gone"))

    monkeypatch.setattr(JobSource, "claim", away)
    with SteppedWorker(queue, is_embedded=True) as worker:
        worker.stalled |= {"steering", "scheduling", "heartbeat", "maintenance"}
        for seconds, lines in ((59, 1), (2, 2)):  # and again each minute
            worker.advance(seconds)
            assert caplog.text.count("trouble with the database") == lines


# --- inside of another program, which nobody restarts for its worker's sake


def test_a_started_worker_waits_for_tables_that_are_made_later(fresh_database: Database, caplog: pytest.LogCaptureFixture) -> None:
    engine = create_engine(fresh_database.url)
    queue = Queue(engine)
    ran = threading.Event()
    queue.job(name="noop")(ran.set)
    worker = Worker(queue, wait_for_database=0)
    assert worker.status == "stopped"
    worker.start()
    eventually(lambda: worker.status.startswith("no database: the tables are missing"))
    eventually(lambda: "run «sqlqueue migrate»" in caplog.text)
    queue.metadata.create_all(engine)
    eventually(lambda: worker.status == "running")
    push(queue, "noop")
    assert ran.wait(PATIENCE)
    worker.stop(PATIENCE)
    assert worker.status == "stopped"
    queue.close()
    engine.dispose()


def test_a_started_worker_outlasts_any_trouble_with_its_database(
    queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    skipped = outage_clock(monkeypatch)
    gate = Gate()
    ran = threading.Event()
    queue.job(name="wait")(gate.pass_through)
    queue.job(name="noop")(ran.set)
    push(queue, "wait")
    with working(queue, notify=False, poll_max=0.05) as worker:
        gate.await_arrivals()
        with at_statement(own_database(queue).engine, Trap(lose, times=sys.maxsize)) as trap:
            gate.open()
            eventually(lambda: worker.status.startswith("no database: "))
            skipped.append(3600)
            before = trap.sprung
            eventually(lambda: trap.sprung > before + 20)  # both who claims and who settles has tried again
            assert worker.status.startswith("no database: ")
        push(queue, "noop")
        assert ran.wait(PATIENCE)
        assert queue.wait_empty(PATIENCE)
        eventually(lambda: worker.status == "running")
    assert "trouble with the database, trying again" in caplog.text
    assert failures(observer, queue) == []


def test_stopping_a_worker_whose_database_is_away_neither_raises_nor_takes_for_ever(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    """What has ended and could not be written comes back when its lease ends."""
    skipped = outage_clock(monkeypatch)
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    push(queue, "wait")
    worker = Worker(queue, notify=False)
    worker.start()
    gate.await_arrivals()
    with at_statement(own_database(queue).engine, Trap(lose, times=sys.maxsize)):
        gate.open()
        eventually(lambda: worker.status.startswith("no database: "))
        worker.stop(0)
        eventually(lambda: skipped.append(30) or worker.summary)
    assert worker.status.startswith("stopped: no statement has succeeded")
