"""
procrastinate: asynchronous worker on psycopg, 20 jobs at once, finished jobs deleted.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Any

import procrastinate
import psycopg

from .. import trickle
from ..mix import SLOTS, duration
from .base import seconds_of, serve
from .orders import place_orders
from .peers import BUSINESS, ORDER, PsycopgPeer, chunks

CONCURRENCY = 20


class Procrastinate(PsycopgPeer):
    mixed = False
    tables = "procrastinate_jobs, procrastinate_events, procrastinate_periodic_defers"
    left = "SELECT FROM procrastinate_jobs WHERE status IN ('todo', 'doing')"

    def app(self, connector: Any, stamp: Callable[[int], None] = lambda number: None) -> tuple[procrastinate.App, Any]:
        app = procrastinate.App(connector=connector)

        @app.task(name="noop")
        async def noop(number: int) -> None:
            stamp(number)
            if self.mixed:
                await asyncio.sleep(duration(number))

        return app, noop

    @contextlib.contextmanager
    def opened(self) -> Iterator[tuple[procrastinate.App, Any]]:
        app, noop = self.app(procrastinate.SyncPsycopgConnector(conninfo=self.url))
        with app.open():
            yield app, noop

    def install(self) -> None:
        with self.opened() as (app, _):
            app.schema_manager.apply_schema()
        self.execute(BUSINESS)

    def push_each(self, count: int) -> float:
        with self.opened() as (_, noop), psycopg.connect(self.url) as connection:

            def push_all(numbers: range) -> None:
                for number in numbers:
                    connection.execute(ORDER)
                    noop.configure(connection=connection).defer(number=number)
                    connection.commit()

            push_all(range(20))
            return seconds_of(lambda: push_all(range(count)))

    def push_each_sqlalchemy(self, count: int) -> float:
        with self.opened() as (_, noop):

            def push(connection: Any, number: int) -> None:
                noop.configure(connection=connection.connection.driver_connection).defer(number=number)

            return place_orders(self.url, count, inside=push)

    def push_bulk(self, count: int) -> float:
        with self.opened() as (_, noop):
            return seconds_of(lambda: [noop.batch_defer(*({"number": number} for number in chunk)) for chunk in chunks(count)])

    @contextlib.contextmanager
    def pusher(self) -> Iterator[Callable[[int], object]]:
        with self.opened() as (_, noop):
            yield lambda number: noop.defer(number=number)

    def work_mixed(self, stamp: Callable[[int], None]) -> None:
        self.mixed = True
        self.work(stamp)

    def work(self, stamp: Callable[[int], None]) -> None:
        app, _ = self.app(procrastinate.PsycopgConnector(conninfo=self.url, min_size=CONCURRENCY + 2, max_size=CONCURRENCY + 2), stamp)
        app.run_worker(concurrency=SLOTS if self.mixed else CONCURRENCY, delete_jobs="always")

    def work_in_fleet(self, stamp: Callable[[int], None], url: str) -> None:
        app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=url))

        @app.task(name="nap")
        async def nap(number: int) -> None:
            stamp(number)
            await asyncio.sleep(trickle.DURATION)

        app.run_worker(concurrency=trickle.SLOTS)

    def count_workers(self) -> int:
        return int(self.execute("SELECT count(*) FROM procrastinate_workers"))

    @contextlib.contextmanager
    def trickle_pusher(self, kind: str) -> Iterator[Callable[[int], float]]:
        with self.opened() as (app, _), psycopg.connect(self.url) as connection:

            def push(number: int) -> float:
                key = f"key-{number}"
                options = {
                    "plain": {},
                    "unique": {"queueing_lock": key},
                    "ordered": {"lock": key},
                    "delayed": {"schedule_in": {"seconds": trickle.DELAY}},
                }
                with connection.transaction():
                    app.configure_task("nap", connection=connection, **options[kind]).defer(number=number)
                    return time.time()

            yield push


if __name__ == "__main__":
    serve(Procrastinate)
