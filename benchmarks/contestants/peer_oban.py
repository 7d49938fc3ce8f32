"""
Oban for Python: on psycopg and uvloop, 100 jobs at once.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import psycopg
from oban import Oban, worker
from oban.schema import install

from .. import trickle
from ..mix import SLOTS, duration
from .base import serve
from .orders import place_orders_async
from .peers import BUSINESS, ORDER, PsycopgPeer, chunks, run_fast, until_sigterm

LIMIT = 100
stamps: list[Callable[[int], None]] = []


@worker(queue="default")
class Noop:
    mixed = False

    async def process(self, job: Any) -> None:
        stamps[0](job.args["number"])
        if self.mixed:
            await asyncio.sleep(duration(job.args["number"]))


@worker(queue="default")
class Nap:
    async def process(self, job: Any) -> None:
        stamps[0](job.args["number"])
        await asyncio.sleep(trickle.DURATION)


class ObanPeer(PsycopgPeer):
    tables = "oban_jobs"
    left = "SELECT FROM oban_jobs WHERE state IN ('available', 'executing', 'scheduled', 'retryable')"

    def pooled(self, body: Callable[[Any, Oban], Coroutine[Any, Any, Any]]) -> Any:
        async def run() -> Any:
            pool = await Oban.create_pool(self.url)
            try:
                return await body(pool, Oban(pool=pool))
            finally:
                await pool.close()

        return run_fast(run())

    def install(self) -> None:
        self.pooled(lambda pool, oban: install(pool))
        self.execute(BUSINESS)

    def push_each(self, count: int) -> float:
        async def push_all(pool: Any, oban: Oban) -> float:
            began = 0.0
            async with await psycopg.AsyncConnection.connect(self.url) as connection:
                for number in range(-20, count):
                    began = time.perf_counter() if number == 0 else began
                    await connection.execute(ORDER)
                    await oban.enqueue(Noop.new({"number": number}), conn=connection)
                    await connection.commit()
            return time.perf_counter() - began

        return float(self.pooled(push_all))

    def push_each_sqlalchemy(self, count: int) -> float:
        async def push_all(pool: Any, oban: Oban) -> float:
            return await place_orders_async(
                self.url, "psycopg", count, lambda connection, number: oban.enqueue(Noop.new({"number": number}), conn=connection)
            )

        return float(self.pooled(push_all))

    def push_bulk(self, count: int) -> float:
        async def push_all(pool: Any, oban: Oban) -> float:
            began = time.perf_counter()
            for chunk in chunks(count):
                await oban.enqueue_many([Noop.new({"number": number}) for number in chunk])
            return time.perf_counter() - began

        return float(self.pooled(push_all))

    @contextlib.contextmanager
    def pusher(self) -> Iterator[Callable[[int], object]]:
        loop = asyncio.new_event_loop()

        async def connect() -> Oban:
            return Oban(pool=await Oban.create_pool(self.url))

        oban = loop.run_until_complete(connect())
        yield lambda number: loop.run_until_complete(oban.enqueue(Noop.new({"number": number})))

    def work_mixed(self, stamp: Callable[[int], None]) -> None:
        self.work(stamp, mixed=True)

    def work(self, stamp: Callable[[int], None], mixed: bool = False) -> None:
        Noop.mixed = mixed
        self.run_worker(stamp, self.url, SLOTS if mixed else LIMIT)

    def work_in_fleet(self, stamp: Callable[[int], None], url: str) -> None:
        self.run_worker(stamp, url, trickle.SLOTS)

    def run_worker(self, stamp: Callable[[int], None], url: str, limit: int) -> None:
        stamps.append(stamp)

        async def run() -> None:
            pool = await Oban.create_pool(url)
            stop = asyncio.Event()
            await until_sigterm(stop.set)
            async with Oban(pool=pool, queues={"default": limit}):
                await stop.wait()
            await pool.close()

        run_fast(run())

    def count_workers(self) -> int:
        return int(self.execute("SELECT count(*) FROM oban_producers"))

    @contextlib.contextmanager
    def trickle_pusher(self, kind: str) -> Iterator[Callable[[int], float]]:
        loop = asyncio.new_event_loop()
        options = {"plain": {}, "delayed": {"scheduled_in": trickle.DELAY}}[kind]

        async def connect() -> tuple[Oban, Any]:
            return Oban(pool=await Oban.create_pool(self.url)), await psycopg.AsyncConnection.connect(self.url)

        oban, connection = loop.run_until_complete(connect())

        async def push(number: int) -> float:
            async with connection.transaction():
                await oban.enqueue(Nap.new({"number": number}, **options), conn=connection)
                return time.time()

        yield lambda number: loop.run_until_complete(push(number))


if __name__ == "__main__":
    serve(ObanPeer)
