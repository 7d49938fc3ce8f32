"""
A worker holds more jobs than it runs: as many as its slots can start within a tenth of a second.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import Engine

from sqlqueue import JobContext, Queue, Worker
from sqlqueue.testing import Clock
from tests.support.internals import (
    EndedJobs,
    OutcomeWriter,
    Slots,
    Supervisor,
    own_database,
    supervisor_of,
    tables_of,
)
from tests.support.rows import holding, lock_of, moment_of, put, statements_of
from tests.support.servers import Database
from tests.support.sites import Site, site_on
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, expire, failures, held_at, jobs, push, work_off

pytestmark = [pytest.mark.any_database, pytest.mark.integration]


@pytest.fixture
def site(queue: Queue, database: Database, observer: Engine, tmp_path: Path) -> Iterator[Site]:
    with site_on(queue, database, observer, tmp_path) as site:
        yield site


def leased(observer: Engine, queue: Queue) -> list[int]:
    return [row["id"] for row in jobs(observer, queue) if row["reserved_until"] is not None]


def test_nothing_is_taken_ahead_before_it_is_known_how_long_jobs_take(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    ids = push(queue, "wait", 20)
    with SteppedWorker(queue, concurrency=3) as worker, held_at(gate, worker, 3):
        worker.advance(0.05)
        assert leased(observer, queue) == ids[:3]


@pytest.mark.every_database
def test_short_jobs_come_in_large_claims(queue: Queue) -> None:
    queue.job(name="noop")(lambda: None)
    push(queue, "noop", 2000)
    with statements_of(own_database(queue).engine) as seen:
        assert work_off(queue).counts == {"done": 2000}
    assert len(seen) < 2000 / 10, "statements"


@pytest.mark.parametrize(("seconds", "most_waiting"), [(0.25, 0), (0.024, 4), (0.0099, 10), (0.0, 28)])
def test_the_shorter_the_jobs_the_more_of_them_wait_in_memory(queue: Queue, seconds: float, most_waiting: int) -> None:
    waiting: list[int] = []

    @queue.job(name="job")
    def job() -> None:
        worker.advance(seconds)
        waiting.append(len(worker.services.in_flight.running()) - 1)

    push(queue, "job", 30)
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.run_until(lambda: worker.counts["done"] == 30)
    assert (max(waiting), worker.counts) == (most_waiting, {"done": 30})


@pytest.mark.parametrize("concurrency", [1, 2])
def test_what_waits_behind_a_long_job_is_handed_to_others(queue: Queue, observer: Engine, concurrency: int) -> None:
    gate = Gate()
    queue.job(name="quick")(lambda: None)
    queue.job(name="long")(gate.pass_through)
    push(queue, "quick", 10)
    long, behind = push(queue, "long", concurrency), push(queue, "quick", 10)
    with SteppedWorker(queue, concurrency=concurrency) as worker:
        worker.run_until(lambda: worker.services.settler.backlog + worker.counts["done"] == 10)
        with held_at(gate, worker, concurrency):
            assert leased(observer, queue)[-10:] == behind
            worker.advance(0.6)
            assert leased(observer, queue) == long
            assert [row["attempts"] for row in jobs(observer, queue)] == [1] * concurrency + [0] * 10
            assert work_off(queue).counts == {"done": 10}
    assert worker.counts == {"done": 10 + concurrency, "returned": 10}


@pytest.mark.every_database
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


@pytest.mark.every_database
def test_who_waits_in_the_memory_of_a_worker_that_dies_loses_an_attempt_at_most(site: Site) -> None:
    ids = site.push("effect", 400, max_attempts=3)
    singles = site.push("see", 50, {"row": 1}, max_attempts=1)
    site.use_write_ahead_log()
    process = site.start(concurrency=2)
    eventually(lambda: site.count_effects() > 50)
    process.kill()
    expire(site.observer, site.queue)
    assert site.start(concurrency=2, stop_when_empty=True).wait() == 0
    ran = {id for id, _ in site.effects()}
    assert ran >= set(ids)
    assert {row["id"] for row in failures(site.observer, site.queue)} == set(singles) - ran
    assert len(set(singles) - ran) <= 2, "more than ran when it died"


@pytest.mark.every_database
def test_a_prefetched_job_has_the_whole_lease_while_it_waits_runs_and_has_ended(queue: Queue, observer: Engine) -> None:
    """Otherwise an outage that is shorter than the lease would repeat finished work."""
    gate = Gate()
    queue.job(name="quick")(lambda: None)
    queue.job(name="long")(gate.pass_through)
    ids = push(queue, "quick", 3) + push(queue, "long") + push(queue, "quick", 3)
    later = moment_of(observer) + timedelta(seconds=3500)
    with SteppedWorker(queue, concurrency=1, lease=3600) as worker:
        worker.stalled |= {"settler", "renewer"}
        worker.run_until(lambda: worker.services.settler.backlog == 3)
        with held_at(gate, worker):
            assert [row["id"] for row in jobs(observer, queue) if row["reserved_until"] > later] == ids


@pytest.mark.every_database
@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_prefetched_job_has_the_whole_lease_while_its_outcome_waits_for_a_lock(queue, engine, observer):
    queue.job(name="quick")(lambda: None)
    push(queue, "quick", 3)
    (id,) = push(queue, "quick", unique="one")
    keys, later = tables_of(queue).keys, moment_of(observer) + timedelta(seconds=3500)
    with SteppedWorker(queue, concurrency=1, lease=3600) as worker:
        with holding(engine, lock_of(keys, keys.c.job_id == id)):
            worker.advance(0.3)
            assert [(row["id"], row["reserved_until"] > later) for row in jobs(observer, queue)] == [(id, True)]
        worker.advance(0.2)
        assert worker.counts == {"done": 4}


@pytest.mark.parametrize(("seconds", "is_renewed"), [(1194, False), (1196, True)])  # the next check is 5 s away
def test_a_finished_job_is_renewed_before_a_third_of_its_lease_is_over(queue, observer, seconds, is_renewed):
    queue.job(name="quick")(lambda: None)
    push(queue, "quick")
    with SteppedWorker(queue, lease=3600) as worker:
        worker.step("claimer")
        worker.run_slot()
        Clock(queue).advance(seconds)
        worker.now += seconds
        worker.step("renewer")
        (row,) = jobs(observer, queue)
        assert (row["reserved_until"] > moment_of(observer) + timedelta(seconds=3000)) == is_renewed


def test_no_more_jobs_than_asked_for_start(queue: Queue, observer: Engine) -> None:
    queue.job(name="noop")(lambda: None)
    push(queue, "noop", 1000)
    assert Worker(queue, max_jobs=777).run() == 0
    assert len(jobs(observer, queue)) == 223
    assert {(row["attempts"], row["reserved_until"]) for row in jobs(observer, queue)} == {(0, None)}


@pytest.mark.every_database
def test_rows_of_a_thousand_single_attempts_are_not_put_back_and_forth(queue: Queue, observer: Engine) -> None:
    queue.job(name="job", max_attempts=1)(lambda n: None)
    put(observer, queue, 300, max_attempts=1)
    with statements_of(own_database(queue).engine) as seen:
        assert work_off(queue).counts == {"done": 300}
    assert len(seen) < 300


@pytest.mark.sampled
@pytest.mark.every_database
@pytest.mark.parametrize(
    ("row", "options", "others"),
    [
        ({"max_attempts": 1}, {}, {}),
        ({"lease_in": -40}, {}, {}),
        ({}, {"on_worker_lost": "fail"}, {}),
        ({"max_attempts": 1}, {}, {"priority": -1}),
    ],
    ids=["a single attempt", "its worker died", "not to be repeated", "the others have a low priority"],
)
def test_what_may_not_wait_for_a_slot_gets_one_while_others_come(
    queue: Queue, observer: Engine, row: dict[str, float], options: dict[str, Any], others: dict[str, int]
) -> None:
    """Claims for what is going to wait pass it over; as long as every slot has something waiting for it there is no other claim."""
    ran: list[str] = []

    def note(context: JobContext) -> None:
        ran.append(context.name)
        worker.advance(0.02)

    queue.job(name="waits")(note)
    queue.job(name="first", **options)(note)
    put(observer, queue, 10, name="waits", payload="{}", due_in=-100)
    put(observer, queue, 5, name="first", payload="{}", **({"due_in": -50} | row))
    put(observer, queue, 100, name="waits", payload="{}", due_in=-5, **others)
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.run_until(lambda: ran.count("first") == 5)
    assert 10 < ran.index("first") <= 60, "others overtake them for a second, and what was claimed by then"
    assert ran[-5:] == ["first"] * 5, "once their turn has come, nothing overtakes them"


@pytest.mark.every_database
def test_large_payloads_do_not_fill_the_memory_however_short_the_jobs(
    queue: Queue, observer: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither those that wait for a slot nor those that wait for their settlement."""
    monkeypatch.setattr("sqlqueue._worker.policy.claiming.MAX_UNSETTLED", 30)
    queue.job(name="large")(lambda text: None)
    put(observer, queue, 200, name="large", payload='{"text": "' + "x" * 20_000 + '"}')
    with SteppedWorker(queue, concurrency=4) as worker:
        worker.stalled.add("settler")
        worker.advance(1)
        assert 30 <= len(worker.services.in_flight) < 60, "what it found unsettled, and one claim"
        worker.stalled.clear()
        worker.run_until(lambda: worker.counts == {"done": 200})


def test_what_waits_is_handed_back_after_a_fault(queue: Queue, observer: Engine) -> None:
    runs: list[int] = []

    @queue.job(name="quick")
    def quick() -> None:
        supervisor = supervisor_of(worker)
        runs.append(1)
        if len(runs) >= 30:
            supervisor.fail(MemoryError("elsewhere"))
            eventually(lambda: supervisor.services.host.is_stopping)

    push(queue, "quick", 100)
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
    give, collect, run = Slots.put, EndedJobs.put, Supervisor._settle

    def settle(supervisor: Supervisor) -> None:
        try:
            if moment == "in the settler":
                assert faulted.wait(PATIENCE)
                raise MemoryError
            run(supervisor)
        finally:
            settler_ended.set()

    def give_late(slots: Slots, claimed: list[Any]) -> None:
        if moment == "in the claimer":
            raise MemoryError
        supervisor = supervisor_of(worker)
        if moment != "in the settler":
            supervisor.fail(MemoryError())
        faulted.set()
        assert moment == "while they are returned" or settler_ended.wait(PATIENCE)
        eventually(lambda: supervisor.services.host.is_stopping)
        give(slots, claimed)

    def collect_late(ended: EndedJobs, held: Any) -> None:
        assert threading.current_thread() is threading.main_thread() or settler_ended.wait(PATIENCE)  # main closes it
        collect(ended, held)

    monkeypatch.setattr(Supervisor, "_settle", settle)
    monkeypatch.setattr(EndedJobs, "put", collect_late)
    monkeypatch.setattr(Slots, "put", give_late)
    queue.job(name="never")(lambda: None)
    push(queue, "never", 3)
    worker = Worker(queue, concurrency=3)
    with pytest.raises(MemoryError):
        worker.run()
    assert [(row["reserved_until"], row["attempts"]) for row in jobs(observer, queue)] == [(None, 0)] * 3


def test_a_job_that_is_done_is_not_run_again_after_a_fault_of_the_settler(queue: Queue, observer: Engine) -> None:
    def fail_once(*args: Any, **kwargs: Any) -> None:
        patch.undo()
        raise MemoryError

    queue.job(name="noop")(lambda: None)
    push(queue, "noop")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(OutcomeWriter, "complete_alone", fail_once)
        with pytest.raises(MemoryError):
            Worker(queue).run()
    assert jobs(observer, queue) == []
