"""
A step that writes in a session of its handler counts as done only once that has committed.
"""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import cached_property

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Session, scoped_session, sessionmaker

from sqlqueue import Fixed, Queue, current_job
from tests.support.internals import shorten_lock_waits
from tests.support.steps import ENTRIES, failing, start, start_async, statuses, write


class Base(DeclarativeBase): ...


class Entry(Base):
    __table__ = ENTRIES
    __mapper_args__ = {"primary_key": [ENTRIES.c.entry]}  # noqa: RUF012


WRITES = {
    "core": lambda db: db.execute(ENTRIES.insert().values(entry="a")).rowcount,
    "text": lambda db: db.execute(sa.text("/* a */ insert into step_entries values ('a')")).rowcount,
    "unflushed": lambda db: db.add(Entry(entry="a")),
}


@pytest.mark.parametrize(("kind", "how"), [*(("session", how) for how in (*WRITES, "push")), ("connection", "core")])
def test_a_wait_that_rolls_a_step_back_fails_the_job(shop, engine, written, kind, how):
    mail = shop.job(name="mail")(lambda: None)

    def flow(context):
        with sessionmaker(engine).begin() if kind == "session" else engine.begin() as db:
            context.step("write", WRITES.get(how, lambda db: mail.push(db).id), db)
            context.sleep("nap", 60)

    id = start(shop, flow)
    assert (statuses(shop.drain()), written()) == (["failed"], [])
    assert "a Session as its first parameter" in shop.failed.get(id).error_message
    assert "write" not in [step.name for step in shop.lookup(id).steps]


class UnitOfWork:
    """No variable of a handler holds its connection, which it opens on demand."""

    def __init__(self, engine):
        self._engine = engine

    @cached_property
    def connection(self):
        return self._engine.connect()

    def write(self) -> None:
        write(self.connection, "a")

    def __enter__(self):
        return self

    def __exit__(self, kind, *details):
        if kind is None:
            self.connection.commit()
        self.connection.close()
        del self.connection


@pytest.mark.parametrize("opened", ["before the run", "in the handler", "in the step", "in an earlier step", "in a thread"])
@pytest.mark.parametrize("sleeps_inside", [True, False])
def test_a_connection_is_followed_wherever_it_is_kept(shop, engine, clock, written, opened, sleeps_inside):
    unit = UnitOfWork(engine)

    def read() -> None:
        unit.connection.execute(ENTRIES.select().where(sa.false())).all()

    def flow(context):
        with unit, ThreadPoolExecutor() as pool:
            if opened == "in the handler":
                unit.connection.begin()
            if opened == "in an earlier step":
                context.step("read", read)
            if opened == "in a thread":
                pool.submit(context.step, "write", unit.write).result()
            else:
                context.step("write", unit.write)
            if sleeps_inside:
                context.sleep("inside", 60)
        context.sleep("outside", 0)

    if opened == "before the run":
        assert not unit.connection.closed
    id = start(shop, flow)
    assert (statuses(shop.drain()), written()) == ((["failed"], []) if sleeps_inside else (["done"], ["a"]))
    assert not sleeps_inside or "write" not in [step.name for step in shop.lookup(id).steps]


@pytest.mark.any_database
def test_a_transaction_from_before_the_run_is_followed_as_an_argument(shop, engine, written):
    with engine.connect() as db:
        db.begin()
        start(shop, lambda context: context.step("write", WRITES["core"], db=db))
        assert statuses(shop.drain()) == ["failed"]
        db.commit()
    assert written() == []


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("kind", ["session", "connection"])
def test_a_commit_that_is_refused_does_not_count(shop, engine, observer, written, kind):
    with observer.connect() as connection:
        connection.exec_driver_sql("ALTER TABLE step_entries ADD UNIQUE (entry) INITIALLY DEFERRED")

    def flow(context):
        with suppress(sa.exc.IntegrityError), sessionmaker(engine).begin() if kind == "session" else engine.begin() as db:
            context.step("write", WRITES["core"], db)
            write(db, "a")

    id = start(shop, flow)
    assert (statuses(shop.drain()), written()) == (["failed"], [])
    assert shop.lookup(id).steps == ()


@pytest.mark.any_database
def test_a_commit_counts_after_a_statement_that_has_failed(shop, engine, written):
    def flow(context):
        with engine.begin() as db:
            context.step("write", WRITES["core"], db)
            with suppress(sa.exc.DBAPIError), db.begin_nested():
                db.exec_driver_sql("SELECT * FROM missing")

    start(shop, flow)
    assert (statuses(shop.drain()), written()) == (["done"], ["a"])


@pytest.mark.any_database
def test_a_step_may_write_in_the_transaction_of_a_test(queue, engine, written):
    with engine.connect() as db, db.begin():
        start(queue, lambda context: context.step("write", WRITES["core"], db))
        queue.drain(db).assert_all_done()
    assert written() == ["a"]


@pytest.mark.any_database
def test_the_application_pays_one_call_for_a_transaction_outside_of_jobs(shop, written):
    other = sa.create_engine("sqlite://")
    calls = []

    def flow(context):
        with other.begin() as db:
            context.step("read", db.scalar, sa.select(1))

    start(shop, flow)
    start(shop, flow, name="again")
    shop.drain().assert_all_done()
    with other.connect() as db:
        sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame.f_globals["__name__"]))
        try:
            db.begin()
        finally:
            sys.setprofile(None)
    other.dispose()
    assert len([module for module in calls if module.startswith("sqlqueue.")]) == 1


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_step_that_takes_a_session_and_leaves_a_write_in_another_commits_nothing(shop, engine, written):
    other = Session(engine)

    def book(session: Session) -> None:
        write(session, "a")
        write(other, "b")

    id = start(shop, lambda context: (context.step("book", book), context.sleep("nap", 60)))
    assert (statuses(shop.drain()), written(), shop.lookup(id).steps) == (["failed"], [], ())


def test_a_wait_that_rolls_a_step_back_fails_an_async_job(shop, written):
    async def flow(context):
        async with shop.begin_async() as db:
            await context.step_async("write", lambda: db.run_sync(write, "a"))
            await context.sleep_async("nap", 60)

    id = start_async(shop, flow)
    assert (statuses(shop.drain()), written()) == (["failed"], [])
    assert "write" not in [step.name for step in shop.lookup(id).steps]


@pytest.mark.parametrize("how", WRITES)
def test_a_step_is_recorded_once_the_handler_has_committed_it(shop, engine, clock, written, how):
    def flow(context):
        with Session(engine) as db, db.begin():
            context.step("write", WRITES[how], db)
        context.sleep("nap", 60)

    start(shop, flow)
    shop.drain(stopping=True)
    clock.advance(61)
    assert (statuses(shop.drain()), written()) == (["done"], ["a"])


def test_steps_that_commit_or_only_read_may_be_followed_by_a_wait_inside_the_block(shop, engine, clock, written):
    def flow(context):
        with Session(engine) as db, engine.connect().execution_options(isolation_level="AUTOCOMMIT") as direct:
            context.step("commit", lambda: (write(db, "a"), db.commit()))
            context.step("autocommit", lambda: write(direct, "b"))
            context.step("read", lambda: len(db.scalars(sa.select(Entry).with_for_update()).all()))
            context.sleep("nap", 60)

    start(shop, flow)
    assert statuses(shop.drain()) == ["released"]
    clock.advance(61)
    assert (statuses(shop.drain()), written()) == (["done"], ["a", "b"])


@pytest.mark.any_database
@pytest.mark.parametrize(("commits", "status"), [(True, "done"), (False, "failed")])
def test_a_scoped_session_may_be_committed_by_middleware(shop, engine, written, commits, status):
    db = scoped_session(sessionmaker(engine))

    def committing(context, call_next):
        call_next()
        db.commit()

    start(shop, lambda context: context.step("write", WRITES["unflushed"], db), middleware=[committing] * commits)
    assert statuses(shop.drain()) == [status]
    db.commit()
    assert written() == ["a"] * commits


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("kind", ["session", "connection"])
def test_a_step_beside_the_handlers_own_write_fails_before_its_effect(shop, engine, written, kind):
    charge = failing(0)

    def flow(context):
        with sessionmaker(engine).begin() if kind == "session" else engine.begin() as db:
            write(db, "a")
            context.step("charge", charge)

    id = start(shop, flow)
    assert (statuses(shop.drain()), charge.calls) == (["failed"], 0)
    assert "own uncommitted write has locked SQLite" in shop.failed.get(id).error_message


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("holder", "status"), [("handler", "failed"), ("unknown", "retrying")])
def test_a_lock_that_shows_only_at_the_record_is_named(queue, database, engine, monkeypatch, holder, status):
    shorten_lock_waits(monkeypatch)

    def flow(context):
        with engine.connect() as db, closing(engine.raw_connection()) as raw:
            if holder == "handler":
                db.execution_options(isolation_level="AUTOCOMMIT").exec_driver_sql("BEGIN IMMEDIATE")
            else:
                raw.cursor().execute("BEGIN IMMEDIATE")
            context.step("charge", str)

    with Queue(database.url) as shop:
        id = start(shop, flow)
        assert statuses(shop.drain(lease=3, limit=1)) == [status]
        job = shop.lookup(id)
        assert (job.attempts, "uncommitted write" in job.last_error) == (1, True)


def test_a_further_step_before_the_commit_is_warned_of(shop, engine, written, caplog):
    def flow(context):
        with sessionmaker(engine).begin() as db:
            context.step("write", WRITES["unflushed"], db)
            context.step("mail", str)

    start(shop, flow)
    assert (statuses(shop.drain(stopping=True)), written()) == (["done"], ["a"])
    assert "goes on before the write of the step 'write' is committed" in caplog.text


@pytest.mark.any_database
def test_the_release_of_a_savepoint_is_no_commit(shop, engine, written):
    def flow(context):
        with Session(engine) as db:
            context.step("write", WRITES["core"], db)
            with db.begin_nested():
                write(db, "b")

    start(shop, flow)
    assert (statuses(shop.drain()), written()) == (["failed"], [])


@pytest.mark.parametrize("how", WRITES)
def test_a_failed_try_is_rolled_back_in_a_scoped_session(shop, engine, written, how):
    db, flaky = scoped_session(sessionmaker(engine)), failing(1)
    start(shop, lambda context: context.retrying(backoff=Fixed(0)).step("write", lambda: (WRITES[how](db), flaky(), db.commit())))
    assert (statuses(shop.drain()), written()) == (["done"], ["a"])


@pytest.mark.any_database
def test_a_failed_try_in_the_handlers_transaction_is_not_committed_with_the_next(shop, engine, written):
    flaky = failing(1)

    def flow(context):
        with sessionmaker(engine).begin() as db:
            context.retrying(backoff=Fixed(0)).step("write", lambda: (db.add(Entry(entry=f"try {flaky.calls}")), flaky()))

    start(shop, flow)
    assert (statuses(shop.drain()), written()) == (["released", "done"], ["try 1"])


@pytest.mark.any_database
def test_the_write_of_a_failed_step_in_the_handlers_transaction_is_warned_of(shop, engine, written, caplog):
    def flow(context):
        with sessionmaker(engine).begin() as db:
            context.retrying(max_attempts=1).step("write", lambda: (WRITES["unflushed"](db), 1 / 0))

    start(shop, flow)
    shop.drain()
    assert "the failed step 'write' has left a write" in caplog.text


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("kind", ["session", "connection"])
def test_the_rollback_of_a_savepoint_around_the_step_fails_the_job(shop, engine, written, kind):
    def flow(context):
        with sessionmaker(engine).begin() if kind == "session" else engine.begin() as db, db.begin_nested() as savepoint:
            context.step("write", WRITES["core"], db)
            savepoint.rollback()

    start(shop, flow)
    assert (statuses(shop.drain()), written()) == (["failed"], [])


@pytest.mark.databases("postgresql")
def test_transactions_are_found_without_a_context_parameter_and_from_another_task(shop, engine, written):
    @shop.job(name="plain")
    def plain() -> None:
        with Session(engine) as db:
            db.execute(ENTRIES.select())
            current_job().step("write", WRITES["core"], db)
            current_job().sleep("nap", 60)

    async def awaiting(context):
        with engine.begin() as db:
            await asyncio.gather(context.step_async("write", lambda: write(db, "a")))
            await context.sleep_async("nap", 60)

    plain.enqueue_now()
    start_async(shop, awaiting)
    assert (statuses(shop.drain()), written()) == (["failed"] * 2, [])


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_steps_may_begin_sessions_in_threads_while_others_start_and_end(shop):
    finished = threading.Event()

    def churn() -> None:
        sessions = deque(maxlen=300)
        until = time.monotonic() + 5  # an error of another step waits for this one
        while not finished.is_set() and time.monotonic() < until:
            sessions.append(Session())
            sessions[-1].begin()

    async def others(context):
        try:
            for number in range(30):
                await context.step_async(f"step {number}", str)
        finally:
            finished.set()

    start_async(shop, lambda context: asyncio.gather(context.step_async("churn", lambda: asyncio.to_thread(churn)), others(context)))
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        assert statuses(shop.drain(limit=1)) == ["done"]
    finally:
        sys.setswitchinterval(interval)
