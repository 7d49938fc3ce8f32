"""
Jobs with steps in the tests of an application.
"""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import JobContext, NotConfigured, Queue
from sqlqueue.testing import Clock, Drained, JobRun
from tests.support.steps import ENTRIES, count, failing, send, start, statuses, write


def register(queue, ended):
    child = queue.job(name="child")(lambda number: number + 1)

    @queue.job(name="flow")
    def flow(context: JobContext) -> None:
        context.step("reserve", write, "reserved")
        paid = context.wait_for("paid", timeout=timedelta(days=3))
        (price,) = context.join("quotes", [child.bind(paid)])
        context.sleep("cool off", timedelta(days=7))
        ended.append(price)

    return flow


def test_a_drain_runs_it_inside_the_transaction_of_the_test(queue, engine, observer, written):
    flow = register(queue, ended := [])
    with engine.connect() as connection, connection.begin() as transaction:
        flow.push(connection)
        assert statuses(queue.drain(connection)) == ["released"]
        assert queue.signal(connection, "paid", 1) == "accepted"
        queue.drain(connection)
        Clock(queue, connection).advance(days=7)
        queue.drain(connection).assert_all_done()
        assert (ended, connection.scalars(ENTRIES.select()).all()) == ([2], ["reserved"])
        transaction.rollback()
    assert (written(), count(observer, queue, "signals")) == ([], 0)


@pytest.mark.any_database
def test_inline_skips_sleeps_and_goes_on_at_the_signal(queue, written):
    flow = register(queue, ended := [])
    with queue.inline():
        flow.enqueue_now()
        assert (written(), ended) == (["reserved"], [])
        send(queue, "paid", 1)
        assert ended == [2]


@pytest.mark.parametrize("has_tables", [False, True])
def test_inline_tries_a_step_again_that_has_left_a_write(tmp_path, has_tables):
    engine, flaky = sa.create_engine(f"sqlite:///{tmp_path / 'shop.db'}"), failing(1)
    other = sa.create_engine(f"sqlite:///{tmp_path / 'other.db'}")
    ENTRIES.create(other)

    def flow(context):
        with other.begin() as db:
            context.retrying().step("write", lambda: (write(db, "a"), flaky()))

    with Queue(engine) as queue:
        if has_tables:
            queue.metadata.create_all(engine)
        with queue.inline():
            start(queue, flow)
    engine.dispose()
    other.dispose()
    assert flaky.calls == 2


def test_inline_without_tables_runs_steps_and_refuses_waits(tmp_path):
    engine = sa.create_engine(f"sqlite:///{tmp_path / 'shop.db'}")
    ENTRIES.create(engine)
    with Queue(engine) as queue, queue.inline(raise_errors=False) as ran, Session(engine) as session:
        register(queue, []).push(session)
        session.commit()
        assert session.scalars(ENTRIES.select()).all() == ["reserved"]
        assert [type(error) for error in ran.errors] == [NotConfigured]
        with pytest.raises(NotConfigured, match="signals need"):
            queue.signal(session, "paid")


def test_a_fake_records_signals():
    queue = Queue()
    with queue.fake() as pushed:
        assert [queue.signal(None, "paid", value) for value in (1, 2)] == ["accepted", "duplicate"]
    assert pushed.signals == {"paid": 1}


def test_a_handler_that_is_called_directly_runs_plain_steps_and_skips_sleeps():
    context = JobContext(id=1, name="flow", queue="default", attempt=1, max_attempts=1)
    context.sleep("nap", timedelta(days=7))
    assert (context.step("sum", sum, [1, 2]), asyncio.run(context.step_async("wait", asyncio.sleep, 0, 7))) == (3, 7)
    for call in (lambda: context.step("write", write, "a"), lambda: context.wait_for("paid"), lambda: context.join("children", [])):
        with pytest.raises(RuntimeError, match="push the job and call queue"):
            call()


async def test_an_async_handler_that_is_called_directly_skips_sleeps_and_cannot_wait_for_others():
    @Queue().job(name="flow")
    async def flow(context: JobContext, then):
        await context.sleep_async("nap", timedelta(days=7))
        await context.sleep_async("until", datetime.now(UTC) + timedelta(days=7))
        return await then(context)

    assert await flow(lambda context: context.step_async("sum", sum, [1, 2])) == 3
    for name, wait in {
        "wait_for": lambda context: context.wait_for_async("paid"),
        "receive": lambda context: context.receive_async("answer", "chat"),
        "join": lambda context: context.join_async("children", []),
    }.items():
        with pytest.raises(RuntimeError, match=rf"{name}\(\) needs the queue.*push the job and call queue"):
            await flow(wait)


@pytest.mark.any_database
@pytest.mark.parametrize("stopping", [False, True])
def test_a_job_that_has_waited_and_ended_is_done(shop, stopping):
    child = shop.job(name="child")(lambda: None)
    start(shop, lambda context: (context.step("first", lambda: None), context.join("all", [child.bind()])))
    drained = shop.drain(stopping=stopping)
    assert "released" in statuses(drained)
    drained.assert_all_done()


@pytest.mark.any_database
@pytest.mark.parametrize("status", ["released", "retrying"])
def test_a_job_that_still_waits_or_has_raised_is_not_done(shop, status):
    child = shop.job(name="child")(lambda: None)
    upload = failing(1)

    def flow(context):
        context.join("all", [child.bind()])
        if status == "released":
            context.sleep("nap", 600)
        context.step("upload", upload)

    start(shop, flow)
    with pytest.raises(AssertionError, match=rf"not all jobs were done:\n  flow\(\), attempt 1: {status} .*$"):
        shop.drain().assert_all_done()


def test_a_job_that_waits_is_not_mistaken_for_one_with_its_id_on_another_shard():
    waiting = JobRun(1, "flow", "default", 1, {}, "released", shard="east")
    done = JobRun(1, "flow", "default", 1, {}, "done", shard="west")
    with pytest.raises(AssertionError, match="released"):
        Drained([waiting, done]).assert_all_done()
