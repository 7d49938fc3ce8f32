"""
Races between two nodes of a real Galera cluster, where a row lock holds on one node only. Each is forced just before a COMMIT.
"""

import itertools
import os
import threading
from contextlib import contextmanager
from pathlib import Path

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue
from sqlqueue.install import migrate
from sqlqueue.middleware import RateLimited
from tests.chaos.cluster import galera
from tests.support.stepped import SteppedWorker
from tests.support.steps import post, send
from tests.support.workers import eventually, push, working

CAN_START = Path("/usr/lib/galera/libgalera_smm.so").exists() and os.geteuid() == 0
pytestmark = [pytest.mark.chaos, pytest.mark.skipif(not CAN_START, reason="needs root and Debian's galera-4")]

NUMBERS = itertools.count()
DEADLOCK = 1213


@pytest.fixture(scope="module")
def urls():
    process = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SQLQUEUE_GALERA_HOME", f"/var/cache/sqlqueue-galera-{process}")
        patch.setenv("SQLQUEUE_GALERA_PORT", str(5600 + 400 * process))
        with galera() as arena:
            for url in arena.urls:  # the steps of a test see each other, whichever node they use
                execute(url, "SET GLOBAL wsrep_sync_wait = 15")
            yield [sa.make_url(url) for url in arena.urls]


def execute(url, statement):
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        connection.exec_driver_sql(statement)


class Node:
    def __init__(self, url):
        self.engine = sa.create_engine(url)
        self.queue = Queue(self.engine)

    def delay_others(self):
        """The other nodes apply this node's next commits seconds late: they scan a table without a key once for each changed row."""
        execute(self.engine.url, "UPDATE ballast SET number = number + 1 ORDER BY number DESC")

    @contextmanager
    def before_commit(self, of, action):
        """Run `action` before this node commits the first transaction in which a statement contains the text `of`."""
        port = self.engine.url.port
        matched = set()
        ran = []

        def match(connection, cursor, statement, *rest):
            if connection.engine.url.port == port and of in statement:
                matched.add(connection)

        def commit(connection):
            if connection in matched and not ran:
                ran.append(True)
                other = threading.Thread(target=lambda: ran.append(action()))
                other.start()
                other.join()

        listeners = {"before_cursor_execute": match, "commit": commit}
        for name, listener in listeners.items():
            sa.event.listen(sa.Engine, name, listener)
        try:
            yield
        finally:
            for name, listener in listeners.items():
                sa.event.remove(sa.Engine, name, listener)
        assert len(ran) == 2, "the race did not happen"


@pytest.fixture
def nodes(urls):
    name = f"shop_{next(NUMBERS)}"
    execute(urls[0], f"CREATE DATABASE {name}")
    first = Node(urls[0].set(database=name))
    migrate(first.engine, first.queue)
    execute(first.engine.url, "CREATE TABLE ballast AS SELECT seq AS number FROM seq_1_to_5000")
    second = Node(urls[1].set(database=name))
    yield first, second
    first.queue.close()
    second.queue.close()


def register(nodes, handler, name="job", **options):
    return [node.queue.job(name=name, **options)(handler) for node in nodes]


def push_and_park(queue, **options):
    (id,) = push(queue, "job", **options)
    queue.drain()
    assert queue.lookup(id).state == "blocked"
    return id


@contextmanager
def before_settlement(queue):
    """A worker that has run the due job of the default queue, and has not written the outcome yet."""
    with SteppedWorker(queue, "default") as worker:
        worker.stalled.add("settler")
        worker.advance(0.1)
        worker.stalled.clear()
        yield worker


def suspend(worker):
    worker.run_until(lambda: worker.counts["released"] == 1)


def retrying(transaction):
    try:
        transaction()
    except sa.exc.DBAPIError as error:
        if error.orig.args[0] != DEADLOCK:
            raise
        transaction()


@pytest.mark.parametrize("gate", ["order key", "limit"])
def test_a_job_that_is_parked_while_another_node_frees_its_key_runs(nodes, gate):
    first, second = nodes
    ran = []
    options = {"ordered_by": "account"} if gate == "order key" else {}
    register(nodes, lambda: ran.append(True), **{} if options else {"limit": 1})
    table = "sqlqueue_turns" if options else "sqlqueue_keys"
    push(first.queue, "job", **options)
    with before_settlement(first.queue) as worker:
        first.queue.cancel(push_and_park(first.queue, **options))  # from now on the key's row says that jobs wait
        with first.before_commit(table, lambda: push_and_park(second.queue, **options)):
            worker.step("settler")

    with working(first.queue):
        eventually(lambda: len(ran) == 2)


def test_a_job_that_is_parked_while_another_node_empties_its_rates_waiting_list_runs(nodes):
    first, second = nodes
    ran = []
    register(nodes, lambda: ran.append(True), middleware=[RateLimited(1, per=10)])
    _, waiting = push(first.queue, "job", 2)
    first.queue.drain()
    assert first.queue.lookup(waiting).state == "blocked"

    with first.before_commit("sqlqueue_keys", lambda: push_and_park(second.queue)):
        assert first.queue.cancel(waiting)

    with working(first.queue):
        eventually(lambda: len(ran) == 2)


@pytest.mark.parametrize("kind", ["signal", "mailbox"])
def test_a_value_that_is_sent_while_another_node_suspends_its_job_arrives(nodes, kind):
    first, second = nodes
    got = []

    def flow(context: JobContext):
        got.append(context.wait_for("paid") if kind == "signal" else context.receive("payment", "paid"))

    register(nodes, flow)
    push(first.queue, "job")
    deliver = send if kind == "signal" else post
    with before_settlement(first.queue) as worker, second.before_commit("sqlqueue_signals", lambda: suspend(worker)):
        retrying(lambda: deliver(second.queue, "paid", 7))

    first.queue.drain()
    assert got == [7]


def test_the_sweep_wakes_a_parent_whose_child_ends_while_another_node_suspends_it(nodes):
    first, second = nodes
    got = []
    child, _ = register(nodes, lambda: 7, name="child", queue="children")

    def parent(context: JobContext):
        got.extend(context.join("children", [child.bind()]))

    register(nodes, parent)
    push(first.queue, "job")
    with before_settlement(first.queue) as worker:

        def suspend_unseen():
            first.delay_others()
            suspend(worker)

        with second.before_commit("UPDATE sqlqueue_batches", suspend_unseen):
            second.queue.drain(queues="children")
        assert not first.queue.drain(), "the wakeup was not missed"
        worker.maintain(120)

    first.queue.drain()
    assert got == [7]


def test_a_push_is_not_dropped_for_a_job_that_starts_on_another_node_before_the_commit(nodes):
    first, second = nodes
    runs = []
    job, _ = register(nodes, lambda: runs.append(True))
    reindex = job.options(unique="index", unique_until="started")
    reindex.enqueue_now()
    execute(first.engine.url, "CREATE TABLE documents (id int PRIMARY KEY)")

    with Session(first.engine) as session:
        assert not reindex.push(session).created
        session.execute(sa.text("INSERT INTO documents VALUES (1)"))
        second.delay_others()
        second.queue.drain()
        assert len(runs) == 1
        with pytest.raises(sa.exc.DBAPIError) as raised:
            session.commit()

    assert raised.value.orig.args[0] == DEADLOCK
    assert reindex.enqueue_now().created
