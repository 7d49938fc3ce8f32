"""
The application of test_long_jobs.py: jobs that write numbered pages, in threads and in child processes.
"""

from __future__ import annotations

import asyncio
import ctypes
import random
import signal
import time

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue

PAGES = 20
pages = sa.Table("chaos_pages", sa.MetaData(), sa.Column("job", sa.BigInteger), sa.Column("page", sa.Integer))
queue = Queue(prefix="chaos_", backoff=Fixed(0.1), max_attempts=1000)


def misbehave(context: JobContext) -> None:
    luck = random.random()
    if luck < 0.02:
        raise RuntimeError("bad luck")
    if "isolated" in context.name and luck < 0.022:
        ctypes.PyDLL(None).sleep(120)  # holds the GIL
    if "isolated" in context.name and luck < 0.03:
        signal.setitimer(signal.ITIMER_REAL, random.uniform(0.0001, 0.005))  # SIGALRM ends the process around the COMMIT


def write(context: JobContext, session: Session) -> None:
    for page in range(context.cursor or 0, PAGES):
        session.execute(pages.insert().values(job=context.id, page=page))
        time.sleep(0.01)
        misbehave(context)
        if page + 1 < PAGES:  # the last page is committed with the job
            context.checkpoint(page + 1)


async def write_async(context: JobContext, session: AsyncSession) -> None:
    for page in range(context.cursor or 0, PAGES):
        await session.execute(pages.insert().values(job=context.id, page=page))
        await asyncio.sleep(0.01)
        misbehave(context)
        await context.checkpoint_async(page + 1)


JOBS = [
    queue.job(name="thread")(write),
    queue.job(name="async")(write_async),
    queue.job(name="isolated", isolated=True, timeout=2)(write),
    queue.job(name="isolated-limited", isolated=True, timeout=2, limit=1)(write),
    queue.job(name="isolated-async", isolated=True, timeout=2)(write_async),
]
