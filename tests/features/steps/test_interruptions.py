"""
A step that commits early, whose COMMIT gets no answer, or that is cancelled, is neither repeated nor compensated for.
"""

from __future__ import annotations

import asyncio

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext
from tests.support.rows import Trap, apply_and_lose, at_commit
from tests.support.steps import failing, send, start, statuses, write
from tests.support.workers import change


@pytest.mark.parametrize("way", ["connection", "transaction", "block after a rollback"])
def test_a_step_cannot_commit_in_another_way_than_through_its_session(shop, written, way):
    flaky = failing(1)

    def bill(session: Session) -> None:
        if way == "block after a rollback":
            session.rollback()
            with session.begin():
                write(session, "bill")
        else:
            write(session, "bill")
            (session.connection() if way == "connection" else session.get_transaction()).commit()
        flaky()

    id = start(shop, lambda context: context.step("bill", bill), max_attempts=3)
    shop.drain()
    assert written() == []
    assert "a step must not commit" in shop.lookup(id).last_error


def test_a_step_whose_commit_got_no_answer_gives_the_attempts_back(queue, engine, observer, written):
    trap = Trap(apply_and_lose)

    def flow(context):
        with at_commit(engine, trap):
            context.step("bill", write, "bill")

    start(queue, flow, backoff=Fixed(0), max_attempts=2)
    change(observer, queue, {"attempts": 1})
    assert (statuses(queue.drain())[-1], written()) == ("done", ["bill"])


def test_a_timeout_that_ends_while_a_step_is_looked_up_cannot_be_compensated_for(shop, written):
    timeouts, flaky, calls = iter([0, None, None]), failing(1), []

    async def flow(context: JobContext):
        try:
            async with asyncio.timeout(next(timeouts)):
                await context.step_async("bill", calls.append, "bill")
        except TimeoutError:
            await context.step_async("undo", calls.append, "undo")
        await context.step_async("flaky", flaky)

    shop.job(name="flow")(flow).enqueue_now()
    assert statuses(shop.drain())[-1] == "done"
    assert calls == ["bill"]


@pytest.mark.any_database
def test_a_timeout_that_ends_while_a_signal_is_taken_cannot_be_compensated_for(shop):
    timeouts, calls = iter([0, None]), []

    async def flow(context: JobContext):
        try:
            async with asyncio.timeout(next(timeouts)):
                calls.append(await context.wait_for_async("paid"))
        except TimeoutError:
            await context.step_async("restock", calls.append, "restock")

    send(shop, "paid", "payment")
    shop.job(name="flow")(flow).enqueue_now()
    assert (statuses(shop.drain()), calls) == (["retrying", "done"], ["payment"])


def test_an_async_step_goes_on_when_a_listener_raises_after_its_commit(shop, written):
    async def bill(session: AsyncSession) -> str:
        sa.event.listen(session.sync_session, "after_commit", lambda _: 1 / 0)
        return await session.run_sync(write, "bill")

    async def flow(context: JobContext):
        results.append(await context.step_async("bill", bill))

    results = []
    shop.job(name="flow", max_attempts=1)(flow).enqueue_now()
    assert (statuses(shop.drain()), results, written()) == (["done"], ["bill"], ["bill"])
