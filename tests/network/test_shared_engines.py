"""
The watch for silent connections does not disturb other threads and processes that use the same engine.
"""

import os
import threading

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.database.test_fork import Child
from tests.support.internals import own_database, watch_quickly
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, push, work_off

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


def test_a_process_that_is_forked_during_a_wait_watches_its_own(network, tmp_path):
    def in_child():
        own_database(far).read(lambda connection: connection.exec_driver_sql("SELECT 4711"))

    cut = network.cut_at(b"4711", "swallow")
    with watch_quickly(Queue(network.url)) as far:
        own_database(far).read(lambda connection: Child(in_child, tmp_path).join())
    assert cut.is_set()
