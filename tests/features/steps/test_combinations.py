"""
Jobs that wait, together with other features.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Annotated
from unittest import mock

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue, Sensitive, chain
from tests.support.encryption import dump, key
from tests.support.steps import ENTRIES, count, send, start, statuses, write
from tests.support.workers import eventually, jobs, working

if TYPE_CHECKING:
    from decimal import Context as OnlyForTypes

any_database = pytest.mark.any_database


def order(queue, **options):
    """A job with a step, a signal and a join."""

    @queue.job(name="child")
    def child(session: Session, entry: str) -> str:
        return write(session, entry)

    @queue.job(name="order", **options)
    def order(context: JobContext, number: int) -> None:
        context.step("reserve", write, f"reserve {number}")
        paid = context.wait_for(f"paid:{number}", timeout=600)
        (quote,) = context.join("Preise ✓ 😀", [child.bind(f"quote {number}")])
        context.step("ship", write, f"ship {paid} {quote}")

    return order


def entries_of(*numbers):
    return sorted(entry for n in numbers for entry in (f"reserve {n}", f"quote {n}", f"ship {n} quote {n}"))


@pytest.mark.parametrize("gate", ["order key", "limit"])
def test_threads_run_each_step_once_and_leave_no_rows(shop, written, observer, gate):
    job = order(shop, **({"limit": 1} if gate == "limit" else {}))
    with working(shop, concurrency=4), working(shop, concurrency=4):
        for number in range(8):
            job.options(**({"ordered_by": f"key {number % 2}"} if gate == "order key" else {})).enqueue_now(number)
        assert {send(shop, f"paid:{number}", number) for number in range(8)} == {"accepted"}
        eventually(lambda: not jobs(observer, shop))
    assert written() == entries_of(*range(8))
    assert count(observer, shop, "steps") == 0


@any_database
def test_children_and_signals_stay_on_the_shard_of_their_job(tmp_path):
    engines = {name: sa.create_engine(f"sqlite:///{tmp_path}/{name}.db") for name in ("eu", "us")}
    with Queue(shards=engines, prefix="q_") as queue:
        for engine in engines.values():
            queue.metadata.create_all(engine)
            ENTRIES.create(engine)
        job = order(queue)
        for name in engines:
            job.options(shard=name).enqueue_now(1)
        queue.drain()
        for engine in engines.values():
            with Session(engine) as session, session.begin():
                assert queue.signal(session, "paid:1", 1) == "accepted"
        queue.drain()
    for engine in engines.values():
        with engine.connect() as connection:
            assert sorted(connection.scalars(sa.select(ENTRIES.c.entry))) == entries_of(1)


@any_database
def test_the_sensitive_arguments_of_children_are_encrypted(queue, database, observer):
    with Queue(database.url, encryption_keys=[key(1)]) as shop:

        @shop.job(name="child", queue="children")
        def child(token: Annotated[str, Sensitive]) -> int:
            return len(token)

        got = []
        start(shop, lambda context: got.append(context.join("all", [child.bind("hunter2")])))
        shop.drain(queues="default")
        with observer.connect() as connection:
            assert "hunter2" not in dump(connection, shop)
        shop.drain()
        assert got == [[7]]


@any_database
def test_a_chain_goes_on_when_its_waiting_link_is_done(shop, written):
    chain(order(shop).bind(1), shop.job(name="last")(lambda: None).bind()).enqueue_now()
    assert statuses(shop.drain()) == ["released"]
    send(shop, "paid:1", 1)
    assert [run.name for run in shop.drain()] == ["order", "child", "order", "last"]


def typed(client: OnlyForTypes) -> int:
    return 1


class Service:
    def method(self, session: Session, entry: str) -> str:
        return write(session, entry)

    def __call__(self, session: Session, entry: str) -> str:
        return write(session, entry)


@any_database
@pytest.mark.parametrize(
    "call",
    [
        lambda context: context.step("s", typed, None),
        lambda context: context.step("s", Service().method, "x"),
        lambda context: context.step("s", Service(), "x"),
        lambda context: context.step("s", functools.partial(write, entry="x")),
        lambda context: context.step("s", mock.Mock(return_value=1), 1),
        lambda context: context.step("s", mock.create_autospec(write, return_value="x"), "x"),
        lambda context: context.step("s", functools.lru_cache(typed), 1),
        lambda context: context.step("s", lambda *args, **kwargs: 1, 1, name=2, function=3),
    ],
)
def test_a_step_takes_any_kind_of_callable(shop, written, call):
    start(shop, call, max_attempts=1)
    shop.drain().assert_all_done()
