"""
A worker holds more jobs than it runs: as many as its slots can start within a tenth of a second.
"""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import Engine

from sqlqueue import JobContext, Queue, Worker
from tests.acceptance.processes import Site, site_on
from tests.support.internals import (
    MAX_PREFETCHED,
    Settler,
    Slots,
    claiming,
    consumer_claims,
    consumer_of,
    own_database,
    renewing,
    supervisor_for,
    tables_of,
)
from tests.support.rows import holding, lock_of, moment_of, put, statements_of
from tests.support.servers import Database
from tests.support.workers import PATIENCE, Gate, eventually, failures, jobs, push, work_off, working


@pytest.fixture
def site(queue: Queue, database: Database, observer: Engine, tmp_path: Path) -> Iterator[Site]:
    with site_on(queue, database, observer, tmp_path) as site:
        yield site


def test_nothing_is_taken_ahead_before_it_is_known_how_long_jobs_take(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    push(queue, "wait", 20)
    with working(queue, concurrency=3):
        gate.await_arrivals(3)
        assert sum(row["reserved_until"] is not None for row in jobs(observer, queue)) == 3
        gate.open()


def test_short_jobs_come_in_large_claims(queue: Queue) -> None:
    queue.job(name="noop")(lambda: None)
    push(queue, "noop", 2000)
    with statements_of(own_database(queue).engine) as seen:
        assert work_off(queue).counts == {"done": 2000}
    assert len(seen) < 2000 / 10, "statements"


def test_long_jobs_are_not_taken_ahead(queue: Queue, observer: Engine) -> None:
    held: list[int] = []
    ended: set[int] = set()

    @queue.job(name="long")
    def long(context: JobContext) -> None:
        time.sleep(0.25)
        held.append(len({row["id"] for row in jobs(observer, queue) if row["reserved_until"] is not None} - ended))
        ended.add(context.id)

    push(queue, "long", 6)
    assert work_off(queue, concurrency=2).counts == {"done": 6}
    assert max(held) <= 2


def test_the_shorter_the_jobs_the_more_of_them_wait_in_memory(queue: Queue) -> None:
    slots = supervisor_for(queue, concurrency=10)._slots
    assert slots.prefetch == 0, "nothing is known of the jobs yet"
    for average, number in [(0.00001, MAX_PREFETCHED), (0.01, 100), (10.0, 0)]:
        slots._average = average
        assert slots.prefetch == number


def test_what_waits_behind_a_long_job_is_handed_to_others(queue: Queue, observer: Engine) -> None:
    gate, done = Gate(), threading.Event()
    queue.job(name="quick")(lambda: None)
    queue.job(name="long")(gate.pass_through)
    queue.job(name="last")(done.set)
    push(queue, "quick", 300)
    push(queue, "long")
    push(queue, "quick", 300)
    push(queue, "last")
    with working(queue, concurrency=1):
        gate.await_arrivals()
        eventually(lambda: sum(row["reserved_until"] is not None for row in jobs(observer, queue)) == 1)
        assert {row["attempts"] for row in jobs(observer, queue)} == {0, 1}
        with working(queue, concurrency=1):
            assert done.wait(10)
        gate.open()
    assert failures(observer, queue) == []


def test_what_waits_is_handed_back_when_the_worker_stops(site: Site) -> None:
    site.push("effect", 3000)
    process = site.start(concurrency=2)
    eventually(lambda: site.count_effects() > 300)
    process.send(signal.SIGTERM)
    assert process.wait() == 0
    left = jobs(site.observer, site.queue)
    assert left
    assert {(row["attempts"], row["reserved_until"], row["available_at"] == row["due_at"]) for row in left} == {(0, None, True)}
    assert len(site.effects()) == 3000 - len(left)


def test_who_waits_in_the_memory_of_a_worker_that_dies_loses_an_attempt_at_most(site: Site) -> None:
    ids = site.push("effect", 2000, max_attempts=3)
    singles = site.push("see", 200, {"row": 1}, max_attempts=1)
    process = site.start(concurrency=2, lease=1)
    eventually(lambda: site.count_effects() > 300)
    process.kill()
    assert site.start(concurrency=2, lease=1, stop_when_empty=True).wait() == 0
    ran = {id for id, _ in site.effects()}
    assert ran >= set(ids)
    assert {row["id"] for row in failures(site.observer, site.queue)} == set(singles) - ran
    assert len(set(singles) - ran) <= 2, "more than ran when it died"


def test_who_waits_in_the_memory_of_a_worker_that_dies_comes_back_within_seconds(site: Site, observer: Engine) -> None:
    site.push("effect", 3000)
    process = site.start(concurrency=2, lease=3600)
    eventually(lambda: site.count_effects() > 300)
    process.kill()
    soon = moment_of(observer) + timedelta(seconds=15)
    ran = {id for id, _ in site.effects()}  # these may have the whole lease until they are settled
    held = [row["reserved_until"] for row in jobs(observer, site.queue) if row["reserved_until"] is not None and row["id"] not in ran]
    assert len([end for end in held if end > soon]) <= 2, "what ran"


def test_a_prefetched_job_has_the_whole_lease_when_it_runs(queue: Queue, observer: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(renewing, "WAITING_LEASE", 1.0)
    gate = Gate()
    queue.job(name="quick")(lambda: None)
    queue.job(name="long")(gate.pass_through)
    push(queue, "quick", 300)
    (id,) = push(queue, "long")
    with working(queue, concurrency=1, lease=3600):
        gate.await_arrivals()
        later = moment_of(observer) + timedelta(seconds=1800)
        eventually(lambda: [row["id"] for row in jobs(observer, queue) if (row["reserved_until"] or later) > later] == [id])
        gate.open()


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_prefetched_job_has_the_whole_lease_while_its_outcome_waits_for_a_lock(queue, engine, observer, monkeypatch):
    """Otherwise an outage that is shorter than the lease would repeat finished work."""
    monkeypatch.setattr(renewing, "WAITING_LEASE", 1.0)
    monkeypatch.setattr(consumer_claims, "WAITING_LEASE", 1.0)
    queue.job(name="quick")(lambda: None)
    push(queue, "quick", 300)
    (id,) = push(queue, "quick", unique="one")
    keys = tables_of(queue).keys
    with holding(engine, lock_of(keys, keys.c.job_id == id)) as lock, working(queue, concurrency=1, lease=3600):
        later = moment_of(observer) + timedelta(seconds=1800)
        eventually(lambda: [(row["id"], (row["reserved_until"] or later) > later) for row in jobs(observer, queue)] == [(id, True)])
        lock.rollback()


def test_a_finished_job_is_renewed_when_a_third_of_its_lease_is_over(queue):
    queue.job(name="quick")(lambda: None)
    push(queue, "quick")
    supervisor = supervisor_for(queue, lease=3600)
    (held,) = supervisor._claimer.claim(1, 0, threading.Event())
    supervisor._slots.run_here(held)  # no settler runs
    held.confirmed -= 1201
    assert supervisor._renewer.renew_all()
    assert held.lease_left > 3000


def test_no_more_jobs_than_asked_for_start(queue: Queue, observer: Engine) -> None:
    queue.job(name="noop")(lambda: None)
    push(queue, "noop", 1000)
    assert Worker(queue, max_jobs=777).run() == 0
    assert len(jobs(observer, queue)) == 223
    assert {(row["attempts"], row["reserved_until"]) for row in jobs(observer, queue)} == {(0, None)}


def test_a_job_of_many_seconds_among_short_ones_keeps_none_of_them(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    queue.job(name="quick")(lambda: None)
    queue.job(name="long")(gate.pass_through)
    push(queue, "quick", 1000)
    push(queue, "long")
    push(queue, "quick", 1000)
    with working(queue, concurrency=2), working(queue, concurrency=2):
        gate.await_arrivals()
        eventually(lambda: len(jobs(observer, queue)) == 1)
        gate.open()


def test_rows_of_a_thousand_single_attempts_are_not_put_back_and_forth(queue: Queue, observer: Engine) -> None:
    queue.job(name="job", max_attempts=1)(lambda n: None)
    put(observer, queue, 300, max_attempts=1)
    with statements_of(own_database(queue).engine) as seen:
        assert work_off(queue).counts == {"done": 300}
    assert len(seen) < 300 * 2


@pytest.mark.parametrize(
    ("row", "options"),
    [({"max_attempts": 1}, {}), ({"lease_in": -40}, {}), ({}, {"on_worker_lost": "fail"})],
    ids=["a single attempt", "its worker died", "not to be repeated"],
)
def test_what_may_not_wait_for_a_slot_gets_one_while_others_come(
    queue: Queue, observer: Engine, row: dict[str, float], options: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Claims for what is going to wait pass it over; as long as every slot has something waiting for it there is no other claim."""
    monkeypatch.setattr(claiming, "IN_ORDER_EVERY", 0.05)
    ran: list[str] = []
    queue.job(name="waits")(lambda: ran.append("waits"))
    queue.job(name="first", **options)(lambda: ran.append("first"))
    put(observer, queue, 300, name="waits", payload="{}", due_in=-100)
    put(observer, queue, 30, name="first", payload="{}", **({"due_in": -50} | row))
    put(observer, queue, 12_000, name="waits", payload="{}", due_in=-5)
    work_off(queue)
    assert ran.count("first") == 30
    places = [place for place, name in enumerate(ran) if name == "first"]
    assert places[-1] < len(ran) * 3 / 4
    assert places[-1] - places[0] < 3000, "once their turn has come, nothing overtakes them but what a claim had already brought"


def test_a_low_priority_does_not_overtake_for_long(queue: Queue, observer: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(claiming, "IN_ORDER_EVERY", 0.05)
    ran: list[str] = []
    queue.job(name="low")(lambda: ran.append("low"))
    queue.job(name="high")(lambda: ran.append("high"))
    put(observer, queue, 300, name="low", payload="{}", due_in=-100)
    put(observer, queue, 12_000, name="low", payload="{}", priority=-1)
    put(observer, queue, 50, name="high", payload="{}", max_attempts=1)
    work_off(queue)
    between = ran[ran.index("high") :].count("low") - ran[len(ran) - ran[::-1].index("high") :].count("low")
    assert between < 3000, "once their turn has come, nothing more is taken that comes behind them"


def test_large_payloads_do_not_fill_the_memory_however_short_the_jobs(
    queue: Queue, observer: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither those that wait for a slot nor those that wait for their settlement."""
    payload = '{"text": "' + "x" * 20_000 + '"}'
    monkeypatch.setattr(claiming, "MAX_UNSETTLED", 30)
    held: list[int] = []
    settles = threading.Event()
    settle = consumer_of(queue).writer.settle

    @queue.job(name="large")
    def large(text: str) -> None:
        held.append(len(worker._supervisor.services.in_flight) if worker._supervisor else 0)

    def settle_later(*arguments: Any, **options: Any) -> Any:
        assert settles.wait(PATIENCE)
        return settle(*arguments, **options)

    monkeypatch.setattr(consumer_of(queue), "settle", settle_later)
    put(observer, queue, 600, name="large", payload=payload)
    with working(queue, concurrency=4, stop_when_empty=True) as worker:
        eventually(lambda: len(held) >= 30)
        eventually(lambda: worker._supervisor is not None and worker._supervisor._settler.backlog >= 30)
        settles.set()
        eventually(lambda: worker.summary)
    assert len(held) == 600
    assert max(held) <= 100, "two claims and what they found unsettled"


def test_what_waits_is_handed_back_after_a_fault(queue: Queue, observer: Engine) -> None:
    runs: list[int] = []

    @queue.job(name="quick")
    def quick() -> None:
        runs.append(1)
        if len(runs) == 300:
            assert worker._supervisor is not None
            worker._supervisor.fail(MemoryError("elsewhere"))

    push(queue, "quick", 3000)
    worker = Worker(queue, concurrency=2)
    with pytest.raises(MemoryError):
        worker.run()
    left = jobs(observer, queue)
    assert len([row for row in left if row["reserved_until"] is not None]) <= 2, "what ran just then"
    assert {row["attempts"] for row in left if row["reserved_until"] is None} == {0}


@pytest.mark.parametrize("moment", ["before a slot has them", "while they are returned", "in the claimer", "in the settler"])
def test_jobs_that_never_started_keep_their_attempt_whenever_a_fault_comes(
    queue: Queue, observer: Engine, monkeypatch: pytest.MonkeyPatch, moment: str
) -> None:
    faulted, settler_ended = threading.Event(), threading.Event()
    give, collect, run = Slots.put, Settler.put, Settler.run

    def settle(settler: Settler, give_up: threading.Event) -> None:
        try:
            if moment == "in the settler":
                assert faulted.wait(PATIENCE)
                raise MemoryError
            run(settler, give_up)
        finally:
            settler_ended.set()

    def give_late(slots: Slots, claimed: list[Any]) -> None:
        if moment == "in the claimer":
            raise MemoryError
        assert worker._supervisor is not None
        if moment != "in the settler":
            worker._supervisor.fail(MemoryError())
        faulted.set()
        assert moment == "while they are returned" or settler_ended.wait(PATIENCE)
        eventually(lambda: slots._is_draining)
        give(slots, claimed)

    def collect_late(settler: Settler, held: Any) -> None:
        assert threading.current_thread() is threading.main_thread() or settler_ended.wait(PATIENCE)  # main closes it
        collect(settler, held)

    monkeypatch.setattr("sqlqueue._worker.supervisor.GRACE", PATIENCE)
    monkeypatch.setattr(Settler, "run", settle)
    monkeypatch.setattr(Settler, "put", collect_late)
    monkeypatch.setattr(Slots, "put", give_late)
    queue.job(name="never")(lambda: None)
    push(queue, "never", 3)
    worker = Worker(queue, concurrency=3)
    with pytest.raises(MemoryError):
        worker.run()
    assert [(row["reserved_until"], row["attempts"]) for row in jobs(observer, queue)] == [(None, 0)] * 3


def test_a_job_that_is_done_is_not_run_again_after_a_fault_of_the_settler(queue: Queue, observer: Engine) -> None:
    consumer = consumer_of(queue)

    def fail_once(*args: Any, **kwargs: Any) -> None:
        del consumer.settle
        raise MemoryError

    consumer.settle = fail_once
    queue.job(name="noop")(lambda: None)
    push(queue, "noop")
    with pytest.raises(MemoryError):
        Worker(queue).run()
    assert jobs(observer, queue) == []
