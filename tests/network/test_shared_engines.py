"""
The watch for silent connections does not disturb other threads and processes that use the same engine.
"""

import os
import threading

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.forks import Child
from tests.support.internals import own_database, watch_quickly
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, push, work_off

pytestmark = [pytest.mark.databases("postgresql", "mariadb"), pytest.mark.filterwarnings("ignore:.*multi-threaded.*:DeprecationWarning")]

PAY = sa.text("UPDATE silent_accounts SET balance = balance + 1")


def test_a_worker_may_start_during_a_checkout_of_the_application(queue, engine):
    gate, served = Gate(), []

    @sa.event.listens_for(engine, "checkout")
    def choose_tenant(*_):
        if threading.current_thread() is request:
            gate.pass_through()

    (request := threading.Thread(target=lambda: served.append(engine.connect().close()))).start()
    gate.await_arrivals()
    with SteppedWorker(queue):
        gate.open()
        request.join()
    assert served


@pytest.mark.parametrize("is_marked", [False, True])
def test_a_child_of_a_handler_leaves_its_parents_connection_alone(queue, engine, account, tmp_path, is_marked):
    """With the listeners that SQLAlchemy's manual has for forks."""
    engine.dispose()
    sa.event.listen(engine, "connect", lambda connection, record: record.info.update(pid=os.getpid()))

    @sa.event.listens_for(engine, "checkout")
    def refuse_inherited(connection, record, proxy):
        if record.info["pid"] != os.getpid():
            record.dbapi_connection = proxy.dbapi_connection = None
            raise sa.exc.DisconnectionError("it belongs to another process")

    @queue.job(name="fork", max_attempts=1)
    def fork():
        if is_marked:
            engine.connect().close()
        has_written, write = os.pipe()
        child = Child(lambda: (os.read(has_written, 1), engine.connect().close()), tmp_path)
        with engine.connect() as connection:
            connection.execute(PAY)
            os.write(write, b"x")
            child.join()
            connection.rollback()
        os.close(has_written), os.close(write)

    push(queue, "fork")
    work_off(queue)
    assert (account(), queue.failed.count()) == (0, 0)


def test_a_child_that_drops_an_inherited_connection_does_not_end_its_session(queue, engine, account, tmp_path):
    @queue.job(name="fork", max_attempts=1)
    def fork():
        def drop():
            engine.dialect.do_terminate = lambda inherited: None  # or the driver would say goodbye on the shared socket
            connection.invalidate()
            own_database(queue).end_lost_sessions()

        with engine.begin() as connection:
            connection.execute(PAY)
            Child(drop, tmp_path).join()

    push(queue, "fork")
    work_off(queue)
    assert (account(), queue.failed.count()) == (1, 0)


def test_a_process_that_is_forked_while_a_worker_starts_can_start_its_own(queue, database, tmp_path, monkeypatch):
    is_installing, has_forked = threading.Event(), threading.Event()

    def pause(pool):
        if threading.current_thread() is starting:
            is_installing.set()
            has_forked.wait(0.2)
        return {}

    monkeypatch.setattr("sqlqueue._database.connections.watching.copies_of", pause)
    (starting := threading.Thread(target=own_database(queue).sessions.start_watching)).start()
    assert is_installing.wait(PATIENCE)
    child = Child(lambda: work_off(Queue(sa.create_engine(database.url))), tmp_path)
    has_forked.set()
    starting.join()
    child.join()


def test_a_process_that_is_forked_during_a_wait_watches_its_own(network, tmp_path):
    def in_child():
        own_database(far).read(lambda connection: connection.exec_driver_sql("SELECT 4711"))

    cut = network.cut_at(b"SELECT 4711", "swallow")
    with watch_quickly(Queue(network.url)) as far:
        own_database(far).read(lambda connection: Child(in_child, tmp_path).join())
    assert cut.is_set()
