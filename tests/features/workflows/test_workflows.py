"""
Chains and batches, on every database: what runs, in which order, how often, and what is said about it.
"""

from __future__ import annotations

from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import BoundJob, Discard, Fail, Fixed, Job, JobContext, OptionError, Queue, batch, chain, current_job
from sqlqueue.testing import Clock
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.internals import tables_of
from tests.support.rows import jobs_in
from tests.support.servers import Database
from tests.support.stepped import SteppedWorker
from tests.support.workers import work_off


@pytest.fixture
def seen() -> list[str]:
    return []


@pytest.fixture
def step(queue: Queue, seen: list[str]) -> Job[[str], None]:
    """Notes its argument. "fail …" fails for good, until `repaired` stands among what was seen."""

    @queue.job(name="step", max_attempts=2, backoff=Fixed(0))
    def step(what: str) -> None:
        if what.startswith("fail") and "repaired" not in seen:
            raise Fail(what)
        if what.startswith("raise") and f"{what} once" not in seen:
            seen.append(f"{what} once")
            raise ValueError(what)
        if what.startswith("discard"):
            raise Discard
        seen.append(what)

    return step


def push(queue: Queue, workflow: Any) -> int:
    with queue.begin() as session:
        id: int = workflow.push(session).id
    return id


def bind(step: Job[[str], None], *names: str) -> list[BoundJob]:
    return [step.bind(name) for name in names]


# --- chains -----------------------------------------------------------------------------------------------------------


def test_links_run_one_after_another(queue: Queue, step: Job[[str], None], seen: list[str], observer: Engine) -> None:
    push(queue, chain(*bind(step, "a", "b", "c")))
    assert queue.size("default") == 1
    assert queue.drain().counts == {"done": 3}
    assert seen == ["a", "b", "c"]
    assert not jobs_in(observer, queue)


def test_a_chain_is_rolled_back_with_its_transaction(queue: Queue, step: Job[[str], None], engine: Engine) -> None:
    with Session(engine) as session:
        chain(*bind(step, "a", "b")).push(session)
        session.rollback()
    assert not queue.drain()


def test_a_link_that_is_retried_keeps_its_place(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    push(queue, chain(*bind(step, "a", "raise b", "c")))
    queue.drain()
    assert seen == ["a", "raise b once", "raise b", "c"]


def test_discard_skips_a_link(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    push(queue, chain(*bind(step, "a", "discard b", "c")))
    queue.drain()
    assert seen == ["a", "c"]


def test_a_failed_link_stops_the_chain_and_a_retry_takes_it_up(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    push(queue, chain(*bind(step, "a", "fail b", "c", "d")))
    queue.drain()
    assert seen == ["a"]
    seen.append("repaired")
    assert queue.failed.retry(all=True) == 1
    queue.drain()
    assert seen == ["a", "repaired", "fail b", "c", "d"]


def test_each_link_has_options_of_its_own(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    links = step.bind("now"), step.options(delay=60, queue="mail", priority=3, headers={"tenant": "7"}).bind("later")
    push(queue, chain(*links))
    queue.drain()
    (waiting,) = queue.stats()
    assert (waiting.queue, waiting.delayed) == ("mail", 1)  # the delay counts from the end of the link before
    Clock(queue).advance(seconds=61)
    (delivery,) = queue.claim()
    assert (delivery.queue, delivery.headers) == ("mail", {"tenant": "7"})


def test_links_of_many_chains_are_written_together(queue: Queue, step: Job[[str], None]) -> None:
    with queue.begin() as session:
        for number in range(30):
            chain(*bind(step, f"a{number}", f"b{number}")).push(session)
    assert queue.drain().counts == {"done": 60}


def test_a_chain_in_a_chain_is_one_chain(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    push(queue, chain(step.bind("a"), chain(*bind(step, "b", "c")), step.bind("d")))
    queue.drain()
    assert seen == ["a", "b", "c", "d"]


def test_a_transactional_link_and_the_next_one_are_one_transaction(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    @queue.job(name="write", max_attempts=1)
    def write(session: Session, fails: bool) -> None:
        step.push(session, "written by the handler")
        if fails:
            raise ValueError

    push(queue, chain(write.bind(False), step.bind("next")))
    push(queue, chain(write.bind(True), step.bind("never")))
    queue.drain()
    assert sorted(seen) == ["next", "written by the handler"]


def test_a_claim_by_hand_goes_on_with_the_chain(queue: Queue, step: Job[[str], None]) -> None:
    push(queue, chain(*bind(step, "a", "b")))
    (first,) = queue.claim()
    assert queue.claim() == []
    queue.complete(first)
    (second,) = queue.claim()
    assert second.payload == {"what": "b"}


def test_what_a_chain_cannot_be(queue: Queue, step: Job[[str], None]) -> None:
    with pytest.raises(OptionError, match=r"1 to 100 links, not 101: use batch"):
        chain(*bind(step, *"x" * 101))
    with pytest.raises(OptionError, match="1 to 100 links, not 0"):
        chain()
    with pytest.raises(OptionError, match=r"unique: step is written later"):
        chain(step.bind("a"), step.options(unique="b").bind("b"))
    with pytest.raises(OptionError, match=r'on_conflict: step is part of a chain or batch, where "replace" is not possible'):
        chain(step.options(unique="a", on_conflict="replace").bind("a"))
    with pytest.raises(
        TypeError, match=r"a link must be a bound job, a chain or a batch, not the job step: bind its arguments with step\.bind"
    ):
        chain(step)  # type: ignore[arg-type]


def test_a_chain_whose_first_link_has_a_key_that_is_taken_is_not_written(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    links = step.options(unique="one").bind("a"), step.bind("b")
    first = push(queue, chain(*links))
    with queue.begin() as session:
        pushed = chain(*links).push(session)
    assert (pushed.id, pushed.created) == (first, False)
    queue.drain()
    assert seen == ["a", "b"]


def test_a_replacing_push_does_not_cut_off_a_chain(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    push(queue, chain(step.options(unique="one").bind("a"), step.bind("b")))
    push(queue, step.options(unique="one", on_conflict="replace").bind("c"))
    queue.drain()
    assert sorted(seen) == ["a", "b", "c"]


def test_a_damaged_chain_ends_in_the_failed_table(queue: Queue, step: Job[[str], None], observer: Engine) -> None:
    push(queue, chain(*bind(step, "a", "b")))
    jobs = tables_of(queue).jobs
    with observer.begin() as connection:
        connection.execute(sa.update(jobs).values(chain='{"chain": [7]}'))
    queue.drain()
    (failed,) = queue.failed.list()
    assert (failed.reason, failed.error_message) == ("damaged", "the job is done, but the rest of its chain is damaged")


# --- batches ----------------------------------------------------------------------------------------------------------


def callbacks(step: Job[[str], None]) -> dict[str, Any]:
    return {"on_success": step.bind("success"), "on_failure": step.bind("trouble"), "on_finish": step.bind("finish")}


def test_a_batch_counts_and_calls_back_when_all_are_done(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    id = push(queue, batch(bind(step, "a", "b", "c"), name="import", **callbacks(step)))
    state = queue.batches.get(id)
    assert state is not None
    assert (state.name, state.total, state.pending, state.progress, state.finished) == ("import", 3, 3, 0, False)
    queue.drain(limit=1)
    state = queue.batches.get(id)
    assert state is not None
    assert (state.pending, state.progress) == (2, 33)
    queue.drain()
    state = queue.batches.get(id)
    assert state is not None
    assert (state.pending, state.progress, state.finished, state.succeeded, state.failed) == (0, 100, True, True, 0)
    assert sorted(seen) == ["a", "b", "c", "finish", "success"]


def test_a_failed_member_calls_back_once_and_its_retry_lets_the_batch_succeed(
    queue: Queue, step: Job[[str], None], seen: list[str]
) -> None:
    id = push(queue, batch(bind(step, "a", "fail 1", "fail 2"), **callbacks(step)))
    queue.drain()
    assert sorted(seen) == ["a", "finish", "trouble"]
    state = queue.batches.get(id)
    assert state is not None
    assert (state.failed, state.pending, state.succeeded, state.finished) == (2, 0, False, True)
    assert list(state.failed_ids) == sorted(job.id for job in queue.failed.list())
    seen[:] = ["repaired"]
    assert queue.failed.retry(id=state.failed_ids[0]) == 1
    state = queue.batches.get(id)
    assert state is not None
    assert (state.failed, state.pending) == (1, 1)
    queue.drain()
    assert "success" not in seen
    assert queue.failed.retry(all=True) == 1
    queue.drain()
    assert seen == ["repaired", "fail 1", "fail 2", "success"]


def test_an_empty_batch_succeeds_at_its_push(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    id = push(queue, batch([], **callbacks(step)))
    state = queue.batches.get(id)
    assert state is not None
    assert (state.succeeded, state.progress) == (True, 100)
    queue.drain()
    assert sorted(seen) == ["finish", "success"]
    assert push(queue, batch([])) == 0


@pytest.mark.parametrize("stops", [False, True])
def test_stop_on_failure_skips_what_has_not_started(queue: Queue, step: Job[[str], None], seen: list[str], stops: bool) -> None:
    id = push(queue, batch(bind(step, "fail", "a", "b"), stop_on_failure=stops, **callbacks(step)))
    queue.drain()
    state = queue.batches.get(id)
    assert state is not None
    assert (state.failed, state.skipped, state.finished) == (1, 2 if stops else 0, True)
    assert ("a" in seen) is not stops


def test_a_stopped_batch_goes_on_when_what_failed_is_retried(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    id = push(queue, batch(bind(step, "fail", "a"), stop_on_failure=True, on_success=step.bind("success")))
    queue.drain(limit=1)
    seen.append("repaired")
    queue.failed.retry(all=True)
    queue.drain()
    assert seen == ["repaired", "a", "fail", "success"]
    state = queue.batches.get(id)
    assert state is not None
    assert state.succeeded


def test_a_stop_after_a_failure_reaches_the_batches_inside(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    inner = batch([step.options(priority=-5).bind("a"), batch([step.options(priority=-5).bind("b")])])
    id = push(queue, batch([step.bind("fail"), inner], stop_on_failure=True))
    queue.drain()
    assert seen == []
    state = queue.batches.get(id)
    assert state is not None
    assert (state.pending, state.failed, state.skipped) == (0, 1, 1)


def test_a_batch_that_cannot_be_read_keeps_no_other_waiting(queue: Queue, step: Job[[str], None], observer: Engine) -> None:
    bad, good = (push(queue, batch([step.bind("a")], on_success=step.bind("b"))) for _ in range(2))
    with observer.begin() as connection:
        batches = tables_of(queue).batches
        connection.execute(batches.update().where(batches.c.id == bad).values(on_success="damaged"))
    queue.drain()
    assert [info.succeeded for info in map(queue.batches.get, (bad, good)) if info is not None] == [False, True]


def test_members_of_a_cancelled_batch_are_skipped(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    inner = batch(bind(step, "c", "d"))
    id = push(queue, chain(batch([inner, *bind(step, "a", "b")], **callbacks(step)), step.bind("next")))
    (running,) = queue.claim()
    assert queue.batches.cancel(id)
    assert not queue.batches.cancel(id)
    queue.complete(running)
    assert not queue.drain(limit=1).counts["failed"]
    queue.drain()
    state = queue.batches.get(id)
    assert state is not None
    assert (state.skipped, state.cancelled, state.finished, state.succeeded) == (3, True, True, False)
    assert seen == ["finish"]


def test_a_failed_member_of_a_cancelled_batch_runs_without_it_when_it_is_retried(
    queue: Queue, step: Job[[str], None], seen: list[str]
) -> None:
    id = push(queue, batch(bind(step, "fail", "a")))
    queue.drain(limit=1)
    queue.batches.cancel(id)
    queue.drain()
    seen.append("repaired")
    assert queue.failed.retry(all=True) == 1
    queue.drain()
    assert seen == ["repaired", "fail"]


def test_every_way_out_of_the_table_counts(queue: Queue, step: Job[[str], None], seen: list[str], observer: Engine) -> None:
    jobs = bind(step, "done", "discard", "fail", "expired", "damaged", "cleared", "used up")
    jobs[3] = step.options(deadline=1).bind("expired")
    jobs[5] = step.options(queue="cleared").bind("cleared")
    id = push(queue, batch(jobs, **callbacks(step)))
    table = tables_of(queue).jobs
    with observer.begin() as connection:
        connection.execute(sa.update(table).where(table.c.payload.contains("damaged")).values(payload="no JSON"))
        connection.execute(sa.update(table).where(table.c.payload.contains("used up")).values(attempts=2))
    assert queue.clear("cleared") == 1
    Clock(queue).advance(seconds=5)
    queue.drain()
    state = queue.batches.get(id)
    assert state is not None
    assert (state.pending, state.failed, state.skipped, state.finished) == (0, 4, 1, True)
    assert sorted(seen) == ["done", "finish", "trouble"]


def test_a_member_whose_key_is_taken_does_not_count(queue: Queue, step: Job[[str], None]) -> None:
    push(queue, step.options(unique="one").bind("holder"))
    members = [step.options(unique="one").bind("a"), step.options(unique="two").bind("b"), step.bind("c")]
    id = push(queue, batch(members))
    state = queue.batches.get(id)
    assert state is not None
    assert state.total == 2
    queue.drain()
    state = queue.batches.get(id)
    assert state is not None
    assert state.succeeded


def test_everything_combines(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    inner = batch([step.bind("inner 1"), chain(*bind(step, "inner 2", "inner 3"))], on_success=chain(*bind(step, "inner ok", "and more")))
    outer = batch([chain(step.bind("before"), inner, step.bind("after")), step.bind("beside")], on_success=batch(bind(step, "x", "y")))
    id = push(queue, chain(step.bind("first"), outer, step.bind("last")))
    assert id
    queue.drain()
    assert seen[0] == "first"
    assert seen.index("before") < seen.index("inner 1") < seen.index("after") < seen.index("last")
    assert seen.index("inner 2") < seen.index("inner 3") < seen.index("after")
    assert sorted(seen) == sorted(
        ["first", "before", "inner 1", "inner 2", "inner 3", "inner ok", "and more", "after", "beside", "x", "y", "last"]
    )
    assert all(state.succeeded for state in queue.batches.list())
    assert queue.batches.list(unfinished=True) == []


def test_a_batch_in_a_chain_goes_on_when_its_failed_member_is_done(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    id = push(queue, batch([chain(batch(bind(step, "a", "fail")), step.bind("next"))], on_success=step.bind("success")))
    queue.drain()
    state = queue.batches.get(id)
    assert state is not None
    assert (state.pending, state.failed) == (0, 1)
    seen.append("repaired")
    queue.failed.retry(all=True)
    queue.drain()
    assert seen == ["a", "repaired", "fail", "next", "success"]
    state = queue.batches.get(id)
    assert state is not None
    assert (state.pending, state.failed, state.succeeded) == (0, 0, True)


def test_a_running_member_adds_others(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    @queue.job(name="spread")
    def spread(context: JobContext) -> None:
        assert context.batch == (current_job() or context).batch
        with queue.begin() as session:
            assert queue.batches.add(session, context.batch, bind(step, "a", "b")) == 2

    id = push(queue, batch([spread.bind()], on_success=step.bind("success")))
    queue.drain()
    state = queue.batches.get(id)
    assert state is not None
    assert (state.total, state.succeeded) == (3, True)
    assert seen == ["a", "b", "success"]
    with queue.begin() as session, pytest.raises(OptionError, match=f"does not run in a member of batch {id}"):
        queue.batches.add(session, id, bind(step, "c"))


@pytest.mark.parametrize("kind", ["session", "connection"])
async def test_a_running_member_adds_others_in_an_async_transaction(queue, step, seen, database, kind):
    engine = create_async_engine(sa.make_url(database.url).set(drivername=ASYNC_DRIVERS[database.name][0]), poolclass=sa.NullPool)

    @queue.job(name="spread")
    async def spread(context: JobContext):
        async with AsyncSession(engine) if kind == "session" else engine.connect() as session:
            assert await queue.batches.add_async(session, context.batch, bind(step, "rolled back")) == 1
            await session.rollback()
            assert await queue.batches.add_async(session, context.batch, bind(step, "a", "b")) == 2
            await session.commit()
            with pytest.raises(OptionError, match=f"does not run in a member of batch {context.batch + 1}"):
                await queue.batches.add_async(session, context.batch + 1, bind(step, "stranger"))
            with pytest.raises(TypeError, match="await add_async"):
                queue.batches.add(session, context.batch, bind(step, "not awaited"))

    id = push(queue, batch([spread.bind()], on_success=step.bind("success")))
    (await queue.drain_async()).assert_all_done()
    state = queue.batches.get(id)
    assert (state.total, state.succeeded, seen) == (3, True, ["a", "b", "success"])


def test_finished_batches_can_be_forgotten_and_are_after_a_month(queue: Queue, step: Job[[str], None]) -> None:
    waiting = push(queue, batch([step.options(delay=10**8).bind("b")]))
    id, old = (push(queue, batch(bind(step, "a"))) for _ in range(2))
    assert not queue.batches.forget(id)
    queue.drain()
    assert queue.batches.forget(id)
    assert queue.batches.get(id) is None
    Clock(queue).advance(days=29)
    with SteppedWorker(queue) as worker:
        worker.stalled = {"claimer", "steering", "scheduling"}
        worker.advance(60)
        assert queue.batches.get(old)
        Clock(queue).advance(days=2)
        worker.advance(75)
        assert queue.batches.get(old) is None
    assert queue.batches.get(waiting)


def test_a_batch_that_was_forgotten_harms_nobody(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    id = push(queue, batch(bind(step, "fail", "a")))
    queue.drain()
    assert queue.batches.forget(id)
    seen.append("repaired")
    queue.failed.retry(all=True)
    queue.drain()
    assert seen == ["a", "repaired", "fail"]


def test_what_a_batch_cannot_be(step: Job[[str], None]) -> None:
    with pytest.raises(OptionError, match="unique: step is written later"):
        batch([], on_success=step.options(unique="x").bind("a"))
    with pytest.raises(OptionError, match="name must be a string of at most 190 characters in one line"):
        batch([], name="x" * 191)
    with pytest.raises(TypeError, match="a member must be a bound job, a chain or a batch, not str"):
        batch("ab")  # type: ignore[arg-type]


async def test_workflows_are_pushed_with_async_sessions(queue: Queue, step: Job[[str], None], seen: list[str], database: Database) -> None:
    engine = create_async_engine(sa.make_url(database.url).set(drivername=ASYNC_DRIVERS[database.name][0]))
    async with engine.begin() as connection:
        assert (await batch([chain(*bind(step, "a", "b"))], on_success=step.bind("c")).push_async(connection)).created
    await engine.dispose()
    queue.drain()
    assert seen == ["a", "b", "c"]


def test_a_worker_runs_workflows_to_their_end(queue: Queue, step: Job[[str], None], seen: list[str]) -> None:
    push(queue, chain(batch(bind(step, "a", "b"), on_finish=step.bind("finish")), *bind(step, "c", "d")))
    assert work_off(queue).counts == {"done": 5}
    assert sorted(seen) == ["a", "b", "c", "d", "finish"]


def test_the_fake_knows_chains_and_batches(queue: Queue, step: Job[[str], None]) -> None:
    with queue.fake() as pushed:
        chain(*bind(step, "a", "b")).push(None)  # type: ignore[arg-type]
        batch(bind(step, "c", "d"), name="import").push(None)  # type: ignore[arg-type]
    pushed.assert_pushed(chain(*bind(step, "a", "b")), times=1)
    pushed.assert_pushed(batch(bind(step, "c", "d"), name="import"))
    pushed.assert_pushed(step, times=3)  # what can start at once
    with pytest.raises(AssertionError, match="a chain of step was not pushed"):
        pushed.assert_pushed(chain(*bind(step, "b", "a")))
