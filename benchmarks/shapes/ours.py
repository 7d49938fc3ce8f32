"""
Fills sqlqueue with jobs of one shape, and runs a worker. It uses only public names, so that it also runs on earlier commits.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import Any

import sqlalchemy as sa

from sqlqueue import Fixed, JobContext, Queue, Worker

from .drain import RETRY_DELAY, SHAPES, Drain

OPTIONS: dict[str, dict[str, Any]] = {
    "timeout": {"timeout": 30},
    "failing": {"max_attempts": 1},
    "retrying": {"backoff": Fixed(RETRY_DELAY)},
}


def push_options(name: str, number: int) -> dict[str, Any]:
    return {"unique": {"unique": f"key-{number}"}, "keys": {"ordered_by": f"key-{number // 3}"}}.get(name, {})


def main(url: str, name: str, count: int) -> None:
    shape = SHAPES[name]
    drain = Drain(name, count)

    def plain(number: int) -> None:
        drain.start(number)
        if shape.sleeps:
            time.sleep(shape.sleeps)

    def with_context(context: JobContext, number: int) -> None:
        drain.start(number)

    async def awaiting(number: int) -> None:
        drain.start(number)
        await asyncio.sleep(shape.sleeps)

    handler: Any = {"context": with_context, "http": awaiting}.get(name, plain)
    queue = Queue(url)
    job = queue.job(name="job", **OPTIONS.get(name, {}))(handler)
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    queue.metadata.create_all(engine)
    with engine.begin() as connection:
        queue.push_many(connection, [job.options(**push_options(name, number)).bind(number) for number in range(count)])
    Worker(queue, concurrency=shape.slots).run()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
