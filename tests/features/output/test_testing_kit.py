"""
Testing a handler that emits, and an endpoint that follows.
"""

import asyncio

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import JobContext, JobNotFinished, OptionError, Queue
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.output import told
from tests.support.steps import count


def define(queue):
    @queue.job(name="answer")
    async def answer(context: JobContext, words: str):
        for word in words.split():
            await context.step_async(word, context.emit, word)
        context.emit("!")

    return answer


def endpoint(queue, id, **options):
    async def collect():
        return [item.value async for item in queue.follow_async(id, **options)]

    return asyncio.run(collect())


def test_a_drained_run_has_its_output(shop):
    id = define(shop).enqueue_now("a b").id
    [run] = shop.drain()
    assert told(run.output) == endpoint(shop, id) == ["a", "b", "!"]


def test_a_drain_in_the_tests_transaction_is_followed_there(queue, engine, observer):
    with Session(engine) as session:
        id = define(queue).push(session, "a b").id
        with pytest.raises(JobNotFinished):
            list(queue.follow(id, session=session))
        queue.drain(session).assert_all_done()
        assert told(queue.follow(id, session=session)) == ["a", "b", "!"]
        with pytest.raises(OptionError, match="timeout and session"):
            queue.follow(id, session=session, timeout=5)
    assert count(observer, queue, "output") == 0


def test_so_is_an_async_one(shop, database, server):
    async def main():
        engine = create_async_engine(sa.make_url(database.url).set(drivername=ASYNC_DRIVERS[server.name][-1]))
        async with AsyncSession(engine) as session:
            pushed = await define(shop).push_async(session, "a b")
            await shop.drain_async(session)
            items = [item async for item in shop.follow_async(pushed.id, session=session)]
        await engine.dispose()
        return items

    assert told(asyncio.run(main())) == ["a", "b", "!"]


@pytest.mark.parametrize("has_tables", [False, True])
def test_inline_has_the_output_of_its_jobs_also_in_memory(has_tables):
    engine = sa.create_engine("sqlite://", poolclass=sa.StaticPool, connect_args={"check_same_thread": False})
    queue = Queue(engine)
    if has_tables:
        queue.metadata.create_all(engine)
    answer = define(queue)
    with queue.inline():
        with Session(engine) as session, session.begin():
            id = answer.push(session, "a b").id
        assert endpoint(queue, id) == ["a", "b", "!"]
        assert told(queue.follow(id, after="1")) == ["b", "!"]
    engine.dispose()


def test_a_fake_yields_the_values_that_the_test_gives_it():
    queue = Queue()
    with queue.fake() as pushes:
        id = define(queue).push(None, "a b").id
        assert endpoint(queue, id) == []
        pushes.output[id] = ["Hel", "lo"]
        assert endpoint(queue, id) == ["Hel", "lo"]
        assert endpoint(queue, id, after=1) == ["lo"]
