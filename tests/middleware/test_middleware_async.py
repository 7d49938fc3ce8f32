"""
Middleware around `async def`, and what serves handlers of both kinds.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import gc
import itertools
import threading
import weakref
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine, event
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Delivery, Discard, Fail, Fixed, JobContext, Queue, Reason, Release, current_job
from sqlqueue.middleware import (
    CallNext,
    FailOn,
    Middleware,
    RateLimited,
    SkipIf,
    ThrottlesExceptions,
    WithoutOverlapping,
)
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.executor import error_of
from tests.support.internals import MAX_THREADS, Outcome, Status, maintenance, own_database, registry_of, run_one, tables_of
from tests.support.limits import delivered, keys_in, take, wait_until_empty
from tests.support.rows import holding, lock_of
from tests.support.servers import Database
from tests.support.workers import ends, eventually, failures, jobs, make_due, push, work_off, work_off_in_threads, working

pytestmark = [pytest.mark.any_database, pytest.mark.sampled]

variable: contextvars.ContextVar[str] = contextvars.ContextVar("variable", default="untouched")

Handler = Callable[[JobContext], Any]


@pytest.fixture
def plain() -> Queue:
    return Queue()


def run(queue: Queue, name: str = "tested", attempt: int = 1) -> Outcome:
    delivery = Delivery(7, name, "default", {}, attempt, 3, "token", datetime.now(UTC), {"tenant": "a"})
    return run_one(queue, delivery)


def layer(kind: str, before: Callable[[], object] = lambda: None, after: Callable[[], object] = lambda: None) -> Middleware:
    def sync(context: JobContext, call_next: CallNext) -> Any:
        before()
        try:
            return call_next()
        finally:
            after()

    async def asynchronous(context: JobContext, call_next: CallNext) -> Any:
        before()
        try:
            await asyncio.sleep(0)
            return await call_next()
        finally:
            after()

    return asynchronous if kind == "a" else sync


def handler(kind: str, body: Handler) -> Callable[..., Any]:
    async def asynchronous(context: JobContext) -> Any:
        await asyncio.sleep(0)
        return body(context)

    def sync(context: JobContext) -> Any:
        return body(context)

    return asynchronous if kind == "a" else sync


def register(queue: Queue, kind: str, body: Handler, name: str = "tested", **options: Any) -> None:
    """A job whose handler is of this kind, inside of a middleware of the same."""
    queue.job(name=name, middleware=[layer(kind), *options.pop("middleware", ())], **options)(handler(kind, body))


# --- plain and async -------------------------------------------------------------------------------------------------------


def test_async_middleware_runs_around_an_async_handler_in_order(plain: Queue) -> None:
    log: list[str] = []
    layers = [layer("a", lambda n=n: log.append(f"{n} in"), lambda n=n: log.append(f"{n} out")) for n in "xy"]  # type: ignore[misc]
    plain.job(name="tested", middleware=layers)(handler("a", lambda context: log.append("handler")))
    assert run(plain).status is Status.DONE
    assert log == ["x in", "y in", "handler", "y out", "x out"]


KINDS = ["".join(kinds) for kinds in itertools.product("sa", repeat=3)]


@pytest.mark.integration
@pytest.mark.parametrize("kinds", KINDS)
@pytest.mark.parametrize(("error", "status"), [(None, "done"), (SystemExit(), "retrying"), (Release(60), "released")])
def test_middleware_and_handlers_of_any_kinds_go_together(queue, kinds, error, status):
    log = []

    def body(context):
        log.append((variable.get(), current_job() is context))
        if error is not None:
            raise error

    outer = layer(kinds[0], lambda: variable.set("outer"), lambda: log.append("outer"))
    inner = layer(kinds[1], lambda: variable.set(f"{variable.get()}, inner"), lambda: log.append("inner"))
    queue.job(name="tested", middleware=[outer, WithoutOverlapping(), inner], backoff=Fixed(600))(handler(kinds[2], body))
    for work in (queue.drain, lambda: work_off_in_threads(queue)):
        push(queue, "tested")
        assert +work().counts == {status: 1}
    assert log == [("outer, inner", True), "inner", "outer"] * 2


@pytest.mark.every_database
@pytest.mark.parametrize("kinds", ["sa", "as"])
def test_a_lock_that_middleware_of_the_other_kind_takes_is_held_while_the_handler_runs(queue, observer, kinds):
    lock, held = WithoutOverlapping(), []

    async def locking(context, call_next):
        return await lock(context, call_next)

    middleware = locking if kinds[0] == "a" else lambda context, call_next: lock(context, call_next)
    queue.job(name="tested", middleware=[middleware])(handler(kinds[1], lambda context: held.extend(keys_in(observer, queue))))
    push(queue, "tested")
    assert (work_off_in_threads(queue).counts["done"], sum(key.endswith("/0") for key in held)) == (1, 1)


def test_async_middleware_of_plain_handlers_shares_the_loop_of_the_worker(queue):
    loops = set()
    queue.job(name="tested", middleware=[layer("a", lambda: loops.add(asyncio.get_running_loop()))])(lambda: None)
    push(queue, "tested", 5)
    assert (work_off_in_threads(queue).counts["done"], len(loops)) == (5, 1)


def test_a_cancellation_reaches_an_async_handler_through_plain_middleware(queue):
    log = []

    @queue.job(name="tested", middleware=[layer("s", after=lambda: log.append("middleware"))])
    async def hang():
        try:
            log.append("started")
            await asyncio.Event().wait()
        finally:
            log.append("handler")

    push(queue, "tested")
    with working(queue, shutdown_timeout=0):
        eventually(lambda: log)
    assert log == ["started", "handler", "middleware"]


class Callee:
    async def __call__(self, context: JobContext, call_next: CallNext) -> Any:
        return await call_next()


@pytest.mark.parametrize("middleware", [Callee(), functools.partial(lambda middleware, *rest: middleware(*rest), Callee())])
def test_whatever_makes_a_coroutine_by_declaration_is_async(plain: Queue, middleware: Middleware) -> None:
    if isinstance(middleware, Callee):
        register(plain, "a", lambda context: None, middleware=[middleware])
        assert run(plain).status is Status.DONE
    else:
        register(plain, "a", lambda context: None, middleware=[middleware])
        assert "returned a coroutine that is never run" in error_of(run(plain))


@pytest.mark.parametrize("kind", "sa")
def test_a_generator_function_serves_both_kinds(kind: str) -> None:
    seen: list[Any] = []

    def watch(context: JobContext) -> Iterator[None]:
        variable.set("by middleware")
        try:
            yield
        except ValueError:
            seen.append("swallowed")
        else:
            seen.append("returned")

    def body(context: JobContext) -> None:
        seen.append(variable.get())
        if context.attempt == 2:
            raise ValueError

    queue = Queue(middleware=[watch])
    register(queue, kind, body)
    assert [run(queue, attempt=attempt).status for attempt in (1, 2)] == [Status.DONE] * 2
    assert seen == ["by middleware", "returned", "by middleware", "swallowed"]
    assert variable.get() == "untouched"


@pytest.mark.parametrize("kind", "sa")
@pytest.mark.parametrize(("outcome", "status"), [(Release(30), Status.RELEASED), (Discard, Status.DISCARDED), (Fail("no"), Status.FAILED)])
def test_a_generator_function_may_end_the_job(plain: Queue, kind: str, outcome: Any, status: Status) -> None:
    ran: list[int] = []

    def end(context: JobContext) -> Iterator[None]:
        raise outcome
        yield

    register(plain, kind, lambda context: ran.append(1), middleware=[end])
    assert run(plain).status is status
    assert ran == []


# --- what passes through ---------------------------------------------------------------------------------------------------


def test_what_comes_back_and_what_is_raised_passes_through_async_middleware(plain: Queue) -> None:
    heard: list[Any] = []

    async def outside(context: JobContext, call_next: CallNext) -> Any:
        try:
            heard.append(await call_next())
        except BaseException as error:
            heard.append(error)
            raise

    errors: list[BaseException] = [ValueError("on purpose"), SystemExit(3), KeyboardInterrupt(), asyncio.CancelledError()]

    def body(context: JobContext) -> Any:
        if context.attempt:
            raise errors[context.attempt - 1]
        return 42

    plain.job(name="tested", middleware=[outside, layer("a")])(handler("a", body))
    assert run(plain, attempt=0).status is Status.DONE
    assert all(run(plain, attempt=number).status in (Status.RETRYING, Status.FAILED) for number in range(1, 5))
    assert heard == [42, *errors]


@pytest.mark.parametrize("how", ["raised", "returned"])
@pytest.mark.parametrize("where", ["middleware", "handler"])
@pytest.mark.parametrize(("outcome", "status"), [(Release(30), Status.RELEASED), (Discard, Status.DISCARDED), (Fail("no"), Status.FAILED)])
def test_an_outcome_is_heard_by_the_middleware_outside_of_it(plain: Queue, how: str, where: str, outcome: Any, status: Status) -> None:
    heard: list[BaseException] = []

    def end() -> Any:
        if how == "raised":
            raise outcome
        return outcome

    async def ending(context: JobContext, call_next: CallNext) -> Any:
        await call_next()
        return end() if where == "middleware" else None

    async def listen(context: JobContext, call_next: CallNext) -> Any:
        try:
            return await call_next()
        except Exception as error:
            heard.append(error)
            raise

    plain.job(name="tested", middleware=[listen, ending])(handler("a", lambda context: end() if where == "handler" else None))
    assert run(plain).status is status
    assert [type(error) for error in heard] == [outcome if isinstance(outcome, type) else type(outcome)]


def test_context_variables_reach_what_is_inside_and_no_other_job(plain: Queue) -> None:
    seen: list[Any] = []

    async def traced(context: JobContext, call_next: CallNext) -> Any:
        token = variable.set("span")
        try:
            return await call_next()
        finally:
            variable.reset(token)

    def look(context: JobContext) -> None:
        job = current_job()
        seen.append((variable.get(), job and job.id))

    plain.job(name="tested", middleware=[traced])(handler("a", look))
    assert [run(plain).status for _ in range(2)] == [Status.DONE] * 2
    assert seen == [("span", 7)] * 2
    assert variable.get() == "untouched"


async def twice(context: JobContext, call_next: CallNext) -> Any:
    await call_next()
    return await call_next()


async def not_awaited(context: JobContext, call_next: CallNext) -> Any:
    call_next()


async def handed_on(context: JobContext, call_next: CallNext) -> Any:
    return call_next()


async def skipped(context: JobContext, call_next: CallNext) -> Any: ...


async def in_a_task(context: JobContext, call_next: CallNext) -> Any:
    return await asyncio.create_task(call_next())


async def in_a_time(context: JobContext, call_next: CallNext) -> Any:
    async with asyncio.timeout(60):
        return await asyncio.wait_for(call_next(), 60)


@pytest.mark.filterwarnings("ignore:coroutine")
@pytest.mark.parametrize(
    ("middleware", "complaint", "runs"),
    [
        (twice, "call_next() may be called only once", 1),
        (not_awaited, "returned before call_next() finished", 0),
        (handed_on, "a coroutine that is never run", 0),
        (skipped, None, 0),
        (in_a_task, None, 1),
        (in_a_time, None, 1),
    ],
)
def test_a_job_whose_middleware_does_not_await_the_rest_is_not_done(
    plain: Queue, middleware: Middleware, complaint: str | None, runs: int
) -> None:
    ran: list[int] = []
    plain.job(name="tested", middleware=[middleware])(handler("a", lambda context: ran.append(1)))
    ended = run(plain)
    gc.collect()
    assert len(ran) == runs
    if complaint is None:
        assert ended.status is Status.DONE
    else:
        assert complaint in error_of(ended)


# --- what is built in ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", "sa")
def test_fail_on_and_skip_if_serve_both_kinds(plain: Queue, kind: str) -> None:
    def raising(context: JobContext) -> None:
        raise [KeyError("x"), OSError("x"), Release(5)][context.attempt - 1]

    register(plain, kind, raising, middleware=[FailOn(LookupError)])
    ended = run(plain, attempt=1)
    assert ended.failure is not None
    assert ended.failure.message == "KeyError: 'x'"
    assert [run(plain, attempt=attempt).status for attempt in (2, 3)] == [Status.RETRYING, Status.RELEASED]
    register(plain, kind, lambda context: None, "skipped", middleware=[SkipIf(lambda context: context.attempt == 1)])
    assert [run(plain, "skipped", attempt).status for attempt in (1, 2)] == [Status.DISCARDED, Status.DONE]


@pytest.mark.parametrize("kind", "sa")
@pytest.mark.parametrize("answer", [False, True])
@pytest.mark.parametrize("declared", [False, True])
def test_a_condition_that_is_async_is_awaited(plain, kind, answer, declared):
    async def holds(context):
        await asyncio.sleep(0)
        return answer

    register(plain, kind, lambda context: None, middleware=[SkipIf(holds if declared else lambda context: holds(context))])
    assert run(plain).status is (Status.DISCARDED if answer else Status.DONE)


def test_a_sync_handler_that_raises_stop_iteration_says_so(plain: Queue) -> None:
    plain.job(name="tested", middleware=[FailOn(OSError), SkipIf(False)])(lambda: next(iter(())))
    assert error_of(run(plain)).startswith("StopIteration")
    plain.route("tested", middleware=[FailOn(StopIteration)])
    ended = run(plain)
    assert ended.failure is not None
    assert "StopIteration" in ended.failure.message


@pytest.mark.parametrize("kind", "sa")
def test_what_is_built_in_may_stand_inside_of_an_own_middleware(queue: Queue, observer: Engine, kind: str) -> None:
    lock = WithoutOverlapping("a")
    seen: list[set[str]] = []

    async def own_async(context: JobContext, call_next: CallNext) -> Any:
        return await lock(context, call_next)

    def own(context: JobContext, call_next: CallNext) -> Any:
        return lock(context, call_next)

    middleware = own_async if kind == "a" else own
    register(queue, kind, lambda context: seen.append(set(keys_in(observer, queue))), "job", middleware=[middleware])
    push(queue, "job")
    assert ends(work_off_in_threads(queue)) == {"done": 1}
    assert seen == [{"overlap:/a/0", "overlap:/a/lock"}]


def everything() -> dict[str, Any]:
    middleware: list[Middleware] = [
        SkipIf(lambda context: False),
        FailOn(ZeroDivisionError),
        ThrottlesExceptions(100, per=60, key="a"),
        WithoutOverlapping("a"),
        RateLimited(100, per=3600, key="a", burst=100),  # as long as it lasts, nobody sweeps its key
    ]
    return {"limit": 3, "middleware": middleware}


@pytest.mark.parametrize("kind", "sa")
def test_everything_that_is_built_in_around_handlers_of_both_kinds(queue: Queue, observer: Engine, kind: str) -> None:
    seen: list[dict[str, Any]] = []
    now = most = 0
    guard = threading.Lock()

    def look(context: JobContext) -> None:
        nonlocal now, most
        with guard:
            now, most = now + 1, max(most, now + 1)
        seen.append(keys_in(observer, queue))
        with guard:
            now -= 1

    register(queue, kind, look, "job", **everything())
    push(queue, "job", 6)
    with working(queue, concurrency=3, async_concurrency=6):
        wait_until_empty(observer, queue)
    assert failures(observer, queue) == []
    assert (len(seen), most) == (6, 1)
    assert all({"overlap:/a/0", "rate:/a"} < set(keys) for keys in seen)
    assert not [key for key in keys_in(observer, queue) if not key.endswith("/line") and not key.startswith("rate")]


def test_exceptions_of_async_handlers_are_counted_and_hold_up_their_jobs(queue: Queue, observer: Engine) -> None:
    @queue.job(name="job", middleware=[ThrottlesExceptions(2, per=60, pause=300, on=ConnectionError)], backoff=Fixed(60))
    async def job() -> None:
        raise ConnectionError("down")

    push(queue, "job", 2)
    assert work_off(queue).counts == {"retrying": 2}
    make_due(observer, queue)
    assert work_off(queue).counts == {"released": 2}
    assert [row["attempts"] for row in jobs(observer, queue)] == [1, 1]


def test_who_has_timed_out_or_was_cancelled_gives_up_its_place(queue: Queue, observer: Engine) -> None:
    heard: list[type] = []

    async def listen(context: JobContext, call_next: CallNext) -> Any:
        try:
            return await call_next()
        except BaseException as error:
            heard.append(type(error))
            raise

    async def wait(context: JobContext) -> None:
        assert {"limit:late//0", "overlap:/late/0"} <= set(keys_in(observer, queue)) or context.name == "cancelled"
        if context.name == "cancelled":
            raise asyncio.CancelledError
        await asyncio.sleep(3600)

    options: dict[str, Any] = {"limit": 1, "max_attempts": 1, "timeout": 0.3}
    for name in ("late", "cancelled"):
        layers: list[Middleware] = [WithoutOverlapping(name), layer("a"), listen]
        queue.job(name=name, middleware=layers, **options)(wait)
        push(queue, name)
        assert ends(work_off_in_threads(queue)) == {"failed": 1}
    assert {row["name"]: row["reason"] for row in failures(observer, queue)} == {
        "late": Reason.TIMED_OUT,
        "cancelled": Reason.EXCEPTION,
    }
    assert [kind.__name__ for kind in heard] == ["JobTimeout", "CancelledError"]
    assert [key for key in keys_in(observer, queue) if key.endswith("/0")] == []


def test_the_timeout_is_the_handlers_and_not_its_middlewares(plain: Queue) -> None:
    async def slow(context: JobContext, call_next: CallNext) -> Any:
        await asyncio.sleep(0.3)
        result = await call_next()
        await asyncio.sleep(0.3)
        return result

    plain.job(name="tested", middleware=[slow], timeout=0.25)(handler("a", lambda context: None))
    assert run(plain).status is Status.DONE


# --- in a worker -----------------------------------------------------------------------------------------------------------


def test_an_async_job_leaves_its_slot_whatever_is_around_it(queue: Queue) -> None:
    inside: list[int] = []
    gate = threading.Event()

    async def wait(context: JobContext) -> None:
        inside.append(context.id)
        while not gate.is_set():
            await asyncio.sleep(0.01)

    queue.job(name="job", middleware=[layer("a"), FailOn(OSError), WithoutOverlapping(lambda context: context.id)], limit=100)(wait)
    push(queue, "job", 10)
    with working(queue, concurrency=3, async_concurrency=30):
        eventually(lambda: len(inside) == 10)
        gate.set()


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_the_loop_goes_on_while_a_stranger_has_locked_a_key(queue, engine, observer, monkeypatch):
    monkeypatch.setattr(maintenance.Repairer, "run", lambda repairer: None)  # it would delete the row that the stranger is to lock
    holder, *_ = delivered(queue, observer, 1)
    take(queue, holder, base="overlap:/a")
    ticks: list[None] = []
    askers: set[str] = set()
    done: list[int] = []
    gate = threading.Event()

    @queue.job(name="tick")
    async def tick(context: JobContext) -> None:
        while not (gate.is_set() or context.stopping):
            await asyncio.sleep(0.01)
            ticks.append(None)

    at_the_start = WithoutOverlapping("a", release_after=0.01)  # without release_after the claim would take the lock
    register(queue, "a", lambda context: done.append(context.id), "job", middleware=[at_the_start])
    register(queue, "a", lambda context: done.append(0), "other")
    queue.complete(holder)
    push(queue, "tick")
    keys = tables_of(queue).keys
    event.listen(own_database(queue).engine, "begin", lambda connection: askers.add(threading.current_thread().name))
    with working(queue, concurrency=4, async_concurrency=50):
        eventually(lambda: ticks)
        with holding(engine, lock_of(keys, keys.c.key == "overlap:/a/0")):
            push(queue, "job", 8)
            eventually(lambda: sum(row["reserved_until"] is not None for row in jobs(observer, queue)) == 1 + 8 > MAX_THREADS)
            ticks.clear()
            push(queue, "other", 5)
            eventually(lambda: done == [0] * 5, "jobs without middleware go on")
            eventually(lambda: len(ticks) > 10)
        gate.set()
        wait_until_empty(observer, queue)
    assert len(done) == 13
    assert "sqlqueue-blocking-calls" in askers
    assert "sqlqueue-loop" not in askers


@pytest.mark.integration
def test_many_jobs_at_once_take_few_connections_and_threads(queue: Queue, observer: Engine) -> None:
    opened: list[object] = []
    threads: list[int] = []

    async def look(context: JobContext) -> None:
        threads.append(sum(thread.name == "sqlqueue-blocking-calls" for thread in threading.enumerate()))
        await asyncio.sleep(0.01)

    options: dict[str, Any] = everything() | {"limit": 200, "middleware": [RateLimited(1000, per=1, burst=300)]}
    queue.job(name="job", **options)(look)
    push(queue, "job", 150)
    queue.close()
    event.listen(own_database(queue).engine, "connect", lambda connection, record: opened.append(connection))
    with working(queue, concurrency=20, async_concurrency=150):
        wait_until_empty(observer, queue)
    assert len(threads) == 150
    assert max(threads) <= MAX_THREADS
    assert len(opened) <= MAX_THREADS + 7, "one for each of the worker's six services, and one to listen"
    eventually(lambda: not any(thread.name in ("sqlqueue-blocking-calls", "sqlqueue-loop") for thread in threading.enumerate()))


# --- the testing kit -------------------------------------------------------------------------------------------------------


@pytest.mark.every_database
@pytest.mark.parametrize("kind", "sa")
def test_a_drain_keeps_everything_in_the_tests_own_transaction(queue: Queue, engine: Engine, observer: Engine, kind: str) -> None:
    ran: list[str] = []
    register(queue, kind, lambda context: ran.append(context.name), "job", **everything())
    job: Any = registry_of(queue).find("job")
    with Session(engine) as session:
        session.execute(sa.insert(tables_of(queue).controls).values(name="x", created_at=sa.func.current_timestamp()))
        job.push(session)
        assert queue.drain(session).counts == {"done": 1}
        session.rollback()
    assert keys_in(observer, queue) == {}
    assert ran == ["job"]


async def test_drain_runs_async_jobs_where_a_loop_is_running(queue: Queue) -> None:
    register(queue, "a", lambda context: None, "job", **everything())
    push(queue, "job")
    queue.drain().assert_all_done()


@pytest.mark.every_database
@pytest.mark.parametrize("kind", "sa")
async def test_drain_runs_them_in_an_asynchronous_session(database: Database, queue: Queue, observer: Engine, kind: str) -> None:
    register(queue, kind, lambda context: None, "job", **everything())
    bound = registry_of(queue).find("job").bind()
    for driver in ASYNC_DRIVERS[database.name]:
        engine = create_async_engine(sa.make_url(database.url).set(drivername=driver))
        async with AsyncSession(engine) as session:
            await queue.push_many_async(session, [bound] * 2)
            assert (await queue.drain_async(session)).counts == {"done": 2}
            await session.rollback()
        await engine.dispose()
        assert keys_in(observer, queue) == {}


def test_nothing_is_kept_of_what_a_job_raised(plain: Queue) -> None:
    class Big:
        pass

    kept: list[weakref.ref[Big]] = []

    def body(context: JobContext) -> None:
        big = Big()
        kept.append(weakref.ref(big))
        raise ValueError("with a traceback that holds on to what was here")

    for kind in "sa":
        register(plain, kind, body, kind, middleware=[FailOn(OSError)])
    gc.collect()
    gc.disable()
    try:
        for kind in "sa":
            assert run(plain, kind).status is Status.RETRYING
        alive = [reference for reference in kept if reference() is not None]
    finally:
        gc.enable()
    assert alive == []
