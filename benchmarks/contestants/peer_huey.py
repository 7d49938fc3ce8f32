"""
huey on SQLite: one thread, results not kept, the disk waited for as we do. It deletes a job when it takes it, so that a job
whose worker dies is lost, and a push cannot join the caller's transaction; it has no push of many.
"""

import contextlib
import sqlite3
from collections.abc import Callable, Iterator
from typing import Any

from huey import SqliteHuey

from ..mix import SLOTS, sleeping
from .base import Contestant, seconds_of, serve
from .orders import place_orders
from .peers import ORDER


class Huey(Contestant):
    def __init__(self, url: str, **settings: Any) -> None:
        super().__init__(url, **settings)
        self.file = url.removeprefix("sqlite:///")
        self.stamp: Callable[[int], None] = lambda number: None

    def huey(self) -> tuple[SqliteHuey, Any]:
        huey = SqliteHuey("bench", filename=self.file, results=False, fsync=self.settings["fsync"])

        @huey.task(name="noop")
        def noop(number: int) -> None:
            self.stamp(number)

        return huey, noop

    def execute(self, statement: str) -> Any:
        with contextlib.closing(sqlite3.connect(self.file, timeout=30)) as connection, connection:
            return connection.execute(statement).fetchone()

    def install(self) -> None:
        self.huey()
        self.execute("CREATE TABLE bench_orders (id INTEGER PRIMARY KEY, note TEXT)")

    def clear(self) -> None:
        self.execute("DELETE FROM task")
        self.execute("DELETE FROM bench_orders")
        self.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    def push_each(self, count: int) -> float:
        _, noop = self.huey()
        noop(0)
        with contextlib.closing(sqlite3.connect(self.file, isolation_level=None)) as connection:
            return seconds_of(lambda: [(connection.execute(ORDER), noop(number)) for number in range(count)])

    def push_each_sqlalchemy(self, count: int) -> float:
        return place_orders(self.url, count, after=self.huey()[1])

    def push_bulk(self, count: int) -> float:
        _, noop = self.huey()
        return seconds_of(lambda: [noop(number) for number in range(count)])

    @contextlib.contextmanager
    def pusher(self) -> Iterator[Callable[[int], object]]:
        yield self.huey()[1]

    def is_empty(self) -> bool:
        return self.execute("SELECT 1 FROM task LIMIT 1") is None

    def work_mixed(self, stamp: Callable[[int], None]) -> None:
        self.work(sleeping(stamp), SLOTS)

    def work(self, stamp: Callable[[int], None], threads: int = 1) -> None:
        self.stamp = stamp
        huey, _ = self.huey()
        huey.create_consumer(workers=threads, periodic=False).run()


if __name__ == "__main__":
    serve(Huey)
