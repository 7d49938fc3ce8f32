"""
Every running worker has a row that says who it is, that it is alive, and what it runs.
"""

from __future__ import annotations

import json

import sqlalchemy as sa
from sqlalchemy import Engine

import sqlqueue
from sqlqueue import Queue, Worker
from sqlqueue.testing import Clock
from tests.support.cli import done
from tests.support.internals import after, register_worker, tables_of
from tests.support.rows import moment_of, rows
from tests.support.servers import Database
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, eventually, held_at, push, working


def test_a_worker_is_listed_from_its_start_to_its_end(queue: Queue, observer: Engine) -> None:
    before = moment_of(observer)
    with working(queue, "mail") as first:
        eventually(queue.workers)
        with working(queue, None) as second:
            one, other = eventually(lambda: len(found := queue.workers()) == 2 and found)
            assert (one.name, one.queues, one.version) == (first.name, ("mail",), sqlqueue.__version__)
            assert (other.name, other.queues, other.running) == (second.name, (), {})
            assert before <= one.since <= one.heartbeat <= moment_of(observer)
        assert [worker.name for worker in queue.workers()] == [first.name]
    assert queue.workers() == []


def test_a_worker_whose_slots_are_all_busy_says_what_it_runs(queue: Queue) -> None:
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    ids = push(queue, "wait", 3)
    with SteppedWorker(queue, concurrency=2) as worker:
        with held_at(gate, worker, 2):
            worker.advance(10)
            assert queue.workers()[0].running == {ids[0]: "wait", ids[1]: "wait"}
            Clock(queue).advance(1)
            (earlier,) = queue.workers()
            worker.maintain(13)
            assert queue.workers()[0].heartbeat > earlier.heartbeat
        worker.maintain(13)
        assert queue.workers()[0].running == {}


def test_running_jobs_have_durations_that_readers_of_1_0_skip(queue: Queue, observer: Engine, database: Database) -> None:
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    (id,) = push(queue, "wait")
    with SteppedWorker(queue) as worker, held_at(gate, worker):
        worker.advance(27)
        worker.maintain(13)  # it ends with a heartbeat, whatever the jitter
        assert queue.workers()[0].running_seconds == {id: 40}
        assert f"{id} wait (40 s)" in done("workers", "--url", database.url)
        (row,) = rows(observer, tables_of(queue).workers).values()
        assert json.loads(row["running"]) == {str(id): "wait"}


def test_the_jobs_of_a_1_0_worker_are_listed_without_durations(queue: Queue, observer: Engine, database: Database) -> None:
    with observer.connect() as connection:
        register_worker(connection, tables_of(queue), "old", ())
        connection.execute(sa.update(tables_of(queue).workers).values(running='{"7": "wait"}'))
    assert [(worker.running, worker.running_seconds) for worker in queue.workers()] == [({7: "wait"}, {})]
    assert done("workers", "--url", database.url).endswith("7 wait\n")


def test_a_worker_that_was_taken_for_dead_registers_again(queue: Queue, observer: Engine) -> None:
    with SteppedWorker(queue) as worker:
        with observer.connect() as connection:
            assert connection.execute(sa.delete(tables_of(queue).workers)).rowcount == 1
        worker.maintain(10)
        assert [found.name for found in queue.workers()] == [worker.worker.name]


def test_a_worker_that_was_killed_is_listed_until_its_heartbeat_is_long_past(queue: Queue, observer: Engine) -> None:
    workers = tables_of(queue).workers
    with observer.connect() as connection:
        for name, seconds in (("killed an hour ago", 3600), ("killed a minute ago", 60)):
            register_worker(connection, tables_of(queue), name, ["default"])
            moments = {"since": after(-7200_000_000), "heartbeat": after(-seconds * 1_000_000)}
            connection.execute(sa.update(workers).where(workers.c.id == name).values(moments))
    with SteppedWorker(queue) as worker:
        worker.maintain(60)
        assert [found.name for found in queue.workers()] == ["killed a minute ago", worker.worker.name]


def test_a_worker_that_stops_by_itself_leaves_no_row(queue: Queue) -> None:
    assert Worker(queue, stop_when_empty=True).run() == 0
    assert queue.workers() == []
