"""
The queue inside an asyncio application, on every async driver. What was stored is read from another connection.
"""

from __future__ import annotations

import asyncio
import gc
import threading
import weakref
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fail, Fixed, JobContext, NotConfigured, Release, Worker, batch, chain, current_job
from sqlqueue.prometheus import Metrics
from sqlqueue.testing import Clock, worker_dies
from tests.support.async_shop import DRIVERS, WRITES, both_kinds, open_shop, until, wait
from tests.support.workers import Gate, change, eventually, jobs

__all__ = ["open_shop"]  # a fixture

pytestmark = [pytest.mark.integration, pytest.mark.sampled]


on_sqlite = pytest.mark.databases("sqlite")


def write(kind, number=0):
    return WRITES.insert().values(kind=kind, number=number)


@pytest.fixture
def shop(open_shop):
    return open_shop()


@asynccontextmanager
async def in_a_thread(queue):
    worker = Worker(queue)
    worker.start()
    try:
        yield
    finally:
        await asyncio.to_thread(worker.stop)


@asynccontextmanager
async def drained_afterwards(queue):
    yield
    queue.drain().assert_all_done()


@asynccontextmanager
async def awaited_afterwards(queue):
    yield
    (await queue.drain_async()).assert_all_done()


@asynccontextmanager
async def inline(queue):
    with queue.inline():
        yield


@pytest.mark.parametrize(
    ("running", "on_this_loop"),
    [(Worker, True), (awaited_afterwards, True), (inline, True), (in_a_thread, False), (drained_afterwards, False)],
)
async def test_handlers_share_the_engine_of_the_application_and_nothing_is_lost(open_shop, database, observer, running, on_this_loop):
    async def run(shop):
        loops = set()

        @shop.job(max_attempts=1)
        async def receipt(number: int):
            loops.add(asyncio.get_running_loop())
            async with shop.sessions.begin() as session:
                await session.execute(write("receipt", number))

        @shop.job(max_attempts=1)
        async def transactional(session: AsyncSession, number: int):
            loops.add(asyncio.get_running_loop())
            await session.execute(write("receipt", number))

        async def order(number):
            async with shop.sessions.begin() as session:
                await session.execute(write("order", number))
                await (receipt if number % 2 else transactional).push_async(session, number)

        async with running(shop.queue):
            await asyncio.gather(*map(order, range(20)))
            for number in range(20, 30):
                await order(number)
            if running in (Worker, in_a_thread):
                await until(lambda: not jobs(observer, shop.queue))
        assert shop.stored("order") == shop.stored("receipt") == list(range(30))
        assert (loops == {asyncio.get_running_loop()}) is on_this_loop
        assert shop.lifespan_log.count("opened") == shop.lifespan_log.count("closed") > 0

    for driver in DRIVERS[database.name]:
        await run(open_shop(driver, pool_size=2, max_overflow=1, pool_pre_ping=True))
        with observer.connect() as connection:
            connection.execute(WRITES.delete())


async def test_a_plain_handler_that_starts_its_own_loop_gets_no_connection_of_another(shop):
    """W8: no connection is used on a foreign event loop."""
    opened_on, used_on = {}, []
    sa.event.listen(shop.engine.sync_engine, "connect", lambda driver, _: opened_on.update({driver: asyncio.get_running_loop()}))
    sa.event.listen(shop.engine.sync_engine, "checkout", lambda driver, *_: used_on.append(opened_on[driver] is asyncio.get_running_loop()))
    sa.event.listen(shop.engine.sync_engine, "close", lambda driver, _: opened_on.pop(driver))

    async def receipt(number):
        async with shop.sessions.begin() as session:
            await session.execute(write("receipt", number))

    @shop.job(max_attempts=1)
    def plain(number: int):
        asyncio.run(receipt(number))

    await shop.push(*map(plain.bind, range(3)))
    assert await shop.work(concurrency=1) == {"done": 3}
    assert (shop.stored("receipt"), used_on) == ([0, 1, 2], [True] * 4)
    assert set(opened_on.values()) == {asyncio.get_running_loop()}


@pytest.mark.databases("postgresql")
async def test_on_the_loop_of_a_worker_one_lost_connection_replaces_all_of_the_pool(shop, observer):
    @shop.job()
    async def survive():
        async with shop.engine.connect() as one, shop.engine.connect() as other:
            pids = [await connection.scalar(sa.func.pg_backend_pid().select()) for connection in (one, other)]
        with observer.connect() as connection:
            for pid in pids:
                eventually(lambda pid=pid: not connection.scalar(sa.func.pg_terminate_backend(sa.cast(pid, sa.Integer)).select()))
        with pytest.raises(sa.exc.DBAPIError):
            async with shop.engine.begin() as connection:
                await connection.execute(write("lost"))
        async with shop.engine.begin() as connection:
            await connection.execute(write("receipt"))

    await shop.push(survive.bind())
    shop.queue.drain().assert_all_done()
    assert shop.stored("receipt") == [0]


@pytest.mark.slow
@on_sqlite
async def test_an_engine_that_a_handler_disposes_of_is_closed_and_freed(shop, closed_engines):
    @shop.job()
    async def temporary():
        engine, closed = create_async_engine(shop.engine.url, poolclass=sa.AsyncAdaptedQueuePool), []
        sa.event.listen(engine.sync_engine, "close", lambda *_: closed.append(True))
        await (await engine.connect()).close()
        await engine.dispose()
        alive = weakref.ref(engine.sync_engine)
        closed_engines.discard(engine.sync_engine)
        del engine
        assert closed == [True]
        await until(lambda: (gc.collect(), alive())[1] is None)

    await shop.push(temporary.bind())
    shop.queue.drain().assert_all_done()


@on_sqlite
async def test_leases_are_renewed_while_the_loop_is_blocked_and_stop_does_not_wait_on_it(shop, observer):
    @shop.job()
    async def block():
        before = jobs(observer, shop.queue)[0].reserved_until
        eventually(lambda: jobs(observer, shop.queue)[0].reserved_until > before)
        worker.stop()

    await shop.push(block.bind())
    async with Worker(shop.queue, lease=3) as worker:
        await until(lambda: worker.summary)
    assert worker.summary.counts["done"] == 1


# --- transactional handlers


@both_kinds
async def test_writes_are_committed_only_with_the_completion_of_the_job(shop, kind):
    endings = [None, ValueError("no"), Release(60), Fail(), Discard()]

    @shop.job(kind, backoff=Fixed(60))
    async def handle(context: JobContext, session, number: int):
        assert type(session) is kind
        assert current_job() is context
        await session.execute(write("receipt", number))
        if endings[number]:
            raise endings[number]

    await shop.push(*map(handle.bind, range(5)))
    assert await shop.work() == {"done": 1, "retrying": 1, "released": 1, "failed": 1, "discarded": 1}
    assert shop.stored("receipt") == [0]


@both_kinds
@pytest.mark.databases("postgresql", "mysql")
async def test_a_handler_whose_job_another_worker_has_taken_commits_nothing(shop, observer, kind):
    @shop.job(kind)
    async def handle(session):
        await session.execute(write("receipt"))
        change(observer, shop.queue, {"reserved_token": "0" * 32})

    await shop.push(handle.bind())
    assert await shop.work() == {"lost": 1}
    assert shop.stored("receipt") == []


@pytest.mark.parametrize("where", ["sleep", "statement", "swallowed"])
async def test_a_timeout_rolls_back_and_frees_the_database(shop, database, where):
    slow = {"postgresql": "SELECT pg_sleep(0.05)", "sqlite": "SELECT 1"}.get(database.name, "SELECT SLEEP(0.05)")

    @shop.job(timeout=0.2, max_attempts=1)
    async def handle(session: AsyncSession):
        with suppress(*[asyncio.CancelledError] * (where == "swallowed")):
            await session.execute(write("receipt"))
            while True:
                await (session.execute(sa.text(slow)) if where == "statement" else asyncio.sleep(1))

    await shop.push(handle.bind())
    assert await shop.work() == {"failed": 1}
    assert shop.queue.failed.list()[0].reason == "timed_out"
    assert shop.stored("receipt") == []


async def test_an_error_after_the_commit_does_not_repeat_the_job(shop):
    @shop.job()
    async def handle(session: AsyncSession):
        await session.execute(write("receipt"))
        sa.event.listen(session.sync_session, "after_commit", lambda session: 1 / 0)

    await shop.push(handle.bind())
    assert await shop.work() == {"done": 1}
    assert shop.stored("receipt") == [0]


@pytest.mark.parametrize("drained", [False, True])
async def test_they_work_with_middleware_limits_keys_and_workflows(shop, observer, drained):
    seen = []

    async def middleware(context, call_next):
        await call_next()
        seen.append(context.arguments["number"])

    @shop.job(middleware=[middleware], limit=5, ordered_by="all")
    async def step(context: JobContext, session: AsyncSession, number: int):
        assert await context.renew_async()
        await session.execute(write("receipt", number))

    (id,) = await shop.push(batch([step.options(unique=True).bind(0), chain(step.bind(1), step.bind(2))], on_success=step.bind(3)))
    if drained:
        (await shop.queue.drain_async(shop.engine)).assert_all_done()
    else:
        async with Worker(shop.queue):
            await until(lambda: len(seen) == 4)
    assert sorted(seen) == shop.stored("receipt") == [0, 1, 2, 3]
    assert (await shop.queue.batches.get_async(id)).pending == 0


@pytest.mark.databases("sqlite", "postgresql")
async def test_waiting_for_the_pool_uses_no_attempt(open_shop):
    shop = open_shop(pool_size=1, max_overflow=0, pool_timeout=0.05)

    @shop.job(max_attempts=1)
    async def handle(session: AsyncSession):
        await session.execute(write("receipt"))

    await shop.push(handle.bind())
    async with shop.engine.connect():
        assert set(await shop.work(max_jobs=1)) == {"retrying"}
    await Clock(shop.queue).advance_async(5)
    assert await shop.work() == {"done": 1}
    assert shop.stored("receipt") == [0]


@pytest.mark.databases("postgresql")
async def test_jobs_for_which_the_pool_has_no_room_are_left_to_other_workers(open_shop, observer):
    shop, go, started = open_shop(pool_size=9, max_overflow=0), asyncio.Event(), []

    @shop.job()
    async def handle(session: AsyncSession):
        started.append(True)
        await wait(go)

    await shop.push(*[handle.bind()] * 50)
    async with Worker(shop.queue, concurrency=2):
        await until(lambda: len(started) == 4)
        await asyncio.sleep(0.3)  # time to claim too many
        pending = shop.queue.pending()
        go.set()
    assert pending >= 44


@on_sqlite
@pytest.mark.parametrize("joined", [False, True])
@pytest.mark.parametrize("scoped", [False, True])
async def test_an_async_session_factory_serves_async_handlers_beside_plain_ones(shop, scoped, joined):
    factory = async_sessionmaker(shop.engine, info={"ours": True})
    factory = async_scoped_session(factory, asyncio.current_task) if scoped else factory
    shop.queue.configure(shop.engine, session_factory=factory)

    @shop.job()
    async def modern(session: AsyncSession):
        assert session.info["ours"]
        await (factory if scoped else session).execute(write("receipt", 1))

    @shop.job()
    async def core(connection: AsyncConnection):
        await connection.execute(write("receipt", 2))

    @shop.job()
    def plain(session: Session):
        session.execute(write("receipt", 3))

    await shop.push(modern.bind(), core.bind(), plain.bind())
    if joined:
        async with shop.sessions.begin() as session:
            (await shop.queue.drain_async(session)).assert_all_done()
    else:
        assert await shop.work() == {"done": 3}
    assert shop.stored("receipt") == [1, 2, 3]
    assert not scoped or not factory.registry.registry


@pytest.mark.parametrize("names_async_driver", [False, True])
async def test_a_queue_with_only_a_url_opens_async_sessions_on_any_loop(shop, database, names_async_driver):
    shop.queue.reconfigure(shop.engine.url if names_async_driver else database.url)

    @shop.job()
    async def handle(session: AsyncSession, number: int):
        await session.execute(write("receipt", number))

    for number in range(2):
        await asyncio.to_thread(asyncio.run, shop.push(handle.bind(number)))
    assert Worker(shop.queue, stop_when_empty=True).run() == 0
    assert shop.stored("receipt") == [0, 1]


@on_sqlite
def test_a_worker_that_cannot_open_async_sessions_says_so_at_its_start(queue):
    @queue.job(name="handle")
    async def handle(session: AsyncSession): ...

    with pytest.raises(NotConfigured, match="give it an AsyncEngine"):
        Worker(queue).run()
    assert Worker(queue, "other", stop_when_empty=True).run() == 0


@on_sqlite
async def test_a_worker_warns_once_when_handlers_exhaust_the_pool(shop, database, caplog):
    engine = create_async_engine(shop.engine.url, poolclass=sa.AsyncAdaptedQueuePool, pool_size=1, max_overflow=0, pool_timeout=0.01)

    @shop.queue.job(name="handle", max_attempts=1)
    async def handle():
        async with engine.connect(), engine.connect():
            pass

    await shop.push(handle.bind(), handle.bind())
    await shop.work()
    await engine.dispose()
    assert caplog.text.count("has timed out waiting for a connection of your engine's pool. Lower async_concurrency") == 1


@on_sqlite
async def test_a_traceback_begins_in_a_handler_that_takes_an_async_session(shop):
    @shop.job(AsyncSession, max_attempts=1, timeout=60)
    async def handle(session):
        raise ValueError

    await shop.push(handle.bind())
    await shop.work()
    traceback = shop.queue.failed.list()[0].traceback
    assert "sqlalchemy" not in traceback
    assert "handler_call" not in traceback
    assert "raise ValueError" in traceback


# --- the testing kit


@both_kinds
async def test_a_drain_in_the_transaction_of_a_test_can_lose_its_worker_and_commits_nothing(shop, kind):
    @shop.job(kind)
    async def handle(session):
        await session.execute(write("receipt"))

    async with shop.sessions() as session:
        await handle.push_async(session)
        with worker_dies(shop.queue):
            await shop.queue.drain_async(session)
        await Clock(shop.queue, session).advance_async(minutes=2)
        (await shop.queue.drain_async(session)).assert_all_done()
        assert (await (await session.connection()).execute(WRITES.select())).all() == [("receipt", 0)]
        await session.rollback()
    assert shop.stored("receipt") == []


@on_sqlite
async def test_a_drain_can_be_cancelled(shop):
    started = asyncio.Event()

    @shop.job()
    async def hang():
        started.set()
        await asyncio.Event().wait()

    await shop.push(hang.bind())
    drain = asyncio.create_task(shop.queue.drain_async())
    await wait(started)
    drain.cancel()
    with pytest.raises(asyncio.CancelledError):
        await drain
    assert shop.lifespan_log == ["opened", "closed"]


# --- shutdown


@pytest.mark.parametrize("how", ["async with", "cancelled exit", "thread"])
@pytest.mark.parametrize("on_worker_lost", ["retry", "fail"])
@pytest.mark.databases("sqlite", "postgresql")
async def test_at_the_shutdown_timeout_handlers_are_cancelled_and_then_the_lifespan_is_closed(shop, observer, how, on_worker_lost):
    started = threading.Event()

    @shop.job(on_worker_lost=on_worker_lost)
    async def hang(session: AsyncSession):
        await session.execute(write("receipt"))
        try:
            started.set()
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            await asyncio.sleep(0.05)
            shop.lifespan_log.append("cleaned up")
            raise

    async def serve():
        async with worker:
            await until(started.is_set)

    await shop.push(hang.bind())
    worker = Worker(shop.queue, shutdown_timeout=None if how == "cancelled exit" else 0)
    if how == "thread":
        worker.start()
        await until(started.is_set)
        worker.stop()
    elif how == "async with":
        await serve()
    else:
        serving = asyncio.create_task(serve())
        await until(lambda: worker.status == "stopping")
        serving.cancel()
        with pytest.raises(asyncio.CancelledError):
            await serving
    assert shop.lifespan_log == ["opened", "cleaned up", "closed"]
    assert shop.stored("receipt") == []
    (row,) = jobs(observer, shop.queue)
    assert (row.attempts, row.reserved_until is None) == ((0, True) if on_worker_lost == "retry" else (1, False))


# --- request handlers


@on_sqlite
async def test_what_a_request_needs_leaves_the_loop_free_while_the_database_is_slow(shop):
    """W8: async calls do not block the application's loop."""

    @shop.job()
    async def handle(): ...

    async def slowly(call):
        gate = Gate()

        def hold(*_):
            gate.pass_through()

        sa.event.listen(sa.Engine, "before_cursor_execute", hold)
        try:
            task = asyncio.create_task(call)
            await asyncio.to_thread(gate.await_arrivals)
            gate.open()
            return await task
        finally:
            sa.event.remove(sa.Engine, "before_cursor_execute", hold)

    id, batch_id = await shop.push(handle.bind(), batch([handle.bind()]))
    assert (await slowly(shop.queue.get_async(id))).name == "handle"
    assert (await slowly(shop.queue.batches.get_async(batch_id))).pending == 1
    assert await slowly(shop.queue.cancel_async(id))
    assert (await slowly(shop.queue.stats_async()))[0].pending == 1
    requests, responses = asyncio.Queue(), asyncio.Queue()
    requests.put_nowait({"type": "http.request"})
    await slowly(Metrics(shop.queue).asgi_app()({"type": "http", "headers": []}, requests.get, responses.put))
    assert responses.get_nowait()["status"] == 200
    assert b"sqlqueue_cancelled_jobs 1.0" in responses.get_nowait()["body"]


@pytest.mark.parametrize("outside_of_requests", [{}, {"default": None}])
async def test_each_job_has_its_own_session_in_a_registry_that_is_scoped_by_request(shop, outside_of_requests):
    request = ContextVar("request", **outside_of_requests)
    scoped = async_scoped_session(shop.sessions, request.get)
    shop.queue.configure(shop.engine, session_factory=scoped)

    @shop.job(max_attempts=1)
    async def handle(session: AsyncSession, number: int):
        await scoped.execute(write("receipt", number))
        assert scoped() is session

    await shop.push(*map(handle.bind, range(5)))
    assert await shop.work() == {"done": 5}
    await shop.push(handle.bind(5))
    async with shop.sessions.begin() as session:
        (await shop.queue.drain_async(session)).assert_all_done()
    request.set("mine")
    mine = scoped()
    with shop.queue.inline():
        await handle.push_async(scoped, 6)
        await scoped.commit()
    assert scoped.registry.registry == {"mine": mine}
    assert shop.stored("receipt") == list(range(7))


@on_sqlite
@pytest.mark.parametrize(("on_worker_lost", "attempts", "failed"), [("retry", [0], 0), ("fail", [], 1)])
def test_a_program_that_ends_by_cancelling_all_tasks_costs_no_attempt(queue, observer, on_worker_lost, attempts, failed):
    started = asyncio.Event()

    @queue.job(name="long", on_worker_lost=on_worker_lost)
    async def long():
        started.set()
        await asyncio.Event().wait()

    async def work():
        async with Worker(queue):
            await asyncio.Event().wait()

    async def main():
        task = asyncio.create_task(work())
        await wait(started)
        return task

    with queue.begin() as session:
        long.push(session)
    assert asyncio.run(main()).cancelled()
    assert ([row["attempts"] for row in jobs(observer, queue)], queue.failed.count()) == (attempts, failed)
