"""
The worker processes of `test_limits_processes.py`, which says by environment variables what they have to do.

What the handlers saw by the database's clock is written down when the worker has stopped.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import time
from pathlib import Path
from typing import Any

import sqlalchemy as sa

from sqlqueue import JobContext, Queue, Worker
from sqlqueue.middleware import RateLimited, WithoutOverlapping
from tests.support.internals import Permit, asking, now, take_permits
from tests.support.skipping_clock import follow_skips

URL, FOLDER = os.environ.get("LIMITS_URL"), os.environ.get("LIMITS_FOLDER", "")
SETTINGS: dict[str, Any] = json.loads(os.environ.get("LIMITS_OPTIONS", "{}"))
RATE, BURST, LIMIT = 100, 10, 3

queue = Queue(URL)
records: list[dict[str, Any]] = []
permits: dict[int, Permit] = {}


def moment(clock: sa.Engine) -> float:
    with clock.connect() as connection:
        return float(connection.scalar(sa.select(now())).timestamp())  # type: ignore[union-attr]


def recorded(connection: Any, tables: Any, jobs: Any, restock: Any, **options: Any) -> list[Permit]:
    """Notes which permit each run has. So it takes no stock, whose permits belong to no job yet."""
    answers = take_permits(connection, tables, jobs=jobs, **options)
    permits.update({job.id: permit for job, permit in zip(jobs, answers, strict=True)})
    return answers


if URL:  # in a worker, and not in the test that imports the constants
    asking.take_permits = recorded


@queue.job(name="rated", middleware=[RateLimited(RATE, per=1, key="rated", burst=BURST)])
def rated(context: JobContext) -> None:
    record(context, "rated", permit=permitted(context))


@queue.job(name="rated_async", middleware=[RateLimited(RATE, per=1, key="rated", burst=BURST)])
async def rated_async(context: JobContext) -> None:
    await record_async(context, "rated", permit=permitted(context))


def permitted(context: JobContext) -> float:
    return permits[context.id].at.timestamp()


@queue.job(name="alone", middleware=[WithoutOverlapping(lambda context: context.arguments["key"])])
def alone(context: JobContext, key: str) -> None:
    record(context, key, seconds=0.001)


@queue.job(name="alone_async", middleware=[WithoutOverlapping(lambda context: context.arguments["key"])])
async def alone_async(context: JobContext, key: str) -> None:
    await record_async(context, key, seconds=0.001)


@queue.job(name="limited", limit=LIMIT, limit_key=lambda context: context.arguments["key"])
def limited(context: JobContext, key: str) -> None:
    record(context, key, seconds=0.01)


@queue.job(name="limited_async", limit=LIMIT, limit_key=lambda context: context.arguments["key"])
async def limited_async(context: JobContext, key: str) -> None:
    await record_async(context, key, seconds=0.01)


@queue.job(name="noop")
def noop() -> None: ...


@queue.job(name="hold_lock", max_attempts=1, middleware=[WithoutOverlapping("held")])
def hold_lock(context: JobContext) -> None:
    hold(context)


@queue.job(name="hold_place", max_attempts=1, limit=1)
def hold_place(context: JobContext) -> None:
    hold(context)


@queue.job(name="hold_lock_async", max_attempts=1, middleware=[WithoutOverlapping("held")])
async def hold_lock_async(context: JobContext) -> None:
    await asyncio.to_thread(hold, context)


@queue.job(name="hold_place_async", max_attempts=1, limit=1)
async def hold_place_async(context: JobContext) -> None:
    await asyncio.to_thread(hold, context)


def record(context: JobContext, key: str, seconds: float = 0.0, **more: float) -> None:
    began = moment(CLOCK)
    if seconds:
        time.sleep(seconds)
    records.append({"id": context.id, "key": key, "attempt": context.attempt, "began": began, "ended": moment(CLOCK), **more})


async def record_async(context: JobContext, key: str, seconds: float = 0.0, **more: float) -> None:
    began = await asyncio.to_thread(moment, CLOCK)
    await asyncio.sleep(seconds)
    ended = await asyncio.to_thread(moment, CLOCK)
    records.append({"id": context.id, "key": key, "attempt": context.attempt, "began": began, "ended": ended, **more})


def hold(context: JobContext) -> None:
    """Say that it has come, and stay until it may go."""
    (Path(FOLDER) / f"came-{context.id}").touch()
    while not (Path(FOLDER) / f"go-{context.id}").exists():
        time.sleep(0.01)


if __name__ == "__main__":
    assert URL is not None
    CLOCK = sa.create_engine(URL, isolation_level="AUTOCOMMIT", pool_size=20)
    follow_skips()
    worker = Worker(queue, **SETTINGS)
    code = worker.run()
    (Path(FOLDER) / f"records-{os.getpid()}").write_text(json.dumps(records))
    sys.exit(code)
