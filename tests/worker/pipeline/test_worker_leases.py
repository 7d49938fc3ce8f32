"""
Leases: renewed while a handler runs, lost when they are, and never trusted after that.
"""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue, UnusableDatabase, Worker
from sqlqueue.testing import Clock
from tests.support.internals import (
    TRIES,
    HeldJob,
    JobSource,
    LeaseRenewer,
    Slots,
    after,
    again_in,
    is_lost,
    now,
    own_database,
    renewing,
    run_of,
    supervisor_of,
    tables_of,
)
from tests.support.rows import Trap, at_commit, at_statement, claims_commit, conflicts, holding, lock_of, lose, moment_of, put
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, change, eventually, expire, failures, held_at, jobs, push, work_off, working

pytestmark = pytest.mark.sampled

LEASE = 1.0  # the shortest there is


class Handler:
    """A job that waits, and lets itself be watched."""

    def __init__(self, queue: Queue) -> None:
        self.gate = Gate()
        self.contexts: list[JobContext] = []
        queue.job(name="wait")(self.run)

    def run(self, context: JobContext) -> None:
        self.contexts.append(context)
        self.gate.pass_through()


@pytest.fixture
def handler(queue: Queue) -> Iterator[Handler]:
    handler = Handler(queue)
    yield handler
    handler.gate.open()


@pytest.mark.parametrize("other", [True, False], ids=["run by another worker", "left alone"])
def test_what_waited_in_the_memory_of_a_frozen_worker_does_not_start(queue: Queue, observer: Engine, handler: Handler, other: bool) -> None:
    """A process may be stopped for longer than its leases last, here inside its claim. Then it has to ask itself whose the jobs are."""

    def freeze(connection: sa.Connection) -> None:
        worker.now += 61

    push(queue, "wait")
    with SteppedWorker(queue, concurrency=1, lease=60) as worker:
        with at_commit(own_database(queue).engine, Trap(freeze, at=claims_commit(queue))):
            worker.step("claimer")
        if other:
            expire(observer, queue)
            queue.complete(queue.claim()[0])
        assert worker.run_slot()
    assert worker.counts == {"lost" if other else "returned": 1}
    assert [(row["attempts"], row["reserved_until"]) for row in jobs(observer, queue)] == ([] if other else [(0, None)])
    assert handler.contexts == []


def test_nor_does_what_waited_for_the_event_loop(queue: Queue) -> None:
    gate = Gate()
    starts: list[int] = []

    @queue.job(name="keep")
    async def keep(context: JobContext) -> None:
        starts.append(context.id)
        gate.pass_through()

    ids = push(queue, "keep", 2)
    with working(queue, concurrency=2, stop_when_empty=True) as worker:
        gate.await_arrivals()
        in_flight = supervisor_of(worker).services.in_flight
        eventually(lambda: all(held.started for held in in_flight.all()) and len(in_flight) == 2)
        (waiting,) = (held for held in in_flight.all() if held.delivery.id not in starts)
        waiting.confirmed -= 61
        gate.open()
        eventually(lambda: worker.summary)
        assert worker.summary is not None
        assert worker.summary.counts == {"done": 2, "returned": 1}
    assert sorted(starts) == ids


@pytest.mark.parametrize("first", ["the slot", "the renewal"])
def test_the_one_job_of_a_claim_that_took_too_long_starts_only_if_it_is_renewed_first(
    queue: Queue, handler: Handler, monkeypatch: pytest.MonkeyPatch, first: str
) -> None:
    claim, renew, run, has_gone = JobSource.claim, LeaseRenewer.step, Slots.run, threading.Event()

    def slow(*arguments: Any, **options: Any) -> Any:
        found = claim(*arguments, **options)
        for delivery in found:
            delivery.claimed_at -= 61
        return found

    def in_turn(name: str, function: Any) -> Any:
        def call(*arguments: Any) -> Any:
            assert name == first or has_gone.wait(PATIENCE)
            result = function(*arguments)
            has_gone.set()
            return result

        return call

    monkeypatch.setattr(JobSource, "claim", slow)
    monkeypatch.setattr(LeaseRenewer, "step", in_turn("the renewal", renew))
    monkeypatch.setattr(Slots, "run", in_turn("the slot", run))
    handler.gate.open()
    push(queue, "wait")
    worker = Worker(queue)
    assert worker.run_once()
    assert worker.summary is not None
    assert (worker.summary.counts, len(handler.contexts)) == (({"returned": 1}, 0) if first == "the slot" else ({"done": 1}, 1))


def test_a_lease_is_renewed_at_a_third_while_the_handler_runs(queue: Queue, observer: Engine, handler: Handler) -> None:
    push(queue, "wait", 2)
    with SteppedWorker(queue, concurrency=2, lease=60) as worker, held_at(handler.gate, worker, 2):
        for _ in range(14):  # longer than the lease itself
            Clock(queue).advance(5)
            worker.advance(5)
            assert all(held.lease_left >= 40 for held in worker.services.in_flight.all())
        assert is_leased(observer, queue)
        assert [row["attempts"] for row in jobs(observer, queue)] == [1, 1]
        assert not any(context.lost for context in handler.contexts)
    assert worker.counts == {"done": 2}


def test_a_job_that_somebody_else_holds_is_lost_and_left_alone(queue: Queue, observer: Engine, handler: Handler) -> None:
    push(queue, "wait")
    with SteppedWorker(queue, concurrency=1, lease=15) as worker, held_at(handler.gate, worker):
        change(observer, queue, {"reserved_token": "another", "reserved_by": "elsewhere"})
        worker.run_until(lambda: handler.contexts[0].lost, within=5)
        assert handler.contexts[0].renew() is False
        before = jobs(observer, queue)
    assert worker.counts == {"lost": 1}
    assert jobs(observer, queue) == before


def test_a_job_whose_row_is_gone_is_lost(queue: Queue, observer: Engine, handler: Handler) -> None:
    push(queue, "wait")
    with SteppedWorker(queue, concurrency=1, lease=15) as worker, held_at(handler.gate, worker):
        with observer.connect() as connection:
            connection.execute(sa.delete(tables_of(queue).jobs))
        worker.run_until(lambda: handler.contexts[0].lost, within=5)
    assert worker.counts == {"lost": 1}


def test_a_lease_that_has_ended_is_renewed_if_nobody_has_taken_the_job(queue: Queue, observer: Engine, handler: Handler) -> None:
    push(queue, "wait")
    with SteppedWorker(queue, concurrency=1, lease=60) as worker, held_at(handler.gate, worker):  # it has no slot free, and claims nothing
        expire(observer, queue)
        worker.advance(20)
        assert is_leased(observer, queue)
        assert not handler.contexts[0].lost
    assert worker.counts == {"done": 1}
    assert jobs(observer, queue) == []


def test_a_renewal_without_an_answer_is_noticed_by_the_clock(queue: Queue, handler: Handler, monkeypatch: pytest.MonkeyPatch) -> None:
    asked, answer = threading.Event(), threading.Event()

    def hang(*arguments: Any) -> Any:
        asked.set()
        answer.wait(PATIENCE)
        return set(), set()

    monkeypatch.setattr(renewing, "renew_leases", hang)
    push(queue, "wait")
    with working(queue, concurrency=1, lease=LEASE) as worker:
        handler.gate.await_arrivals()
        assert asked.wait(PATIENCE)
        eventually(lambda: is_lost(handler.contexts[0]))
        assert not answer.is_set()
        handler.gate.open()
        answer.set()
        worker.stop(PATIENCE)
        assert worker.summary is not None
        assert worker.summary.counts == {"done": 1}


# --- a worker knows what it runs ------------------------------------------------------------------------------------------


def is_leased(observer: Engine, queue: Queue) -> bool:
    """Nobody can take any of the jobs that are there."""
    return all(row["reserved_until"] and row["reserved_until"] > moment_of(observer) for row in jobs(observer, queue))


ENDS_FOR_GOOD: list[dict[str, Any]] = [{}, {"max_attempts": 1}, {"on_worker_lost": "fail"}]


@pytest.mark.parametrize("options", ENDS_FOR_GOOD, ids=["repeated", "one attempt", "not repeated"])
@pytest.mark.parametrize("kind", ["plain", "async"])
def test_a_claim_leaves_a_job_that_still_runs_here_to_its_run(queue: Queue, observer: Engine, kind: str, options: dict[str, Any]) -> None:
    """As after a jump of the database's clock: the lease is over, and nothing else has happened."""
    gate = Gate()
    contexts: list[JobContext] = []

    def wait(context: JobContext) -> None:
        contexts.append(context)
        gate.pass_through()

    async def wait_async(context: JobContext) -> None:
        contexts.append(context)
        await asyncio.to_thread(gate.pass_through)

    queue.job(name="wait", **options)(wait if kind == "plain" else wait_async)
    push(queue, "wait", 2)
    with SteppedWorker(queue, concurrency=5, lease=60) as worker, held_at(gate, worker, 2):  # renewals come too late to help
        for _ in range(3):
            expire(observer, queue)
            worker.run_until(lambda: is_leased(observer, queue), within=1)
        assert [row["attempts"] for row in jobs(observer, queue)] == [1, 1]
        assert all(context.renew() and not context.lost for context in contexts)
    assert worker.counts == {"done": 2}
    assert [context.attempt for context in contexts] == [1, 1]
    assert failures(observer, queue) == []


def test_leases_that_end_at_any_moment_make_no_job_run_twice(queue: Queue, observer: Engine) -> None:
    """While it waits for a slot, runs, or has ended and is not settled."""
    runs: Counter[int] = Counter()

    @queue.job(name="note", max_attempts=2)
    def note(context: JobContext) -> None:
        runs[context.id] += 1
        time.sleep(0.002)

    ids = push(queue, "note", 300)
    with working(queue, concurrency=4, lease=60):
        while jobs(observer, queue):
            expire(observer, queue)
    assert runs == Counter(ids)
    assert failures(observer, queue) == []


@pytest.mark.parametrize("options", ENDS_FOR_GOOD, ids=["repeated", "one attempt", "not repeated"])
def test_a_job_goes_on_after_a_database_that_was_away_for_longer_than_its_lease(
    queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture, options: dict[str, Any]
) -> None:
    gate = Gate()
    contexts: list[JobContext] = []

    @queue.job(name="wait", **options)
    def wait(context: JobContext) -> None:
        contexts.append(context)
        gate.pass_through()

    (id,) = push(queue, "wait")
    began = moment_of(observer)
    with SteppedWorker(queue, concurrency=5, lease=3) as worker, held_at(gate, worker):
        with at_statement(own_database(queue).engine, Trap(lose, times=sys.maxsize)):
            worker.now += 4
            worker.advance(0)
            assert is_lost(contexts[0])
        Clock(queue).advance(3600)
        worker.run_until(lambda: not is_lost(contexts[0]), within=1)
        assert jobs(observer, queue)[0]["reserved_until"] > began
    assert worker.counts == {"done": 1}
    assert len(contexts) == 1
    assert failures(observer, queue) == []
    assert [message for message in caplog.messages if message.startswith(f"job {id} (wait)")] == [
        f"job {id} (wait) may run elsewhere now: its lease could not be confirmed in time",
        f"job {id} (wait) is still ours, and goes on: its lease is renewed",
    ]


def test_a_job_that_another_worker_gives_back_waits_for_the_end_of_its_first_run_here(
    queue: Queue, observer: Engine, handler: Handler
) -> None:
    (id,) = push(queue, "wait")
    with SteppedWorker(queue, concurrency=2, lease=60) as worker:
        with held_at(handler.gate, worker):
            change(observer, queue, {"reserved_token": "another", "reserved_by": "elsewhere"})
            assert not handler.contexts[0].renew()
            change(observer, queue, {"reserved_until": None, "reserved_by": None, "available_at": now()})
            worker.run_until(lambda: worker.counts["released"], within=1)
            assert len(handler.contexts) == 1
        Clock(queue).advance(1)
        worker.run_until(lambda: worker.counts["done"], within=2)
    assert worker.counts == {"released": 1, "lost": 1, "done": 1}
    assert [(context.id, context.attempt) for context in handler.contexts] == [(id, 1), (id, 2)]


@pytest.mark.parametrize("kind", ["plain", "async", "transactional"])
def test_a_handler_that_stops_because_its_job_is_lost_has_not_finished_it(queue: Queue, observer: Engine, kind: str) -> None:
    """Nobody else has taken the job: if it were done, the other half of the work would never be."""
    ran: list[int] = []

    def stop(context: JobContext) -> None:
        ran.append(context.id)
        run_of(context).held.lost = len(ran) == 1  # as when the database does not answer
        if context.lost:
            return

    async def stop_async(context: JobContext) -> None:
        stop(context)

    def stop_in_session(context: JobContext, session: Session) -> None:
        stop(context)

    handlers: dict[str, Any] = {"plain": stop, "async": stop_async, "transactional": stop_in_session}
    queue.job(name="stop", max_attempts=1)(handlers[kind])
    (id,) = push(queue, "stop")
    assert work_off(queue).counts == {"released": 1, "done": 1}
    assert ran == [id, id]
    assert failures(observer, queue) == []


def test_a_handler_may_renew_by_itself(queue: Queue, observer: Engine) -> None:
    seen: list[Any] = []

    @queue.job(name="renews")
    def renews(context: JobContext) -> None:
        change(observer, queue, {"reserved_until": after(5_000_000), "available_at": after(5_000_000)})
        (before,) = jobs(observer, queue)
        seen.append(context.renew())
        (now,) = jobs(observer, queue)
        seen.append(now["reserved_until"] > before["reserved_until"])
        change(observer, queue, {"reserved_token": "another"})
        seen.append(context.renew())
        seen.append(context.lost)

    push(queue, "renews")
    assert work_off(queue, concurrency=1).counts == {"lost": 1}
    assert seen == [True, True, False, True]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_row_that_a_stranger_has_locked_costs_no_other_row_its_lease(queue: Queue, engine: Engine, handler: Handler) -> None:
    locked, free = push(queue, "wait", 2)
    table = tables_of(queue).jobs
    with SteppedWorker(queue, concurrency=2, lease=6) as worker, held_at(handler.gate, worker, 2):
        with holding(engine, lock_of(table, table.c.id == locked)):
            worker.advance(7)
        assert {context.id: is_lost(context) for context in handler.contexts} == {locked: True, free: False}
    assert worker.counts == {"done": 2}


@pytest.mark.integration
@pytest.mark.parametrize(
    ("trouble", "at", "number"),
    [
        ("a conflict", 1, 0),
        ("a conflict", 2, 10),
        ("a conflict", 3, 20),
        ("a conflict", 4, 29),
        ("a lost connection", 1, 0),
        ("a lost connection", 2, 10),
        ("a lost connection", 3, 20),
        ("a lost connection", 4, 29),
    ],
)
def test_what_has_been_renewed_is_known_whatever_becomes_of_the_rest(
    queue: Queue, observer: Engine, monkeypatch: pytest.MonkeyPatch, trouble: str, at: int, number: int
) -> None:
    """Three transactions renew, and a fourth looks at what may be lost."""
    monkeypatch.setattr(renewing, "in_groups", lambda jobs: [jobs[start : start + 10] for start in range(0, len(jobs), 10)])
    worker = SteppedWorker(queue, lease=30)
    claimed = worker.now - 10
    put(observer, queue, 30)
    holdings = [HeldJob(delivery, confirmed=claimed, started=claimed) for delivery in queue.claim(limit=30, lease=30)]
    worker.services.in_flight.add(*holdings)
    queue.complete(holdings[29].delivery)
    before = jobs(observer, queue)

    def fail(connection: sa.Connection) -> None:
        make = RuntimeError if trouble == "a lost connection" else next(iter(conflicts(observer).values()))
        raise sa.exc.OperationalError("COMMIT", {}, make(), connection_invalidated=trouble == "a lost connection")

    with at_commit(own_database(queue).engine, Trap(fail, at=at, times=TRIES)) as trap:
        worker.step("renewer")
    next_try = worker.deadlines["renewer"]
    assert trap.sprung >= 1
    renewed = {row["id"] for row, old in zip(jobs(observer, queue), before, strict=False) if row["reserved_until"] > old["reserved_until"]}
    known = {held.delivery.id for held in holdings if held.confirmed > claimed}
    assert known == renewed
    assert len(known) == number
    worker.step("renewer")
    assert next_try < worker.deadlines["renewer"], "after a failure it tries again sooner"
    assert all(held.confirmed > claimed for held in holdings[:29])
    assert [held.lost for held in holdings] == [False] * 29 + [True]


def test_two_runs_of_one_job_that_end_together_are_both_looked_at(queue: Queue, observer: Engine) -> None:
    """The first one lost its lease, and its handler ends when the second one is just being released."""
    queue.job(name="tested", max_attempts=5)(lambda: None)
    (id,) = push(queue, "tested")
    runs: list[HeldJob] = []
    for outcome in (again_in(0, "too late"), again_in(60)):
        expire(observer, queue)
        (delivery,) = queue.claim()
        runs.append(HeldJob(delivery, time.monotonic(), outcome=outcome))
    with SteppedWorker(queue) as worker:
        for held in reversed(runs):
            worker.services.ended.put(held)
        worker.run_until(lambda: worker.services.settler.is_idle, within=1)
    assert worker.counts == {"released": 1, "lost": 1}
    assert [(row["id"], row["reserved_until"]) for row in jobs(observer, queue)] == [(id, None)]


@pytest.mark.parametrize("service", ["renewer", "settler"])
def test_a_database_that_stays_away_ends_a_worker_that_only_renews_or_settles(queue: Queue, service: str) -> None:
    queue.job(name="noop")(lambda: None)
    push(queue, "noop")
    with SteppedWorker(queue, lease=60) as worker:
        worker.step("claimer")
        worker.run_slot()
        with at_statement(own_database(queue).engine, Trap(lose, times=sys.maxsize)):
            for seconds in (21, 299):
                worker.now += seconds
                worker.step(service)
            worker.now += 1
            with pytest.raises(UnusableDatabase, match="no statement has succeeded for 300 s"):
                worker.step(service)
