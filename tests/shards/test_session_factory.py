"""
Where the session of a transactional handler leads, with and without shards.
"""

from __future__ import annotations

import re
import sqlite3
from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import JobContext, NotTransactional, Queue, Worker, current_job
from sqlqueue.testing import Clock
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import Note, notes, sharded_sessions
from tests.support.workers import PATIENCE, eventually, working

pytestmark = pytest.mark.sampled

FACTORIES = {
    "none": lambda engines: None,
    "unbound": lambda engines: sessionmaker(),
    "scoped": lambda engines: scoped_session(sessionmaker()),
    "sharded": sharded_sessions,
    "scoped and sharded": lambda engines: scoped_session(sharded_sessions(engines)),
    "by the job": lambda engines: lambda: Session(engines[current_job().shard]),
}


def alias_of(engine):
    """An engine to the same database whose URL does not show that, like one to a pooler."""
    if engine.name == "sqlite":
        return sa.create_engine(f"sqlite:///file:{engine.url.database}?uri=true")
    return sa.create_engine(engine.url.set(host="pooler"), connect_args={"host": engine.url.host})


@pytest.mark.integration
@pytest.mark.parametrize("factory", FACTORIES)
def test_a_handler_writes_and_pushes_on_the_shard_of_its_job(queue, write, engines, factory):
    queue.configure(shards={"eu": engines["eu"], "us": engines["us"].url}, session_factory=FACTORIES[factory](engines))

    @queue.job(name="count")
    def count(context: JobContext, session: Session) -> None:
        write.enqueue(f"saw {len(session.scalars(sa.select(Note)).all())}")

    @queue.job(name="core")
    def core(context: JobContext, connection: sa.Connection) -> None:
        connection.execute(sa.insert(Note).values(region=context.shard, text="core"))
        count.push(connection)

    for name in queue.shards:
        core.options(shard=name).enqueue_now()
    queue.drain().assert_all_done()
    assert notes(engines) == {"eu": ["eu core", "eu saw 1"], "us": ["us core", "us saw 1"]}


@pytest.mark.databases("sqlite")
def test_a_worker_starts_with_a_function_that_needs_the_job_for_an_async_session(engines):
    async_engines = {
        name: create_async_engine(engine.url.set(drivername="sqlite+aiosqlite"), poolclass=sa.NullPool) for name, engine in engines.items()
    }
    with Queue(shards=engines, session_factory=lambda: AsyncSession(async_engines[current_job().shard])) as queue:
        queue.job(name="write")(shop.write_async).options(shard="us").enqueue_now()
        assert Worker(queue.shard("us"), max_jobs=1).run() == 0
    assert notes(engines) == {"eu": [], "us": ["us written"]}


@pytest.mark.databases("sqlite")
def test_a_sharded_session_writes_nowhere_else_and_is_as_before_afterwards(engines):
    sessions = scoped_session(sharded_sessions(engines))
    with Queue(shards=engines, session_factory=sessions) as queue:
        write = queue.job(name="write")(shop.write)

        @queue.job(name="stray", max_attempts=1, shard="eu")
        def stray(session: Session, pushes: bool) -> None:
            write.options(shard="us").push(session) if pushes else session.add(Note(region="us", text="stray"))

        stray.enqueue_now(False)
        stray.enqueue_now(True)
        assert [type(run.error) for run in queue.drain()] == [NotTransactional] * 2
        sessions.add(Note(region="us", text="mine"))
        with pytest.raises(NotTransactional, match="ShardedSession"):
            write.push(sessions)
        sessions.commit()
    assert notes(engines) == {"eu": [], "us": ["us mine"]}


def test_a_worker_does_not_start_with_a_sessionmaker_that_leads_elsewhere(engines):
    with Queue(engines["eu"], session_factory=sessionmaker(engines["us"])) as queue:
        pushed = queue.job(name="write")(shop.write).enqueue_now()
        with pytest.raises(NotTransactional, match=r"session_factory leads to .*, which is not the database of the queue"):
            Worker(queue, stop_when_empty=True).run()
        assert (queue.get(pushed.id).attempts, queue.workers()) == (0, [])


@pytest.mark.databases("sqlite")
def test_the_start_names_the_shard_an_async_sessionmaker_and_a_sharded_session_without_shards(engines):
    elsewhere = async_sessionmaker(create_async_engine(engines["us"].url.set(drivername="sqlite+aiosqlite")))
    for options, handler, message in (
        ({"shards": engines, "session_factory": sessionmaker(engines["eu"])}, shop.write, "not the database of shard us"),
        ({"engine": engines["eu"], "session_factory": elsewhere}, shop.write_async, "us.db, which is not"),
        ({"engine": engines["eu"], "session_factory": sharded_sessions(engines)}, shop.write, r"Queue\(shards="),
    ):
        with Queue(**options) as queue:
            queue.job(name="write")(handler)
            with pytest.raises(NotTransactional, match=message):
                Worker(queue, max_time=PATIENCE).run()


@pytest.mark.databases("sqlite")
def test_the_check_is_not_fooled_by_the_same_worker_on_another_shard(engines):
    with Queue(shards=engines, session_factory=sessionmaker(engines["eu"])) as queue:
        queue.job(name="write")(shop.write)
        with working(queue.shard("eu")) as first:
            eventually(queue.shard("eu").workers)
            second = Worker(queue.shard("us"), stop_when_empty=True)
            second.name = first.name
            with pytest.raises(NotTransactional, match="shard us"):
                second.run()


@pytest.mark.parametrize("has_tables", [True, False])
def test_a_function_that_leads_elsewhere_for_one_job_costs_it_no_attempt(engines, request, caplog, has_tables):
    wrong = engines["us"] if has_tables else sa.create_engine(request.getfixturevalue("fresh_database").url)
    places, ran = {"good": engines["eu"], "bad": wrong}, []
    with Queue(engines["eu"], session_factory=lambda: Session(places[current_job().headers["tenant"]])) as queue:

        @queue.job(name="note", max_attempts=1)
        def note(context: JobContext, session: Session) -> None:
            ran.append(context.headers["tenant"])

        bad, _ = (note.options(headers={"tenant": tenant}).enqueue_now() for tenant in ("bad", "good"))
        assert Worker(queue, max_jobs=2, concurrency=1).run() == 0
        assert (ran, queue.get(bad.id).attempts) == (["good"], 0)
        assert "session_factory leads to" in caplog.text
        places["bad"] = engines["eu"]
        Clock(queue).advance(5)
        queue.drain().assert_all_done()


@pytest.mark.parametrize("is_function", [False, True])
def test_another_address_of_the_same_database_is_accepted(engines, is_function):
    factory = sessionmaker(alias_of(engines["us"]))
    with Queue(shards=engines, session_factory=(lambda: factory()) if is_function else factory) as queue:
        queue.job(name="write")(shop.write).options(shard="us").enqueue_now()
        assert Worker(queue.shard("us"), max_jobs=1).run() == 0
    assert notes(engines) == {"eu": [], "us": ["us written"]}


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("how", ["router", "listener"])
def test_a_sessionmaker_is_not_judged_by_its_bind_if_its_sessions_choose_for_themselves(engines, how):
    class Router(Session):
        def get_bind(self, *args, **kwargs):
            return engines["eu"]

    if how == "router":
        factory = sessionmaker(engines["us"], class_=Router)  # as if it were a replica
    else:  # like SET LOCAL search_path behind a pooler
        factory = sessionmaker(sa.create_engine("sqlite://", poolclass=sa.NullPool))
        attach = "ATTACH ? AS queue", (engines["eu"].url.database,)
        sa.event.listen(factory, "after_begin", lambda session, transaction, connection: connection.exec_driver_sql(*attach))
    with Queue(engines["eu"], session_factory=factory) as queue:

        @queue.job(name="note")
        def note(session: Session) -> None:
            session.add(Note(region="eu", text="written"))

        note.enqueue_now()
        assert Worker(queue, max_jobs=1).run() == 0
    assert notes(engines) == {"eu": ["eu written"], "us": []}


@pytest.mark.databases("sqlite")
def test_shards_with_equal_urls_are_told_apart(engines):
    """As with a cloud provider's connector, or a search_path in connect_args."""
    alike = {
        name: sa.create_engine(engines["eu"].url, creator=partial(sqlite3.connect, one.url.database, check_same_thread=False))
        for name, one in engines.items()
    }
    with Queue(shards=alike, session_factory=lambda: Session(alike["eu"])) as queue:
        pushed = queue.job(name="write")(shop.write).options(shard="us").enqueue_now()
        assert Worker(queue.shard("us"), max_jobs=1).run() == 0
        assert queue.shard("us").get(pushed.id).attempts == 0


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("is_function", [False, True])
def test_the_url_of_the_queue_does_not_vouch_for_other_connect_args(engines, caplog, is_function):
    eu, us = engines.values()
    factory = sessionmaker(sa.create_engine(eu.url, connect_args={"dbname" if eu.name == "postgresql" else "database": us.url.database}))
    with Queue(eu, session_factory=(lambda: factory()) if is_function else factory) as queue:
        pushed = queue.job(name="write")(shop.write).enqueue_now()
        assert Worker(queue, max_jobs=1).run() == 0
        assert ("connect_args" in caplog.text, queue.get(pushed.id).attempts) == (True, 0)


def test_an_engine_is_checked_once_and_that_of_the_queue_never(engines):
    own, other, checks = engines["eu"], sa.create_engine(engines["eu"].url), []
    for engine in (own, other):

        @sa.event.listens_for(engine, "before_cursor_execute")
        def note(connection, cursor, statement, *rest):
            if re.match(r"SELECT 1\s+FROM sqlqueue_jobs\s+WHERE sqlqueue_jobs.id", statement) and "FOR UPDATE" not in statement:
                checks.append(connection.engine)

        with Queue(own, session_factory=partial(Session, engine)) as queue:

            @queue.job(name="nothing")
            def nothing(session: Session) -> None: ...

            for _ in range(3):
                nothing.enqueue_now()
            assert Worker(queue, concurrency=1, max_jobs=3).run() == 0
    assert checks == [other]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("kind", [Session, sa.Connection])
def test_a_function_that_makes_a_sharded_session_without_shards_costs_no_attempt(engines, caplog, kind):
    def handler(session): ...

    handler.__annotations__["session"], sessions = kind, sharded_sessions(engines)
    with Queue(engines["eu"], session_factory=lambda: sessions()) as queue:
        pushed = queue.job(name="write", max_attempts=1)(handler).enqueue_now()
        assert Worker(queue, max_jobs=1).run() == 0
        assert queue.get(pushed.id).attempts == 0
    assert "Queue(shards=" in caplog.text


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("factory", "words"), [("sharded", "Queue(shards="), ("elsewhere", "not the database of the queue")])
def test_doctor_names_a_factory_that_keeps_workers_from_starting(engines, monkeypatch, factory, words):
    with Queue(engines["eu"], session_factory=sharded_sessions(engines) if factory == "sharded" else sessionmaker(engines["us"])) as queue:
        queue.job(name="write")(shop.write)
        monkeypatch.setenv("SQLQUEUE_APP", "tests.support.apps.sharded_shop:given")
        monkeypatch.setattr(shop, "given", queue, raising=False)
        assert words in shop.cli("doctor", 1).output
