"""
`Retry` and `retry_on`: a handler chooses which errors get another attempt, and when.
"""

import asyncio
import time
from datetime import timedelta
from decimal import Decimal
from typing import Annotated

import pytest
from freezegun import freeze_time
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, OptionError, Queue, Reason, Release, Retry, Sensitive
from sqlqueue.middleware import FailOn, ThrottlesExceptions
from sqlqueue.testing import Clock, worker_dies
from tests.support.producers import Order, make_orders, order_ids
from tests.support.workers import work_off

on_sqlite = pytest.mark.databases("sqlite")


def unreachable(delay=None):
    try:
        raise ConnectionError("the bank is down")
    except ConnectionError as error:
        raise Retry(delay) from error


def test_retry_uses_attempts_and_records_its_cause(queue, engine, observer):
    make_orders(engine)

    @queue.job(name="pay", max_attempts=3, backoff=Fixed(3600))
    def pay(session: Session):
        session.add(Order())
        unreachable(delay=0)

    id = pay.enqueue_now().id
    assert work_off(queue).counts == {"retrying": 2, "failed": 1}
    failed = queue.failed.get(id)
    assert (failed.attempts, failed.reason, failed.error_class, failed.error_message) == (
        3,
        "exception",
        "ConnectionError",
        "the bank is down",
    )
    assert "raise Retry(delay) from error" in failed.traceback
    assert [one.error for one in queue.lookup(id).errors] == ["ConnectionError: the bank is down"] * 3
    assert order_ids(observer) == []


@on_sqlite
@pytest.mark.parametrize(("delay", "seconds"), [(None, 600), (timedelta(hours=2), 7200)])
def test_the_delay_replaces_the_backoff(queue, delay, seconds):
    queue.job(name="pay", backoff=Fixed(600))(lambda: unreachable(delay)).enqueue_now()
    [run] = queue.drain()
    assert type(run.error) is ConnectionError
    Clock(queue).advance(seconds=seconds - 120)
    assert not queue.drain()
    Clock(queue).advance(seconds=120)
    assert [run.attempt for run in queue.drain()] == [2]


@on_sqlite
def test_retry_may_be_returned_and_needs_no_cause(queue):
    id = queue.job(name="pay", max_attempts=2)(lambda: Retry(0)).enqueue_now().id
    assert queue.drain().counts == {"retrying": 1, "failed": 1}
    assert queue.failed.get(id).error_message == "its handler has asked for another attempt"


@on_sqlite
def test_a_retry_after_the_deadline_fails_at_once(queue):
    id = queue.job(name="pay", deadline=600)(lambda: unreachable(3600)).enqueue_now().id
    queue.drain()
    assert (queue.failed.get(id).reason, queue.failed.get(id).error_class) == (Reason.DEADLINE_EXCEEDED, "ConnectionError")


@on_sqlite
def test_the_cause_of_a_sensitive_job_is_recorded_without_its_message(queue):
    @queue.job(name="pay", max_attempts=1)
    def pay(card: Annotated[str, Sensitive]):
        raise Retry from ValueError(card)

    id = pay.enqueue_now("4111-" + "secret").id
    queue.drain()
    failed = queue.failed.get(id)
    assert failed.error_class == "ValueError"
    assert "secret" not in failed.error_message + failed.traceback


@on_sqlite
def test_middleware_lets_a_retry_pass_and_counts_its_cause(queue):
    job = queue.job(name="pay", middleware=[FailOn(Exception), ThrottlesExceptions(1, per=600, on=ConnectionError)])(lambda: unreachable(0))
    job.enqueue_now()
    assert [run.status for run in queue.drain()] == ["retrying", "released"]


@on_sqlite
def test_the_delay_holds_for_all_items_of_a_chunk(queue):
    @queue.chunked(name="pay", backoff=Fixed(0))
    def pay(numbers: list[int]):
        unreachable(600)

    with queue.begin() as session:
        queue.push_many(session, [pay.bind(number) for number in range(20)])
    assert queue.drain().counts == {"retrying": 20}


@on_sqlite
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("error", "status"),
    [
        (ConnectionResetError(), "retrying"),
        (KeyError(), "retrying"),
        (Retry(), "retrying"),
        (ExceptionGroup("tasks", [ConnectionError(), KeyError()]), "retrying"),
        (ExceptionGroup("tasks", [ConnectionError(), ValueError()]), "failed"),
        (ValueError(), "failed"),
    ],
)
def test_only_the_listed_errors_are_retried(queue, error, status, is_async):
    def plain():
        raise error

    async def awaited():
        raise error

    id = queue.job(name="pay", retry_on=(ConnectionError, KeyError))(awaited if is_async else plain).enqueue_now().id
    assert queue.drain().counts == {status: 1}
    if status == "failed":
        assert (queue.failed.get(id).reason, queue.failed.get(id).error_class) == ("exception", type(error).__name__)


@on_sqlite
def test_what_is_not_the_handlers_error_is_retried_as_usual(queue):
    def broken_middleware(context, call_next):
        raise ValueError

    async def slow():
        await asyncio.sleep(60)

    def checkpoint(context: JobContext, session: Session):
        session.add(Order())  # its table is missing
        context.checkpoint(1)

    def flushed_later(session: Session):
        session.add(Order())

    job = queue.job(name="fine", retry_on=())(lambda: None)
    job.enqueue_now()
    with worker_dies(queue):
        queue.drain()
    Clock(queue).advance(minutes=2)
    assert queue.drain().counts == {"done": 1}

    with queue.begin() as session:
        queue.push_named(session, "fine", {"unknown": 1})
    queue.job(name="middleware", retry_on=(), middleware=[broken_middleware])(lambda: None).enqueue_now()
    queue.job(name="slow", retry_on=(), timeout=0.01)(slow).enqueue_now()
    queue.job(name="sleeps", retry_on=(), timeout=0.01)(lambda: [time.sleep(0.01) for _ in range(6000)]).enqueue_now()
    queue.job(name="checkpoint", retry_on=())(checkpoint).enqueue_now()
    queue.job(name="flushed_later", retry_on=())(flushed_later).enqueue_now()
    assert queue.drain().counts == {"retrying": 6}


@on_sqlite
def test_all_bad_items_of_a_chunk_fail_at_once_and_the_good_one_is_done(queue):
    @queue.chunked(name="book", retry_on=ConnectionError)
    def book(numbers: list[int]):
        if numbers != [3]:
            raise ValueError

    with queue.begin() as session:
        queue.push_many(session, [book.bind(number) for number in range(10)])
    assert queue.drain().counts == {"failed": 9, "done": 1}


@pytest.mark.parametrize("value", ["ConnectionError", ConnectionError(), (ConnectionError, int)])
def test_retry_on_takes_only_exception_classes(value):
    with pytest.raises(OptionError, match="retry_on must be an exception class"):
        Queue().job(retry_on=value)


@pytest.mark.parametrize("kind", [Retry, Release])
@pytest.mark.parametrize(
    ("delay", "seconds"),
    [
        (-0.2, 0),
        (timedelta(seconds=-1), 0),
        ("-1", 0),
        ("Sun, 06 Nov 1994 08:49:37 GMT", 0),
        (" 3600 ", 3600),
        (b"3600", 3600),
        ("6m0s", 360),
        (Decimal("1.5"), 1.5),
    ],
)
def test_a_delay_may_have_passed_or_come_from_a_header(kind, delay, seconds):
    assert kind(delay).delay == seconds


def test_a_date_in_a_header_is_waited_for():
    with freeze_time("2026-01-31 12:00:00"):
        assert Retry("Sat, 31 Jan 2026 13:00:00 GMT").delay == Retry("Sat Jan 31 13:00:00 2026").delay == 3600


@on_sqlite
@pytest.mark.parametrize(("delay", "counts"), [(-0.2, {"retrying": 4, "failed": 1}), ("3600", {"retrying": 1})])
def test_such_a_delay_is_obeyed_with_retry_on(queue, delay, counts):
    queue.job(name="pay", retry_on=KeyError, backoff=Fixed(60))(lambda: unreachable(delay)).enqueue_now()
    assert queue.drain().counts == counts


@on_sqlite
@pytest.mark.parametrize("kind", [Retry, Release])
@pytest.mark.parametrize("delay", ["soon", "", float("nan"), 10**400, True, Decimal("sNaN")], ids=lambda delay: str(delay)[:5])
def test_an_unreadable_delay_is_named_and_retried_whatever_retry_on_says(queue, kind, delay):
    queue.job(name="pay", retry_on=KeyError)(lambda: kind(delay)).enqueue_now()
    [run] = queue.drain()
    assert (run.status, isinstance(run.error, OptionError), str(run.error)[:10]) == ("retrying", True, "delay must")
