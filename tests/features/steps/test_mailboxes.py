"""
Mailboxes: each value is received once, in the order of the commits.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, JobContext, SignalTimeout, StepError
from tests.support.internals import own_database, tables_of
from tests.support.rows import in_threads, listening
from tests.support.stepped import SteppedWorker
from tests.support.steps import SERVERS, count, failing, post, send, start, start_async, statuses
from tests.support.workers import Gate, eventually, working

any_database = pytest.mark.any_database
on_servers = pytest.mark.databases(*SERVERS)


@pytest.fixture
def got():
    return []


@pytest.fixture
def reader(shop, got):
    """Pushes a job that receives so many times, and notes each value or timeout."""

    @shop.job(name="reader")
    def read(context: JobContext, times: int, key: str, timeout: float | None) -> None:
        for number in range(times):
            try:
                value = context.receive(f"message {number}", key, timeout=timeout)
            except SignalTimeout:
                value = "timeout"
            context.step(f"note {number}", got.append, value)

    return lambda times=1, key="chat", timeout=None: read.enqueue_now(times, key, timeout).id


def test_values_arrive_once_and_in_order_also_from_before_the_job(shop, engine, reader, got):
    post(shop, "chat", *range(11))
    with Session(engine) as session:
        shop.post(session, "chat", "never")
        session.rollback()
    reader(13)
    shop.drain(stopping=True)
    post(shop, "chat", None, date(2027, 1, 2), "left over")
    assert statuses(shop.drain()) == ["done"]
    assert got == [*range(11), None, date(2027, 1, 2)]
    assert [signal.key for signal in shop.untaken_signals()] == ["chat"]
    reader()
    assert (statuses(shop.drain()), got[-1], shop.untaken_signals()) == (["done"], "left over", [])


def test_a_timeout_leaves_the_mailbox_open(shop, clock, reader, got):
    reader(2, timeout=60)
    shop.drain()
    clock.advance(61)
    shop.drain()
    post(shop, "chat", "approved")
    assert (statuses(shop.drain()), got) == (["done"], ["timeout", "approved"])


def test_a_post_between_the_wait_and_its_settlement_is_not_lost(shop):
    def posting(context):
        try:
            yield
        finally:
            post(shop, "chat", 7)

    start(shop, lambda context: context.receive("message", "chat"), middleware=[posting])
    assert statuses(shop.drain()) == ["released", "done"]


@on_servers
def test_an_open_sender_holds_up_the_timeout_but_no_earlier_value(shop, engine, clock, reader, got):
    reader(2, timeout=60)
    shop.drain()
    post(shop, "chat", 1)
    with Session(engine) as session:
        shop.post(session, "chat", 2)
        assert (statuses(shop.drain(limit=1)), got) == (["released"], [1])
        session.commit()
    clock.advance(61)
    assert (statuses(shop.drain()), got) == (["done"], [1, 2])


@on_servers
def test_a_sender_with_an_old_snapshot_takes_the_next_number_or_has_to_start_over(shop, engine, reader, got):
    with engine.connect().execution_options(isolation_level="REPEATABLE READ") as connection:
        connection.execute(tables_of(shop).signals.select()).all()
        post(shop, "chat", 1)
        reader(2)
        shop.drain()
        try:
            shop.post(connection, "chat", 2)
        except sa.exc.OperationalError:
            assert engine.dialect.name == "postgresql"
            connection.rollback()
            shop.post(connection, "chat", 2)
        connection.commit()
    assert (statuses(shop.drain()), got) == (["done"], [1, 2])


@pytest.mark.integration
def test_a_worker_receives_from_racing_senders_in_the_order_of_their_commits(shop, reader, got):
    committed = []

    def chat(sender):
        for number in range(10):
            with shop.begin() as session:
                shop.post(session, "chat", [sender, number])
                committed.append([sender, number])

    reader(40)
    with working(shop):
        in_threads(4, chat)
        eventually(lambda: len(got) == 40)
    assert got == committed


def test_a_mailbox_serves_one_job_at_a_time(shop, reader, got):
    first = reader()
    shop.drain()
    second = reader(2)
    assert statuses(shop.drain()) == ["failed"]
    assert f"job {first} receives from the mailbox 'chat'" in shop.failed.get(second).error_message
    shop.cancel(first)
    post(shop, "chat", 1)
    shop.failed.retry(id=second)
    assert (statuses(shop.drain()), got) == (["released"], [1])
    shop.failed.retry(id=first)
    assert statuses(shop.drain()) == ["failed"]
    assert f"job {second} receives" in shop.failed.get(first).error_message


@any_database
def test_a_newer_job_takes_over_from_one_that_does_not_wait_for_it_but_not_the_reverse(shop, clock, got):
    def flow(context):
        context.step("note", got.append, context.receive("first", "chat"))
        context.sleep("nap", 60 if context.name == "old" else 600)
        context.receive("second", "chat")

    post(shop, "chat", 1, 2, 3)
    start(shop, flow, name="old")
    start(shop, flow, name="new")
    assert (statuses(shop.drain()), got) == (["released"] * 2, [1, 2])
    clock.advance(61)
    assert statuses(shop.drain()) == ["failed"]


@on_servers
def test_a_value_goes_to_one_job_if_a_newer_one_races_its_receiver_for_it(shop, clock, got):
    def flow(context):
        for name in ("first", "second"):
            context.step(f"note {name}", got.append, (context.name, context.receive(name, "chat")))
            context.sleep(f"after {name}", 60)

    def hold(connection, cursor, statement, *rest):
        for beginning in list(gates):
            if statement.startswith(beginning):
                gates.pop(beginning).pass_through()

    post(shop, "chat", 1, 2)
    old = start(shop, flow, name="old", push={"queue": "old"})
    shop.drain()
    clock.advance(61)
    new = start(shop, flow, name="new", push={"queue": "new"})
    hand_over, deletion = Gate(), Gate()
    gates = {"UPDATE sqlqueue_signals SET job_id": hand_over, "DELETE FROM sqlqueue_signals": deletion}
    with listening(own_database(shop).engine, "before_cursor_execute", hold), ThreadPoolExecutor() as threads:
        new_run = threads.submit(shop.drain, queues="new")
        hand_over.await_arrivals()  # the new job has seen that the old one does not wait for the mailbox
        old_run = threads.submit(shop.drain, queues="old")
        deletion.await_arrivals()  # the old job has read the second value
        hand_over.open()
        new_run.result()
        deletion.open()
        old_run.result()
    assert got == [("old", 1), ("new", 2)]
    assert f"job {new} receives" in shop.failed.get(old).error_message


def test_values_expire_unless_their_job_is_there_and_nothing_is_left(shop, clock, observer, reader, got):
    def sweep():
        with SteppedWorker(shop) as worker:
            worker.maintain(100)

    id = reader(key="held")
    shop.drain()
    shop.cancel(id)
    post(shop, "held", "held")
    post(shop, "chat", "expired")
    post(shop, "chat", "kept", expire_after=timedelta(days=60))
    post(shop, "chat", "expired too", expire_after=60)
    clock.advance(days=31)
    sweep()
    post(shop, "chat", "unswept", expire_after=60)
    post(shop, "chat", "new")
    clock.advance(61)
    shop.failed.retry(id=id)
    shop.drain()
    reader(3, timeout=0)
    shop.drain()
    assert got == ["held", "kept", "new", "timeout"]
    clock.advance(days=61)
    sweep()
    assert count(observer, shop, "signals") == 0


def test_keys_differ_in_every_character(shop, reader, got):
    keys = ["a", "A", "a ", "ä", "\\t", "🙂" * 200]
    for key in keys:
        reader(key=key)
    shop.drain()
    for key in keys:
        post(shop, key, key)
        shop.drain()
    assert got == keys


@any_database
def test_mixing_up_a_signal_and_a_mailbox_is_refused_on_both_sides(shop, reader):
    send(shop, "paid")
    post(shop, "chat", 1)
    with pytest.raises(StepError, match=r"use queue\.signal"):
        post(shop, "paid", 1)
    with pytest.raises(StepError, match=r"use queue\.post"):
        send(shop, "chat")
    reader(key="paid")
    start(shop, lambda context: context.wait_for("chat"))
    assert [(run.status, type(run.error)) for run in shop.drain()] == [("failed", StepError)] * 2


def test_async_handlers_and_senders(shop):
    async def say():
        async with shop.begin_async() as session:
            await shop.post_async(session, "chat", value="hello")

    id = start_async(shop, lambda context: context.receive_async("message", "chat"), keep=60)
    shop.drain()
    asyncio.run(say())
    assert (statuses(shop.drain()), shop.result(id)) == (["done"], "hello")


@any_database
def test_fake_checks_and_records_posts(shop):
    with shop.fake() as pushed:
        post(shop, "chat", 1, 2)
        with pytest.raises(ArgumentError, match="at most 65,536"):
            post(shop, "chat", "x" * 70_000)
    assert (pushed.posts, shop.untaken_signals()) == ({"chat": [1, 2]}, [])


def test_a_received_value_gives_the_attempts_back(shop):
    crashes = [failing(1) for _ in range(4)]
    post(shop, "chat", *range(4))
    start(shop, lambda context: [(context.receive(f"bid {n}", "chat"), crash()) for n, crash in enumerate(crashes)], max_attempts=2)
    assert statuses(shop.drain()) == ["retrying"] * 4 + ["done"]
