"""
What the tests of pushing share: the caller's own rows, and looks at what the library does to a connection.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime

import sqlalchemy as sa
from sqlalchemy import Connection, Engine, event
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from sqlqueue import Queue
from tests.support.internals import ErrorKind, database_of, kind_of, scheduler_of, tables_of


class Base(DeclarativeBase):
    pass


class Order(Base):
    """The caller's own work."""

    __tablename__ = "test_orders"
    __table_args__ = ({"mysql_engine": "InnoDB", "mariadb_engine": "InnoDB"},)

    id: Mapped[int] = mapped_column(primary_key=True)
    note: Mapped[str] = mapped_column(sa.String(100), default="")


ORDERS = Base.metadata.tables["test_orders"]


def make_orders(engine: Engine) -> None:
    """An empty table of orders."""
    Base.metadata.create_all(engine)
    with engine.begin() as connection:
        connection.execute(ORDERS.delete())


def job_ids(observer: Engine, queue: Queue) -> list[int]:
    """The jobs that somebody else can see."""
    with observer.connect() as connection:
        return list(connection.scalars(sa.select(tables_of(queue).jobs.c.id).order_by(tables_of(queue).jobs.c.id)))


def order_ids(observer: Engine) -> list[int]:
    """The orders that somebody else can see."""
    with observer.connect() as connection:
        return list(connection.scalars(sa.select(ORDERS.c.id).order_by(ORDERS.c.id)))


def only_job(observer: Engine, queue: Queue) -> sa.RowMapping:
    """The one job that is there."""
    with observer.connect() as connection:
        return connection.execute(sa.select(tables_of(queue).jobs)).mappings().one()


def key_names(observer: Engine, queue: Queue) -> list[str]:
    """The unique keys that somebody else can see."""
    with observer.connect() as connection:
        return sorted(connection.scalars(sa.select(tables_of(queue).keys.c.key)))


@contextmanager
def statements(engine: Engine) -> Iterator[list[str]]:
    """All that SQLAlchemy sends through the engine, savepoints included."""
    seen: list[str] = []

    def executed(connection: Connection, cursor: object, statement: str, *rest: object) -> None:
        seen.append(statement)

    def savepoint(connection: Connection, name: str, *rest: object) -> None:
        seen.append(f"SAVEPOINT {name}")

    event.listen(engine, "before_cursor_execute", executed)
    event.listen(engine, "savepoint", savepoint)
    try:
        yield seen
    finally:
        event.remove(engine, "before_cursor_execute", executed)
        event.remove(engine, "savepoint", savepoint)


def inserts_at_server(connection: Connection, table: sa.Table) -> Callable[[], int]:
    """
    How many INSERTs the server has run for this connection since: SQLAlchemy shows one statement where a driver sends one for
    each row. On PostgreSQL `table` gets a trigger, which goes with the transaction.
    """
    server = database_of(connection.dialect)
    if not server.locks_rows:
        traced: list[str] = []
        connection.connection.driver_connection.set_trace_callback(traced.append)  # type: ignore[union-attr]
        return lambda: sum(statement.startswith("INSERT") for statement in traced)
    if server.has_lagging_reads:
        names = "'Com_insert', 'Com_insert_select'"

        def inserts() -> int:
            shown = connection.exec_driver_sql(f"SHOW SESSION STATUS WHERE Variable_name IN ({names})")
            return sum(int(count) for _, count in shown)

        before = inserts()
        return lambda: inserts() - before
    for statement in (
        "CREATE TEMPORARY SEQUENCE inserts MINVALUE 0",
        "CREATE FUNCTION pg_temp.count_insert() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN PERFORM nextval(''pg_temp.inserts''); RETURN NULL; END'",
        f"CREATE TRIGGER count_insert AFTER INSERT ON {table.name} FOR EACH STATEMENT EXECUTE FUNCTION pg_temp.count_insert()",
        "SELECT nextval('pg_temp.inserts')",
    ):
        connection.exec_driver_sql(statement)
    return lambda: int(connection.exec_driver_sql("SELECT last_value FROM pg_temp.inserts").scalar_one())


def wait_at_most(connection: Connection, seconds: int) -> Connection:
    """Let the transactions that are to come fail where they would wait longer for a lock; a second is the least that InnoDB knows."""
    dialect = connection.dialect
    if not database_of(dialect).locks_rows:
        connection.exec_driver_sql(f"PRAGMA busy_timeout = {seconds * 1000}")
    elif database_of(dialect).has_lagging_reads:
        connection.exec_driver_sql(f"SET innodb_lock_wait_timeout = {seconds}")
    else:
        connection.exec_driver_sql(f"SET lock_timeout = '{seconds}s'")
    connection.commit()
    return connection


def is_conflict(error: DBAPIError) -> bool:
    """The database says that another transaction was in the way."""
    return kind_of(error) is ErrorKind.CONFLICT


def use_begin_recipe(engine: Engine) -> Engine:
    """SQLAlchemy's recipe: SQLite's driver begins nothing of its own, and every transaction begins with BEGIN."""

    @event.listens_for(engine, "connect")
    def connected(connection: object, record: object) -> None:
        connection.isolation_level = None  # type: ignore[attr-defined]

    @event.listens_for(engine, "begin")
    def begun(connection: Connection) -> None:
        connection.exec_driver_sql("BEGIN")

    return engine


def push_some_of(url: str, keys: list[str], jobs: int, seed: int) -> tuple[list[tuple[str, int]], int]:
    """
    A producer in a process of its own: two keys a transaction, in any order, and once more after a conflict. It goes on until it has
    committed so many jobs, which takes somebody who completes them.

    Returns the key and id of each job that it committed, and how many conflicts it met.
    """
    engine = sa.create_engine(url)
    queue = Queue()
    dice = random.Random(seed)
    written: list[tuple[str, int]] = []
    conflicts = 0
    while len(written) < jobs:
        chosen = dice.sample(keys, 2)
        while True:
            try:
                with engine.begin() as connection:
                    pushed = [(key, queue.push_named(connection, "stranger", {"key": key}, unique=key)) for key in chosen]
                    if dice.random() < 0.1:
                        connection.rollback()
                        pushed = []
                break
            except DBAPIError as error:
                if not is_conflict(error):
                    raise
                conflicts += 1
        created = [(key, push.id) for key, push in pushed if push.created]
        if not created:
            time.sleep(0.001)  # all of SQLite's writers want one lock, and it goes to whoever asks most often
        written += created
    engine.dispose()
    return written, conflicts


def ask_once(url: str, keys: list[str], seed: int) -> tuple[list[str], int]:
    """
    Ask for each key in an order of its own, in a process of its own, and once more after a conflict.

    Returns the keys for which this was the first time, and how many conflicts there were.
    """
    engine = sa.create_engine(url)
    queue = Queue()
    first: list[str] = []
    conflicts = 0
    for key in random.Random(seed).sample(keys, len(keys)):
        while True:
            try:
                with engine.begin() as connection:
                    if queue.once(connection, key):
                        first.append(key)
                break
            except DBAPIError as error:
                if not is_conflict(error):
                    raise
                conflicts += 1
    engine.dispose()
    return first, conflicts


def complete_together(url: str, start: float, pace: float, rounds: int) -> int:
    """Complete one member of each batch, at the same moments as other processes. Returns how many."""
    completed = 0
    with Queue(url) as queue:
        for number in range(rounds):
            (member,) = queue.claim(f"batch-{number}", wait=30)
            time.sleep(max(start + pace * number - time.time(), 0.0))
            queue.complete(member)
            completed += 1
    return completed


def run_schedules(url: str, zones: Sequence[str], moments: Sequence[datetime]) -> None:
    """Be a worker that is there at these moments: a job for each time zone, due at half past two in the night."""
    with Queue(url) as queue:
        for zone in zones:
            queue.schedule(name_of(zone), "30 2 * * *", queue.job(name=name_of(zone))(nothing).bind(), timezone=zone)
        scheduler = scheduler_of(queue)
        for moment in moments:
            scheduler.run(moment)
            while any(schedule.next_at <= moment for schedule in queue.schedules.list()):
                time.sleep(0.01)  # another process has locked it, and may die
                scheduler.run(moment)


def name_of(zone: str) -> str:
    return zone.replace("/", ":")


def nothing() -> None: ...
