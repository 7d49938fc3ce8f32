"""
F7: `queue.cancel(id, session=…)` commits and rolls back with the caller.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import JobContext, batch
from tests.support.async_drivers import ONE_ASYNC_DRIVER
from tests.support.internals import tables_of
from tests.support.producers import job_ids, key_names, wait_at_most
from tests.support.rows import before_each, holding, lock_of
from tests.support.stepped import SteppedWorker
from tests.support.steps import SERVERS, start
from tests.support.workers import PATIENCE, Gate, eventually, failures, held_at


@pytest.fixture
def ran():
    return []


@pytest.fixture
def convert(queue, ran):
    mark = queue.job(name="mark")(lambda number=0: ran.append(f"cancelled {number}"))
    return queue.job(name="convert", queue="documents", on_cancel=mark)(lambda number=0: ran.append(number))


@contextmanager
def old_snapshot(engine, queue):
    with engine.connect().execution_options(isolation_level="REPEATABLE READ") as connection, connection.begin():
        connection.execute(tables_of(queue).jobs.select()).all()
        yield connection


def test_it_commits_and_rolls_back_with_the_caller(queue, engine, observer, convert, ran):
    id = convert.options(unique="one").enqueue_now(1).id
    with Session(engine) as session:
        assert queue.cancel(id, session=session)
        assert not any(queue.cancel(other, session=session) for other in (id, id + 1000, -1, 2**70))
        session.rollback()
        assert (job_ids(observer, queue), failures(observer, queue)) == ([id], [])
        assert queue.cancel(id, session=session)
        assert convert.options(unique="one").push(session, 2).created
        assert queue.cancel(convert.push(session, 3).id, session=session)
        session.commit()
    queue.drain()
    assert (set(ran), queue.failed.get(id).reason, key_names(observer, queue)) == ({"cancelled 1", 2, "cancelled 3"}, "cancelled", [])


@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_an_async_session_cancels(queue, observer, convert, driver):
    id = convert.enqueue_now().id
    engine = create_async_engine(observer.url.set(drivername=f"{observer.url.get_backend_name()}+{driver}"))
    try:
        async with AsyncSession(engine) as session:
            assert await queue.cancel_async(id, session=session)
            await session.rollback()
            assert queue.failed.count() == 0
            assert await queue.cancel_async(id, session=session)
            await session.commit()
            with pytest.raises(TypeError, match="cancel_async"):
                queue.cancel(id, session=session)
    finally:
        await engine.dispose()
    assert queue.failed.get(id).reason == "cancelled"


def test_the_workers_pass_on_its_turn_and_finish_its_batch(queue, convert, ran):
    ordered = convert.options(ordered_by="tenant")
    finish = queue.job(name="finish")(lambda: ran.append("finished"))
    with queue.begin() as session:
        batch([ordered.bind(1), ordered.bind(2)], on_finish=finish.bind()).push(session)
    [delivery] = queue.claim(limit=2)
    queue.release(delivery, delay=600)
    with queue.begin() as session:
        assert queue.cancel(delivery.id, session=session)
    queue.drain()
    assert set(ran) == {"cancelled 1", 2, "finished"}


@pytest.mark.parametrize("gate_option", [{"ordered_by": "tenant"}, {"limit": 1}], ids=["turn", "slot"])
def test_a_running_job_is_told_and_holds_its_place_until_it_stops(queue, gate_option):
    gate, seen = Gate(), []

    @queue.job(name="long", **gate_option)
    def long(context: JobContext, number):
        if number == 1:
            gate.pass_through()
        seen.append((number, context.lost))

    id = long.enqueue_now(1).id
    long.enqueue_now(2)
    worker = SteppedWorker(queue)
    with held_at(gate, worker):
        with queue.begin() as session:
            assert queue.cancel(id, session=session)
        worker.services.controls.run()
        queue.drain()
        assert seen == [], "I3"
    worker.run_until(lambda: len(seen) == 2)
    assert seen == [(1, True), (2, False)]


def test_a_tree_is_cancelled_in_one_transaction_and_resumes(queue, engine, convert, ran):
    @queue.job(name="branch")
    def branch(context: JobContext) -> None:
        context.join("below", [convert.bind(1), convert.bind(2)])

    id = start(queue, lambda context: context.join("all", [branch.bind()]), keep=60)
    queue.drain(queues="default")
    with Session(engine) as session:
        assert queue.cancel(id, children=True, session=session)
        session.rollback()
        assert queue.failed.count() == 0
        assert queue.cancel(id, children=True, session=session)
        session.commit()
    assert queue.failed.count(reason="cancelled") == 4
    queue.drain()
    queue.failed.retry(id=id)
    queue.drain()
    assert (ran, queue.result(id)) == (["cancelled 1", "cancelled 2", 1, 2], [None])


@pytest.mark.databases("mysql", "mariadb")
@pytest.mark.parametrize("children", [False, True])
def test_a_snapshot_hides_neither_the_job_nor_its_children(queue, engine, convert, ran, children):
    with old_snapshot(engine, queue) as connection:
        id = start(queue, lambda context: context.join("all", [convert.bind(1)]), keep=60)
        queue.drain(queues="default")
        assert queue.cancel(id, children=children, session=connection)
    queue.drain()
    assert ran == (["cancelled 1"] if children else [])
    queue.failed.retry(id=id)
    queue.drain()
    assert (ran[-1], queue.result(id)) == (1, [None])


@pytest.mark.databases("postgresql")
def test_a_strict_snapshot_fails_for_a_job_that_has_changed(queue, engine, convert):
    id = convert.enqueue_now().id
    with pytest.raises(sa.exc.OperationalError, match="could not serialize"), old_snapshot(engine, queue) as connection:  # noqa: PT012
        queue.claim()
        queue.cancel(id, session=connection)


@pytest.mark.databases(*SERVERS)
def test_a_missing_job_locks_no_push_out(queue, engine, convert):
    id = convert.enqueue_now().id
    with old_snapshot(engine, queue) as connection:
        assert not queue.cancel(id + 1000, session=connection)
        with engine.connect() as other, wait_at_most(other, 1).begin():
            assert convert.push(other).created


@pytest.mark.databases(*SERVERS)
def test_it_waits_for_the_lock_of_a_duplicate_push(queue, engine, observer, convert):
    id = convert.options(unique="one").enqueue_now().id
    keys = tables_of(queue).keys
    with engine.connect() as connection:
        wait_at_most(connection, 1)
        push = holding(engine, lock_of(keys, keys.c.key.in_(key_names(observer, queue))))
        with push, pytest.raises(sa.exc.OperationalError, match=r"(?i)lock (wait )?timeout"), connection.begin():
            queue.cancel(id, session=connection)
        with connection.begin():
            assert queue.cancel(id, session=connection)
    assert key_names(observer, queue) == []


@pytest.mark.databases(*SERVERS)
def test_it_does_not_deadlock_with_the_fold_that_wakes_the_job(queue, engine, observer, convert):
    id = start(queue, lambda context: context.join("all", [convert.bind(1)]))
    queue.drain(queues="default")
    tables, statements = tables_of(queue), []

    def cancel():
        with Session(engine) as session, session.begin():
            return queue.cancel(id, session=session)

    with ThreadPoolExecutor() as pool, engine.begin() as fold:
        fold.execute(sa.select(tables.batches.c.id).with_for_update())
        with before_each(engine, "sqlqueue_batches", statements.append):
            cancelled = pool.submit(cancel)
            eventually(lambda: statements)
            try:
                fold.execute(sa.select(tables.jobs.c.id).where(tables.jobs.c.id == id).with_for_update(nowait=True))
            finally:
                fold.rollback()
            assert cancelled.result(PATIENCE)


@pytest.mark.parametrize("where", ["handler", "step"])
def test_a_job_cannot_cancel_itself_in_its_transaction(queue, where):
    def stop(session: Session, id: int) -> bool:
        return queue.cancel(id, session=session)

    def handler(context: JobContext, session: Session):
        stop(session, context.id)

    def step(context: JobContext):
        context.step("stop", stop, context.id)

    id = queue.job(name="stop", max_attempts=1)(handler if where == "handler" else step).enqueue_now().id
    assert queue.drain(limit=3).counts == {"failed": 1}
    assert "cannot cancel itself in a transaction: raise Discard or Fail" in queue.failed.get(id).error_message


@pytest.mark.databases("sqlite")
def test_a_fake_removes_its_record(queue, convert):
    with queue.fake() as fake:
        assert queue.cancel(convert.push(None).id, session=object())
    assert [job.name for job in fake.deleted] == ["convert"]
