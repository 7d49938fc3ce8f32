"""
A key that is held until the job starts is free when the handler starts, and not when a worker has the job.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import partial
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session

from sqlqueue import Delivery, JobContext, Pushed, Queue, Release
from sqlqueue.middleware import CallNext, Middleware, RateLimited, SkipIf, WithoutOverlapping, keys
from sqlqueue.testing import Clock
from tests.support.callers import until_it_commits
from tests.support.internals import RETURNED, Settlement, claim_as_worker, consumer_of, now, own_database, registry_of, tables_of
from tests.support.producers import ORDERS, job_ids, key_names, make_orders
from tests.support.rows import Trap, apply_and_lose, at_commit, at_statement, can_lock_rows, conflicts, expire, jobs_in, keys_in, raising
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, eventually, held_at, jobs, make_due, work_off, working

servers_only = pytest.mark.databases("postgresql", "mysql", "mariadb")
Handler = Callable[[JobContext, int], Any]


def register(queue: Queue, body: Handler, kind: str = "plain", **options: Any) -> None:
    """The job `rebuild`, whose handler is a plain function, one with a transaction, or async."""

    def plain(context: JobContext, number: int) -> Any:
        return body(context, number)

    def transactional(context: JobContext, session: Session, number: int) -> Any:
        session.execute(sa.select(ORDERS)).all()
        return body(context, number)

    async def asynchronous(context: JobContext, number: int) -> Any:
        return body(context, number)

    handlers: dict[str, Callable[..., Any]] = {"plain": plain, "transactional": transactional, "async": asynchronous}
    until_started: dict[str, Any] = {"unique": "one", "unique_until": "started"}
    queue.job(name="rebuild", **until_started | options)(handlers[kind])


def push(queue: Queue, number: int = 1, **options: Any) -> Pushed:
    with queue.begin() as session:
        pushed: Pushed = registry_of(queue).find("rebuild").options(**options).push(session, number)
        return pushed


@pytest.fixture(autouse=True)
def orders(request: pytest.FixtureRequest) -> None:
    make_orders(request.getfixturevalue("engine"))


KINDS = ["plain", "transactional", "async"]


# --- held up --------------------------------------------------------------------------------------------------------------


def test_pushes_during_a_run_leave_one_job_that_waits_for_its_place(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    register(queue, lambda context, number: gate.pass_through(), limit=1)
    running = push(queue)
    with SteppedWorker(queue, concurrency=4) as worker:
        with held_at(gate, worker):
            worker.stalled.add("slots")  # a second run would block this thread at the gate
            waiting = push(queue)
            worker.run_until(lambda: queue.get(waiting.id).available_at is None, within=1)
            assert push(queue) == Pushed(waiting.id, created=False)
            assert [row["id"] for row in jobs(observer, queue)] == [running.id, waiting.id]
        worker.stalled.remove("slots")
        worker.run_until(lambda: worker.counts["done"] == 2, within=1)
    assert jobs(observer, queue) == []


def later(context: JobContext) -> Iterator[None]:
    raise Release(3600)
    yield


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("middleware", [later, RateLimited(1, per=3600)], ids=["own", "built in"])
def test_a_job_that_its_middleware_holds_up_keeps_its_key(queue: Queue, kind: str, middleware: Middleware) -> None:
    ran: list[int] = []
    register(queue, lambda context, number: ran.append(number), kind, middleware=[middleware])
    if isinstance(middleware, RateLimited):
        push(queue, 0)
        assert work_off(queue).counts == {"done": 1}
        ran.clear()
    held = push(queue)
    assert work_off(queue).counts == {"released": 1}
    assert push(queue) == Pushed(held.id, created=False)
    assert ran == []


def test_a_job_that_its_middleware_ends_has_no_key_any_more(queue: Queue, observer: Engine) -> None:
    register(queue, lambda context, number: None, middleware=[SkipIf(lambda context: True)])
    push(queue)
    assert work_off(queue).counts == {"discarded": 1}
    assert key_names(observer, queue) == []


def test_a_job_that_is_handed_back_unstarted_keeps_its_key(queue: Queue) -> None:
    register(queue, lambda context, number: None)
    held = push(queue)
    (delivery,) = claim(queue)
    assert consumer_of(queue).writer.settle([Settlement(delivery, RETURNED)], worker="worker").settled
    assert push(queue) == Pushed(held.id, created=False)


def claim(queue: Queue) -> list[Delivery]:
    """As a worker does."""
    return claim_as_worker(queue, ("default",), 10, 60.0, "worker")


def test_a_drain_holds_the_key_as_long(queue: Queue, engine: Engine) -> None:
    pushed: list[bool] = []
    register(queue, lambda context, number: pushed.append(push_on(engine, queue).created), middleware=[WithoutOverlapping("a")])
    for on in (None, engine):
        push(queue)
        assert queue.drain(on, limit=1).counts == {"done": 1}
        assert pushed.pop()
        queue.clear("default")
    queue.route("rebuild", middleware=[later])
    with engine.connect() as connection:
        held = registry_of(queue).find("rebuild").push(connection, 1)
        assert queue.drain(connection).counts == {"released": 1}
        assert registry_of(queue).find("rebuild").push(connection, 2) == Pushed(held.id, created=False)


def push_on(engine: Engine, queue: Queue, number: int = 2) -> Pushed:
    with engine.begin() as connection:
        pushed: Pushed = registry_of(queue).find("rebuild").push(connection, number)
        return pushed


# --- started --------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", KINDS)
def test_what_is_pushed_while_the_handler_reads_makes_another_run(queue: Queue, engine: Engine, observer: Engine, kind: str) -> None:
    if kind == "transactional" and not can_lock_rows(engine):
        pytest.skip("nobody can push there before the handler has committed")
    pushed: list[Pushed] = []

    def read(context: JobContext, number: int) -> None:
        if number == 1:
            pushed.append(push_on(engine, queue))

    register(queue, read, kind)
    push(queue)
    assert work_off(queue).counts == {"done": 2}
    assert [push.created for push in pushed] == [True]
    assert key_names(observer, queue) == []


@pytest.mark.sampled
@servers_only
@pytest.mark.parametrize("kind", KINDS)
def test_a_job_does_not_start_while_a_duplicate_of_it_is_pushed(queue: Queue, engine: Engine, observer: Engine, kind: str) -> None:
    """The push comes when the worker has the job. The handler would not see what the producer has written."""
    delays: list[float] = []
    seen: list[tuple[int, list[int]]] = []

    def meanwhile(context: JobContext) -> Iterator[None]:
        if delays:
            yield
            return
        with engine.begin() as caller:
            caller.execute(ORDERS.insert().values(id=7))
            assert not registry_of(queue).find("rebuild").push(caller, 2).created
            with pytest.raises(Release) as release:
                yield
        delays.append(release.value.delay)
        raise release.value

    def read(context: JobContext, number: int) -> None:
        with observer.connect() as connection:
            seen.append((context.attempt, list(connection.scalars(sa.select(ORDERS.c.id)))))

    register(queue, read, kind, middleware=[meanwhile])
    push(queue)
    with working(queue):
        eventually(lambda: not jobs(observer, queue))
    assert (delays, seen) == ([0.1], [(1, [7])])


def test_a_worker_that_has_lost_the_job_frees_nobodys_key(queue: Queue, observer: Engine) -> None:
    others: list[Delivery] = []
    ran: list[int] = []

    def lose(context: JobContext, call_next: CallNext) -> Any:
        expire(observer, queue, [context.id])
        others.extend(claim(queue))
        return call_next()

    register(queue, lambda context, number: ran.append(number), middleware=[lose])
    held = push(queue)
    assert queue.drain(limit=1).counts == {"lost": 1}
    assert ran == []
    assert [other.id for other in others] == [held.id]
    assert push(queue) == Pushed(held.id, created=False)
    queue.complete(others[0])
    assert key_names(observer, queue) == []


def test_behind_a_job_that_is_held_its_replacement_waits_and_takes_the_key(queue: Queue, engine: Engine, observer: Engine) -> None:
    replaced: list[Pushed] = []
    runs: list[int] = []

    def replace(context: JobContext, call_next: CallNext) -> Any:
        if not replaced:
            replaced.extend(push(queue, number, on_conflict="replace") for number in (2, 3))
        return call_next()

    register(queue, lambda context, number: runs.append(number), middleware=[replace])
    first = push(queue)
    assert queue.drain(limit=1).counts == {"done": 1}
    second = replaced[0].id
    assert replaced == [Pushed(second, created=True), Pushed(second, created=False)]
    assert (job_ids(observer, queue), list(keys_in(observer, queue).values())) == ([second], [second])
    assert first.id != second
    assert push(queue) == Pushed(second, created=False)
    assert work_off(queue).counts == {"done": 1}
    assert runs == [1, 3]
    assert key_names(observer, queue) == []


def test_a_key_that_is_kept_for_a_time_is_taken_for_the_rest_of_it(queue: Queue, observer: Engine) -> None:
    pushed: list[Pushed] = []

    def read(context: JobContext, number: int) -> None:
        pushed.append(push(queue))
        keys = tables_of(queue).keys
        with observer.connect() as connection:
            connection.execute(keys.update().values(expires_at=sa.select(tables_of(queue).jobs.c.created_at).scalar_subquery()))
        pushed.append(push(queue, 2))

    register(queue, read, unique_for=3600)
    first = push(queue)
    assert queue.drain(limit=1).counts == {"done": 1}
    assert [push.created for push in pushed] == [False, True]
    assert pushed[0].id == first.id
    assert job_ids(observer, queue) == [pushed[1].id]


@pytest.mark.sampled
@pytest.mark.parametrize("trouble", ["a conflict", "no answer to the COMMIT"])
def test_trouble_at_the_start_passes(queue: Queue, engine: Engine, observer: Engine, trouble: str) -> None:
    pushed: list[Pushed] = []
    traps: list[Trap] = []

    def make_trouble(context: JobContext, call_next: CallNext) -> Any:
        if traps:
            return call_next()
        own = own_database(queue).engine
        conflict = Trap(raising(next(iter(conflicts(engine).values()))))
        with at_statement(own, conflict) if trouble == "a conflict" else at_commit(own, Trap(apply_and_lose)) as trap:
            traps.append(trap)
            return call_next()

    register(queue, lambda context, number: pushed.append(push_on(engine, queue)), middleware=[make_trouble])
    push(queue)
    if trouble == "no answer to the COMMIT":
        assert queue.drain(limit=1).counts == {"released": 1}
        make_due(observer, queue)
    assert queue.drain(limit=1).counts == {"done": 1}
    assert [push.created for push in pushed] == [True]
    assert traps[0].sprung == 1


def test_only_a_job_that_holds_its_key_until_then_writes_down_its_start(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    started: list[int] = []

    def start(connection: Connection, tables: object, id: int, token: str) -> bool:
        started.append(id)
        return True

    monkeypatch.setattr(keys, "start", start)
    register(queue, lambda context, number: None, limit=3)
    for options in ({"unique": False}, {"unique_until": "finished"}, {"unique_until": "finished", "on_conflict": "replace"}):
        push(queue, **options)
        assert work_off(queue).counts == {"done": 1}
    assert started == []
    held = push(queue)
    assert work_off(queue).counts == {"done": 1}
    assert started == [held.id]


# --- all at once ------------------------------------------------------------------------------------------------------------


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("conflict", ["keep", "replace"])
def test_the_last_change_is_seen_by_a_run_that_starts_after_it(
    queue: Queue, engine: Engine, observer: Engine, kind: str, conflict: str
) -> None:
    """The producer writes, pushes and commits, while two workers run what there is, two at a time everywhere."""
    changes = 40
    seen: list[int] = []

    def read(context: JobContext, number: int) -> None:
        with observer.connect() as connection:
            seen.append(max(connection.scalars(sa.select(ORDERS.c.id)), default=0))

    register(queue, read, kind, limit=2, on_conflict=conflict)
    job = registry_of(queue).find("rebuild")

    def change(caller: Connection, number: int) -> Pushed:
        caller.execute(ORDERS.insert().values(id=number))
        pushed: Pushed = job.push(caller, number)
        return pushed

    with working(queue, concurrency=3), working(queue, concurrency=3):
        with engine.connect() as caller:
            for number in range(1, changes + 1):
                until_it_commits(caller, partial(change, caller, number))
        eventually(lambda: not jobs(observer, queue))
    assert max(seen) == changes
    assert not [key for key in key_names(observer, queue) if key.startswith("unique:")]


@servers_only
def test_an_expired_job_whose_key_is_locked_is_not_claimed_again_for_a_second(queue, engine, observer):
    """Nobody waits for it, and many of them would keep a worker busy."""
    job = queue.job(name="expiring", unique="key", unique_until="started")(lambda: None)
    id = job.options(deadline=60).enqueue_now().id
    Clock(queue).advance(seconds=61)
    with Session(engine) as session:
        assert job.push(session).created
        with observer.connect() as connection:
            before = connection.scalar(sa.select(now()))
        assert queue.claim() == []
    assert jobs_in(observer, queue)[id]["available_at"] >= before + timedelta(seconds=1)
