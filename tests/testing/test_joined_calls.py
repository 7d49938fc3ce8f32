"""
Calls that join a test's transaction if they get its session.
"""

from __future__ import annotations

import pytest
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import JobNotFinished, OptionError, Queue


def define(queue):
    @queue.job(name="report", schedule="0 3 * * *", keep=60)
    def report() -> int:
        return 7

    return report


@pytest.mark.parametrize("name", ["report", "stored"])
def test_a_schedule_s_run_is_rolled_back_and_seen_only_through_the_session(queue, engine, name):
    report = define(queue)
    with Session(engine) as session:
        queue.schedules.set(session, "stored", report.bind(), every=3600)
        id = queue.schedules.run(name, session=session).id
        assert queue.lookup(id) is None
        assert queue.lookup(id, session=session).state == "pending"
        assert queue.get(id, session=session.connection()).name == "report"
        with pytest.raises(JobNotFinished):
            queue.result(id, session=session)
    assert queue.size("default") == 0


@pytest.mark.any_database
def test_a_schedule_s_run_is_committed_with_the_session(queue, engine):
    define(queue)
    with queue.inline() as ran, Session(engine) as session:
        queue.schedules.run("report", session=session)
        assert not list(ran)
        session.commit()
    assert [run.status for run in ran] == ["done"]
    with queue.fake() as pushed, Session(engine) as session, session.begin():
        queue.schedules.run("report", session=session)
    pushed.assert_pushed_once("report")


@pytest.mark.any_database
def test_a_wrong_session_is_refused(queue, engine):
    with pytest.raises(TypeError, match="lookup"):
        queue.lookup(1, session=engine)
    with Session(engine) as session, pytest.raises(OptionError, match="wait and session"):
        queue.result(1, wait=1, session=session)


async def test_the_async_calls_take_an_async_session(tmp_path):
    engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/test.db")
    with Queue(engine) as queue:
        define(queue)
        async with engine.begin() as connection:
            await connection.run_sync(queue.metadata.create_all)
        async with AsyncSession(engine) as session:
            id = (await queue.schedules.run_async("report", session=session)).id
            assert (await queue.get_async(id, session=session)).name == "report"
            await queue.drain_async(session)
            assert (await queue.lookup_async(id, session=session)).state == "done"
            assert await queue.result_async(id, session=session) == 7
            with pytest.raises(TypeError, match="lookup_async"):
                queue.lookup(id, session=session)
        assert await queue.lookup_async(id) is None
        assert await queue.get_async((await queue.schedules.run_async("report")).id) is not None
    await engine.dispose()


def test_the_session_chooses_the_shard(tmp_path):
    with Queue(shards={name: f"sqlite:///{tmp_path}/{name}.db" for name in ("eu", "us")}) as queue:
        define(queue)
        with queue.shard("us").begin() as session:
            queue.metadata.create_all(session.connection())
            pushed = queue.schedules.run("report", session=session)
            assert (pushed.shard, queue.lookup(pushed.id, session=session).name) == ("us", "report")
