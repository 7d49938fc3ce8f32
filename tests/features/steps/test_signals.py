"""
Signals: of a signal and its wait's timeout exactly one wins, and the sender learns which.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, JobContext, NotTransactional, OptionError, SignalTimeout, StepError
from tests.support.internals import tables_of
from tests.support.rows import in_threads
from tests.support.stepped import SteppedWorker
from tests.support.steps import SERVERS, count, send, start, statuses, wake
from tests.support.workers import eventually, jobs, working

any_database, on_servers = pytest.mark.any_database, pytest.mark.databases(*SERVERS)
DAYS = timedelta(days=3)


@pytest.fixture
def got():
    return []


@pytest.fixture
def waiter(shop, got):
    """Pushes a job that waits for a key, and notes its value or the timeout."""

    @shop.job(name="waiter")
    def wait(context: JobContext, key: str, timeout: timedelta | None) -> None:
        try:
            got.append(context.wait_for(key, timeout=timeout))
        except SignalTimeout:
            got.append("timeout")

    return lambda key="paid", timeout=DAYS: wait.enqueue_now(key, timeout).id


def test_a_signal_wakes_its_job(shop, waiter, got, observer):
    waiter()
    assert statuses(shop.drain()) == ["released"]
    assert (len(shop.drain()), jobs(observer, shop)[0]["attempts"]) == (0, 0)
    assert send(shop, "paid", {"on": date(2027, 1, 2)}) == "accepted"
    shop.drain().assert_all_done()
    assert got == [{"on": date(2027, 1, 2)}]


def test_a_signal_before_the_job_is_stored_and_a_rolled_back_one_never_existed(shop, engine, waiter, got):
    with Session(engine) as session:
        assert shop.signal(session, "paid", "never") == "accepted"
        session.rollback()
    assert [send(shop, "paid", "first"), send(shop, "paid", "second")] == ["accepted", "duplicate"]
    waiter()
    shop.drain().assert_all_done()
    assert (got, send(shop, "paid")) == (["first"], "duplicate")


def test_a_signal_after_the_timeout_is_late_once(shop, clock, waiter, got):
    waiter()
    shop.drain()
    clock.advance(DAYS - timedelta(minutes=1))
    assert len(shop.drain()) == 0
    clock.advance(minutes=1)
    shop.drain().assert_all_done()
    assert (got, send(shop, "paid"), send(shop, "paid")) == (["timeout"], "late", "duplicate")


def test_a_signal_after_the_due_time_wins_until_the_timeout_is_recorded(shop, clock, waiter, got):
    waiter()
    shop.drain()
    clock.advance(days=4)
    assert send(shop, "paid", 7) == "accepted"
    shop.drain().assert_all_done()
    assert got == [7]


@any_database
def test_a_timeout_and_a_value_are_replayed(shop, got):
    def flow(context):
        with pytest.raises(SignalTimeout, match="'never'"):
            context.wait_for("never", timeout=0)
        send(shop, "never")
        got.append(context.wait_for("early"))

    send(shop, "early", 1)
    start(shop, flow)
    assert statuses(shop.drain(stopping=True)) == ["released", "released", "done"]
    assert got == [1]


@any_database
def test_a_wait_without_a_timeout_lasts(shop, clock, waiter, got):
    id = waiter(timeout=None)
    shop.drain()
    clock.advance(days=40_000)
    assert statuses(shop.drain()) == ["released"]
    assert "waits for the signal «paid» without a timeout" in shop.lookup(id).why_waiting[-1]
    assert send(shop, "paid", 1) == "accepted"
    shop.drain()
    assert got == [1]


def test_a_signal_between_the_wait_and_its_settlement_is_not_lost(shop, got):
    def flow(context):
        try:
            got.append(context.wait_for("paid", timeout=DAYS))
        finally:
            send(shop, "paid", 7)

    start(shop, flow)
    assert statuses(shop.drain()) == ["released", "done"]
    assert got == [7]


@on_servers
@pytest.mark.parametrize("sent", ["before the wait", "before the settlement", "during the suspension"])
@pytest.mark.parametrize("commits", [True, False])
def test_only_its_job_waits_for_an_open_sender_and_uses_no_attempt(shop, engine, clock, observer, waiter, got, sent, commits):
    id = waiter(timeout=timedelta(seconds=30))
    other = shop.job(name="other")(lambda: None)
    with Session(engine) as session, SteppedWorker(shop) as worker:
        worker.stalled |= {"settler"} if sent == "before the settlement" else set()
        if sent != "before the wait":
            worker.advance(0.1)
        assert shop.signal(session, "paid", 7) == "accepted"
        worker.stalled.clear()
        other.enqueue_now()
        worker.run_until(lambda: worker.counts["done"] == 1 and worker.counts["released"] >= 1)
        assert [(row["id"], row["attempts"], row["reserved_until"]) for row in jobs(observer, shop)] == [(id, 0, None)]
        session.commit() if commits else session.rollback()
    clock.advance(1 if commits else 30)
    shop.drain()
    assert got == [7 if commits else "timeout"]


@on_servers
def test_no_timeout_overtakes_a_sender_that_was_told_accepted(shop, engine, clock, waiter, got):
    waiter()
    shop.drain()
    clock.advance(DAYS)
    with engine.connect().execution_options(isolation_level="READ COMMITTED") as connection:
        assert shop.signal(connection, "paid", 7) == "accepted"
        assert statuses(shop.drain()) == ["released"]
        connection.commit()
    clock.advance(1)
    shop.drain()
    assert got == [7]


@on_servers
@pytest.mark.parametrize("snapshot", ["before the job", "before the wait", "before the settlement"])
def test_a_sender_with_an_old_snapshot_wakes_the_job_or_has_to_start_over(shop, engine, waiter, got, snapshot):
    with engine.connect().execution_options(isolation_level="REPEATABLE READ") as connection:

        def take(now):
            if snapshot == now:
                connection.execute(tables_of(shop).jobs.select()).all()

        take("before the job")
        waiter()
        take("before the wait")
        with SteppedWorker(shop) as worker:
            worker.stalled.add("settler")
            worker.advance(0.1)
            take("before the settlement")
        try:
            shop.signal(connection, "paid", 7)
        except sa.exc.OperationalError:
            assert engine.dialect.name == "postgresql"
            connection.rollback()
            shop.signal(connection, "paid", 7)
        connection.commit()
    shop.drain()
    assert got == [7]


@pytest.mark.parametrize("kind", ["signal", "mailbox"])
def test_a_suspension_changes_the_row_that_senders_write(shop, observer, kind):
    """Only then does a sender on another Galera node conflict with it: Galera replicates changed rows, and no locks."""

    def flow(context):
        return context.wait_for("paid") if kind == "signal" else context.receive("payment", "paid")

    def read_row():
        with observer.connect() as connection:
            return connection.execute(tables_of(shop).signals.select()).one()

    start(shop, flow)
    with SteppedWorker(shop) as worker:
        worker.stalled.add("settler")
        worker.advance(0.1)
        running = read_row()
        worker.stalled.clear()
        worker.run_until(lambda: worker.counts["released"] == 1)
    suspended = read_row()
    assert suspended.state == running.state == "waiting"
    assert timedelta(0) < suspended.expires_at - running.expires_at < timedelta(seconds=2)


@pytest.mark.databases("mysql", "mariadb")
@pytest.mark.parametrize("job", ["running", "failed"])
def test_a_sender_locks_neither_a_running_job_nor_the_gap_of_a_missing_one(shop, engine, observer, waiter, job):
    id = waiter()
    shop.drain()
    wake(shop, id)
    claimed = shop.claim() if job == "running" else shop.cancel(id)
    with Session(engine) as session:
        assert shop.signal(session, "paid") == "accepted"
        shop.renew(claimed[0]) if job == "running" else waiter("another")


def test_signals_that_race_with_their_timeouts_agree_with_the_jobs(shop):
    ended = {}

    @shop.job(name="waiter")
    def wait(context: JobContext, number: int) -> None:
        try:
            context.wait_for(f"paid:{number}", timeout=0.05)
            ended[number] = "accepted"
        except SignalTimeout:
            ended[number] = "late"

    def pay(number):
        wait.enqueue_now(number)
        time.sleep(number * 0.02)
        return send(shop, f"paid:{number}")

    with working(shop):
        answers = in_threads(12, pay)
        eventually(lambda: len(ended) == 12)
    assert answers == [ended[number] for number in range(12)]


def test_of_several_senders_one_is_accepted(shop):
    assert sorted(in_threads(4, lambda number: send(shop, "paid", number))) == ["accepted", "duplicate", "duplicate", "duplicate"]


@pytest.mark.parametrize("first", ["waits", "has failed", "has taken it"])
def test_a_key_serves_one_job(shop, waiter, first):
    id = waiter()
    shop.drain()
    if first == "has failed":
        wake(shop, id)
        shop.fail(shop.claim()[0], "broken")
    elif first == "has taken it":
        send(shop, "paid")
        shop.drain()
    waiter()
    (run,) = shop.drain()
    assert (run.status, type(run.error)) == ("failed", StepError)
    for text in ("'paid'", f"job {id}", "context.receive()"):
        assert text in str(run.error)


@pytest.mark.parametrize("signal_comes", ["before the new wait", "after it"])
def test_a_live_job_takes_the_key_of_a_cancelled_one(shop, waiter, got, signal_comes):
    old = waiter()
    shop.drain()
    shop.cancel(old)
    new = waiter()
    if signal_comes == "after it":
        shop.drain()
    assert send(shop, "paid", 7) == "accepted"
    assert (statuses(shop.drain()), got) == (["done"], [7])
    shop.failed.retry(id=old)
    assert statuses(shop.drain()) == ["failed"]
    assert f"job {new}" in shop.failed.get(old).error_message


@any_database
@pytest.mark.parametrize("is_sent", [True, False])
def test_a_cancelled_job_keeps_a_key_that_was_taken_or_has_timed_out(shop, waiter, is_sent):
    def flow(context):
        with suppress(SignalTimeout):
            context.wait_for("paid", timeout=0)
        context.sleep("nap", 60)

    if is_sent:
        send(shop, "paid")
    old = start(shop, flow)
    shop.drain()
    shop.cancel(old)
    waiter()
    assert statuses(shop.drain()) == ["failed"]


@any_database
@pytest.mark.parametrize("method", ["signal", "post"])
def test_a_value_whose_session_is_never_committed_is_warned_of(shop, engine, caplog, method):
    with Session(engine) as session:
        getattr(shop, method)(session, "rolled back")
        session.rollback()
        assert caplog.text == ""
        getattr(shop, method)(session, "paid")
    assert f"queue.{method}() was called at {__file__}" in caplog.text
    assert "never committed" in caplog.text


def test_a_key_is_free_when_its_waiting_job_is_gone(shop, observer, waiter, got):
    id = waiter()
    shop.drain()
    shop.cancel(id)
    shop.failed.forget(id=id)
    assert (count(observer, shop, "steps"), count(observer, shop, "signals")) == (0, 0)
    waiter()
    assert statuses(shop.drain()) == ["released"]


def test_a_cancelled_job_resumes_with_the_signal_that_came_meanwhile(shop, clock, waiter, got):
    id = waiter()
    shop.drain()
    shop.cancel(id)
    assert send(shop, "paid", 7) == "accepted"
    clock.advance(days=40)
    assert [(signal.key, signal.job) for signal in shop.untaken_signals()] == [("paid", id)]
    assert send(shop, "paid", 8) == "duplicate"
    shop.failed.retry(id=id)
    shop.drain().assert_all_done()
    assert (got, shop.untaken_signals()) == ([7], [])


@pytest.mark.parametrize(("days", "options"), [(30, {}), (2, {"expire_after": timedelta(days=2)})])
def test_a_key_is_used_until_it_expires(shop, clock, waiter, got, days, options):
    send(shop, "paid", 1, **options), send(shop, "other", 1, **options)
    clock.advance(days=days - 1)
    assert (send(shop, "paid", 2), len(shop.untaken_signals())) == ("duplicate", 2)
    clock.advance(days=1, seconds=1)
    assert shop.untaken_signals() == []
    assert send(shop, "paid", 3) == "accepted"
    waiter(), waiter("other", timedelta(0))
    shop.drain()
    assert got == [3, "timeout"]


def test_workers_delete_expired_signals_except_those_of_jobs_that_are_there(shop, clock, observer, waiter):
    with shop.begin() as session:
        for number in range(600):
            shop.signal(session, f"nobody:{number}")
    waiter("held", None)
    shop.drain()
    clock.advance(days=31)
    send(shop, "fresh")
    with SteppedWorker(shop) as worker:
        worker.maintain(100)
        worker.maintain(1)
    with observer.connect() as connection:
        assert sorted(connection.scalars(sa.select(tables_of(shop).signals.c.key))) == ["fresh", "held"]


def test_keys_differ_in_every_character(shop, waiter, got):
    keys = ["a", "A", "a ", "ä", "🙂" * 200]
    for key in keys:
        waiter(key)
    shop.drain()
    assert [send(shop, key, key) for key in keys] == ["accepted"] * 5
    assert {signal.key for signal in shop.untaken_signals()} == set(keys)
    shop.drain()
    assert sorted(got) == sorted(keys)


@any_database
def test_a_bad_signal_is_refused_before_anything_is_written(shop, observer):
    for key, value, error in [
        ("", 1, OptionError),
        (7, 1, OptionError),
        ("a", object(), ArgumentError),
        ("a", "x" * 70_000, ArgumentError),
    ]:
        with pytest.raises(error):
            send(shop, key, value)
    with observer.connect() as connection, pytest.raises(NotTransactional):
        shop.signal(connection, "paid")
    with pytest.raises(TypeError):
        shop.signal("paid", 7)
    assert count(observer, shop, "signals") == 0


def test_async_handlers_and_senders(shop, got):
    @shop.job(name="child")
    async def child(number: int) -> int:
        return number

    @shop.job(name="flow")
    async def flow(context: JobContext) -> None:
        paid = await context.wait_for_async("paid", timeout=60)
        await context.sleep_async("nap", 0.05)
        got.append((paid, await context.join_async("children", [child.bind(1), child.bind(2)])))

    async def pay():
        async with shop.begin_async() as session:
            return await shop.signal_async(session, "paid", value=7)

    id = flow.enqueue_now().id
    with working(shop):
        eventually(lambda: shop.lookup(id).state == "delayed")
        assert asyncio.run(pay()) == "accepted"
        eventually(lambda: got)
    assert got == [(7, [1, 2])]


@on_servers
def test_a_job_that_has_found_its_key_locked_is_woken_by_a_later_signal(shop, engine, clock):
    got = []
    first = start(shop, lambda context: context.wait_for("paid"), name="first")
    shop.drain()
    shop.cancel(first)
    with Session(engine) as sender:

        def flow(context):
            try:
                got.append(context.wait_for("paid"))
            finally:
                sender.rollback()

        shop.signal(sender, "paid", 1)
        shop.failed.forget(id=first)
        start(shop, flow)
        shop.drain()
    assert send(shop, "paid", 2) == "accepted"
    clock.advance(days=1)
    shop.drain()
    assert got == [2]


@on_servers
def test_the_second_job_that_waits_for_a_key_fails_although_it_has_found_the_key_locked(shop, engine, clock):
    start(shop, lambda context: context.wait_for("paid"), name="first")
    shop.drain()
    with Session(engine) as sender:

        def flow(context):
            try:
                context.wait_for("paid")
            finally:
                sender.rollback()

        shop.signal(sender, "paid")
        second = start(shop, flow, max_attempts=1)
        shop.drain()
    send(shop, "paid")
    clock.advance(days=1)
    shop.drain()
    assert shop.lookup(second).state == "failed"


@on_servers
def test_of_two_jobs_that_reach_one_key_at_once_one_fails(shop, observer):
    @shop.job(name="flow", max_attempts=1)
    def flow(context: JobContext, number: int) -> None:
        context.wait_for(f"paid:{number}")

    def is_at_rest():
        later = datetime.now(UTC) + timedelta(days=1)
        return all(row["available_at"].replace(tzinfo=UTC) > later for row in jobs(observer, shop))

    with shop.begin() as session:
        for number in range(80):
            flow.push(session, number // 2)
    with working(shop, concurrency=8):
        eventually(is_at_rest)
    assert shop.failed.count() == 40
