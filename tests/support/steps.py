"""
What the tests of steps share.
"""

from __future__ import annotations

import asyncio

import anyio
import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import JobContext
from tests.support.internals import tables_of

ENTRIES = sa.Table("step_entries", sa.MetaData(), sa.Column("entry", sa.String(50)))
SERVERS = ("postgresql", "mysql", "mariadb")


def write(session: Session, entry: str) -> str:
    session.execute(ENTRIES.insert().values(entry=entry))
    return entry


def start(queue, body, *, name="flow", push=None, **options):
    """Register `body(context)` as a job, and push it. Returns its id."""

    def handler(context: JobContext):
        return body(context)

    job = queue.job(name=name, **options)(handler)
    with queue.begin() as session:
        return job.options(**push or {}).push(session).id


def start_async(queue, body, *, name="flow", **options):
    """`start` for a body that is awaited."""

    async def handler(context: JobContext):
        return await body(context)

    return queue.job(name=name, **options)(handler).enqueue_now().id


def post(queue, key, *values, **options):
    with queue.begin() as session:
        for value in values:
            queue.post(session, key, value, **options)


def send(queue, key, value=None, **options):
    with queue.begin() as session:
        return queue.signal(session, key, value, **options)


def wake(queue, id):
    """Make a suspended job due without ending its wait, as `run_now` of release 0.5 does."""
    jobs = tables_of(queue).jobs
    with queue.begin() as session:
        session.execute(jobs.update().where(jobs.c.id == id).values(available_at=jobs.c.due_at, reserved_by=None))


def statuses(drained):
    return [run.status for run in drained]


def count(observer, queue, table):
    with observer.connect() as connection:
        return connection.scalar(sa.select(sa.func.count()).select_from(getattr(tables_of(queue), table)))


def failing(times, error=ConnectionError):
    """A function that raises so many times. Its `calls` count all."""

    def function() -> str:
        function.calls += 1
        if function.calls <= times:
            raise error("it is down")
        return "at last"

    function.calls = 0
    return function


async def in_group(*calls):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(call) for call in calls]
    return [task.result() for task in tasks]


async def in_anyio_group(*calls):
    results = [None] * len(calls)

    async def keep(index):
        results[index] = await calls[index]

    async with anyio.create_task_group() as group:
        for index in range(len(calls)):
            group.start_soon(keep, index)
    return results


async def collecting(*calls):
    results = await asyncio.gather(*calls, return_exceptions=True)
    for result in results:
        assert isinstance(result, Exception) or not isinstance(result, BaseException)
        if isinstance(result, Exception):
            raise result
    return results


each_way = pytest.mark.parametrize("together", [asyncio.gather, in_group, in_anyio_group, collecting])
each_group = pytest.mark.parametrize("together", [in_group, in_anyio_group])
