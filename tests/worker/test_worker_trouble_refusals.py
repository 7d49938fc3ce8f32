"""
A database that answers, and says no: read-only for a while, or no longer willing to let us do one thing or another.
"""

from __future__ import annotations

import re
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine, create_engine, event, make_url

from sqlqueue import JobContext, Queue, UnusableDatabase, Worker
from sqlqueue.testing import Clock
from tests.support.accounts import USER, Administrator
from tests.support.internals import own_database, tables_of
from tests.support.rows import driver_of, troubles_of
from tests.support.servers import Database, Server
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, expire, failures, held_at, jobs, push, run_beside, work_off, working

SERVERS = pytest.mark.databases("postgresql", "mysql", "mariadb")


@pytest.fixture
def plain(engine: Engine, observer: Engine, database: Database, queue: Queue) -> Iterator[Queue]:
    """A queue on the same tables for a user who may read and write them, and nothing else."""
    administrator = Administrator(observer, queue)
    administrator.create_user()
    plain = Queue(make_url(database.url).set(username=USER, password="plain"))
    yield plain
    plain.close()
    plain._database.sessions.new_session().get_bind().engine.dispose()
    administrator.drop_user()


# --- read-only for a while


@contextmanager
def read_only(observer: Engine, queue: Queue) -> Iterator[None]:
    """Nobody who is not an administrator can write meanwhile."""
    name = observer.dialect.name
    if name == "sqlite":
        # The file's permissions would mean nothing to root, and nothing to a connection that has the file open.
        forbid = [True]

        def borrowed(connection: sa.Connection) -> None:
            driver_of(connection).execute(f"PRAGMA query_only = {int(forbid[0])}")

        event.listen(own_database(queue).engine, "engine_connect", borrowed)
        yield
        forbid[0] = False
        return
    before, after = {
        "postgresql": (
            ["ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()"],
            ["ALTER SYSTEM RESET default_transaction_read_only", "SELECT pg_reload_conf()"],
        ),
        "mysql": (["SET GLOBAL read_only = ON"], ["SET GLOBAL read_only = OFF"]),
    }[name]
    with observer.connect() as connection:
        for statement in before:
            connection.exec_driver_sql(statement)
        if name == "postgresql":
            # The sessions that are there are told before a new one can begin.
            eventually(lambda: setting_of_a_new_session(observer, "default_transaction_read_only") == "on")
        try:
            yield
        finally:
            for statement in after:
                connection.exec_driver_sql(statement)


def setting_of_a_new_session(observer: Engine, name: str) -> str:
    engine = create_engine(observer.url, poolclass=sa.pool.NullPool)
    with engine.connect() as connection:
        return str(connection.scalar(sa.text(f"SHOW {name}")))


@pytest.fixture
def restricted(request: pytest.FixtureRequest, server: Server, queue: Queue) -> Queue:
    """A queue whose writes a server that is read-only refuses."""
    if server.url is None:
        return queue
    if server.instance is None:
        pytest.skip("not our server")
    plain: Queue = request.getfixturevalue("plain")
    return plain


@pytest.mark.own_server
def test_an_idle_worker_takes_no_job_from_another_after_minutes_without_writes(restricted, queue, observer):
    """Its polls must not pass for the end of the outage."""
    queue.job(name="charge")(lambda: None)
    push(queue, "charge")
    (alive,) = queue.claim(lease=15)
    with SteppedWorker(restricted, lease=15) as worker:
        worker.advance(0)
        expire(observer, queue)
        with read_only(observer, restricted):
            for _ in range(10):
                worker.now += 20
                worker.step("claimer")
        Clock(queue).advance(200)
        worker.advance(1)
    queue.complete(alive)


@pytest.mark.own_server
def test_a_database_that_is_read_only_for_a_while(
    restricted: Queue, queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    """One job has to be settled meanwhile, one goes on running, one is waiting to be claimed."""
    running = Gate()
    runs: Counter[int] = Counter()
    attempts: list[int] = []

    def job(name: str, gate: Gate | None) -> None:
        @restricted.job(name=name, max_attempts=1)
        def handler(context: JobContext) -> None:
            runs[context.id] += 1
            attempts.append(context.attempt)
            if gate is not None:
                gate.pass_through()

        if restricted is not queue:
            queue.job(name=name)(lambda: None)

    job("settling", None)
    job("running", running)
    job("late", None)
    ids = push(queue, "settling", max_attempts=1) + push(queue, "running", max_attempts=1)
    with SteppedWorker(restricted, concurrency=3, lease=60) as worker:
        worker.stalled.add("settler")
        worker.step("claimer")
        worker.run_slot()
        with held_at(running, worker):
            ids += push(queue, "late", max_attempts=1)
            worker.now += 25
            with read_only(observer, restricted), troubles_of(own_database(restricted).engine) as refused:
                for service in ("settler", "renewer", "claimer"):
                    refused.clear()
                    worker.step(service)
                    assert refused, service
            assert caplog.text.count("trouble with the database") == 1
            worker.stalled.clear()
            # A server tells its sessions in real time that they may write again.
            eventually(lambda: worker.advance(0.1) or worker.counts["done"] == 2)
    assert worker.counts == {"done": 3}
    assert runs == Counter(ids)
    assert attempts == [1, 1, 1]
    assert failures(observer, queue) == []


def test_connections_that_still_lead_to_the_old_primary_are_given_up(queue: Queue, engine: Engine, database: Database) -> None:
    """After a failover new connections lead to the new one. The old ones answer, and refuse to write for ever."""
    gate = Gate()
    queue.job(name="wait")(lambda: None)
    moved = Queue(create_engine(database.url, pool_size=1, max_overflow=0, pool_timeout=1, poolclass=sa.pool.QueuePool))
    moved.job(name="wait")(gate.pass_through)
    statement = {
        "sqlite": "PRAGMA query_only = 1",
        "postgresql": "SET default_transaction_read_only = on",
        "mysql": "SET SESSION TRANSACTION READ ONLY",
    }[engine.dialect.name]
    old: list[Any] = []
    failed_over = threading.Event()

    def connected(driver: Any, record: object) -> None:
        if not failed_over.is_set():
            old.append(driver)

    def borrowed(connection: sa.Connection) -> None:
        driver = driver_of(connection)
        if failed_over.is_set() and any(driver is one for one in old):
            driver.cursor().execute(statement)
            driver.commit()

    push(queue, "wait", 2, max_attempts=1)
    event.listen(own_database(moved).engine, "connect", connected)
    event.listen(own_database(moved).engine, "engine_connect", borrowed)
    with working(moved, concurrency=2):
        gate.await_arrivals(2)
        failed_over.set()
        gate.open()
        survived = moved.wait_empty(PATIENCE)
        if not survived:
            for driver in old:
                driver.close()  # so that the worker can end
    moved.close()
    assert survived


# --- no longer allowed


def end_of(worker: Worker) -> str:
    """Run a worker that has to stop by itself; the line that it ends with."""
    with pytest.raises(UnusableDatabase) as told:
        run_beside(worker).result(PATIENCE)
    return str(told.value)


CASES: dict[str, tuple[str, str]] = {
    "reading": ("SELECT", "sqlqueue_jobs"),
    "updating": ("UPDATE", "sqlqueue_jobs"),
    "deleting": ("DELETE", "sqlqueue_jobs"),
    "failing": ("INSERT", "sqlqueue_failed_jobs"),
}


@SERVERS
@pytest.mark.parametrize("case", CASES)
def test_one_privilege_that_is_taken_away_ends_the_worker_and_loses_no_job(plain: Queue, queue: Queue, observer: Engine, case: str) -> None:
    administrator = Administrator(observer, queue)
    privilege, table = CASES[case]
    gate = Gate()
    runs: Counter[str] = Counter()

    @plain.job(name="good", max_attempts=2)
    def good() -> None:
        runs["good"] += 1
        gate.pass_through()

    @plain.job(name="bad", max_attempts=1)
    def bad() -> None:
        runs["bad"] += 1
        gate.pass_through()
        raise ValueError("no")

    for one in (plain, queue):
        one.job(name="noop")(lambda: None)
    ids = push(plain, "bad") + push(plain, "good")
    worker = Worker(plain, concurrency=2, lease=1)
    ended = run_beside(worker)
    gate.await_arrivals(2)
    administrator.take(privilege, table)
    gate.open()
    ids += push(queue, "noop")  # where a row may be locked by who may only delete it, only a claim shows what is missing
    with pytest.raises(
        UnusableDatabase, match=rf"the database denied access: .*{table}.*; check user, password, database name and privileges"
    ):
        ended.result(PATIENCE)
    assert not {row["id"] for row in jobs(observer, queue)} & {row["id"] for row in failures(observer, queue)}

    administrator.give(privilege, table)
    expire(observer, queue)
    work_off(plain)
    assert jobs(observer, queue) == []
    assert {row["id"] for row in failures(observer, queue)} == {ids[0]}
    assert runs["bad"] == 1
    assert runs["good"] <= 2


@SERVERS
def test_a_claim_that_may_not_move_what_is_used_up_ends_the_worker(plain: Queue, queue: Queue, observer: Engine) -> None:
    """Otherwise it would find the same row again and again."""
    ran = threading.Event()
    plain.job(name="noop")(ran.set)
    (used_up,) = push(plain, "noop", priority=1)
    push(plain, "noop")
    with observer.connect() as connection:
        connection.execute(sa.update(tables_of(queue).jobs).where(tables_of(queue).jobs.c.id == used_up).values(attempts=5))
    administrator = Administrator(observer, queue)
    administrator.take("INSERT", "sqlqueue_failed_jobs")
    assert re.search(r"denied access.*sqlqueue_failed_jobs", end_of(Worker(plain)))
    assert [row["attempts"] for row in jobs(observer, queue)] == [5, 0]
    assert not ran.is_set()


def test_a_failed_table_that_is_gone_ends_the_worker_and_loses_no_job(fresh_database: Database) -> None:
    engine = create_engine(fresh_database.url)
    observer = create_engine(fresh_database.url, isolation_level="AUTOCOMMIT")
    queue = Queue(engine)
    queue.metadata.create_all(engine)
    fail: list[Callable[[], None]] = [lambda: tables_of(queue).failed.drop(engine)]

    @queue.job(name="bad", max_attempts=1)
    def bad() -> None:
        fail.pop()()
        raise ValueError("no")

    (id,) = push(queue, "bad")
    told = end_of(Worker(queue))
    assert re.search(r"the tables are missing or of another version: .*sqlqueue_failed_jobs.*«sqlqueue install»", told)
    assert [row["id"] for row in jobs(observer, queue)] == [id]
    tables_of(queue).failed.create(engine)
    expire(observer, queue)
    work_off(queue)
    assert [row["id"] for row in failures(observer, queue)] == [id]
    queue.close()
    observer.dispose()
    engine.dispose()


# --- what a producer needs


@SERVERS
def test_a_producer_needs_the_privileges_that_the_manual_names(plain: Queue, observer: Engine, queue: Queue) -> None:
    administrator = Administrator(observer, queue)
    for table in administrator.tables:
        administrator.take("SELECT, INSERT, UPDATE, DELETE", table)
    manual = (Path(__file__).parents[2] / "docs/operations/migrations.md").read_text()
    rows = "\n".join(re.findall(r"^\| (?:pushes|unique keys) .+", manual, re.MULTILINE))
    for privileges, table in re.findall(r"([A-Z, ]+) on `(\w+)`", rows):
        administrator.give(privileges, table)
    job = plain.job(name="job")(lambda n: None)
    with plain.begin() as session:
        assert job.push(session, 1).created
        assert job.options(unique="a").push(session, 2).created
        assert not job.options(unique="a").push(session, 3).created
        assert plain.push_many(session, [job.bind(4), job.options(unique="b").bind(5)]) == 2
    with plain.begin() as session:
        assert not job.options(unique="b").push(session, 6).created
    assert len(jobs(observer, queue)) == 4
    for delivery in queue.claim(limit=4):
        queue.complete(delivery)
    orphan = sa.insert(tables_of(queue).keys).values(key="unique:job/c", job_id=1)
    with observer.connect() as connection:
        connection.execute(orphan)
    with plain.begin() as session:
        assert job.options(unique="c").push(session, 7).created
