"""
A worker that stops on a fault of its own returns the jobs that have not run, with their attempts.
"""

import asyncio
import threading

import pytest
import sqlalchemy as sa

from sqlqueue import Fail, UnusableDatabase, Worker
from tests.support import internals
from tests.support.internals import own_database, supervisor_of, tables_of
from tests.support.rows import jobs_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, push, run_beside

pytestmark = [pytest.mark.any_database, pytest.mark.integration]


class Bug(BaseException):
    pass


def bug(*arguments, **options):
    raise Bug


def states(observer, queue, name="sound"):
    return [(row["attempts"], row["reserved_until"]) for row in jobs_in(observer, queue).values() if row["name"] == name]


@pytest.fixture
def sound(queue):
    runs = []
    queue.job(name="sound")(lambda: runs.append(1))
    return runs


@pytest.mark.every_database
def test_an_outcome_that_cannot_be_written_takes_no_other_with_it(queue, observer, sound):
    queue.job(name="failing")(lambda: Fail())
    push(queue, "failing")
    push(queue, "sound", 7)
    failed = tables_of(queue).failed.name

    def lose_the_table(connection, cursor, statement, parameters, *rest):
        return statement.replace(failed, "gone") if statement.startswith(("INSERT", "REPLACE")) else statement, parameters

    sa.event.listen(own_database(queue).engine, "before_cursor_execute", lose_the_table, retval=True)

    def work():
        with SteppedWorker(queue, concurrency=8) as worker:
            worker.step("claimer")
            assert [worker.run_slot(), worker.run_slot()] == [True, True]
            worker.stalled = {"slots"}
            worker.advance(1)

    with pytest.raises(UnusableDatabase):
        work()
    assert (sound, states(observer, queue)) == ([1], [(0, None)] * 6)


@pytest.mark.parametrize("where", [("WorkerHost", "call"), ("Slots", "run"), ("Slots", "put"), ("Repairs", "follow_up")], ids=".".join)
def test_a_fault_between_the_claim_and_the_handler_costs_no_attempt(queue, observer, sound, monkeypatch, where):
    """A2 for a fault of sqlqueue."""
    push(queue, "sound", 6, max_attempts=3)
    monkeypatch.setattr(getattr(internals, where[0]), where[1], bug)
    for _ in range(3):
        with pytest.raises(Bug):
            Worker(queue).run()
        assert states(observer, queue) == [(0, None)] * 6
    assert sound == []


@pytest.mark.sampled
@pytest.mark.parametrize("where", [("Settler", "step"), ("LeaseRenewer", "step"), ("Claimer", "step")], ids=".".join)
@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_that_waits_in_its_middleware_is_returned_and_does_not_start(queue, observer, monkeypatch, where, is_async):
    gate, runs, passed, has_bug = Gate(), [], threading.Event(), threading.Event()

    def wait(context, call_next):
        gate.pass_through()
        try:
            return call_next()
        finally:
            passed.set()

    async def wait_async(context, call_next):
        await asyncio.to_thread(gate.pass_through)
        return await call_next()

    async def awaited():
        runs.append(1)

    queue.job(name="sound", middleware=[wait_async if is_async else wait])(awaited if is_async else lambda: runs.append(1))
    push(queue, "sound")
    kind = getattr(internals, where[0])
    step = getattr(kind, where[1])
    monkeypatch.setattr(kind, where[1], lambda self, now: bug() if has_bug.is_set() else min(step(self, now), now + 0.02))
    ended = run_beside(Worker(queue))
    gate.await_arrivals()
    has_bug.set()
    eventually(lambda: states(observer, queue) == [(0, None)] or ended.done())
    gate.open()
    assert isinstance(ended.exception(PATIENCE), Bug)
    assert is_async or passed.wait(PATIENCE)
    assert (runs, states(observer, queue)) == ([], [(0, None)])


def test_a_job_whose_handler_is_running_uses_its_attempt_as_it_may_be_the_cause(queue, observer):
    gate = Gate()
    queue.job(name="running")(lambda: gate.pass_through())
    push(queue, "running")
    ended = run_beside(worker := Worker(queue))
    gate.await_arrivals()
    supervisor_of(worker).fail(Bug())
    assert isinstance(ended.exception(PATIENCE), Bug)
    gate.open()
    assert [attempts for attempts, _ in states(observer, queue, "running")] == [1]
