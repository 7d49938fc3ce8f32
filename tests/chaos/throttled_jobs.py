"""
The application of test_throttles.py: jobs behind rate limits and a circuit breaker, and jobs that replace each other.
"""

from __future__ import annotations

import asyncio
import os
import random
import time

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue, Release
from sqlqueue.middleware import RateLimited, ThrottlesExceptions

RATE, TENANT_RATE = 20, 8
writes = sa.Table(
    "chaos_writes",
    sa.MetaData(),
    sa.Column("id", sa.Integer, primary_key=True),
    sa.Column("document", sa.Integer),
    sa.Column("version", sa.Integer),
)
queue = Queue(prefix="chaos_", backoff=Fixed(0.1), max_attempts=1000)
middleware = [
    ThrottlesExceptions(2, per=5, key="service", pause=0.5),
    RateLimited(RATE, per=1, key="service"),
    RateLimited(TENANT_RATE, per=1, key=lambda context: context.arguments["tenant"]),
]


def call(context: JobContext, tenant: str, journal: str) -> None:
    descriptor = os.open(journal, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(descriptor, f"{time.time()} {context.id} {tenant}\n".encode())
    os.close(descriptor)
    if random.random() < 0.1:
        raise ConnectionError("bad luck")


async def call_async(context: JobContext, tenant: str, journal: str) -> None:
    call(context, tenant, journal)
    await asyncio.sleep(0.05)


def write(session: Session, document: int, version: int) -> None:
    """Some runs are slow or fail, so that a newer version could overtake them."""
    time.sleep(random.choice((0.01, 0.4)))
    if random.random() < 0.2:
        raise RuntimeError("bad luck")
    session.execute(writes.insert().values(document=document, version=version))


def poll(is_last: bool) -> None:
    """Only a replacement ends it."""
    time.sleep(0.2)
    if not is_last:
        raise Release(0.1)


POLL = queue.job(name="poll", unique="poll", on_conflict="replace")(poll)
BULK = queue.job(name="bulk", queue="bulk", middleware=middleware[-1:])(call)
"""Its queue is paused now and then, and its tenants have no other jobs."""
CALLS = [
    queue.job(name="thread", middleware=middleware)(call),
    queue.job(name="async", middleware=middleware)(call_async),
    queue.job(name="isolated", middleware=middleware, isolated=True)(call),
    queue.job(name="limited", middleware=middleware, limit=1)(call),
]
WRITES = [queue.job(name="write")(write), queue.job(name="write-isolated", isolated=True)(write)]
