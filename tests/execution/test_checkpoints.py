"""
Long jobs that store a cursor and resume from it.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Connection, Engine
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, Fixed, JobContext, JobTimeout, Queue, Release, Worker, batch
from sqlqueue.events import WorkerStopping
from sqlqueue.testing import Clock, worker_dies
from tests.support.internals import tables_of
from tests.support.servers import Database
from tests.support.workers import PATIENCE, Gate, change, eventually, jobs, push, work_off, work_off_in_threads, working

on_sqlite = pytest.mark.databases("sqlite")
PAGES = sa.Table("checkpoint_pages", sa.MetaData(), sa.Column("page", sa.Integer))
TRANSACTIONAL = ["session", "connection", "async session", "async connection"]
Written = Callable[[], list[int]]


@pytest.fixture
def written(queue: Queue, observer: Engine) -> Iterator[Written]:
    def read() -> list[int]:
        with observer.connect() as connection:
            return sorted(connection.scalars(PAGES.select()))

    PAGES.create(observer)
    yield read
    PAGES.drop(observer)


@pytest.fixture
def shop(queue: Queue, database: Database) -> Iterator[Queue]:
    """With a URL, so that it can open async sessions."""
    with Queue(database.url, backoff=Fixed(0)) as shop:
        yield shop


def backfill(queue: Queue, kind: str, before_checkpoint: Callable[[JobContext, int], object] = lambda context, page: None) -> None:
    """Register a job of three pages."""

    def run(context: JobContext, session: Any) -> None:
        while (page := (context.cursor or 0) + 1) <= 3:
            if session is not None:
                session.execute(PAGES.insert().values(page=page))
            before_checkpoint(context, page)
            with contextlib.suppress(Exception):  # which must not keep it from ending
                context.checkpoint(page)

    async def run_async(context: JobContext, session: Any) -> None:
        while (page := (context.cursor or 0) + 1) <= 3:
            if session is not None:
                await session.execute(PAGES.insert().values(page=page))
            before_checkpoint(context, page)
            await context.checkpoint_async(page)

    def plain(context: JobContext) -> None:
        run(context, None)

    async def plain_async(context: JobContext) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run_async(context, None))

    run.__annotations__["session"] = Session if kind == "session" else Connection
    run_async.__annotations__["session"] = AsyncSession if kind == "async session" else AsyncConnection
    queue.job(name="backfill")({"plain": plain, "async": plain_async}.get(kind, run_async if "async" in kind else run))


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.parametrize("kind", ["plain", "async", *TRANSACTIONAL])
def test_a_job_resumes_after_a_shutdown_a_retry_and_a_retry_by_hand(shop: Queue, written: Written, kind: str) -> None:
    seen: list[tuple[int, int, bool]] = []
    worker = Worker(shop)

    def disturb(context: JobContext, page: int) -> None:
        if not seen:
            worker.stop()
        seen.append((page, context.attempt, context.stopping))
        assert context.headers["tenant"] == "a"
        if len(seen) in (3, 4):
            raise ValueError

    backfill(shop, kind, disturb)
    (id,) = push(shop, "backfill", max_attempts=2, headers={"tenant": "a"})
    assert worker.run() == 0
    assert worker.summary.counts["released"] == 1
    assert work_off(shop).counts["failed"] == 1
    shop.failed.retry(id=id)
    assert work_off(shop).counts["done"] == 1
    assert seen == [(1, 1, True), (2, 1, False), (3, 1, False), (3, 2, False), (3, 1, False)]
    assert written() == ([1, 2, 3] if kind in TRANSACTIONAL else [])


@pytest.mark.parametrize("kind", ["plain", "session"])
@pytest.mark.parametrize("how", ["cancelled", "claimed by another"])
def test_a_job_that_is_not_ours_ends_at_its_checkpoint(shop: Queue, observer: Engine, written: Written, kind: str, how: str) -> None:
    if (kind, observer.dialect.name) == ("session", "sqlite"):
        pytest.skip("nobody else can write during a page")
    seen = []

    def take_away(context: JobContext, page: int) -> None:
        seen.append(page)
        if page == 2:
            shop.cancel(context.id) if how == "cancelled" else change(observer, shop, {"reserved_token": "another"})

    backfill(shop, kind, take_away)
    push(shop, "backfill")
    assert work_off(shop).counts["lost"] == 1
    assert (seen, written()) == ([1, 2], [1] if kind == "session" else [])
    table = tables_of(shop).failed if how == "cancelled" else tables_of(shop).jobs
    with observer.connect() as connection:
        assert connection.scalar(sa.select(table.c.checkpoint)) == "1"


@pytest.mark.sampled
@pytest.mark.parametrize("event", ["before_commit", "after_commit"])
def test_a_handler_that_swallows_a_failed_checkpoint_neither_skips_nor_repeats_a_page(shop: Queue, written: Written, event: str) -> None:
    @shop.job(name="careless")
    def careless(context: JobContext, session: Session) -> None:
        if context.attempt == 1:
            sa.event.listen(session, event, lambda session: 1 / 0, once=True)
        for page in range((context.cursor or 0) + 1, 4):
            try:
                session.execute(PAGES.insert().values(page=page))
                context.checkpoint(page)
            except BaseException:
                session.close()

    push(shop, "careless")
    first, second = shop.drain()
    assert (type(first.error), second.status, written()) == (ZeroDivisionError, "done", [1, 2, 3])


@on_sqlite
def test_no_page_is_committed_after_the_timeout(shop: Queue, written: Written) -> None:
    @shop.job(name="late", timeout=0.05, max_attempts=1)
    def late(context: JobContext, session: Session) -> None:
        with contextlib.suppress(JobTimeout):
            eventually(lambda: False)
        session.execute(PAGES.insert().values(page=1))
        context.checkpoint(1)

    (id,) = push(shop, "late")
    shop.drain()
    assert (shop.failed.get(id).reason, written()) == ("timed_out", [])


@pytest.mark.sampled
@pytest.mark.parametrize(("pages", "runs"), [(lambda cursor: [cursor + 1], 6), (lambda cursor: [1, 2], 2), (lambda cursor: [], 2)])
def test_deaths_use_up_attempts_only_while_the_job_gets_no_further(queue: Queue, pages: Callable[[int], list[int]], runs: int) -> None:
    @queue.job(name="long", max_attempts=2)
    def long(context: JobContext) -> None:
        for page in pages(context.cursor or 0):
            context.checkpoint(page)

    push(queue, "long")
    for _ in range(runs):
        with worker_dies(queue):
            queue.drain()
        Clock(queue).advance(minutes=2)
    assert queue.drain().counts == {"done" if runs == 6 else "failed": 1}


@pytest.mark.databases("sqlite", "postgresql")
def test_a_handler_that_locks_its_row_extends_its_lease_with_each_page(queue: Queue, database: Database, observer: Engine) -> None:
    ends = []
    with Queue(sa.create_engine(database.url, isolation_level="SERIALIZABLE")) as strict:

        @strict.job(name="long")
        def long(context: JobContext, session: Session) -> None:
            for page in range(3):
                time.sleep(0.002)  # SQLite's clock has milliseconds
                context.checkpoint(page)
                ends.append(jobs(observer, queue)[0].reserved_until)

        push(strict, "long")
        strict.drain().assert_all_done()
    assert ends[0] < ends[1] < ends[2]


@on_sqlite
def test_others_can_write_to_sqlite_between_pages(queue: Queue) -> None:
    started = threading.Event()

    @queue.job(name="endless")
    def endless(context: JobContext, session: Session) -> None:
        while True:
            started.set()
            time.sleep(0.2)
            context.checkpoint(0)

    (id,) = push(queue, "endless")
    with working(queue) as worker:
        assert started.wait(PATIENCE)
        assert queue.cancel(id)
    assert worker.summary.counts["lost"] == 1


@on_sqlite
def test_a_worker_for_one_job_lets_it_finish(queue: Queue) -> None:
    gate = Gate()
    queue.on(WorkerStopping)(lambda event: gate.open())
    backfill(queue, "plain", lambda context, page: gate.pass_through())
    push(queue, "backfill")
    assert work_off_in_threads(queue, max_jobs=1).counts["done"] == 1


@on_sqlite
def test_a_callback_that_resumes_still_knows_its_batch(queue: Queue) -> None:
    seen = []

    @queue.job(name="step")
    def step(context: JobContext) -> None:
        seen.append(context.callback_of)
        if context.cursor is None:
            context.checkpoint(0)

    with queue.begin() as session:
        id = batch([step.bind()], on_success=step.bind()).push(session).id
    queue.drain(stopping=True)
    assert seen == [None, None, id, id]


@on_sqlite
def test_a_replaced_job_starts_over(queue: Queue) -> None:
    seen = []
    backfill(queue, "plain", lambda context, page: seen.append(page))
    push(queue, "backfill", unique="key")
    queue.drain(stopping=True, limit=2)
    push(queue, "backfill", unique="key", on_conflict="replace")
    queue.drain().assert_all_done()
    assert seen == [1, 2, 1, 2, 3]


@on_sqlite
def test_a_checkpoint_in_the_wrong_place_says_so(shop: Queue) -> None:
    @shop.job(name="blocking", max_attempts=1)
    async def blocking(context: JobContext) -> None:
        context.checkpoint(1)

    @shop.job(name="nested", max_attempts=1)
    def nested(context: JobContext, session: Session) -> None:
        with session.begin_nested():
            context.checkpoint(1)

    @shop.chunked(name="chunk", max_attempts=1)
    def chunk(context: JobContext, numbers: list[int]) -> None:
        context.checkpoint(1)

    push(shop, "blocking")
    push(shop, "nested")
    with shop.begin() as session:
        chunk.push(session, 1)
    first, second, third = shop.drain()
    assert "a chunked handler cannot use checkpoints" in str(third.error)
    assert "await context.checkpoint_async()" in str(first.error)
    assert "inside a savepoint" in str(second.error)


# --- the testing kit


def context_with(**options: Any) -> JobContext:
    return JobContext(id=1, name="long", queue="default", attempt=1, max_attempts=1, **options)


@pytest.mark.parametrize(
    "cursor", [bytearray(b"s3cret"), float("nan"), {1j: "s3cret"}, "s3cret" * 3000], ids=["type", "nan", "key", "size"]
)
def test_a_cursor_is_small_json(cursor: object) -> None:
    with pytest.raises(ArgumentError, match=r"^cursor") as caught:
        context_with().checkpoint(cursor)
    assert "s3cret" not in str(caught.value)


async def test_a_context_that_a_test_makes_keeps_its_cursor_in_memory() -> None:
    context = context_with(cursor={"after": 1})
    await context.checkpoint_async({"after": context.cursor["after"] + 1})
    assert context.cursor == {"after": 2}
    stopping = context_with(stopping=True)
    with pytest.raises(Release):
        stopping.checkpoint(0)
    assert stopping.cursor == 0


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["session", "connection"])
def test_drain_interrupts_at_every_checkpoint_inside_a_test_s_transaction(
    queue: Queue, engine: Engine, written: Written, kind: str
) -> None:
    backfill(queue, kind)
    with Session(engine) as session:
        queue.push_named(session, "backfill", {}, max_attempts=1)
        assert queue.drain(session, stopping=True).counts == {"released": 3, "done": 1}
        assert sorted(session.scalars(PAGES.select())) == [1, 2, 3]
    assert written() == []


@on_sqlite
@pytest.mark.parametrize("kind", ["async", "async session"])
async def test_drain_async_does_too(shop: Queue, written: Written, kind: str) -> None:
    backfill(shop, kind)
    async with shop.begin_async() as session:
        await shop.push_named_async(session, "backfill", {})
        assert (await shop.drain_async(session, stopping=True)).counts == {"released": 3, "done": 1}
    assert written() == ([1, 2, 3] if kind in TRANSACTIONAL else [])


@on_sqlite
def test_inline_needs_no_tables_for_checkpoints(engine: Engine, written: Written) -> None:
    with Queue(engine, prefix="missing_") as queue:
        backfill(queue, "session")
        with queue.inline():
            push(queue, "backfill")
    assert written() == [1, 2, 3]
