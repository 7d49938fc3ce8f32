"""
A push takes the unique key of an unstarted job whose deadline has passed.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime
from typing import Annotated

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

from sqlqueue import JobContext, Pushed, Queue, Sensitive, batch, chain
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.accounts import account  # noqa: F401  # a fixture
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.callers import Callers, is_waiting, take_a_snapshot, until_it_commits
from tests.support.encryption import key
from tests.support.internals import own_database, set_key_mutex_wait, tables_of
from tests.support.producers import make_orders, statements
from tests.support.rows import Trap, at_commit, at_statement, change, expire, failed_in, holding, jobs_in, keys_in, listening, lock_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, eventually

on_servers = pytest.mark.databases("postgresql", "mysql", "mariadb")

DEADLINE = 600
PAST = datetime(2020, 1, 1, tzinfo=UTC)


@pytest.fixture
def sent():
    return []


@pytest.fixture
def define(queue, sent):
    def define(**options):
        @queue.job(name="sms", unique="ann", deadline=DEADLINE, **options)
        def sms(code: int):
            sent.append(code)

        return sms

    return define


@pytest.fixture
def sms(define):
    return define()


@pytest.fixture
def expired(queue, sms):
    return push(queue, sms, 1, deadline=PAST).id


@pytest.fixture
def caller(engine, queue):
    """Opens a transaction that has its snapshot."""
    make_orders(engine)
    with ExitStack() as stack:

        def begin(level="REPEATABLE READ", patience=20):
            connection = Callers(engine, level, stack).new(patience=patience)
            take_a_snapshot(connection)
            return connection

        yield begin


def push(queue, job, code, **options):
    with queue.begin() as session:
        return job.options(**options).push(session, code)


def claim(queue):
    return queue.claim(limit=10, lease=3600)


def holders(observer, queue):
    return [id for name, id in keys_in(observer, queue).items() if name.startswith("unique") and id is not None]


def reasons(observer, queue):
    return {id: row["reason"] for id, row in failed_in(observer, queue).items()}


def work(queue):
    with SteppedWorker(queue, name="one") as one, SteppedWorker(queue, name="two") as two:
        for worker in (one, two) * 2:
            worker.advance(3)


@pytest.mark.parametrize("obstacle", ["backlog", "pause", "order key", "limit"])
def test_the_new_job_runs_whatever_held_up_the_old_one(queue, observer, define, sent, obstacle):
    sms = define(**{"order key": {"ordered_by": "phone"}, "limit": {"limit": 1}}.get(obstacle, {}))
    push(queue, sms, 0, unique="bob")
    with SteppedWorker(queue, concurrency=1, lease=3600) as busy:
        busy.step("claimer")
        old = push(queue, sms, 1).id
        if obstacle == "pause":
            queue.pause("default")
        if obstacle != "backlog":
            work(queue)
        assert push(queue, sms, 2) == Pushed(old, created=False)
        Clock(queue).advance(DEADLINE)
        new = push(queue, sms, 3)
        assert new.created
        assert push(queue, sms, 4) == Pushed(new.id, created=False)
        queue.resume("default")
        busy.advance(3)
    assert sent == [0, 3]
    assert reasons(observer, queue) == {old: "deadline_exceeded"}
    assert holders(observer, queue) == []


def test_the_new_job_runs_behind_a_rate_limit(queue, observer, define, sent):
    sms = define(middleware=[RateLimited(1, per=DEADLINE / 2)])
    push(queue, sms, 0, unique="bob")
    old = push(queue, sms, 1).id
    work(queue)
    assert queue.lookup(old).state == "blocked"
    Clock(queue).advance(DEADLINE)
    assert push(queue, sms, 2).created
    work(queue)
    Clock(queue).advance(DEADLINE / 2)
    work(queue)
    assert sent == [0, 2]
    assert reasons(observer, queue) == {old: "deadline_exceeded"}


@pytest.mark.parametrize("options", [{}, {"on_deadline": "discard"}, {"unique_until": "started"}], ids=str)
def test_the_old_job_ends_as_usual_and_leaves_the_key(queue, observer, define, options):
    sms = define(**options)
    old = push(queue, sms, 1, deadline=PAST).id
    new = push(queue, sms, 2, delay=60).id
    work(queue)
    assert reasons(observer, queue) == ({} if "on_deadline" in options else {old: "deadline_exceeded"})
    assert list(jobs_in(observer, queue)) == holders(observer, queue) == [new]


def test_unique_for_holds_the_key_and_starts_over_with_the_new_job(queue, define):
    sms = define(unique_for=2 * DEADLINE)
    for code in (1, 2):
        pushed = push(queue, sms, code)
        assert pushed.created
        Clock(queue).advance(DEADLINE)
        assert push(queue, sms, 0) == Pushed(pushed.id, created=False)
        Clock(queue).advance(DEADLINE)


@pytest.mark.parametrize("state", ["running", "abandoned", "retrying"])
def test_a_job_keeps_its_key_while_it_has_a_lease(queue, observer, sms, state):
    push(queue, sms, 1)
    (running,) = claim(queue)
    if state == "abandoned":
        expire(observer, queue)
    if state == "retrying":
        queue.release(running, delay=60, error="it broke")
    Clock(queue).advance(DEADLINE)
    assert push(queue, sms, 2).created == (state == "retrying")


def test_a_job_with_steps_keeps_its_key(queue):
    @queue.job(name="remind", unique="ann", deadline=DEADLINE)
    def remind(context: JobContext, code: int):
        context.sleep("pause", DEADLINE / 2)

    old = push(queue, remind, 1).id
    queue.drain()
    Clock(queue).advance(DEADLINE)
    assert push(queue, remind, 2) == Pushed(old, created=False)


def test_a_rollback_leaves_the_key_with_the_old_job(queue, engine, observer, sms, expired):
    with engine.connect() as connection:
        assert sms.push(connection, 2).created
    assert list(jobs_in(observer, queue)) == holders(observer, queue) == [expired]


@pytest.mark.parametrize("way", ["push_many", "batch", "chain"])
def test_jobs_that_are_pushed_together_take_the_key_once(queue, sms, sent, expired, way):
    @queue.job(name="then")
    def then():
        sent.append(4)

    jobs = [sms.bind(2), sms.bind(3)]
    with queue.begin() as session:
        if way == "push_many":
            assert queue.push_many(session, [*jobs, then.bind()]) == 2
        elif way == "batch":
            batch(jobs, on_success=then.bind()).push(session)
        else:
            chain(jobs[0], then.bind()).push(session)
    queue.drain()
    assert sent == [2, 4]


def test_an_async_push_takes_the_key(engine, server, sms, expired):
    async def main(driver):
        level = "SERIALIZABLE" if server.name == "sqlite" else "REPEATABLE READ"
        async_engine = create_async_engine(engine.url.set(drivername=driver), isolation_level=level, poolclass=sa.NullPool)
        async with async_engine.connect() as connection:
            return await sms.push_async(connection, 2)

    assert all(asyncio.run(main(driver)).created for driver in ASYNC_DRIVERS[server.name])


@pytest.mark.parametrize("overlap", [True, False])
def test_a_schedule_takes_the_key_unless_it_skips_overlaps(queue, sms, overlap):
    with queue.begin() as session:
        queue.schedules.set(session, "codes", sms.bind(1), every=86_400, overlap=overlap)
    assert queue.schedules.run("codes").created
    Clock(queue).advance(DEADLINE)
    assert queue.schedules.run("codes").created == overlap


def test_the_key_is_taken_under_a_former_encryption_key(queue, engine, observer):
    def send(code: Annotated[int, Sensitive]): ...

    def push_with(*keys, **options):
        with Queue(engine, encryption_keys=keys) as app:
            return push(app, app.job(name="sms", unique=True)(send), 1, **options)

    push_with(key(1), deadline=PAST)
    new = push_with(key(2), key(1))
    assert new.created
    assert push_with(key(2), key(1)) == push_with(key(1)) == Pushed(new.id, created=False)
    assert holders(observer, queue) == [new.id]


def test_a_retried_job_takes_the_key(queue, observer, sms, expired):
    queue.drain()
    push(queue, sms, 2, deadline=PAST)
    queue.failed.retry(id=expired)
    assert holders(observer, queue) == [expired]
    assert push(queue, sms, 3) == Pushed(expired, created=False)


def test_a_retried_job_leaves_the_key_to_the_replacement_of_a_running_job(queue, observer, sms, expired):
    queue.drain()
    push(queue, sms, 2)
    assert claim(queue)
    replacement = push(queue, sms, 3, deadline=PAST, on_conflict="replace").id
    queue.failed.retry(id=expired)
    assert holders(observer, queue) == [replacement]


def test_an_expired_job_is_still_replaced_in_place(queue, sms, sent, expired):
    assert push(queue, sms, 2, on_conflict="replace") == Pushed(expired, created=False)
    queue.drain()
    assert sent == [2]


def test_a_replacement_does_not_wait_for_an_expired_member_of_a_batch(queue, sms, sent):
    queue.pause("slow")
    with queue.begin() as session:
        batch([sms.options(queue="slow", deadline=PAST).bind(1)]).push(session)
    assert push(queue, sms, 2, on_conflict="replace").created
    work(queue)
    assert sent == [2]


def test_the_new_job_waits_for_the_job_that_the_old_one_replaced(queue, observer, sms, sent):
    push(queue, sms, 1)
    (running,) = claim(queue)
    old = push(queue, sms, 2, on_conflict="replace").id
    assert claim(queue) == []
    Clock(queue).advance(DEADLINE)
    assert push(queue, sms, 3).created
    assert claim(queue) == []
    queue.complete(running)
    work(queue)
    assert sent == [3]
    assert reasons(observer, queue) == {old: "deadline_exceeded"}


def test_a_deadline_that_is_ahead_costs_a_duplicate_no_statement(queue, engine, sms):
    def cost_of_a_duplicate(job):
        push(queue, job, 1)
        with statements(engine) as seen:
            assert not push(queue, job, 2).created
        return len(seen)

    @queue.job(name="timeless", unique="ann")
    def timeless(code: int): ...

    assert cost_of_a_duplicate(sms) == cost_of_a_duplicate(timeless)


@on_servers
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_producer_needs_no_further_privilege(account, sms, expired, level):  # noqa: F811
    account.administrator.take("UPDATE, DELETE", "sqlqueue_jobs")
    account.administrator.take("DELETE", "sqlqueue_keys")
    with sa.create_engine(account.url, isolation_level=level, poolclass=sa.NullPool).begin() as connection:
        assert sms.push(connection, 2).created


@on_servers
def test_a_job_that_expires_in_the_callers_transaction_loses_its_key(queue, sms, caller):
    connection = caller()
    sms.push(connection, 1)
    Clock(queue, connection).advance(DEADLINE)
    assert sms.push(connection, 2).created


@on_servers
@pytest.mark.parametrize("event", ["claimed", "replaced", "replaced without a deadline"])
def test_an_old_snapshot_does_not_take_the_key_of_a_live_job(queue, observer, sms, expired, caller, event):
    connection = caller()
    if event == "claimed":  # as if that had happened just before the deadline
        change(observer, queue, [expired], deadline=None)
        assert claim(queue)
        change(observer, queue, [expired], deadline=PAST)
    elif event == "replaced":
        push(queue, sms, 2, on_conflict="replace")
    else:
        change(observer, queue, [expired], deadline=None)
    assert sms.push(connection, 3) == Pushed(expired, created=False)
    with holding(observer, lock_of(tables_of(queue).jobs).with_for_update(nowait=True)):
        pass  # the lease can be renewed


@on_servers
def test_only_mysql_and_mariadb_need_a_second_connection_to_take_the_key(engine, sms, expired, caller):
    def refuse(*arguments):
        raise engine.dialect.loaded_dbapi.OperationalError("too many connections")

    connection = caller()
    with listening(engine, "checkout", refuse):
        assert sms.push(connection, 2).created == (engine.dialect.name == "postgresql")


def start(pool, observer, connection, action):
    """Begin a transaction's work in a thread, and return when it waits for a lock or has committed."""
    is_postgresql = observer.dialect.name == "postgresql"
    session = connection.scalar(sa.select(sa.func.pg_backend_pid() if is_postgresql else sa.func.connection_id()))

    def is_blocked():
        if not is_postgresql:
            return is_waiting(observer, session)
        with observer.connect() as other:
            return other.scalar(sa.select(sa.func.pg_blocking_pids(session)))

    future = pool.submit(until_it_commits, connection, action)
    eventually(lambda: future.done() or is_blocked())
    return future


@on_servers
def test_a_push_waits_for_an_uncommitted_replacement(observer, sms, expired, caller):
    first = caller("READ COMMITTED")
    second = caller("READ COMMITTED")
    sms.options(on_conflict="replace").push(first, 2)
    with ThreadPoolExecutor(1) as pool:
        future = start(pool, observer, second, lambda: sms.push(second, 3))
        first.commit()
    assert future.result() == (Pushed(expired, created=False), 0)


@on_servers
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ"])
@pytest.mark.parametrize("before", ["sqlqueue_jobs.deadline <=", "UPDATE sqlqueue_keys"], ids=["read", "write"])
def test_of_two_pushes_one_creates_a_job_without_a_deadlock(queue, engine, observer, sms, expired, caller, monkeypatch, level, before):
    set_key_mutex_wait(monkeypatch, 600, with_keys=600)
    first = caller(level)
    second = caller(level)
    futures = []
    with ThreadPoolExecutor(1) as pool:
        trap = Trap(lambda _: futures.append(start(pool, observer, second, lambda: sms.push(second, 3))))
        with at_statement(engine, trap, before):
            results = [until_it_commits(first, lambda: sms.push(first, 2)), futures[0].result(PATIENCE)]
    (new,) = holders(observer, queue)
    assert {pushed for pushed, _ in results} == {Pushed(new, created=True), Pushed(new, created=False)}
    has_serialization_failure = engine.dialect.name == "postgresql" and level == "REPEATABLE READ"
    assert sum(retries for _, retries in results) == has_serialization_failure


@on_servers
def test_a_job_whose_claim_commits_after_the_push_does_not_start(queue, engine, observer, sms, sent):
    old = push(queue, sms, 1).id

    def look_ahead(connection, cursor, statement, parameters, *rest):
        return statement.replace("sqlqueue_jobs.deadline <=", "sqlqueue_jobs.created_at <="), parameters

    def push_after_the_deadline(claiming):
        # The claim has locked the row, so `Clock` cannot move its deadline.
        worker.now += DEADLINE
        with engine.execution_options(isolation_level="READ COMMITTED").begin() as connection:
            sa.event.listen(connection, "before_cursor_execute", look_ahead, retval=True)
            pushes.append(sms.options(deadline=10 * DEADLINE).push(connection, 2))

    pushes = []
    with SteppedWorker(queue, lease=3600) as worker:
        with at_commit(own_database(queue).engine, Trap(push_after_the_deadline)):
            worker.step("claimer")
        assert pushes[0].created
        assert queue.lookup(old).state == "running"
        change(observer, queue, [old], deadline=PAST)
        worker.advance(3)
    assert sent == [2]
    assert reasons(observer, queue) == {old: "deadline_exceeded"}
