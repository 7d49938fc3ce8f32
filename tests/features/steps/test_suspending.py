"""
A suspended job holds no slot and uses no attempt, but it has started.
"""

from __future__ import annotations

import contextlib
from datetime import timedelta

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, Release, batch
from sqlqueue.events import JobReleased
from tests.support.internals import tables_of
from tests.support.stepped import SteppedWorker
from tests.support.steps import count, failing, send, start, statuses, wake, write
from tests.support.workers import change, jobs

any_database = pytest.mark.any_database


def napping(context):
    context.step("first", str)
    context.sleep("nap", timedelta(hours=1))


def test_a_sleep_ends_at_its_stored_time_whatever_has_made_the_job_due(shop, clock):
    id = start(shop, napping, max_attempts=1)
    shop.drain()
    clock.advance(minutes=40)
    wake(shop, id)
    assert statuses(shop.drain()) == ["released"]
    clock.advance(minutes=19)
    assert len(shop.drain()) == 0
    clock.advance(minutes=1)
    shop.drain().assert_all_done()


@any_database
def test_suspending_passes_through_except_clauses_and_middleware(shop):
    seen, events = [], []

    def forgiving(context, call_next):
        try:
            return call_next()
        except Exception as error:
            seen.append(isinstance(error, Release))

    def flow(context):
        with contextlib.suppress(BaseException):
            with contextlib.suppress(Exception):
                context.sleep("nap", 60)
            seen.append("went on")
        with contextlib.suppress(BaseException):
            context.step("next", seen.append, "next step")

    shop.on(JobReleased)(events.append)
    start(shop, flow, middleware=[forgiving])
    assert (statuses(shop.drain()), seen) == (["released"], [True])
    assert 50 < events[0].delay <= 60


def test_a_deadline_fails_a_waiting_job_only_when_it_has_passed(shop, clock):
    @shop.job(name="waiter", deadline=timedelta(days=1))
    def waiter(context: JobContext, key: str) -> None:
        context.wait_for(key, timeout=timedelta(days=3))

    _, unpaid = waiter.enqueue_now("paid"), waiter.enqueue_now("unpaid")
    assert statuses(shop.drain()) == ["released"] * 2
    clock.advance(hours=23)
    send(shop, "paid")
    assert statuses(shop.drain()) == ["done"]
    clock.advance(hours=1, seconds=1)
    shop.drain()
    assert shop.lookup(unpaid.id).reason == "deadline_exceeded"


def test_a_waiting_job_frees_its_slot_and_keeps_its_keys(shop, clock):
    @shop.job(name="limited", limit=1)
    def limited(context: JobContext, naps: bool) -> None:
        if naps:
            napping(context)

    first = limited.options(unique="one", ordered_by="order").enqueue_now(True)
    behind, free = limited.options(ordered_by="order").enqueue_now(False), limited.enqueue_now(False)
    assert [(run.id, run.status) for run in shop.drain()] == [(first.id, "released"), (free.id, "done")]
    assert not limited.options(unique="one").enqueue_now(False).created
    clock.advance(hours=1)
    assert [run.id for run in shop.drain()] == [first.id, behind.id]


def test_a_waiting_job_is_neither_replaced_nor_deleted_nor_cleared(shop, clock):
    ran = []

    @shop.job(name="flow", unique="key", on_conflict="replace")
    def flow(context: JobContext, version: int) -> None:
        napping(context)
        ran.append(version)

    id = flow.enqueue_now(1).id
    shop.drain()
    with shop.begin() as session:
        assert not shop.delete(session, id)
        assert not flow.delete(session, unique="key")
    assert shop.clear("default") == 0
    assert flow.enqueue_now(2).created
    for _ in range(2):
        clock.advance(hours=1)
        shop.drain()
    assert ran == [1, 2]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_push_with_an_old_snapshot_does_not_replace_a_job_that_has_begun_its_steps_since(shop, engine, observer):
    job = shop.job(name="flow", unique="key", on_conflict="replace")(lambda version: None)
    id = job.enqueue_now(1).id
    with engine.connect() as connection:
        connection.execute(tables_of(shop).jobs.select()).all()
        change(observer, shop, {"headers": '{"sqlqueue-steps":"true"}'})
        assert not shop.delete(connection, id)
        assert job.push(connection, 2).created
        connection.commit()


def test_a_waiting_job_is_delayed_although_it_has_used_attempts(shop):
    trouble = failing(1)
    id = start(shop, lambda context: (trouble(), context.sleep("nap", 60)))
    assert statuses(shop.drain()) == ["retrying", "released"]
    assert (shop.lookup(id).state, shop.lookup(id).attempts) == ("delayed", 1)
    assert [shop.stats(limit)[0].retrying for limit in (None, 10)] == [0, 0]


@any_database
def test_the_job_of_on_failure_inherits_no_steps(shop):
    calls = []

    @shop.job(name="after")
    def after(context: JobContext) -> None:
        assert context.headers == {}
        context.step("first", calls.append, "after")

    start(shop, lambda context: (context.step("first", calls.append, "flow"), 1 / 0), on_failure=after, max_attempts=1)
    assert statuses(shop.drain()) == ["failed", "done"]
    assert calls == ["flow", "after"]


def test_steps_stay_with_a_failed_or_kept_job_and_go_with_it(shop, clock, observer):
    id = start(shop, napping, keep=timedelta(days=1))
    shop.drain()
    assert shop.cancel(id)
    assert [(step.name, step.state) for step in shop.lookup(id).steps] == [("first", "done"), ("nap", "waiting")]
    clock.advance(hours=1)
    shop.failed.retry(id=id)
    shop.drain().assert_all_done()
    assert [step.state for step in shop.lookup(id).steps] == ["done", "done"]
    clock.advance(days=2)
    with SteppedWorker(shop) as worker:
        worker.step("maintenance")
        worker.maintain(11)
    assert count(observer, shop, "steps") == 0


def test_the_steps_of_a_job_that_a_claim_removes_go_with_it(shop, clock, observer):
    @shop.job(name="flow", on_deadline="discard", deadline=60)
    def flow(context: JobContext) -> None:
        context.wait_for("never")

    flow.enqueue_now()
    shop.drain()
    clock.advance(61)
    shop.drain()
    assert [count(observer, shop, table) for table in ("jobs", "steps", "signals")] == [0, 0, 0]


def test_workers_delete_the_steps_of_jobs_that_are_gone(shop, observer):
    gone, staying = start(shop, lambda context: context.wait_for("never"), name="gone"), start(shop, napping)
    shop.drain()
    table = tables_of(shop).jobs
    with observer.connect() as connection:
        connection.execute(sa.delete(table).where(table.c.id == gone))
    with SteppedWorker(shop) as worker:
        worker.maintain(61)
    assert [count(observer, shop, table) for table in ("steps", "signals")] == [2, 0]
    assert len(shop.lookup(staying).steps) == 2


def test_a_job_does_not_replay_the_steps_of_an_earlier_one_with_its_id(shop, observer):
    calls = failing(0)
    id = start(shop, lambda context: (context.step("first", calls), context.sleep("nap", 60)))
    shop.drain()
    change(observer, shop, {"headers": None})  # as a replacing push of release 0.4 does
    wake(shop, id)
    shop.drain()
    assert (calls.calls, len(shop.lookup(id).steps)) == (2, 2)


def test_jobs_with_the_same_id_do_not_mix_their_steps(shop, clock, observer):
    calls = []

    @shop.job(name="flow")
    def flow(context: JobContext, which: str) -> None:
        context.step("first", calls.append, which)
        context.wait_for(which)

    id = flow.enqueue_now("old").id
    shop.drain()
    shop.cancel(id)
    flow.enqueue_now("new")
    change(observer, shop, {"id": id})  # as after TRUNCATE
    assert statuses(shop.drain()) == ["failed"]
    (newer,) = {job.id for job in shop.failed.list()} - {id}
    shop.failed.retry(id=newer)
    change(observer, shop, {"id": id})
    shop.failed.retry(id=id)
    shop.drain()
    assert len(jobs(observer, shop)) == 2
    send(shop, "old"), send(shop, "new")
    assert statuses(shop.drain()) == ["done", "done"]
    assert calls == ["old", "new"]


@any_database
def test_a_waiting_member_of_a_cancelled_batch_goes_on_like_a_running_one(shop, written):
    @shop.job(name="flow")
    def flow(context: JobContext) -> None:
        context.step("reserve", write, "reserve")
        context.wait_for("paid", timeout=600)
        context.step("ship", write, "ship")

    pushed = batch([flow.bind()]).enqueue_now()
    shop.drain()
    shop.batches.cancel(pushed.id)
    assert send(shop, "paid") == "accepted"
    shop.drain()
    assert written() == ["reserve", "ship"]
    assert shop.batches.get(pushed.id).finished_at is not None


@pytest.mark.databases("sqlite")
def test_a_job_whose_headers_are_not_utf_8_can_be_deleted(shop, observer):
    id = shop.job(name="plain")(lambda: None).enqueue_now().id
    with observer.connect() as connection:
        connection.exec_driver_sql("UPDATE sqlqueue_jobs SET headers = CAST(x'fffe' AS TEXT)")
    with shop.begin() as session:
        assert shop.delete(session, id)
