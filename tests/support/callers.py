"""
What the tests of overlapping pushes share: callers with transactions of their own, held open for as long as it takes.
"""

import re
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, wait
from contextlib import ExitStack
from threading import Barrier

import sqlalchemy as sa
from sqlalchemy import Connection, Engine
from sqlalchemy.exc import DBAPIError

from sqlqueue import Job, Key, Pushed, Queue
from tests.support.internals import database_of, tables_of
from tests.support.process_list import process_table
from tests.support.producers import ORDERS, is_conflict, wait_at_most
from tests.support.workers import PATIENCE, eventually

JobOfNumber = Job[[int], None]
A_MOMENT = 0.2


class Callers:
    """Connections of several callers, each with a transaction of its own at the same isolation level."""

    def __init__(self, engine: Engine, level: str | None, stack: ExitStack) -> None:
        self._engine = engine.execution_options(isolation_level=level) if level else engine
        self._stack = stack
        self.level = level

    def new(self, *, patience: int = 1) -> Connection:
        """A caller who gives up after some seconds where it has to wait."""
        return wait_at_most(self._stack.enter_context(self._engine.connect()), patience)


def levels(engine: Engine, *wanted: str) -> list[str | None]:
    """Those of the levels at which callers can work side by side; SERIALIZABLE makes InnoDB lock whatever it reads."""
    if not database_of(engine.dialect).locks_rows:
        return [None]
    return [level for level in wanted if level != "SERIALIZABLE" or not database_of(engine.dialect).has_lagging_reads]


EachLevel = Callable[..., Iterator[Callers]]
ALL_LEVELS = ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")


def each_level(engine: Engine, queue: Queue) -> EachLevel:
    """Callers at one level after the other; whatever they leave open is rolled back, and the queue is emptied."""

    def each(*wanted: str) -> Iterator[Callers]:
        for level in levels(engine, *(wanted or ALL_LEVELS)):
            with ExitStack() as stack:
                yield Callers(engine, level, stack)
            with engine.begin() as connection:
                for table in (*tables_of(queue).all, ORDERS):
                    connection.execute(table.delete())

    return each


def take_a_snapshot(connection: Connection) -> None:
    connection.execute(sa.select(ORDERS)).all()


def complete_everything(queue: Queue) -> None:
    for delivery in queue.claim(limit=10):
        queue.complete(delivery)


def push_until_it_commits(job: JobOfNumber, caller: Connection, start: Barrier, key: str | Key = "one") -> tuple[Pushed, int]:
    start.wait(PATIENCE)
    return until_it_commits(caller, lambda: job.options(unique=key).push(caller, 1))


def until_it_commits[T](caller: Connection, work: Callable[[], T]) -> tuple[T, int]:
    """What a caller does about the database's own errors: its transaction once more. What came of it, and how often it took another try."""
    for tries in range(20):
        try:
            result = work()
            caller.commit()
            return result, tries
        except DBAPIError as error:
            caller.rollback()
            if not is_conflict(error):
                raise
    raise AssertionError("twenty conflicts in a row")


def start_waiting[T](pool: Executor, observer: Engine, caller: Connection, work: Callable[[], T]) -> Future[T]:
    """Start the caller's work in a thread, and return when it waits for a lock."""
    if not database_of(caller.dialect).locks_rows:
        future = pool.submit(work)
        wait([future], A_MOMENT)  # SQLite does not show who waits. It has no snapshots here, so a late start has the same result.
    else:
        is_postgresql = caller.dialect.name == "postgresql"
        session = caller.scalar(sa.select(sa.func.pg_backend_pid() if is_postgresql else sa.func.connection_id()))
        caller.rollback()  # the work has to be the first statement of its transaction

        def is_blocked() -> bool:
            if not is_postgresql:
                return is_waiting(observer, session)
            with observer.connect() as connection:
                return bool(connection.scalar(sa.select(sa.func.pg_blocking_pids(session))))

        future = pool.submit(work)
        eventually(lambda: future.done() or is_blocked(), "it waits for a lock")
    assert not future.done(), f"it has not waited: {future.result()}"
    return future


def is_waiting(observer, session):
    """Whether a session waits for a named lock or a row. The table `innodb_trx` is a cache that polling keeps stale."""
    with observer.connect() as connection:
        state = connection.exec_driver_sql(f"SELECT state FROM {process_table(observer)} WHERE id = {session}").scalar()
        status = connection.exec_driver_sql("SHOW ENGINE INNODB STATUS").one()[2]
    transactions = status.partition("\nTRANSACTIONS\n")[2]
    return state == "User lock" or re.search(rf"LOCK WAIT .*\n\w+ thread id {session},", transactions) is not None
