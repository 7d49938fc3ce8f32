"""
sqlqueue: `push` and `push_many` in the caller's transaction, `Worker` with its defaults.
"""

import contextlib
import fcntl
import mmap
import struct
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Queue, Worker, batch
from sqlqueue.middleware import RateLimited

from .. import trickle
from ..mix import SLOTS, sleeping
from .base import LIMIT, Contestant, seconds_of, serve
from .orders import BUSINESS, place_orders

COUNTS = struct.Struct("<qq")
LOOP_SIZE = 20  # as in the guide's recipe for sharing a commit
ORDER = BUSINESS.insert().inline()  # nobody asks for its number


def engine_for(url: str) -> sa.Engine:
    return sa.create_engine(url)


def ignore_all(numbers: list[int]) -> None:
    """What a producer has in place of the worker's chunked handler."""


def clear_tables(engine: sa.Engine, *tables: sa.Table) -> None:
    """Empty, as new: what one contestant has left behind must not slow the next one down."""
    with engine.begin() as connection:
        for table in tables:
            name = engine.dialect.identifier_preparer.format_table(table)
            connection.exec_driver_sql(f"DELETE FROM {name}" if engine.dialect.name == "sqlite" else f"TRUNCATE TABLE {name}")
    if engine.dialect.name == "sqlite":
        with engine.connect() as connection:
            connection.exec_driver_sql("PRAGMA wal_checkpoint(TRUNCATE)")


def define_fleet_jobs(queue: Queue, stamp: Callable[[int], None]) -> dict[str, Any]:
    def plain(number: int) -> None:
        stamp(number)
        time.sleep(trickle.DURATION)

    def transactional(session: Session, number: int) -> None:
        plain(number)
        session.execute(ORDER, {"note": "an order"})

    def long(number: int, gate: str) -> None:
        """Runs until the benchmark unlocks the file `gate`."""
        stamp(number)
        with open(gate) as file:
            fcntl.flock(file, fcntl.LOCK_SH)

    return {handler.__name__: queue.job(name=handler.__name__)(handler) for handler in (plain, transactional, long)}


class Ours(Contestant):
    def __init__(self, url: str, **settings: object) -> None:
        super().__init__(url, **settings)
        self.queue = Queue()
        self.stamp: Callable[[int], None] = lambda number: None

        def noop(number: int) -> None:
            self.stamp(number)

        async def noop_async(number: int) -> None:
            self.stamp(number)

        self.noop = self.queue.job(name="noop")(noop_async if settings.get("handler") == "async" else noop)
        self.jobs = self.queue.metadata.tables["sqlqueue_jobs"]  # public names only: --against runs this file on older commits

    def install(self) -> None:
        engine = engine_for(self.url)
        if engine.dialect.name == "sqlite":
            with engine.connect() as connection:
                connection.exec_driver_sql("PRAGMA journal_mode = WAL")
        for metadata in (self.queue.metadata, BUSINESS.metadata):
            metadata.drop_all(engine)
            metadata.create_all(engine)
        engine.dispose()

    def clear(self) -> None:
        clear_tables(engine_for(self.url), self.jobs, BUSINESS)

    def push_each(self, count: int) -> float:
        return place_orders(self.url, count, inside=self.noop.push)

    def push_each_sqlalchemy(self, count: int) -> float:
        return self.push_each(count)

    def push_bulk(self, count: int, ordered_by: str | None = None, is_chunked: bool = False) -> float:
        engine, queue = engine_for(self.url), Queue() if is_chunked else self.queue
        job = queue.chunked(name="noop")(ignore_all) if is_chunked else self.noop
        job = job.options(ordered_by=ordered_by) if ordered_by else job

        def push_all() -> None:
            with engine.begin() as connection:
                queue.push_many(connection, [job.bind(number) for number in range(count)])

        engine.connect().close()
        return seconds_of(push_all)

    def analyze(self) -> None:
        engine = engine_for(self.url)
        if engine.dialect.name == "postgresql":
            with engine.begin() as connection:
                connection.exec_driver_sql(f"ANALYZE {self.jobs.name}")

    @contextlib.contextmanager
    def pusher(self) -> Iterator[Callable[[int], object]]:
        engine = engine_for(self.url)

        def push(number: int) -> None:
            with engine.begin() as connection:
                self.noop.push(connection, number)

        yield push

    _watching: sa.Engine | None = None

    def is_empty(self) -> bool:
        if self._watching is None:
            self._watching = engine_for(self.url)
        with self._watching.connect() as connection:
            return connection.execute(sa.select(self.jobs.c.id).limit(1)).first() is None

    def work(self, stamp: Callable[[int], None]) -> None:
        self.stamp = stamp
        if "count_into" in self.settings:
            count_statements(Path(self.settings["count_into"]))
        self.queue.configure(self.url)
        Worker(self.queue).run()

    def work_with(self, stamp: Callable[[int], None], **options: Any) -> None:
        """`work` for a job with these options."""
        queue = Queue(self.url)

        @queue.job(name="noop", **options)
        def noop(number: int) -> None:
            stamp(number)

        Worker(queue).run()

    def work_mixed(self, stamp: Callable[[int], None]) -> None:
        self.stamp = sleeping(stamp)
        self.queue.configure(self.url)
        Worker(self.queue, concurrency=SLOTS).run()

    def work_sustained(self, stamp: Callable[[int], None]) -> None:
        queue, kind, keys = Queue(self.url), self.settings["kind"], self.settings["keys"]

        def noop(number: int) -> None:
            stamp(number)

        def write(session: Session, number: int) -> None:
            stamp(number)
            session.execute(ORDER, {"note": "an order"})

        def note_all(numbers: list[int]) -> None:
            for number in numbers:
                stamp(number)

        options = {
            "limited": {"limit": LIMIT, "limit_key": lambda context: str(context.arguments["number"] % keys)},
            "rate-limited": {"middleware": [RateLimited(1_000_000, per=1, burst=1000)]},
        }
        queue.job(name="noop", **options.get(kind, {}))(write if kind == "transactional" else noop)
        if kind == "chunked":
            queue.chunked(name="chunk", size=500)(note_all)
        Worker(queue).run()

    @contextlib.contextmanager
    def group_pusher(self) -> Iterator[Callable[[range], object]]:
        engine, kind, keys = engine_for(self.url), self.settings["kind"], self.settings["keys"]
        option = {"ordered": "ordered_by", "chunked": "ordered_by", "unique": "unique", "fair": "fair_by"}.get(kind)
        job = self.queue.chunked(name="chunk")(ignore_all) if kind == "chunked" else self.noop
        jobs = [job.options(**{option: f"key-{key}"}) for key in range(keys)] if option else [job]
        jobs += [job] * (kind == "fair")  # jobs without a key count as one more

        def push(numbers: range) -> None:
            bound = [jobs[number % len(jobs)].bind(number) for number in numbers]
            while kind == "unique" and bound:  # until their keys are free, so that every job runs
                with engine.begin() as connection:
                    bound = [one for one in bound if not one.push(connection).created]
                time.sleep(0.01 if bound else 0)
            if bound:
                with engine.begin() as connection:
                    batch(bound).push(connection) if kind == "batched" else self.queue.push_many(connection, bound)

        yield push

    def work_in_fleet(self, stamp: Callable[[int], None], url: str) -> None:
        queue = Queue(url)
        define_fleet_jobs(queue, stamp)
        Worker(queue, concurrency=trickle.SLOTS).run()

    def count_workers(self) -> int:
        return len(Queue(self.url).workers())

    @contextlib.contextmanager
    def trickle_pusher(self, kind: str) -> Iterator[Callable[[int], float]]:
        engine = engine_for(self.url)
        engine.connect().close()
        job = define_fleet_jobs(Queue(), self.stamp)["transactional" if kind == "transactional" else "plain"]

        def push(number: int) -> float:
            key = f"key-{number}"
            options = {"unique": {"unique": key}, "ordered": {"ordered_by": key}, "delayed": {"delay": trickle.DELAY}}
            with engine.begin() as connection:
                job.options(**options.get(kind, {})).push(connection, number)
                return time.time()

        yield push

    def push_burst(self, first: int, count: int, gate: str) -> float:
        """Push long jobs in one transaction. Returns the time just before the commit."""
        queue = Queue()
        job = define_fleet_jobs(queue, self.stamp)["long"]
        with engine_for(self.url).begin() as connection:
            queue.push_many(connection, [job.bind(number, gate) for number in range(first, first + count)])
            return time.time()

    def work_chunked(self, stamp: Callable[[int], None]) -> None:
        queue = Queue(self.url)

        @queue.chunked(name="noop", size=LOOP_SIZE)
        def write_each(session: Session, numbers: list[int]) -> None:
            for number in numbers:
                stamp(number)
                session.execute(ORDER, {"note": "an order"})

        Worker(queue, concurrency=4).run()

    def work_writing(self, stamp: Callable[[int], None], *, on_our_engine: bool = True) -> None:
        queue = Queue(self.url if on_our_engine else engine_for(self.url))

        def write(session: Session, number: int) -> None:
            stamp(number)
            session.execute(ORDER, {"note": "an order"})

        def write_on_connection(connection: sa.Connection, number: int) -> None:
            stamp(number)
            connection.execute(ORDER, {"note": "an order"})

        def write_with_cursor(connection: sa.Connection, number: int) -> None:
            """The driver's own, as the loop by hand has it."""
            stamp(number)
            with contextlib.closing(connection.connection.cursor()) as cursor:
                cursor.execute("INSERT INTO bench_orders (note) VALUES ('an order')")

        handlers = {"session": write, "connection": write_on_connection, "cursor": write_with_cursor}
        queue.job(name="noop")(handlers[str(self.settings["handler"])])
        Worker(queue, concurrency=4).run()


def count_statements(path: Path) -> None:
    """Write how many statements and how many ends of transactions this process has sent into a file, as they come."""
    with path.open("w+b") as file:
        file.truncate(COUNTS.size)
        memory = mmap.mmap(file.fileno(), COUNTS.size)
    counts = [0, 0]

    def count(place: int) -> None:
        counts[place] += 1
        COUNTS.pack_into(memory, 0, *counts)

    @sa.event.listens_for(sa.Engine, "before_cursor_execute")
    def executed(connection: object, cursor: object, statement: str, *rest: object) -> None:
        if "data_version" not in statement:  # asks the file, not the database
            count(0)

    for name in ("commit", "rollback"):
        sa.event.listen(sa.Engine, name, lambda connection: count(1))


if __name__ == "__main__":
    serve(Ours)
