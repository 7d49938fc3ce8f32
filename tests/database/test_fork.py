"""
A queue that was in use before a fork, one that is shared between threads, and processes that are started in other ways.
"""

from __future__ import annotations

import gc
import multiprocessing
import os
import select
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest
import sqlalchemy as sa
from sqlalchemy import Connection, Engine, event

from sqlqueue import Queue, UnusableDatabase, Worker
from tests.support.forks import Child
from tests.support.internals import forks, own_database, registry_of, tables_of
from tests.support.rows import in_threads, jobs_in, lock_of
from tests.support.servers import Database
from tests.support.workers import PATIENCE, Gate, ends, push, work_off, work_off_in_threads, working

# Newer Pythons warn of what is tested here.
pytestmark = [
    pytest.mark.filterwarnings("ignore:.*multi-threaded.*:DeprecationWarning"),
    pytest.mark.skipif(not hasattr(os, "fork"), reason="this system cannot fork"),
]


Fork = Callable[[Callable[[], Any]], Child]


@pytest.fixture
def fork(tmp_path: Path) -> Fork:
    folder = tmp_path / "children"
    folder.mkdir()
    return lambda work: Child(work, folder)


@pytest.fixture
def own_connections() -> Iterator[None]:
    """To use a connection that another process has opened is an error."""

    def opened(connection: Any, record: Any) -> None:
        record.info["process"] = os.getpid()

    def used(connection: Connection) -> None:
        # Without a note: opened before these tests listened, and never by a queue of theirs.
        if connection.info.get("process", os.getpid()) != os.getpid():
            raise AssertionError("this connection is another process's")

    event.listen(Engine, "connect", opened)
    event.listen(Engine, "begin", used)
    yield
    event.remove(Engine, "connect", opened)
    event.remove(Engine, "begin", used)


@pytest.fixture
def shop(queue: Queue, database: Database, own_connections: None) -> Iterator[Queue]:
    """A queue that knows a URL and has made all of its connections itself."""
    shop = Queue(database.url)
    shop.job(name="noop")(lambda: None)
    yield shop
    shop.close()


def use(queue: Queue, rounds: int = 1) -> None:
    """Everything that there is: push, claim, renew, settle, look."""
    for _ in range(rounds):
        push(queue, "noop", 2)
        queue.stats()
        for delivery in queue.claim(limit=2, wait=PATIENCE):
            queue.complete(queue.renew(delivery))


@pytest.mark.integration
def test_a_queue_that_was_in_use_before_a_fork_works_on_both_sides_at_once(shop: Queue, observer: Engine, fork: Fork) -> None:
    """As a server that loads the application once, uses it, and then forks its workers."""
    use(shop)
    push(shop, "noop", 3)
    held = shop.claim()
    children = [fork(lambda: use(shop, 10)) for _ in range(3)]
    use(shop, 10)
    for child in children:
        child.join()
    shop.complete(held[0])
    assert len(jobs_in(observer, shop)) == 2
    use(shop)


@pytest.mark.integration
def test_a_child_that_only_claims_and_settles_has_connections_of_its_own(shop: Queue, observer: Engine, fork: Fork) -> None:
    push(shop, "noop", 40)
    assert shop.pending() == 40

    def work() -> None:
        assert shop.pending() > 0
        for _ in range(10):
            (delivery,) = shop.claim()
            shop.complete(delivery)

    children = [fork(work) for _ in range(3)]
    work()
    for child in children:
        child.join()
    assert jobs_in(observer, shop) == {}
    assert shop.pending() == 0


def test_an_application_s_own_engine_is_the_application_s_to_renew(
    queue: Queue, engine: Engine, observer: Engine, own_connections: None, fork: Fork
) -> None:
    queue.job(name="noop")(lambda: None)
    use(queue)
    engine.dispose()  # before or after the fork, as SQLAlchemy says

    def work() -> None:
        engine.dispose(close=False)
        use(queue, 5)

    child = fork(work)
    use(queue, 5)
    child.join()
    assert jobs_in(observer, queue) == {}


# --- a database that is a file: its locks are the process's


@contextmanager
def nobody(queue: Queue) -> Iterator[None]:
    yield


@contextmanager
def an_idle_worker(queue: Queue) -> Iterator[None]:
    with working(queue, "other"):
        yield


@contextmanager
def a_thread_that_begins_during_the_fork(queue: Queue) -> Iterator[None]:
    """It begins when the fork has found no transaction, and is closing the idle connections."""
    has_read, may_end = threading.Event(), threading.Event()

    def read(connection: Connection) -> None:
        connection.execute(sa.select(tables_of(queue).jobs)).all()
        has_read.set()
        may_end.wait(PATIENCE)

    def begin(*closed: Any) -> None:
        thread.start()
        has_read.wait(0.2)

    thread = threading.Thread(target=own_database(queue).read, args=(read,))
    event.listen(own_database(queue).engine, "close", begin, once=True)
    yield
    assert has_read.wait(PATIENCE)
    may_end.set()
    thread.join(PATIENCE)
    gc.collect()  # closes a connection that went back to a discarded pool


@contextmanager
def a_thread_that_is_taking_a_connection(queue: Queue) -> Iterator[None]:
    """It has asked the pool before the fork, which does not count its connection yet."""
    has_asked, may_take, has_read = threading.Event(), threading.Event(), threading.Event()
    connect = sa.QueuePool.connect

    def slowly(pool: sa.QueuePool) -> Any:
        if threading.current_thread() is thread:
            has_asked.set()
            may_take.wait(0.2)
        return connect(pool)

    def dispose_and_wait(pool: sa.QueuePool, dispose: Any = forks.FilePool.dispose) -> None:
        dispose(pool)
        may_take.set()
        assert has_read.wait(PATIENCE)

    def read() -> None:
        own_database(queue).read(lambda connection: connection.execute(sa.select(tables_of(queue).jobs)).all())
        has_read.set()

    thread = threading.Thread(target=read)
    with patch.object(sa.QueuePool, "connect", slowly), patch.object(forks.FilePool, "dispose", dispose_and_wait):
        thread.start()
        assert has_asked.wait(PATIENCE)
        yield
    thread.join(PATIENCE)


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("beside", [nobody, an_idle_worker, a_thread_that_begins_during_the_fork, a_thread_that_is_taking_a_connection])
def test_what_a_child_commits_to_a_file_stays_when_the_parent_closes_it(
    shop: Queue, observer: Engine, engine: Engine, fork: Fork, beside: Callable[[Queue], Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a write-ahead log: whoever believes to be the last to close the file removes the log."""
    monkeypatch.setattr(forks, "FORK_WAIT", PATIENCE)  # the limit has its own test
    with engine.connect() as connection:
        connection.exec_driver_sql("PRAGMA journal_mode = WAL")
    for application in (engine, observer):
        application.dispose()  # what the application has opened it has to close
    assert shop.pending() == 0
    began, closed = Signal(), Signal()

    def work() -> None:
        commit(shop, 1)
        began.send()
        closed.wait()
        commit(shop, 100)

    with beside(shop):
        child = fork(work)
        began.wait()
    shop.close()
    closed.send()
    child.join()
    assert len(jobs_in(observer, shop)) == 101


class Signal:
    """From one side of a fork to the other."""

    def __init__(self) -> None:
        self._out, self._in = os.pipe()

    def send(self) -> None:
        os.write(self._in, b"!")

    def wait(self) -> None:
        assert select.select([self._out], [], [], PATIENCE)[0], "the other side says nothing"
        os.close(self._out)
        os.close(self._in)


def commit(queue: Queue, count: int) -> None:
    for _ in range(count):
        with own_database(queue).engine.begin() as connection:
            queue.push_named(connection, "noop", {})


@pytest.mark.databases("sqlite")
def test_a_fork_waits_for_the_transaction_of_another_thread(
    shop: Queue, observer: Engine, fork: Fork, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forks, "FORK_WAIT", PATIENCE)
    began = threading.Event()

    def write(connection: Connection) -> None:
        began.set()
        time.sleep(0.1)
        shop.push_named(connection, "noop", {})

    thread = threading.Thread(target=own_database(shop).write, args=(write,))
    thread.start()
    assert began.wait(PATIENCE)
    fork(lambda: commit(shop, 1)).join()
    thread.join(PATIENCE)
    assert len(jobs_in(observer, shop)) == 2


def refuse_work(queue: Queue) -> None:
    for use_it in (queue.pending, lambda: push(queue, "noop")):
        with pytest.raises(UnusableDatabase, match="was forked in the middle of a transaction"):
            use_it()


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_the_child_of_a_fork_inside_of_a_transaction_is_told(shop: Queue, observer: Engine, fork: Fork) -> None:
    """What the child committed might be lost. Its own children are no better off."""
    with shop.begin() as session:
        shop.push_named(session, "noop", {})
        fork(lambda: refuse_work(shop)).join()
        fork(lambda: fork(lambda: refuse_work(shop)).join()).join()
    push(shop, "noop")
    assert len(jobs_in(observer, shop)) == 2
    fork(lambda: commit(shop, 1)).join()


@pytest.mark.databases("sqlite")
def test_a_fork_waits_a_little_only(shop: Queue, observer: Engine, fork: Fork) -> None:
    gate = Gate()
    thread = threading.Thread(target=own_database(shop).write, args=(lambda connection: gate.pass_through(),))
    thread.start()
    gate.await_arrivals()
    fork(lambda: refuse_work(shop)).join()
    gate.open()
    thread.join(PATIENCE)
    push(shop, "noop")
    assert len(jobs_in(observer, shop)) == 1


BESIDE_A_LOCK = """
import os, sys, threading
lock, is_forking = threading.Lock(), threading.Event()
os.register_at_fork(before=lambda: (is_forking.set(), lock.acquire()))  # it runs after the queue's hook
from sqlqueue import Queue, UnusableDatabase
queue = Queue(sys.argv[1])
queue.pending()
lock.acquire()
threading.Thread(target=lambda: (is_forking.wait(), Queue(sys.argv[1]), queue.pending(), lock.release())).start()
if not os.fork():
    try:
        queue.pending()
    except UnusableDatabase:
        print("refused")
"""


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_a_fork_that_waits_for_a_thread_lets_it_use_the_queue(queue: Queue, database: Database) -> None:
    assert subprocess.check_output([sys.executable, "-c", BESIDE_A_LOCK, database.url], text=True, timeout=PATIENCE) == "refused\n"


@pytest.mark.databases("sqlite")
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_the_child_is_told_although_a_signal_handler_has_interrupted_the_wait(shop: Queue, fork: Fork) -> None:
    """Python prints the exception of a hook, and forks."""
    with shop.begin() as session, patch.object(forks, "time", Mock(wraps=time, sleep=Mock(side_effect=TimeoutError))):
        shop.push_named(session, "noop", {})
        fork(lambda: refuse_work(shop)).join()


@pytest.mark.databases("sqlite")
def test_a_thread_that_does_not_wait_for_a_slow_fork_is_noticed(shop: Queue, fork: Fork) -> None:
    """Closing a file can take long, as it writes the log back."""
    gate = Gate()
    thread = threading.Thread(target=own_database(shop).write, args=(lambda connection: gate.pass_through(),))
    assert shop.pending() == 0
    event.listen(own_database(shop).engine, "close", lambda *_: (thread.start(), gate.await_arrivals()), once=True)
    child = fork(lambda: refuse_work(shop))
    gate.open()
    thread.join(PATIENCE)
    child.join()


@pytest.mark.databases("sqlite")
def test_a_pool_that_keeps_its_own_class_is_closed_before_a_fork_too(queue: Queue, database: Database, fork: Fork) -> None:
    class OwnPool(sa.QueuePool):
        def recreate(self) -> sa.QueuePool:
            return OwnPool(self._creator, dialect=self._dialect)

    with Queue(sa.create_engine(database.url, poolclass=OwnPool)) as shop:
        assert shop.pending() == 0
        fork(shop.pending).join()
        assert own_database(shop).engine.pool.checkedin() == 0


# --- what else may be under way


def test_a_fork_while_another_thread_makes_the_engine(shop: Queue, fork: Fork, monkeypatch: pytest.MonkeyPatch) -> None:
    gate = Gate()
    make = sa.create_engine

    def slowly(*arguments: Any, **options: Any) -> Engine:
        gate.pass_through()
        return make(*arguments, **options)

    monkeypatch.setattr(sa, "create_engine", slowly)
    thread = threading.Thread(target=shop.pending)
    thread.start()
    gate.await_arrivals()
    monkeypatch.undo()
    child = fork(lambda: use_consumer(shop))
    gate.open()
    thread.join(PATIENCE)
    child.join()


def use_consumer(queue: Queue) -> None:
    assert queue.pending() == 0
    assert queue.claim() == []


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_fork_in_the_middle_of_another_thread_s_transaction(shop: Queue, fork: Fork) -> None:
    """A server knows nothing of it; what happens where the database is a file is above."""
    push(shop, "noop")
    gate = Gate()

    def hold(connection: Connection) -> None:
        connection.execute(lock_of(tables_of(shop).jobs)).all()
        gate.pass_through()

    thread = threading.Thread(target=own_database(shop).write, args=(hold,))
    thread.start()
    gate.await_arrivals()
    child = fork(lambda: use_consumer_beside(shop))
    child.join()
    gate.open()
    thread.join(PATIENCE)
    assert len(shop.claim()) == 1


def use_consumer_beside(queue: Queue) -> None:
    assert queue.pending() == 1
    assert queue.claim() == []  # it is locked


@pytest.mark.integration
def test_a_worker_that_runs_in_the_parent_is_not_running_in_the_child(shop: Queue, fork: Fork) -> None:
    ran = threading.Event()
    shop.job(name="tell")(ran.set)
    with working(shop) as worker:

        def work() -> None:
            worker.stop()  # as a server does in its own end
            assert Worker(shop, "other", stop_when_empty=True).run() == 0

        fork(work).join()
        push(shop, "tell")
        assert ran.wait(PATIENCE)


@pytest.mark.integration
def test_a_handler_may_fork(queue: Queue, fork: Fork) -> None:
    """And its child may end as it likes: it has none of the worker's threads, and settles nothing."""
    children: list[Child] = []

    @queue.job(name="forks")
    def forks() -> None:
        children.append(fork(lambda: None))
        children[-1].join()

    push(queue, "forks", 3)
    assert ends(work_off_in_threads(queue, concurrency=1)) == {"done": 3}
    assert len(children) == 3


# --- other ways to start a process


def double(number: int) -> int:
    return 2 * number


queue_of_this_module = Queue()
doubled = queue_of_this_module.job(name="doubled")(double)


@queue_of_this_module.job(name="tripled")
def tripled(number: int) -> None:
    sys.exit(3 * number)


@pytest.mark.integration
@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_a_job_may_be_what_another_process_runs(method: str) -> None:
    process = multiprocessing.get_context(method).Process(  # type: ignore[attr-defined]
        target=tripled, args=(7,)
    )
    process.start()
    process.join(PATIENCE)
    assert process.exitcode == 21


# --- threads

THREADS = 20


@pytest.mark.integration
def test_a_queue_may_be_shared_between_threads_from_its_first_use_on(shop: Queue, observer: Engine) -> None:
    """All at once: the first connections, pushes, claims, settlements and looks."""
    together = threading.Barrier(THREADS)
    pushed, done = Counter[int](), Counter[int]()

    def work(number: int) -> None:
        together.wait(PATIENCE)
        for _ in range(2):
            pushed.update(push(shop, "noop", 2))
            shop.stats()
            for delivery in shop.claim(limit=2):
                shop.complete(delivery)
                done[delivery.id] += 1

    in_threads(THREADS, work)
    for delivery in shop.claim(limit=1000):
        shop.complete(delivery)
        done[delivery.id] += 1
    assert len(pushed) == THREADS * 4
    assert done == pushed
    assert jobs_in(observer, shop) == {}


def test_threads_may_register_at_once() -> None:
    queue = Queue()
    together = threading.Barrier(THREADS)

    def work(number: int) -> None:
        together.wait(PATIENCE)
        for other in range(10):
            queue.job(name=f"job-{number}-{other}")(lambda number: None)
            queue.job(name="shared")(double)
            registry_of(queue).load()

    in_threads(THREADS, work)
    assert len(registry_of(queue).queues()["default"]) == THREADS * 10 + 1


def test_a_job_that_is_registered_while_a_worker_lists_its_queues(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    options, late = registry_of(queue).push_options, iter(range(3))

    def meanwhile(*arguments: Any) -> Any:
        for number in late:
            queue.job(name=f"late-{number}")(lambda: None)
        return options(*arguments)

    monkeypatch.setattr(registry_of(queue), "push_options", meanwhile)
    queue.job(name="early")(lambda: None)
    assert work_off(queue).counts == {}


@pytest.mark.databases("sqlite")
def test_a_child_does_not_wait_for_the_fork_that_made_it(shop: Queue, fork: Fork) -> None:
    def use_without_sleeping() -> None:
        with patch("time.sleep", side_effect=AssertionError("it waits")):
            use_consumer(shop)

    fork(use_without_sleeping).join()
