"""
One connection falls silent while new ones work, as after a failover.
"""

import asyncio
import math
import re
import threading
import time
import uuid
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import Discard, Fixed, JobContext, Queue, current_job
from tests.support.internals import connection_reuse, local_address, own_database, server_sessions, silent_network, sockets, watch_quickly
from tests.support.network import COMMIT
from tests.support.process_list import running_beside
from tests.support.row_locks import is_locked
from tests.support.servers import find_pgbouncer, needed, pooler_before
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, push, work_off, working

pytestmark = [pytest.mark.databases("postgresql", "mysql", "mariadb"), pytest.mark.sampled]

PAY = sa.text("UPDATE silent_accounts SET balance = balance + 1")
DRIVERS = {
    "postgresql": ["url", "psycopg", "psycopg2", "pg8000", "async psycopg", "async asyncpg"],
    "mysql": ["url", "async asyncmy"],
    "mariadb": ["pymysql", "async aiomysql"],
}
CLOSED = "has fallen silent"


def queue_through(network, driver, **options):
    """With only a URL, on the application's engine, or with an async session_factory that the queue meets at the first job."""
    url = sa.make_url(network.url)
    if driver == "url":
        return watch_quickly(Queue(url))
    if driver != "pymysql":
        url = url.difference_update_query(["ssl_disabled"]).set(drivername=f"{url.get_backend_name()}+{driver.split()[-1]}")
    if driver.startswith("async"):
        sessions = async_sessionmaker(create_async_engine(url, **options))
        return watch_quickly(Queue(network.url, session_factory=lambda: sessions()))
    return watch_quickly(Queue(sa.create_engine(url, **options)))


def register(queue, driver, work):
    """The job `pay`, which calls `work(context, session)` with a synchronous session."""
    if driver.startswith("async"):

        async def pay(context: JobContext, session: AsyncSession):
            await session.run_sync(lambda inner: work(context, inner))
    else:

        def pay(context: JobContext, session: Session):
            work(context, session)

    queue.job(name="pay", backoff=Fixed(0))(pay)


def swallow(network, connection):
    """Cut this driver's connection now. A trap could spring on another one."""
    address = local_address(connection)
    (found,) = (one for one in network.connections if one.client.getpeername() == address)
    found.cut("swallow")


def run_to_the_end(far, queue, name="pay"):
    queue.job(name=name)(lambda: None)
    push(queue, name)
    with far, working(far):
        assert queue.wait_empty(PATIENCE)
    assert queue.failed.count() == 0


@pytest.mark.drivers(DRIVERS)
def test_a_handler_that_awaits_an_answer_in_vain_is_retried_and_its_locks_are_freed(queue, network, account, driver, caplog):
    far, attempts = queue_through(network, driver), []

    def work(context, session):
        attempts.append(context.attempt)
        session.execute(PAY)
        if len(attempts) == 1:
            network.cut_at(b"SELECT 4711", "swallow")
            session.execute(sa.text("SELECT 4711"))

    register(far, driver, work)
    run_to_the_end(far, queue)
    assert (attempts, account()) == ([1, 1], 1)
    assert CLOSED in caplog.text


@pytest.mark.databases("mysql", "mariadb")
def test_silence_is_noticed_while_another_session_runs_a_statement_with_an_emoji(queue, network, observer, caplog):
    far, attempts = queue_through(network, "url"), []

    def work(context, session):
        attempts.append(context.attempt)
        if len(attempts) == 1:
            network.cut_at(b"SELECT 4711", "swallow")
            session.execute(sa.text("SELECT 4711"))

    register(far, "url", work)
    with running_beside(observer, "'🙂'".encode()):
        run_to_the_end(far, queue)
    assert attempts == [1, 1]
    assert "the server is not working for it" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("is_applied", [False, True], ids=["lost", "applied"])
def test_a_handlers_commit_that_gets_no_answer_takes_effect_once(queue, network, account, is_applied):
    far, attempts = queue_through(network, "url"), []

    def work(context, session):
        attempts.append(context.attempt)
        session.execute(PAY)
        if len(attempts) == 1:
            network.cut_at(COMMIT, "swallow", forward=is_applied, after=b"SELECT 4711")
            session.execute(sa.text("SELECT 4711"))

    register(far, "url", work)
    run_to_the_end(far, queue)
    assert (attempts, account()) == ([1] if is_applied else [1, 1], 1)


def test_a_cut_between_the_handlers_end_and_its_completion_is_noticed(queue, network, account):
    """On a new connection to MariaDB, the next statement is the queue's question about a setting."""
    attempts = []
    far = queue_through(network, "url")

    def work(context, session):
        attempts.append(context.attempt)
        if len(attempts) == 1:
            network.cut_at(re.compile(rb"SHOW|DELETE"), "swallow", after=b"silent_accounts")
        session.execute(PAY)

    register(far, "url", work)
    run_to_the_end(far, queue)
    assert (attempts, account()) == ([1, 1], 1)


@pytest.mark.slow
@pytest.mark.parametrize("has_factory", [False, True], ids=["own engine", "session_factory"])
def test_a_plain_handler_is_protected_too(queue, network, account, has_factory):
    far = watch_quickly(Queue(network.url, session_factory=sessionmaker(sa.create_engine(network.url)) if has_factory else None))

    @far.job(name="pay", backoff=Fixed(0))
    def pay(context: JobContext):
        with far.begin() as session:
            session.execute(PAY)
            if context.attempt == 1:
                network.cut_at(b"SELECT 4711", "swallow")
                session.execute(sa.text("SELECT 4711"))

    run_to_the_end(far, queue)
    assert account() == 1


@pytest.mark.slow
@pytest.mark.drivers({"postgresql": ["psycopg"], "mysql": ["pymysql"], "mariadb": ["pymysql"]})
def test_a_ping_of_a_pooled_connection_has_a_deadline_and_costs_no_attempt(queue, network, driver):
    far, attempts = queue_through(network, driver, pool_pre_ping=True), []
    register(far, driver, lambda context, session: attempts.append(context.attempt))
    with far.begin() as session:
        session.execute(sa.select(1))
    far.paused()
    network.cut("swallow", new_connections=False)
    run_to_the_end(far, queue)
    assert attempts == [1]


@pytest.mark.slow
@pytest.mark.drivers({"postgresql": ["url", "async asyncpg"], "mysql": ["url"], "mariadb": ["async aiomysql"]})
def test_a_long_statement_and_an_idle_transaction_are_left_alone(queue, network, database, account, driver):
    """N2: a healthy handler is not ended."""
    far, attempts = queue_through(network, driver), []

    def work(context, session):
        attempts.append(context.attempt)
        session.execute(PAY)
        session.execute(sa.text("SELECT pg_sleep(6)" if database.name == "postgresql" else "SELECT SLEEP(6)"))
        time.sleep(5)

    register(far, driver, work)
    run_to_the_end(far, queue)
    assert (attempts, account()) == ([1], 1)


@pytest.mark.drivers({"postgresql": ["async asyncpg"], "mysql": [], "mariadb": []})
def test_an_answer_that_waits_for_a_blocked_event_loop_is_no_silence(queue, network, driver):
    far, attempts = queue_through(network, driver), []

    def work(context, session):
        attempts.append(context.attempt)
        asyncio.get_running_loop().call_later(0.2, time.sleep, 6)
        session.execute(sa.text("SELECT pg_sleep(0.5)"))

    register(far, driver, work)
    run_to_the_end(far, queue)
    assert attempts == [1]


def test_a_statement_on_a_kept_connection_has_a_deadline(network, monkeypatch, caplog):
    """N2: the queue's own waits have a deadline."""
    monkeypatch.setattr(connection_reuse, "PING_AFTER_IDLE", 3600)
    with queue_through(network, "url") as far:
        send = partial(own_database(far).write, lambda connection: connection.exec_driver_sql("SELECT 4711").scalar(), autocommit=True)
        send()
        network.cut("swallow", new_connections=False)
        assert send(maybe_applied=lambda: None) == 4711
    assert CLOSED in caplog.text


def test_a_long_statement_of_the_queues_own_is_left_alone(network, database):
    sleep = "SELECT pg_sleep(6)" if database.name == "postgresql" else "SELECT SLEEP(6)"
    runs = []
    with queue_through(network, "url") as far:
        own_database(far).read(lambda connection: (runs.append(1), connection.exec_driver_sql(sleep)))
    assert runs == [1]


def test_a_swallowed_settlement_is_written_on_a_new_connection(queue, network, caplog):
    far, runs = queue_through(network, "url"), []
    far.job(name="note", max_attempts=1)(lambda: runs.append(network.cut_at(b"DELETE", "swallow")))
    run_to_the_end(far, queue, "note")
    assert [cut.is_set() for cut in runs] == [True]
    assert CLOSED in caplog.text


def test_a_worker_whose_connections_were_all_swallowed_goes_on(queue, network):
    far, runs = queue_through(network, "url"), []
    for one in (far, queue):
        one.job(name="note")(lambda: runs.append(1))
    with far, working(far):
        eventually(queue.workers)
        time.sleep(0.5)  # until it listens
        network.cut("swallow", new_connections=False)
        push(queue, "note")
        eventually(lambda: runs)


def test_a_wait_has_a_deadline_when_the_server_cannot_be_asked(network, caplog):
    with watch_quickly(Queue(sa.make_url(network.url).update_query_dict({"connect_timeout": "2"}))) as far:
        far.paused()
        network.cut("swallow")
        with pytest.raises(sa.exc.OperationalError):
            far.paused()
    assert "it has reached its deadline" in caplog.text


@pytest.mark.slow
@pytest.mark.drivers({"postgresql": ["psycopg2"], "mysql": [], "mariadb": ["pymysql"]})
def test_a_jobs_connect_through_the_applications_engine_has_a_timeout(queue, network, driver):
    far, errors = queue_through(network, driver, poolclass=sa.NullPool), []

    @far.job(name="connect")
    def connect():
        network.cut("swallow")
        try:
            own_database(far).source.connect()
        except sa.exc.OperationalError as error:
            errors.append(error)
        network.heal()

    run_to_the_end(far, queue, "connect")
    assert errors


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("own", ["url", "engine"])
def test_set_role_changes_neither_verdict(queue, network, account, own):
    """After it, a session cannot see the activity of its own user."""
    engine, attempts, role = sa.create_engine(network.url), [], f"tenant_{uuid.uuid4().hex[:8]}"

    @sa.event.listens_for(engine, "connect")
    def set_role(connection, record):
        connection.execute(f"SET ROLE {role}")
        connection.commit()

    with own_database(queue).engine.begin() as connection:
        connection.exec_driver_sql(f"CREATE ROLE {role}")
        connection.exec_driver_sql(f"GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}")

    def work(context, session):
        attempts.append(context.attempt)
        session.execute(PAY)
        if len(attempts) == 1:
            network.cut_at(b"SELECT 4711", "swallow")
        session.execute(sa.text("SELECT 4711" if len(attempts) == 1 else "SELECT pg_sleep(6)"))

    far = watch_quickly(Queue(engine) if own == "engine" else Queue(network.url, session_factory=sessionmaker(engine)))
    register(far, own, work)
    run_to_the_end(far, queue)
    assert (attempts, account()) == ([1, 1], 1)


@pytest.mark.databases("postgresql", "mariadb")
def test_the_first_connection_of_a_session_factory_is_marked(queue, network, account):
    engine = sa.create_engine(network.url)
    attempts = []
    far = watch_quickly(Queue(network.url, session_factory=lambda: Session(engine)))

    @far.job(name="pay", backoff=Fixed(0))
    def pay(context: JobContext, connection: sa.Connection):
        attempts.append(context.attempt)
        connection.execute(PAY)
        if len(attempts) == 1:
            network.cut_at(b"SELECT 4711", "swallow")
            connection.execute(sa.text("SELECT 4711"))

    run_to_the_end(far, queue)
    assert (attempts, account()) == ([1, 1], 1)


@pytest.mark.slow
@pytest.mark.parametrize("event", ["connect", "checkout"])
@pytest.mark.drivers({"postgresql": ["psycopg", "async asyncpg"], "mysql": [], "mariadb": ["pymysql"]})
def test_a_listener_of_the_pool_that_gets_no_answer_costs_no_attempt(queue, network, driver, event):
    far, attempts, cuts = queue_through(network, driver), [], []
    engine = own_database(far).sessions.factory().bind.sync_engine if driver.startswith("async") else own_database(far).source

    @sa.event.listens_for(engine, event)
    def choose_tenant(connection, *_):
        if current_job() is not None and not cuts:
            cuts.append(network.cut_at(b"SELECT 4711", "swallow"))
            connection.cursor().execute("SELECT 4711")

    register(far, driver, lambda context, session: attempts.append(context.attempt))
    run_to_the_end(far, queue)
    assert (attempts, cuts[0].is_set()) == ([1], True)


@pytest.mark.drivers({"postgresql": ["url"], "mysql": [], "mariadb": []})
def test_a_new_connection_of_the_queues_may_fall_silent_before_its_first_job(queue, network, driver):
    far, attempts, cuts = queue_through(network, driver), [], []

    @sa.event.listens_for(own_database(far).sessions.new_session().bind, "connect", insert=True, once=True)
    def cut_it(connection, record):
        cuts.append(swallow(network, connection))

    register(far, driver, lambda context, session: attempts.append(context.attempt))
    run_to_the_end(far, queue)
    assert (attempts, len(cuts)) == ([1], 1)


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("source", [str, sa.create_engine], ids=["url", "engine"])
def test_a_handler_may_send_for_as_long_as_the_server_does_not_read(queue, database, engine, account, source, monkeypatch):
    """While the server waits for a lock, its buffer fills up with the rest of an `executemany`."""
    monkeypatch.setattr(sockets, "SEND_TIMEOUT", 500)
    far = watch_quickly(Queue(source(database.url)))

    @far.job(name="pay", max_attempts=1)
    def pay(connection: sa.Connection):
        with engine.connect() as stranger:
            stranger.execute(PAY)
            (timer := threading.Timer(4, stranger.rollback)).start()
            try:
                connection.execute(sa.text("UPDATE silent_accounts SET balance = 1 WHERE :note <> ''"), [{"note": "x" * 50_000}] * 200)
            finally:
                timer.join()

    queue.job(name="pay", max_attempts=1)(lambda: None)
    push(queue, "pay")
    work_off(far)
    assert (account(), queue.failed.count()) == (1, 0)


@pytest.mark.databases("postgresql")
def test_a_request_that_is_never_confirmed_ends_although_the_server_cannot_be_asked(queue, database, network, monkeypatch, caplog):
    monkeypatch.setattr(silent_network, "MAX_RETRANSMISSIONS", 2)
    engine, attempts = sa.create_engine(network.url), []
    far = watch_quickly(Queue(database.url, session_factory=sessionmaker(engine)))

    def work(context, session):
        attempts.append(context.attempt)
        if len(attempts) == 1:
            network.cut("both", new_connections=False)
            session.execute(sa.select(1))

    register(far, "url", work)
    run_to_the_end(far, queue)
    assert attempts == [1, 1]
    assert "its packets are not acknowledged" in caplog.text


def test_a_worker_that_stops_ends_the_sessions_that_its_jobs_have_lost(queue, network, observer, account):
    far = watch_quickly(Queue(network.url), tick=600)

    @far.job(name="pay")
    def pay(connection: sa.Connection):
        connection.execute(PAY)
        swallow(network, connection.connection.dbapi_connection)  # the server does not hear that it is closed
        connection.invalidate()
        raise Discard

    queue.job(name="pay")(lambda: None)
    push(queue, "pay")
    with far, SteppedWorker(far) as worker:
        worker.run_until(worker.counts.total)
        assert is_locked(observer)
    eventually(lambda: not is_locked(observer))


@pytest.mark.databases("postgresql")
def test_a_statement_on_another_writing_node_is_left_alone(database, observer):
    """Behind a balancer, the connection that asks may reach a node that has never had that session."""
    with observer.connect() as connection, connection.execution_options(isolation_level="READ COMMITTED").begin():
        session = server_sessions.mark_session(connection.connection.dbapi_connection, connection.dialect, "worker", None)._replace(id=1)
        verdicts = [server_sessions.activity_of(connection, one, 0).name for one in (session, session._replace(cluster=7))]
    assert verdicts == ["ABSENT", "UNKNOWN"]


@pytest.mark.databases("postgresql")
def test_behind_a_pooler_only_the_waits_of_a_worker_have_a_short_deadline(queue, database):
    needed(find_pgbouncer(), "pgbouncer", database.name)

    def slow_report():
        own_database(far).write(lambda connection: connection.exec_driver_sql("SELECT pg_sleep(3)"), tries=1)

    with pooler_before(database, {"pool_mode": "transaction"}) as pooler, Queue(pooler.pool_of(2).url) as far:
        watch_quickly(far, tick=0.2)
        slow_report()
        with SteppedWorker(far), pytest.raises(sa.exc.OperationalError):
            slow_report()


@contextmanager
def silent_wait(far):
    """A wait on a connection that sends nothing, which only the server's verdict can end."""
    with own_database(far).engine.connect() as connection, ExitStack() as waiting:
        waiting.enter_context(own_database(far).deadline(connection))
        silent_network.own_wait.get().deadline = math.inf
        yield connection, waiting.close


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("meanwhile", ["the wait ends", "data arrives"])
def test_a_verdict_that_is_out_of_date_closes_no_connection(queue, database, monkeypatch, meanwhile):
    gate, inquiries = Gate(), []

    def activity_of(*arguments):
        inquiries.append(threading.current_thread())
        gate.pass_through()
        return server_sessions.Activity.ABSENT if len(inquiries) == 1 else server_sessions.Activity.WORKING

    monkeypatch.setattr(silent_network, "activity_of", activity_of)
    monkeypatch.setattr(
        silent_network.PendingIO, "count", lambda wait: inquiries or (wait.has_moved(), setattr(wait, "ticks", silent_network.ASK_AFTER))
    )
    with watch_quickly(Queue(database.url)) as far, silent_wait(far) as (connection, end_wait):
        gate.await_arrivals()
        end_wait() if meanwhile == "the wait ends" else connection.scalar(sa.select(1))
        gate.open()
        inquiries[0].join(PATIENCE)
        assert connection.scalar(sa.select(1)) == 1


@pytest.mark.databases("postgresql")
def test_the_server_is_asked_again_after_no_thread_could_be_started_for_it(queue, database, monkeypatch, caplog):
    start, refusals = threading.Thread.start, [RuntimeError("can't start new thread")]

    def start_or_refuse(thread):
        if thread.name == "sqlqueue-inquiry" and refusals:
            raise refusals.pop()
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", start_or_refuse)
    with watch_quickly(Queue(database.url)) as far, silent_wait(far) as (connection, _):
        eventually(lambda: CLOSED in caplog.text)
        connection.invalidate()
    assert not refusals


@pytest.mark.databases("postgresql")
def test_a_deadline_does_not_close_a_connection_that_is_back_in_the_pool(queue, database):
    with Queue(database.url) as far, own_database(far).deadline():
        with own_database(far).engine.connect():
            assert silent_network.own_wait.get().dbapi_connection is not None
        assert silent_network.own_wait.get().dbapi_connection is None
