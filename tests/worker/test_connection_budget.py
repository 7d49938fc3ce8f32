"""
How many connections a worker holds, and what it does when the server allows no more.
"""

import asyncio
import sys
import threading
from contextlib import ExitStack

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue
from sqlqueue.middleware import FailOn, RateLimited
from tests.support.accounts import USER, account
from tests.support.cli import run
from tests.support.internals import own_database, pools, register_worker, tables_of
from tests.support.servers import ASYNC_DRIVERS, SYNC_DRIVERS, find_pgbouncer, needed, pooler_before
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, failures, held_at, jobs, make_due, push, working

__all__ = ["account"]  # a fixture

pytestmark = [pytest.mark.databases("postgresql", "mysql", "mariadb"), pytest.mark.sampled]


def push_named(queue, name, count=1, **options):
    with queue.begin() as session:
        for _ in range(count):
            queue.push_named(session, name, {}, **options)


def attempts(observer, queue):
    assert not failures(observer, queue)
    return [job.attempts for job in jobs(observer, queue)]


# --- few connections


@pytest.mark.parametrize("given", ["url", "engine"])
def test_after_a_burst_a_worker_holds_two_connections_at_most(account, queue, monkeypatch, given):
    """H1: the budget of an idle worker."""
    theirs = sa.create_engine(account.url)
    own, gate = account.queue(theirs if given == "engine" else None), Gate()

    @own.job(name="write")
    def write(session: Session):
        own_database(own).read(lambda connection: gate.pass_through())

    push_named(queue, "write", 4)
    with SteppedWorker(own, listens=True) as worker:
        with held_at(gate, worker, 4):
            assert len(account.sessions()) >= 8
        worker.advance(1)
        monkeypatch.setattr(pools, "MAX_IDLE", 0.3)
        kept = 4 if given == "engine" else 0
        eventually(lambda: (worker.advance(5), len(account.sessions()) <= 2 + kept)[1])
        assert theirs.pool.checkedin() == kept
        assert len(account.sessions()) >= 1 + kept
        push_named(queue, "write")
        worker.advance(5)
        assert worker.counts["done"] == 5


@pytest.mark.drivers(ASYNC_DRIVERS)
@pytest.mark.parametrize("given", ["url", "engine"])
def test_async_pools_shrink_after_a_burst(account, queue, monkeypatch, driver, given):
    monkeypatch.setattr(pools, "MAX_IDLE", 0.3)
    url, together, counts = account.database.url_with(driver), asyncio.Barrier(5), []
    own = account.queue(create_async_engine(url) if given == "engine" else url)

    @own.job(name="write")
    async def write(session: AsyncSession):
        await together.wait()
        counts.append(len(account.sessions()))

    with working(own):
        for burst in (1, 2):
            push_named(queue, "write", 5)
            eventually(lambda burst=burst: len(counts) == 5 * burst and len(account.sessions()) <= 2)
    assert min(counts) >= 5


def test_a_process_without_a_worker_closes_its_surplus(account, monkeypatch):
    own = account.queue()
    with own.begin() as first, own.begin() as second, own.begin() as third:
        for session in (first, second, third):
            session.connection()
    assert len(account.sessions()) == 3
    monkeypatch.setattr(pools, "MAX_IDLE", 0.2)

    def use_one():
        with own.begin() as session:
            session.connection()
        return len(account.sessions()) == 1

    eventually(use_one)


def test_transactions_that_seldom_meet_share_a_connection(account, monkeypatch):
    monkeypatch.setattr(pools, "MAX_SHARE_WAIT", PATIENCE)
    own = account.queue()
    second = threading.Thread(target=own.paused)
    with own_database(own).engine.connect():
        second.start()
        second.join(0.2)
        assert second.is_alive()
    second.join()
    assert len(account.sessions()) == 1


def test_a_slow_transaction_does_not_hold_up_the_next(account):
    own = account.queue()
    with own_database(own).engine.connect():
        assert not own.paused()


def test_the_pools_do_not_write_into_the_log_of_the_queue(account, caplog):
    caplog.set_level("DEBUG", "sqlqueue")
    own = account.queue()
    with own.begin() as session:
        session.connection()
    own.paused()
    assert not caplog.records


# --- no more connections


@pytest.mark.parametrize("allowed", [1, 2])
def test_a_worker_does_its_jobs_on_the_fewest_connections(account, queue, observer, allowed):
    account.limit(allowed)
    own = account.queue()

    def plain(context: JobContext):
        assert context.renew() is not False
        context.checkpoint(1)

    def transactional(session: Session):
        session.execute(sa.select(1))

    own.job(name="a", middleware=[RateLimited(1000, per=1)])(plain if allowed == 1 else transactional)
    with working(own, concurrency=4):
        eventually(lambda: queue.workers() and len(account.sessions()) == (allowed if account.administrator.postgresql else 1))
        push_named(queue, "a", 12, max_attempts=1)
        eventually(lambda: not jobs(observer, queue))
    assert not failures(observer, queue)


def test_a_worker_gives_its_spare_connections_to_a_handler(account, queue, observer, monkeypatch):
    monkeypatch.setattr(pools, "MAX_IDLE", 1000)
    account.limit(4)  # MySQL and MariaDB count only connections that were opened under a limit
    own = account.queue()

    @own.job(name="a")
    def write(session: Session): ...

    push_named(queue, "a", max_attempts=1)
    with SteppedWorker(own) as worker:
        with own_database(own).engine.connect(), own_database(own).engine.connect():
            pass
        with account.full():
            worker.advance(2)
            eventually(lambda: (make_due(observer, queue), worker.advance(2), worker.counts["done"])[2])
    assert worker.counts["retrying"] >= 1


def test_a_refused_renewal_waits_for_the_connection_that_the_worker_has(account, queue, observer):
    own, gate = account.queue(), Gate()
    own.job(name="a")(gate.pass_through)
    push_named(queue, "a")
    with SteppedWorker(own) as worker, account.full(), held_at(gate, worker):
        before, sessions = jobs(observer, queue)[0].reserved_until, account.sessions()
        worker.now += 30
        threading.Timer(0.6, own_database(own).engine.connect().close).start()
        worker.services.renewer.step(worker.now)
        assert jobs(observer, queue)[0].reserved_until > before
        assert sessions >= account.sessions()


def test_the_listener_leaves_the_worker_its_only_connection(account, queue):
    own = account.queue()
    own.job(name="a")(lambda: None)
    with SteppedWorker(own, listens=True) as worker:
        ours = account.sessions()
        with account.full():
            worker.advance(1)
            push_named(queue, "a")
            worker.advance(5)
            assert worker.counts["done"] == 1
            assert ours <= account.sessions()


def test_a_worker_waits_for_a_connection_at_its_start(account, queue, observer):
    own = account.queue()
    own.job(name="a")(lambda: None)
    push_named(queue, "a", max_attempts=1)
    with ExitStack() as started:
        with account.full():
            worker = started.enter_context(working(own))
            eventually(lambda: worker.status.startswith("no database"))
        eventually(lambda: not jobs(observer, queue))
    assert not failures(observer, queue)


DRIVERS = {name: [*SYNC_DRIVERS[name], *(f"async {driver}" for driver in ASYNC_DRIVERS[name])] for name in SYNC_DRIVERS}
DRIVERS["postgresql"].append("pg8000")


@pytest.mark.drivers(DRIVERS)
@pytest.mark.parametrize("where", ["session", "middleware", "handler"])
def test_a_refused_connection_costs_no_attempt(account, queue, observer, driver, where):
    is_async, url = driver.startswith("async"), account.database.url_with(driver.removeprefix("async "))
    engine = (create_async_engine if is_async else sa.create_engine)(url)
    own = account.queue(engine)

    def connect():
        engine.connect().close()

    async def connect_async():
        await (await engine.connect()).close()

    def middleware(context, call_next):
        connect()
        return call_next()

    async def middleware_async(context, call_next):
        await connect_async()
        return await call_next()

    def transactional(session: Session): ...

    async def transactional_async(session: AsyncSession): ...

    if where == "session":
        own.job(name="a")(transactional_async if is_async else transactional)
    else:
        layer = FailOn(Exception) if where == "handler" else middleware_async if is_async else middleware
        own.job(name="a", middleware=[layer])(connect_async if is_async else connect)
    push_named(queue, "a", max_attempts=2 if where == "handler" else 1)
    with SteppedWorker(own) as worker:
        with account.full():
            worker.advance(0.1)
            assert worker.counts["retrying"] >= 1
            assert attempts(observer, queue) == [0]
        make_due(observer, queue)
        worker.advance(5)
        assert worker.counts["done"] == 1


def test_a_handler_that_must_start_only_once_is_not_repeated(account, queue, observer):
    own = account.queue()

    @own.job(name="a")
    def connect():
        push(own, "a")

    push_named(queue, "a", max_attempts=1)
    with SteppedWorker(own) as worker, account.full():
        worker.advance(0.1)
    assert len(failures(observer, queue)) == 1


@pytest.mark.databases("postgresql")
def test_a_handler_that_cannot_reach_another_database_uses_its_attempt(queue, observer, server):
    other = sa.create_engine(server.url.set(host=None, query={"host": "/nonexistent"}))
    queue.job(name="a")(lambda: other.connect())
    push(queue, "a")
    with SteppedWorker(queue) as worker:
        worker.advance(0.1)
    assert attempts(observer, queue) == [1]


@pytest.mark.databases("postgresql")
def test_the_limit_of_a_database_costs_no_attempt_and_is_known_to_doctor(account, server, fresh_database):
    url = sa.make_url(account.url).set(database=sa.make_url(fresh_database.url).database)
    owner = sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool)
    account.administrator.run(f"ALTER DATABASE {url.database} OWNER TO {USER}")
    with Queue(url) as own:
        own.metadata.create_all(own_database(own).engine)

        @own.job(name="a", max_attempts=1)
        def write(session: Session): ...

        write.enqueue_now()
        account.administrator.run(f"ALTER DATABASE {url.database} CONNECTION LIMIT 1")
        with SteppedWorker(own) as worker:
            worker.advance(0.1)
        assert attempts(owner, own) == [0]
    register(owner, own, 1)
    account.administrator.run(f"ALTER DATABASE {url.database} CONNECTION LIMIT 13")
    assert "the database's CONNECTION LIMIT allows 13" in run("doctor", "--url", url.render_as_string(hide_password=False)).output


@pytest.mark.own_server
@pytest.mark.databases("mysql", "mariadb")
def test_a_full_server_costs_no_attempt(account, queue, observer):
    own, others = account.queue(), sa.create_engine(account.url, poolclass=sa.NullPool)
    own.job(name="a")(lambda: others.connect().close())  # an engine that the queue does not know
    push_named(queue, "a")
    with SteppedWorker(own) as worker, observer.connect() as administrator, ExitStack() as taken:
        before = administrator.exec_driver_sql("SELECT @@max_connections").scalar()
        taken.callback(administrator.exec_driver_sql, f"SET GLOBAL max_connections = {before}")
        administrator.exec_driver_sql("SET GLOBAL max_connections = 10")
        with pytest.raises(sa.exc.OperationalError, match="1040"):  # noqa: PT012  # whichever is refused
            for _ in range(11):
                taken.enter_context(others.connect())
        worker.advance(0.1)
    assert worker.counts["retrying"] >= 1
    assert attempts(observer, queue) == [0]


# --- doctor


def register(observer, queue, count):
    tables = tables_of(queue)
    with observer.connect() as connection:
        for number in range(count):
            register_worker(connection, tables, f"worker-{number}", ())


def test_doctor_compares_the_need_of_the_workers_with_the_limit_of_the_user(account, queue, observer):
    need = 42
    register(observer, queue, 3)
    account.limit(need)
    assert "connections" not in run("doctor", "--url", account.url).output
    account.limit(need - 1)
    said = run("doctor", "--url", account.url).output
    assert f"3 workers may need {need} connections with transactional jobs" in said
    assert f"allows {need - 1}" in said


def test_doctor_counts_no_handlers_for_an_application_without_transactional_jobs(account, queue, observer, tmp_path, monkeypatch):
    (tmp_path / "plain_jobs_only.py").write_text("from sqlqueue import Queue\nqueue = Queue()\nqueue.job(name='a')(lambda: None)\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "plain_jobs_only", raising=False)
    register(observer, queue, 3)
    account.limit(11)
    assert "3 workers may need 12 connections at" in run("doctor", "--app", "plain_jobs_only:queue", "--url", account.url).output


def test_doctor_knows_the_limit_of_the_server(queue, observer, database):
    register(observer, queue, 200)
    assert "and max_connections allows" in run("doctor", "--url", database.url).output


@pytest.mark.databases("postgresql")
def test_doctor_leaves_the_limit_to_a_pooler(queue, observer, database):
    needed(find_pgbouncer(), "pgbouncer", database.name)
    register(observer, queue, 200)
    with pooler_before(database, {"auth_type": "scram-sha-256", "pool_mode": "transaction"}) as pooler:
        assert run("doctor", "--url", pooler.pool_of(2).url).output.endswith("\nno problems found\n")  # after a note on keepalives
