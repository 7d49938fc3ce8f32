"""
pgqueuer: asynchronous worker on asyncpg and uvloop; how many jobs it takes at once is a setting.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine, Iterator
from datetime import timedelta
from functools import cache
from typing import Any

import asyncpg
from pgqueuer import PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.queries import Queries

from .. import trickle
from ..mix import SLOTS, duration
from .base import LIMIT, serve
from .orders import place_orders_async
from .peers import BUSINESS, ORDER, PostgreSQLPeer, chunks, run_fast, until_sigterm


class Pgqueuer(PostgreSQLPeer):
    tables = "pgqueuer, pgqueuer_log, pgqueuer_statistics"
    left = "SELECT FROM pgqueuer"
    _loop: Any = None

    def execute(self, statement: str) -> Any:
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            self._connection = self._loop.run_until_complete(asyncpg.connect(self.url))
        return self._loop.run_until_complete(self._connection.fetchval(statement))

    def connected(self, body: Callable[[Any, Queries], Coroutine[Any, Any, Any]]) -> Any:
        async def run() -> Any:
            connection = await asyncpg.connect(self.url)
            return await body(connection, Queries(AsyncpgDriver(connection)))

        return run_fast(run())

    def install(self) -> None:
        self.connected(lambda connection, queries: queries.install())
        self.execute(BUSINESS)

    def push_each(self, count: int) -> float:
        async def push_all(connection: Any, queries: Queries) -> float:
            began = 0.0
            for number in range(-20, count):
                began = time.perf_counter() if number == 0 else began
                async with connection.transaction():
                    await connection.execute(ORDER)
                    await queries.enqueue("noop", str(number).encode())
            return time.perf_counter() - began

        return float(self.connected(push_all))

    def push_each_sqlalchemy(self, count: int) -> float:
        queries = cache(lambda connection: Queries(AsyncpgDriver(connection)))

        async def push(connection: Any, number: int) -> None:
            await queries(connection).enqueue("noop", str(number).encode())

        return float(run_fast(place_orders_async(self.url, "asyncpg", count, push)))

    def push_bulk(self, count: int) -> float:
        async def push_all(connection: Any, queries: Queries) -> float:
            began = time.perf_counter()
            for chunk in chunks(count):
                await queries.enqueue(["noop"] * len(chunk), [str(number).encode() for number in chunk], [0] * len(chunk))
            return time.perf_counter() - began

        return float(self.connected(push_all))

    @contextlib.contextmanager
    def pusher(self) -> Iterator[Callable[[int], object]]:
        self.execute("SELECT 1")
        queries = Queries(AsyncpgDriver(self._connection))
        yield lambda number: self._loop.run_until_complete(queries.enqueue("noop", str(number).encode()))

    def entrypoints(self) -> dict[str, int]:
        """With their limits. pgqueuer limits entrypoints, so each key is one."""
        return {f"key-{key}": LIMIT for key in range(self.settings["keys"])} if self.settings.get("kind") == "limited" else {"noop": 0}

    @contextlib.contextmanager
    def group_pusher(self) -> Iterator[Callable[[range], object]]:
        self.execute("SELECT 1")
        queries, names = Queries(AsyncpgDriver(self._connection)), list(self.entrypoints())

        def push(numbers: range) -> None:
            payloads = [str(number).encode() for number in numbers]
            self._loop.run_until_complete(queries.enqueue([names[number % len(names)] for number in numbers], payloads, [0] * len(numbers)))

        yield push

    def work_sustained(self, stamp: Callable[[int], None]) -> None:
        self.work(stamp)

    def work_mixed(self, stamp: Callable[[int], None]) -> None:
        self.work(stamp, mixed=True)

    def work(self, stamp: Callable[[int], None], mixed: bool = False) -> None:
        # pgqueuer requires a limit of at least twice its batch size.
        limits = {"batch_size": SLOTS // 2, "max_concurrent_tasks": SLOTS} if mixed else {"batch_size": self.settings["group"]}

        async def run() -> None:
            worker = PgQueuer(AsyncpgDriver(await asyncpg.connect(self.url)))

            async def noop(job: Any) -> None:
                stamp(int(job.payload))
                if mixed:
                    await asyncio.sleep(duration(int(job.payload)))

            for name, limit in self.entrypoints().items():
                worker.entrypoint(name, concurrency_limit=limit)(noop)
            await until_sigterm(worker.shutdown.set)
            await worker.run(**limits)

        run_fast(run())

    def work_in_fleet(self, stamp: Callable[[int], None], url: str) -> None:
        async def run() -> None:
            worker = PgQueuer(AsyncpgDriver(await asyncpg.connect(url)))

            @worker.entrypoint("nap")
            async def nap(job: Any) -> None:
                stamp(int(job.payload))
                await asyncio.sleep(trickle.DURATION)

            await until_sigterm(worker.shutdown.set)
            await worker.run(batch_size=trickle.SLOTS // 2, max_concurrent_tasks=trickle.SLOTS)

        run_fast(run())

    def count_workers(self) -> int:
        """pgqueuer has no table of workers, but each has one connection."""
        others = "datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
        return int(self.execute(f"SELECT count(*) FROM pg_stat_activity WHERE {others}"))

    @contextlib.contextmanager
    def trickle_pusher(self, kind: str) -> Iterator[Callable[[int], float]]:
        self.execute("SELECT 1")
        queries = Queries(AsyncpgDriver(self._connection))

        async def push(number: int) -> float:
            options = {
                "plain": {},
                "unique": {"dedupe_key": f"key-{number}"},
                "delayed": {"execute_after": timedelta(seconds=trickle.DELAY)},
            }
            async with self._connection.transaction():
                await queries.enqueue("nap", str(number).encode(), **options[kind])
                return time.time()

        yield lambda number: self._loop.run_until_complete(push(number))


if __name__ == "__main__":
    serve(Pgqueuer)
