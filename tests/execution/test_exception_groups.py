"""
Outcomes that a TaskGroup has wrapped in an exception group.
"""

import asyncio

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fail, Fixed, Release, Retry
from sqlqueue.middleware import FailOn
from sqlqueue.testing import Clock
from tests.support.producers import Order, make_orders, order_ids
from tests.support.workers import work_off

pytestmark = pytest.mark.databases("sqlite")


async def in_group(*calls):
    async with asyncio.TaskGroup() as group:
        for call in (*calls, asyncio.Event().wait):
            group.create_task(call())


def raising(error):
    async def call():
        raise error

    return call


@pytest.mark.parametrize("place", ["handler", "plain handler", "middleware", "plain middleware"])
@pytest.mark.parametrize(
    ("make", "status"), [(lambda: Release(600), "released"), (lambda: Retry(600), "retrying"), (Fail, "failed"), (Discard, "discarded")]
)
def test_an_outcome_alone_in_nested_groups_is_obeyed(queue, place, make, status):
    async def awaited(*layer):
        await in_group(lambda: in_group(raising(make())))

    def plain(*layer):
        asyncio.run(awaited())

    function = plain if "plain" in place else awaited
    handler, layers = (lambda: None, [function]) if "middleware" in place else (lambda: function(), [])

    async def async_handler():
        await (awaited() if place == "handler" else asyncio.sleep(0))

    queue.job(name="pay", backoff=Fixed(0), middleware=[FailOn(ExceptionGroup), *layers])(
        handler if function is plain else async_handler
    ).enqueue_now()
    [run] = queue.drain()
    assert run.status == status
    assert [job.error_message for job in queue.failed.list()] == ["failed by its handler"] * (status == "failed")


def test_a_transactional_handler_is_rolled_back_and_released(queue, engine, observer):
    make_orders(engine)

    @queue.job(name="pay")
    def pay(session: Session):
        session.add(Order())
        session.flush()
        raise ExceptionGroup("tasks", [Release(600)])

    pay.enqueue_now()
    assert (work_off(queue).counts, order_ids(observer)) == ({"released": 1}, [])


@pytest.mark.parametrize("has_cause", [False, True])
def test_a_retry_keeps_the_error_that_it_was_raised_for(queue, has_cause):
    async def call():
        try:
            raise ConnectionError
        except ConnectionError:
            if has_cause:
                raise Retry  # noqa: B904  # the implicit context is the subject
        raise Retry

    @queue.job(name="pay", max_attempts=1)
    async def pay():
        await in_group(call)

    pay.enqueue_now()
    assert [type(run.error) for run in queue.drain()] == [ConnectionError if has_cause else Retry]


def test_of_several_outcomes_of_one_kind_the_longest_delay_counts(queue):
    @queue.job(name="pay")
    async def pay():
        await in_group(*(raising(Release(delay)) for delay in (60, 3600, 120)))

    pay.enqueue_now()
    assert queue.drain().counts == {"released": 1}
    Clock(queue).advance(seconds=3000)
    assert not queue.drain()


@pytest.mark.parametrize("other", [ValueError(), Release()])
def test_an_outcome_does_not_hide_what_else_was_raised(queue, other):
    @queue.job(name="pay")
    async def pay():
        await in_group(raising(Discard()), raising(other))

    pay.enqueue_now()
    assert [(run.status, type(run.error)) for run in queue.drain()] == [("retrying", ExceptionGroup)]
