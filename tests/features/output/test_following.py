"""
Followers beside a worker with threads.
"""

import asyncio
import logging
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue, UnusableDatabase
from sqlqueue._admin.output import reader
from sqlqueue._execution.output import opening, writer, writing
from tests.support.effects import steal
from tests.support.internals import tables_of
from tests.support.network import Network
from tests.support.output import shown, stored, told
from tests.support.steps import SERVERS, count, send, start, start_async
from tests.support.table_versions import create_version, upgrade
from tests.support.workers import PATIENCE, Gate, eventually, work_off, work_off_in_threads, working


@pytest.fixture
def no_writer(monkeypatch):
    """Only the run's own writes store its output."""
    monkeypatch.setattr(writer.OutputWriter, "wake", lambda *_: None)


def halting_at(gate):
    def flow(context):
        context.emit("first")
        gate.pass_through()
        context.emit("last")

    return flow


def test_a_follower_gets_values_while_the_job_runs_and_through_a_wait(shop):
    gate = Gate()
    id = start(shop, lambda context: (halting_at(gate)(context), context.emit(context.wait_for("answer"))))
    items = shop.follow(id, timeout=PATIENCE)
    with working(shop):
        assert next(items).value == "first"
        gate.open()
        assert next(items).value == "last"
        send(shop, "answer", "yes")
        assert told(items) == ["yes"]


@pytest.mark.parametrize("is_async", [False, True])
def test_the_end_comes_after_all_values(shop, no_writer, monkeypatch, is_async):
    """V2: the job is still queued while its last values are written."""
    gate = Gate()
    flush = writing.flush_output
    monkeypatch.setattr(writing, "flush_output", lambda run: (gate.pass_through(), flush(run)))

    async def awaited(context):
        context.emit("last")

    id = start_async(shop, awaited) if is_async else start(shop, lambda context: context.emit("last"))
    with working(shop):
        gate.await_arrivals()
        assert shop.get(id) is not None
        gate.open()
        assert told(shop.follow(id, timeout=PATIENCE)) == ["last"]


def test_the_values_of_a_step_are_stored_with_its_record(shop, no_writer):
    def flow(context):
        context.step("first", context.emit, 1)
        context.step("second", context.emit, 2)
        seen.extend(told(stored(shop, context.id)))

    seen = []
    start(shop, flow)
    work_off(shop)
    assert seen == [1, 2]


@pytest.mark.parametrize("has_writer", [False, True])
def test_nothing_of_a_stale_run_is_stored(queue, observer, request, has_writer):
    """V2, C7."""
    if not has_writer:
        request.getfixturevalue("no_writer")
    runs = []

    def flow(context):
        steal(queue, observer)
        context.emit("stale")
        writer.OutputWriter()._write({context.id: context._job})
        runs.append(context.id)

    start(queue, flow)
    work_off_in_threads(queue, max_jobs=1)
    assert runs
    assert count(observer, queue, "output") == 0


def test_a_cancel_ends_the_followers(shop):
    gate = Gate()
    id = start(shop, halting_at(gate))
    items = shop.follow(id, timeout=PATIENCE)
    with working(shop):
        assert next(items).value == "first"
        shop.cancel(id)
        gate.open()
        assert list(items) == []
    assert told(shop.follow(id)) == ["first"]


@pytest.mark.databases(*SERVERS)
def test_a_locked_job_holds_up_no_other_output(shop, observer):
    """A3."""
    gate = Gate()
    jobs = tables_of(shop).jobs

    def flow(context):
        gate.pass_through()
        context.emit("live")
        end.pass_through()

    end = Gate()
    locked, free = start(shop, flow, name="locked"), start(shop, flow, name="free")
    with working(shop):
        gate.await_arrivals(2)
        with observer.execution_options(isolation_level="READ COMMITTED").begin() as connection:
            connection.execute(sa.select(jobs.c.id).where(jobs.c.id == locked).with_for_update())
            gate.open()
            assert next(shop.follow(free, timeout=PATIENCE)).value == "live"
            assert stored(shop, locked) == []
        assert next(shop.follow(locked, timeout=PATIENCE)).value == "live"
        end.open()


def test_the_writer_leaves_the_lock_to_an_overdue_renewal(shop):
    def flow(context):
        run = context._job
        run.held.confirmed -= 0.6 * run.delivery.lease_seconds
        context.emit("later")
        answers.append(writer._may_write(run))
        assert context.renew()
        eventually(lambda: stored(shop, context.id))

    answers = []
    id = start(shop, flow)
    work_off(shop)
    assert (answers, told(shop.follow(id))) == ([False], ["later"])


@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_handlers_snapshot_and_the_writer_do_not_race(queue, database, level):
    """Where the handler has not locked its row, the first value is written after its snapshot, and before its checkpoint."""
    engine = sa.create_engine(database.url, isolation_level=level)
    attempts = []
    with Queue(engine) as shop:

        @shop.job(name="export")
        def export(context: JobContext, session: Session):
            attempts.append(context.cursor)
            if context.cursor is None:
                session.execute(sa.select(tables_of(shop).controls)).all()
                context.emit(1)
                if not context._job.held.has_lock():
                    eventually(lambda: stored(shop, context.id) and not context._job.output.has_lines)
                context.checkpoint("half")
                context.emit(2)
                raise ConnectionError
            context.emit(2)

        id = export.enqueue_now().id
        shop.route("export", backoff=lambda attempt: 0)
        work_off_in_threads(shop)
        assert attempts == [None, "half"]
        assert told(shop.follow(id)) == [1, 2, ("restart", None, "ConnectionError"), 2]
    engine.dispose()


def test_a_write_that_is_repeated_shows_no_value_twice(shop, no_writer, monkeypatch):
    def flow(context):
        for number in range(4):
            context.emit(number)
            with monkeypatch.context() as patch:
                if number:  # as if the answer to the commit were lost
                    patch.setattr(context._job.output, "confirm", lambda position: None)
                writing.flush_output(context._job)

    id = start(shop, flow)
    work_off(shop)
    assert told(shop.follow(id)) == [0, 1, 2, 3]


@pytest.mark.databases(*SERVERS)
def test_an_outage_delays_the_job_and_its_follower_and_loses_nothing(queue, database):
    gate = Gate()
    returned = threading.Event()
    with Network(database.url) as network, Queue(network.url) as shop, ThreadPoolExecutor() as pool:
        id = start(shop, lambda context: (halting_at(gate)(context), returned.set()))
        items = shop.follow(id, timeout=PATIENCE)
        with working(shop):
            assert next(items).value == "first"
            network.refuse()
            rest = pool.submit(told, items)
            gate.open()
            assert returned.wait(PATIENCE)
            assert stored(shop, id) == [], "a timeout also holds in an outage"
            network.heal()
            assert rest.result(PATIENCE) == ["last"]


def test_a_job_whose_values_cannot_be_stored_is_neither_done_nor_repeated(shop, monkeypatch):
    def refuse(connection, *_):
        connection.execute(sa.text("SELECT * FROM no_such_table"))

    monkeypatch.setattr(writing, "insert_groups", refuse)
    runs = []
    id = start(shop, lambda context: (runs.append(1), context.emit("lost")))
    logging_only = start(shop, lambda context: logging.getLogger("shop").warning("lost"), name="logs", keep_log=True, keep=60)
    work_off(shop)
    assert "the handler has returned, but the end of its output was not stored" in shop.failed.get(id).error_message
    assert runs == [1]
    assert shop.lookup(logging_only).state == "done"


def test_1000_followers_share_two_connections_and_a_slow_one_holds_up_nobody(shop, database):
    gate = Gate()
    ids = [start(shop, halting_at(gate), name=f"job{number}") for number in range(10)]
    connected = []

    async def follow_all(web):
        slow = web.follow_async(ids[0])
        await anext(slow)
        waiting = asyncio.Barrier(1001)

        async def follow(id):
            items = web.follow_async(id, timeout=PATIENCE)
            first = await anext(items)
            await waiting.wait()
            return [first.value, *[item.value async for item in items]]

        followers = asyncio.gather(*(follow(id) for id in ids * 100))
        await waiting.wait()
        gate.open()
        assert await followers == [["first", "last"]] * 1000
        assert [item.value async for item in slow] == ["last"]

    def note(*_):
        if threading.current_thread().name.startswith("sqlqueue-follow"):
            connected.append(1)

    sa.event.listen(sa.Pool, "connect", note)
    try:
        with working(shop, concurrency=10), Queue(database.url) as web:
            asyncio.run(follow_all(web))
    finally:
        sa.event.remove(sa.Pool, "connect", note)
    assert 1 <= len(connected) <= 2


@pytest.mark.databases("postgresql")
def test_a_notification_wakes_a_follower_without_a_poll(shop, observer, monkeypatch):
    monkeypatch.setattr(reader, "MIN_PAUSE", 3600)
    monkeypatch.setattr(reader, "MAX_PAUSE", 3600)
    gate = Gate()
    id = start(shop, halting_at(gate))
    listening = sa.text("SELECT count(*) FROM pg_stat_activity WHERE query = 'LISTEN \"sqlqueue_output\"' AND state = 'idle'")
    with ThreadPoolExecutor() as pool, observer.connect() as connection:
        first = pool.submit(next, shop.follow(id))
        eventually(lambda: connection.scalar(listening))
        with working(shop):
            assert first.result(PATIENCE).value == "first"
            gate.open()
        shop.close()
        eventually(lambda: not connection.scalar(listening))


def test_a_follower_that_leaves_is_forgotten(shop):
    id = start(shop, print)

    async def leave():
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await anext(shop.follow_async(id))

    asyncio.run(leave())
    eventually(lambda: not shop._parts.admin.output._reader._requests)


def test_output_names_the_migration_and_works_after_it_without_a_restart(fresh_database):
    """H5."""
    create_version(fresh_database.url, 4)
    with Queue(fresh_database.url, max_attempts=1) as shop:
        went_on = []
        plain = start(shop, lambda context: context.step("quiet", lambda: None), name="plain", keep=60)
        emitting = start(shop, lambda context: (context.emit("hi"), went_on.append(1)))
        logging_only = start(shop, went_on.append, name="logs", keep_log=True)
        with working(shop):
            assert shop.wait_empty(PATIENCE)
            assert (shop.lookup(plain).state, went_on) == ("done", [])
            assert all("sqlqueue migrate" in shop.failed.get(id).error_message for id in (emitting, logging_only))
            with pytest.raises(UnusableDatabase, match="sqlqueue migrate"):
                list(shop.follow(plain))
            engine = sa.create_engine(fresh_database.url)
            with engine.begin() as connection:
                upgrade(connection, 5)
            engine.dispose()
            shop.failed.retry(id=emitting)
            assert shown(shop.follow(emitting, timeout=PATIENCE)) == ["hi"]


def test_a_run_whose_output_cannot_be_read_keeps_its_attempt(shop, monkeypatch):
    attempts = []

    def flow(context):
        attempts.append(context.attempt)
        context.emit("value")
        context.sleep("now", 0.01)

    def fail_once(*arguments):
        monkeypatch.undo()
        raise ConnectionResetError

    monkeypatch.setattr(opening, "read_all", fail_once)
    id = start(shop, flow)
    with working(shop):
        assert told(shop.follow(id, timeout=PATIENCE)) == ["value"]
    assert set(attempts) == {1}
