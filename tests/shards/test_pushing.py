"""
A push goes to the shard of its session, and is refused if that is not clear.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import Session

from sqlqueue import NotConfigured, NotTransactional, OptionError, Queue, batch, chain
from sqlqueue.events import JobCommitted, JobProcessed
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import Note, notes, sharded_sessions

sqlite_only = pytest.mark.databases("sqlite")


def sizes(queue):
    return [queue.shard(name).size("default") for name in queue.shards]


def test_a_session_or_connection_tells_the_shard(queue, write, engines):
    with Session(engines["eu"]) as session, engines["us"].connect() as connection:
        here, there = write.push(session), write.push(connection)
        assert sizes(queue) == [0, 0]
        session.commit()
        connection.rollback()
    assert (here.shard, there.shard, sizes(queue)) == ("eu", "us", [1, 0])
    assert queue.shard(here.shard).get(here.id).name == "write"


def test_a_sharded_session_pushes_on_the_named_shard_in_its_transaction(queue, write, engines):
    for ending in (Session.rollback, Session.commit):
        with sharded_sessions(engines)() as session:
            session.add(Note(region="us", text="order"))
            assert write.options(shard="us").push(session).shard == "us"
            assert write.options(shard="eu").push(session).shard == "eu"
            assert chain(write.bind(), write.options(shard="us").bind()).push(session).shard == "us"
            assert queue.push_many(session, [write.options(shard="us").bind(), write.bind()]) == 2
            assert queue.shard("us").push_named(session, "write", {}).shard == "us"
            ending(session)
    assert (sizes(queue), notes(engines)) == ([1, 5], {"eu": [], "us": ["us order"]})


@sqlite_only
def test_what_is_ambiguous_is_refused_also_after_a_good_push(queue, write, engines):
    eu, us = write.options(shard="eu"), write.options(shard="us")
    with sharded_sessions(engines)() as session:
        eu.push(session)
        for call in (write.push, chain(write.bind()).push, lambda on: queue.delete(on, 1), lambda on: queue.once(on, "key")):
            with pytest.raises(NotTransactional, match=r"options\(shard="):
                call(session)
        both = [eu.bind(), us.bind()]
        for call in (chain(*both).push, batch(both[:1], on_success=both[1]).push, lambda on: queue.push_many(on, both)):
            with pytest.raises(OptionError, match="different shards"):
                call(session)
        with pytest.raises(OptionError, match="one of eu, us"):
            write.options(shard="asia").push(session)
        with pytest.raises(OptionError, match="another shard than eu"):
            queue.shard("eu").push_many(session, [us.bind()])
        session.commit()
    with pytest.raises(NotTransactional, match="has no shard us"):
        us.push(sharded_sessions({"eu": engines["eu"]})())
    assert sizes(queue) == [1, 0]


@sqlite_only
def test_a_session_of_another_shard_or_of_none_is_refused(queue, write, engines, tmp_path):
    with Session(engines["eu"]) as session:
        for call in (write.options(shard="us").push, lambda on: queue.shard("us").delete(on, 1)):
            with pytest.raises(NotTransactional, match="eu and us"):
                call(session)
    with Session(sa.create_engine(f"sqlite:///{tmp_path}/other.db")) as session, pytest.raises(NotTransactional, match="not known to lead"):
        write.push(session)


@sqlite_only
def test_a_name_is_trusted_for_an_engine_that_the_queue_does_not_know(queue, write, engines):
    alias = sa.create_engine(f"sqlite:///file:{engines['us'].url.database}?uri=true")
    with alias.begin() as connection:
        assert write.options(shard="us").push(connection).shard == "us"
    assert sizes(queue) == [0, 1]


def test_keys_and_stored_schedules_are_per_shard(queue, write, engines):
    with sharded_sessions(engines).begin() as session:
        assert [write.options(shard=name, unique="key").push(session).created for name in ("eu", "us", "eu")] == [True, True, False]
        assert [queue.shard(name).once(session, "key") for name in ("eu", "us", "eu")] == [True, True, False]
        assert write.options(shard="us").delete(session, unique="key")
        queue.schedules.set(session, "sync", write.options(shard="us").bind(), every=60)
    assert sizes(queue) == [1, 0]
    assert [len(queue.shard(name).schedules.list()) for name in queue.shards] == [0, 1]


@pytest.mark.databases("postgresql")
def test_shards_may_be_schemas_behind_one_engine(fresh_database):
    engine = sa.create_engine(fresh_database.url)
    engines = {name: engine.execution_options(schema_translate_map={None: name}) for name in ("eu", "us")}
    with Queue(shards=engines) as queue:
        write = queue.job(name="write")(shop.write)
        for name, own in engines.items():
            with own.begin() as connection:
                connection.execute(sa.schema.CreateSchema(name))
                queue.metadata.create_all(connection)
                shop.Base.metadata.create_all(connection)
        with Session(engine) as session, session.begin():
            session.connection(execution_options={"schema_translate_map": {None: "us"}})
            assert write.push(session).shard == "us"
        assert write.options(shard="eu").enqueue_now("now").shard == "eu"
        queue.drain().assert_all_done()
    assert notes(engines) == {"eu": ["eu now"], "us": ["us written"]}


@sqlite_only
async def test_async_sessions_push_and_handlers_get_one_on_their_shard(engines):
    own = {name: create_async_engine(engine.url.set(drivername="sqlite+aiosqlite")) for name, engine in engines.items()}
    choosers = {name: lambda *args, **kwargs: list(own) for name in ("identity_chooser", "execute_chooser")}
    sharded = async_sessionmaker(
        sync_session_class=ShardedSession,
        shards={name: engine.sync_engine for name, engine in own.items()},
        shard_chooser=lambda mapper, note, **_: note.region,
        **choosers,
    )
    for factory in (None, sharded, async_sessionmaker()):
        with Queue(shards=own, session_factory=factory) as queue:
            write = queue.job(name="write")(shop.write_async)
            async with sharded.begin() as session:
                assert (await write.options(shard="us").push_async(session)).shard == "us"
            async with queue.shard("eu").begin_async() as session:
                assert (await write.push_async(session)).shard == "eu"
            (await queue.drain_async()).assert_all_done()
    assert notes(engines) == {"eu": ["eu written"] * 3, "us": ["us written"] * 3}
    for engine in own.values():
        await engine.dispose()


@sqlite_only
def test_enqueue_now_needs_a_shard_except_inside_a_job(queue, write, engines):
    with pytest.raises(OptionError, match=r"options\(shard="):
        write.enqueue_now()

    @queue.job(name="spread")
    def spread() -> None:
        write.enqueue_now("default")
        write.options(shard="eu").enqueue_now("named")

    assert spread.options(shard="us").enqueue_now().shard == "us"
    queue.drain().assert_all_done()
    assert notes(engines) == {"eu": ["eu named"], "us": ["us default"]}


@sqlite_only
def test_events_name_their_shard_also_for_listeners_that_come_later(queue, write, engines):
    seen = []
    queue.on(JobCommitted, JobProcessed)(lambda event: seen.append((type(event), event.shard)))
    with Session(engines["us"]) as session, session.begin():
        write.push(session)
    queue.drain()
    assert seen == [(JobCommitted, "us"), (JobProcessed, "us")]


@sqlite_only
def test_shards_can_be_configured_after_the_jobs_and_have_the_settings(engines):
    with Queue(max_attempts=2, keep=60) as queue:
        answer = queue.job(name="answer")(lambda: 42)
        queue.configure(shards=engines)
        queue.configure(shards=engines, session_factory=sharded_sessions(engines))
        with queue.begin() as session:
            pushed = answer.options(shard="us").push(session)
        assert queue.shard("us").get(pushed.id).max_attempts == 2
        queue.drain()
        assert queue.shard("eu").shard("us").result(pushed.id) == 42
        for other in ({"shards": {"eu": engines["eu"]}}, {"shards": {"eu": engines["us"], "us": engines["eu"]}}, {"engine": engines["eu"]}):
            with pytest.raises(NotConfigured, match="configured for"):
                queue.configure(**other)


@sqlite_only
def test_what_needs_a_shard_says_so(queue):
    for call in (queue.stats, queue.failed.count, queue.claim, lambda: queue.get(1), lambda: queue.cancel(1), queue.begin().__enter__):
        with pytest.raises(NotConfigured, match=r"queue\.shard\(…\) with eu, us"):
            call()
    with pytest.raises(OptionError, match="one of eu, us"):
        queue.shard(None)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"shards": {}}, "by name"),
        ({"shards": ["sqlite:///a.db"]}, "by name"),
        ({"shards": {"e u": "sqlite:///a.db"}}, "each key"),
        ({"shards": {"eu": None}}, "shard eu: engine must be"),
        ({"shards": {"eu": "sqlite:///a.db", "us": "sqlite:///a.db"}}, "eu and us are the same"),
        ({"shards": {"eu": "sqlite:///a.db"}, "engine": "sqlite:///b.db"}, "cannot be used together"),
    ],
)
def test_bad_shards_are_refused(options, message):
    with pytest.raises(OptionError, match=message):
        Queue(**options)


@sqlite_only
def test_a_queue_without_shards_knows_none(engines):
    with Queue(engines["eu"]) as queue:
        write = queue.job(name="write")(shop.write)
        pushed = write.enqueue_now()
        assert (queue.shards, queue.shard(pushed.shard), repr(pushed)) == ((), queue, "Pushed(id=1, created=True)")
        with pytest.raises(OptionError, match="no shards"):
            write.options(shard="eu").enqueue_now()
