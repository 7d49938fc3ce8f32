"""
A task without `acks_late` may wait in a worker's memory, and is not repeated once it has started.
"""

from __future__ import annotations

import logging
from contextlib import closing
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from sqlqueue import Queue, current_job
from sqlqueue.celery import attach
from sqlqueue.events import JobProcessing
from sqlqueue.testing import Clock, worker_dies
from tests.support.internals import mark_all, tables_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, expire, failures, jobs, make_due, work_off, working


@pytest.fixture
def shop(app):
    shop = SimpleNamespace(ran=[])
    shop.note = app.task(name="note")(lambda value: shop.ran.append(value))
    return shop


def die(queue, at):
    with worker_dies(queue, at=at):
        queue.drain()
    Clock(queue).advance(120)


def claimed(worker):
    """Let it claim, and keep its slots from starting anything."""
    worker.stalled.add("slots")
    worker.advance(0)
    worker.stalled.remove("slots")


def reasons(observer, queue):
    return [row["reason"] for row in failures(observer, queue)]


def test_a_task_comes_back_after_a_death_until_it_has_started(shop, queue, observer):
    shop.note.delay(1)
    die(queue, "before_run")
    die(queue, "before_settle")
    queue.drain()
    assert (shop.ran, reasons(observer, queue)) == ([1], ["worker_lost"])

    queue.failed.retry(id=queue.failed.list()[0].id)
    queue.drain().assert_all_done()
    assert shop.ran == [1, 1]


@pytest.mark.any_database
@pytest.mark.parametrize(("route", "is_prefetched"), [({}, True), ({"on_worker_lost": "fail"}, False)])
def test_tasks_are_prefetched_unless_a_route_has_its_own_rule(app, queue, observer, route, is_prefetched):
    seen = []

    @app.task(name="look")
    def look():
        leased = [row for row in jobs(observer, queue) if row["reserved_until"] is not None and row["id"] >= current_job().id]
        seen.append([row["max_attempts"] for row in leased])

    queue.route("look", max_attempts=3, **route)
    for _ in range(30):
        look.delay()
    assert work_off(queue, concurrency=1).counts["done"] == 30
    assert (max(map(len, seen)) > 1) == is_prefetched
    assert {(own, *set(waiting)) for own, *waiting in seen} == ({(1,), (1, 3)} if is_prefetched else {(3,)})


def test_a_task_that_is_revoked_after_its_claim_does_not_start(shop, queue, observer):
    started = []
    queue.on(JobProcessing)(started.append)
    results = [shop.note.delay(number) for number in range(3)]
    with SteppedWorker(queue) as worker:
        claimed(worker)
        results[1].revoke()
        worker.run_until(lambda: not jobs(observer, queue))
    assert (shop.ran, [event.name for event in started].count("note"), results[1].state) == ([0, 2], 2, "REVOKED")


def test_a_task_that_another_worker_has_taken_does_not_start(shop, queue, observer):
    shop.note.delay(1)
    with SteppedWorker(queue) as frozen:
        claimed(frozen)
        expire(observer, queue)
        [taken] = queue.claim()
        assert frozen.run_slot()
        assert (shop.ran, [row["max_attempts"] for row in jobs(observer, queue)]) == ([], [taken.max_attempts])


def test_a_task_that_its_worker_has_returned_keeps_its_attempts(shop, queue, observer):
    shop.note.apply_async((1,), max_attempts=3)
    with SteppedWorker(queue) as worker:
        claimed(worker)
        taken = worker.services.slots.take()
    worker.services.slots.run(taken)  # a slot that was slower than the worker's stop
    assert (shop.ran, [(row["attempts"], row["max_attempts"]) for row in jobs(observer, queue)]) == ([], [(0, 3)])


def test_a_task_that_is_cut_off_by_a_second_signal_is_not_repeated(app, queue, observer):
    ran = []

    @app.task(name="long")
    def long():
        ran.append(1)
        worker.services.hand_back("second signal", worker.services.in_flight.running())
        worker.advance(1)
        expire(observer, queue)
        queue.claim()

    long.delay()
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: ran)
    assert (ran, reasons(observer, queue)) == ([1], ["worker_lost"])


def test_a_task_runs_inline_without_tables_to_mark_it_in(make_app, tmp_path):
    engine = sa.create_engine(f"sqlite:///{tmp_path}/empty.db", poolclass=sa.NullPool)
    with closing(Queue(engine)) as queue:
        attach(app := make_app(), queue)
        with queue.inline():
            result = app.task(name="double")(lambda number: 2 * number).delay(4)
    assert result.get(timeout=1) == 8


def test_a_settlement_restores_the_attempts(app, queue, observer):
    @app.task(name="flaky", bind=True)
    def flaky(self):
        raise ValueError if self.request.retries else self.retry(countdown=60)

    flaky.apply_async(max_attempts=3)
    queue.drain()
    assert [(row["attempts"], row["max_attempts"]) for row in jobs(observer, queue)] == [(1, 4)]
    Clock(queue).advance(61)
    queue.drain()
    assert [(row["attempts"], row["max_attempts"]) for row in failures(observer, queue)] == [(2, 4)]


def test_a_checkpoint_gives_a_task_no_second_start(app, queue, observer):
    ran = []
    app.task(name="paged")(lambda: ran.append(1) or current_job().checkpoint(2)).delay()
    die(queue, "before_run")
    die(queue, "before_settle")
    queue.drain()
    assert (ran, reasons(observer, queue)) == ([1], ["worker_lost"])


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_task_whose_settlement_waits_for_its_unique_key_is_still_not_repeated(shop, queue, engine, observer):
    shop.note.apply_async((1,), unique="order 7")
    with SteppedWorker(queue) as worker, engine.begin() as connection:
        claimed(worker)
        connection.execute(sa.select(tables_of(queue).keys).with_for_update(read=True))
        worker.advance(0.5)
        assert (shop.ran, [(row["attempts"], row["max_attempts"]) for row in jobs(observer, queue)]) == ([1], [(1, 1)])


@pytest.mark.any_database
def test_a_task_waits_while_its_start_cannot_be_recorded(shop, queue, observer, monkeypatch, caplog):
    def refuse(connection, **options):
        raise sa.exc.OperationalError("UPDATE", {}, OSError("the disk is full"))

    shop.note.apply_async((1,), max_attempts=3)
    with monkeypatch.context() as full, caplog.at_level(logging.WARNING):
        full.setattr("sqlqueue._worker.pipeline.start_marker.mark_all", refuse)
        queue.drain()
    assert (shop.ran, [(row["attempts"], row["max_attempts"]) for row in jobs(observer, queue)]) == ([], [(0, 3)])
    assert "could not be recorded" in caplog.text
    make_due(observer, queue)
    queue.drain().assert_all_done()
    assert shop.ran == [1]


def test_slots_that_start_at_once_mark_each_task(app, queue, observer):
    gate = Gate()
    task = app.task(name="wait")(lambda: gate.pass_through())
    for _ in range(8):
        task.delay()
    with working(queue, None, concurrency=8):
        gate.await_arrivals(8)
        rows = jobs(observer, queue)
        gate.open()
    assert [row["max_attempts"] for row in rows] == [1] * 8


@pytest.mark.databases("postgresql")
def test_later_commits_on_the_same_connection_wait_for_the_disk_again(shop, queue, engine):
    shop.note.delay(1)
    with engine.connect() as connection:
        connection.exec_driver_sql("SET synchronous_commit = on")
        assert mark_all(connection, tables_of(queue), queue.claim())
        connection.commit()
        assert connection.exec_driver_sql("SHOW synchronous_commit").scalar() == "on"
        connection.invalidate()
