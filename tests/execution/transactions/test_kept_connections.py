"""
On the queue's own engine a connection passes from one job to the next. Jobs and the application cannot tell that from a checkout.
"""

import os
import threading
import time
from contextlib import ExitStack, suppress
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, Queue
from tests.support.effects import effects, write  # noqa: F401  # a fixture
from tests.support.internals import connection_reuse, database_engines, on_pool_wait, own_database, pools, silent_network
from tests.support.rows import cut, listening
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, eventually, push

on_postgresql = pytest.mark.databases("postgresql")


@pytest.fixture
def clock(monkeypatch):
    """That of the pools. It stands still, so no connection needs a ping until the test moves it."""
    clock = SimpleNamespace(now=time.monotonic())
    clock.monotonic = lambda: clock.now
    for module in (connection_reuse, pools, database_engines):
        monkeypatch.setattr(module, "time", clock)
    return clock


@pytest.fixture
def own(queue, database, clock):
    with Queue(database.url, backoff=Fixed(3600)) as own:
        yield own


@pytest.fixture
def own_engine(own):
    with own.begin() as session:
        return session.get_bind()


@pytest.fixture
def run(queue, own):
    """Runs functions as consecutive transactional jobs of one worker, and returns the counts so far."""
    waiting = []

    def handler(session: Session):
        waiting.pop(0)(session)

    for each in (queue, own):
        each.job(name="job", backoff=Fixed(3600))(handler)

    def run(*functions, worker=None):
        waiting.extend(functions)
        push(queue, "job", len(functions))
        (worker or first).step("claimer")
        (worker or first).run_until(lambda: not waiting and (worker or first).services.settler.is_idle)
        return (worker or first).counts

    with SteppedWorker(own) as first:
        first.stalled |= {"heartbeat"}  # it shrinks the pools
        yield run


def driver_of(session):
    return session.connection().connection.dbapi_connection


def nothing(session): ...


def end_session(observer, driver):
    cut(observer)(SimpleNamespace(connection=SimpleNamespace(dbapi_connection=driver)))


@on_postgresql
def test_consecutive_jobs_need_one_checkout(run, own_engine):
    checkouts = []
    own_engine.pool.on_get = checkouts.append
    assert run(nothing, nothing, nothing) == {"done": 3}
    assert len(checkouts) == 1


def test_the_session_is_bound_to_the_engine(run, own_engine):
    binds = []
    run(*[lambda session: binds.append(session.get_bind())] * 2)
    assert binds == [own_engine] * 2


def test_what_an_ended_job_still_holds_is_closed_and_cannot_disturb_the_next(run, effects):  # noqa: F811  # a fixture
    left = []

    def first(session):
        left.extend([session.connection(), session.connection().connection])

    def second(session):
        connection, pooled = left
        write(session)
        assert connection.closed
        assert not pooled.is_valid
        assert pooled.dbapi_connection is None
        pooled.close()

    assert run(first, second) == {"done": 2}
    assert effects() == ["written"]


def test_options_and_listeners_of_a_connection_do_not_reach_the_next_job(run):
    heard = []

    def first(session):
        sa.event.listen(session.connection().execution_options(tenant="a"), "commit", heard.append)
        session.info["tenant"] = "a"

    def second(session):
        assert "tenant" not in {*session.connection().get_execution_options(), *session.info}

    assert run(first, second) == {"done": 2}
    assert len(heard) == 1


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_an_isolation_level_does_not_reach_the_next_job(run):
    levels = []

    def strict(session):
        session.rollback()
        session.connection(execution_options={"isolation_level": "SERIALIZABLE"})

    def note(session):
        levels.append(session.connection().get_isolation_level())

    assert run(note, strict, note) == {"done": 3}
    assert levels[0] == levels[1] != "SERIALIZABLE"


def test_what_a_raw_cursor_writes_after_the_commit_is_rolled_back(run, effects):  # noqa: F811  # a fixture
    def first(session):
        cursor = session.connection().connection.cursor()
        sa.event.listen(session, "after_commit", lambda _: cursor.execute("INSERT INTO transactional_effects (note) VALUES ('late')"))

    assert run(first, write) == {"done": 2}
    assert effects() == ["written"]


@pytest.mark.sampled
@pytest.mark.parametrize("name", ["checkout", "reset", "checkin"])
@pytest.mark.parametrize("target", ["own pool", "all pools"])
def test_listeners_of_the_pool_run_for_each_job(run, own_engine, name, target):
    heard, drivers = [], []

    def note(session):
        drivers.append(driver_of(session))

    run(nothing)
    with listening(own_engine if target == "own pool" else sa.Pool, name, lambda driver, *rest: heard.append(driver)):
        run(note, note)
    assert sum(driver in drivers for driver in heard) >= 2


@on_postgresql
def test_a_listener_that_a_handler_adds_resets_its_connection(run, own_engine):
    heard = []
    run(lambda session: sa.event.listen(own_engine, "reset", lambda *arguments: heard.append(True)))
    assert heard


@on_postgresql
def test_the_session_is_marked_as_that_of_the_worker_whose_job_runs(run, own):
    owners = []

    def note(session):
        owners.append(session.connection().info[silent_network.SESSION].owner)

    run(note)
    with SteppedWorker(own, name="second") as second:
        second.stalled |= {"heartbeat"}
        run(nothing)
        run(note, worker=second)
    assert owners[0] != owners[1] == "second"


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_after_a_disconnect_the_next_job_gets_a_new_connection(run, own, observer):
    def lose_both(session):
        with own.begin() as second:
            idle = driver_of(second)
        end_session(observer, idle)
        end_session(observer, driver_of(session))

    assert run(lose_both, nothing) == {"retrying": 1, "done": 1}


@pytest.mark.sampled
@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("shrinks", [False, True])
def test_after_a_pause_a_connection_that_the_server_has_closed_is_replaced(run, own, observer, clock, shrinks):
    drivers = []
    run(lambda session: drivers.append(driver_of(session)))
    end_session(observer, drivers[0])
    clock.now += 1
    if shrinks:
        own_database(own).shrink_pools()
    assert run(nothing) == {"done": 2}


@on_postgresql
@pytest.mark.parametrize("ending", ["idle", "close"])
def test_the_last_job_leaves_no_connection_open(run, own, own_engine, clock, ending):
    drivers = []
    run(lambda session: drivers.append(driver_of(session)))
    if ending == "idle":
        clock.now += pools.MAX_IDLE + 1
        own_database(own).shrink_pools()
    else:
        own.close()
    assert drivers[0].closed


@on_postgresql
def test_the_application_gets_the_connection_of_the_last_job_although_the_server_is_full(run, own, own_engine):
    drivers, waits = [], []
    run(lambda session: drivers.append(driver_of(session)))
    own_engine.pool.free_connections()  # as after a refused connect
    on_pool_wait(own_engine.pool, waits.append)
    with own.begin() as session:
        assert driver_of(session) is drivers[0]
    assert not waits


@on_postgresql
def test_a_caller_that_waits_for_the_pool_gets_the_connection_of_a_job_that_ends(run, own_engine):
    got = []
    waiter = threading.Thread(target=lambda: got.append(own_engine.connect()), daemon=True)

    def exhaust(session):
        for _ in range(14):
            others.enter_context(own_engine.connect())
        waiter.start()
        eventually(lambda: own_engine.pool._pool.not_empty._waiters)

    with ExitStack() as others:
        assert run(exhaust) == {"done": 1}
        waiter.join(PATIENCE)
        got.pop().close()


@on_postgresql
@pytest.mark.skipif(not hasattr(os, "fork"), reason="no fork")
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_does_not_use_a_connection_of_its_parent(run, own):
    ask = sa.text("SELECT pg_backend_pid()")

    def fork(session):
        with own.begin() as second:
            kept = second.scalar(ask)
        if (child := os.fork()) == 0:
            with suppress(BaseException), own.begin() as second:
                os._exit(int(second.scalar(ask) == kept))
            os._exit(2)
        assert os.waitpid(child, 0)[1] == 0
        with own.begin() as second:
            assert second.scalar(ask) == kept

    assert run(fork) == {"done": 1}


def alone(queue, statement="SELECT 1"):
    """Sends it as a worker sends the start of a task or the end of a job in a series. Returns the driver's connection."""

    def send(connection):
        connection.exec_driver_sql(statement)
        return connection.connection.dbapi_connection

    return own_database(queue).write(send, autocommit=True)


@on_postgresql
def test_consecutive_statements_that_commit_by_themselves_need_one_checkout(own):
    checkouts = []
    own_database(own).engine.pool.on_get = checkouts.append
    [driver] = {alone(own) for _ in range(3)}
    assert (driver.autocommit, len(checkouts)) == (True, 1)


@on_postgresql
def test_the_next_transaction_gets_the_connection_of_such_a_statement_without_its_autocommit(own):
    def look(connection):
        return connection.connection.dbapi_connection, connection.connection.dbapi_connection.autocommit

    driver = alone(own)
    assert own_database(own).write(look) == (driver, False)


@on_postgresql
@pytest.mark.parametrize("name", ["checkout", "reset", "checkin"])
def test_listeners_of_the_application_run_for_each_such_statement(own, name):
    heard = []
    alone(own)
    with listening(sa.Pool, name, lambda driver, *rest: heard.append(driver)):
        drivers = [alone(own) for _ in range(3)]
    assert heard.count(drivers[0]) >= 3


@on_postgresql
def test_such_a_statement_returns_its_connection_after_an_error(own):
    with pytest.raises(sa.exc.DataError) as raised:  # its traceback keeps the garbage collector from doing that
        alone(own, "SELECT 1 / 0")
    assert own_database(own).engine.pool.checkedout() == 0, raised


@on_postgresql
def test_after_a_disconnect_such_a_statement_gets_a_new_connection(own, observer):
    with own_database(own).engine.connect() as other:
        before = alone(own)
        end_session(observer, other.connection.dbapi_connection)
        with pytest.raises(sa.exc.OperationalError):
            other.exec_driver_sql("SELECT 1")
    assert alone(own) is not before


@on_postgresql
def test_kept_connections_are_given_up_for_a_handler_that_was_refused_one(own):
    def outer(connection):
        return connection.connection.dbapi_connection, alone(own)

    drivers = own_database(own).write(outer, autocommit=True)
    own_database(own).engine.pool.free_connections()
    assert sorted(driver.closed for driver in drivers) == [False, True]


@on_postgresql
def test_no_connection_is_kept_once_the_queue_is_closed(own):
    def close(connection):
        own.close()
        return connection, connection.connection.dbapi_connection

    connection, driver = own_database(own).write(close, autocommit=True)
    with driver:  # SQLAlchemy leaves it to the garbage collector, like any that was in use
        assert connection.closed
