"""
Jobs with the same `ordered_by`: one at a time, in the order of their pushes, and nobody else waits for them.
"""

from __future__ import annotations

import time
from collections import defaultdict

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import Fixed, Job, JobContext, OptionError, Queue, Worker
from sqlqueue.testing import Clock
from tests.support.internals import own_database, tables_of
from tests.support.rows import troubles_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, eventually


@pytest.fixture
def seen() -> list[str]:
    return []


@pytest.fixture
def send(queue: Queue, seen: list[str]) -> Job[[str], None]:
    @queue.job(name="send", max_attempts=2, backoff=Fixed(60))
    def send(what: str) -> None:
        if what.startswith("raise"):
            seen.append("raised")
            raise ValueError(what)
        seen.append(what)

    return send


def push(queue: Queue, job: Job[[str], None], *names: str) -> None:
    """The part before the first space is the key."""
    with queue.begin() as session:
        for name in names:
            job.options(ordered_by=name.split()[0]).push(session, name)


def test_jobs_of_a_key_run_in_the_order_of_their_pushes(queue: Queue, send: Job[[str], None], seen: list[str]) -> None:
    with queue.begin() as session:
        send.options(ordered_by="a", priority=1).push(session, "a 1")
        send.options(ordered_by="a", priority=9).push(session, "a 2")  # it would overtake
        send.options(ordered_by="a", queue="mail").push(session, "a 3")
    queue.drain(queues=["mail", "default"])
    assert seen == ["a 1", "a 2", "a 3"]


def test_a_job_that_is_retried_holds_the_others_back(queue: Queue, send: Job[[str], None], seen: list[str]) -> None:
    push(queue, send, "raise", "raise 2")
    with queue.begin() as session:
        send.options(ordered_by="raise").push(session, "next")
        send.options(ordered_by="other").push(session, "other")
    queue.drain()
    assert seen == ["raised", "other"]
    Clock(queue).advance(seconds=61)
    queue.drain()  # its attempts are used, and the next one raises
    assert seen == ["raised", "other", "raised", "raised"]
    Clock(queue).advance(seconds=61)
    queue.drain()
    assert seen[-1] == "next"


def test_a_delayed_job_holds_nobody_back(queue: Queue, send: Job[[str], None], seen: list[str]) -> None:
    with queue.begin() as session:
        send.options(ordered_by="a", delay=60).push(session, "later")
    push(queue, send, "a 1")
    queue.drain()
    assert seen == ["a 1"]
    Clock(queue).advance(seconds=61)
    queue.drain()
    assert seen == ["a 1", "later"]


def test_a_turn_that_a_dead_worker_has_not_passed_on_is_found(
    queue: Queue, send: Job[[str], None], seen: list[str], observer: Engine
) -> None:
    push(queue, send, "a 1", "a 2", "a 3")
    (delivery,) = queue.claim(limit=5)
    with observer.begin() as connection:  # as if it had died between the end of the job and the next turn
        connection.execute(sa.delete(tables_of(queue).jobs).where(tables_of(queue).jobs.c.id == delivery.id))
    queue.drain()
    assert seen == ["a 2", "a 3"]


@pytest.mark.databases("postgresql", "mysql", "mariadb")  # on SQLite one transaction at a time writes
def test_an_open_transaction_of_the_application_holds_nobody_back(
    queue: Queue, send: Job[[str], None], seen: list[str], engine: Engine
) -> None:
    """A push writes its own row only, so another push with the same key waits for nothing."""
    with Session(engine) as session:
        send.options(ordered_by="a").push(session, "a first")
        push(queue, send, "a 1")
        queue.drain()
        session.commit()
    queue.drain()
    assert seen == ["a 1", "a first"]


@pytest.mark.databases("postgresql", "mysql", "mariadb")  # on SQLite one transaction at a time writes
def test_a_push_that_replaces_a_waiting_job_holds_no_settlement(queue: Queue, engine: Engine) -> None:
    ran: list[int] = []
    first, other = queue.job(name="first")(lambda: None), queue.job(name="other")(lambda: None)

    @queue.job(name="second")
    def second(number: int) -> None:
        ran.append(number)

    job = second.options(ordered_by="a", unique="a", on_conflict="replace")
    with queue.begin() as session:
        first.options(ordered_by="a").push(session)
        id = job.push(session, 1).id
    with SteppedWorker(queue, concurrency=2) as worker, troubles_of(own_database(queue).engine) as troubles:
        worker.step("claimer")
        assert queue.find(name="second")[0].available_at is None, "it is parked"
        with Session(engine) as session, session.begin():
            assert job.push(session, 2).id == id
            other.enqueue_now()
            worker.advance(0.1)
            assert [one.name for one in queue.find()] == ["second"]
        worker.run_until(lambda: ran, within=10)
    assert troubles == [], "nothing has waited for the lock"
    assert ran == [2]


def test_a_job_that_is_cancelled_while_it_ends_lets_the_next_one_run(queue: Queue) -> None:
    seen: list[int] = []

    @queue.job(name="cancels")
    def cancels(context: JobContext, number: int) -> None:
        seen.append(number)
        if number == 1:
            assert queue.cancel(context.id)

    with queue.begin() as session:
        for number in (1, 2, 3):
            cancels.options(ordered_by="a").push(session, number)
    with SteppedWorker(queue) as worker:
        worker.advance(3)
    assert seen == [1, 2, 3]


@pytest.mark.integration
def test_workers_run_no_two_jobs_of_a_key_at_once(queue: Queue, engine: Engine) -> None:
    running: dict[str, int] = defaultdict(int)
    order: dict[str, list[int]] = defaultdict(list)
    overlaps: list[str] = []

    @queue.job(name="step")
    def step(key: str, number: int) -> None:
        running[key] += 1
        if running[key] > 1:
            overlaps.append(key)
        time.sleep(0.001)
        order[key].append(number)
        running[key] -= 1

    with queue.begin() as session:
        queue.push_many(session, [step.options(ordered_by=f"k{n % 7}").bind(f"k{n % 7}", n // 7) for n in range(210)])
    queues = [Queue(engine) for _ in range(3)]
    for other in queues:
        other.job(name="step")(step.function)
    workers = [Worker(other, concurrency=4) for other in queues]
    for worker in workers:
        worker.start()
    eventually(lambda: sum(map(len, order.values())) == 210)
    for worker in workers:
        worker.stop(PATIENCE)
    assert not overlaps
    assert all(numbers == list(range(30)) for numbers in order.values())
    assert queue.find() == []


def test_a_job_that_a_later_push_has_delayed_lets_the_others_run(queue: Queue, send: Job[[str], None], seen: list[str]) -> None:
    keyed = send.options(ordered_by="a", unique="k", on_conflict="replace")
    with queue.begin() as session:
        keyed.push(session, "a 1")
    push(queue, send, "a 2")
    (first,) = queue.claim()
    queue.release(first, error="no", delay=600)  # it keeps its turn
    with queue.begin() as session:
        keyed.options(delay=3600).push(session, "a 1")
    queue.drain()
    assert seen == ["a 2"]


def test_a_job_that_a_later_push_has_moved_to_another_key_lets_a_parked_one_run_within_seconds(queue, send, seen):
    keyed = send.options(unique="k", on_conflict="replace")
    with queue.begin() as session:
        keyed.options(ordered_by="a").push(session, "a 1")
    push(queue, send, "a 2")
    (first,) = queue.claim()
    queue.release(first, error="no", delay=600)  # it keeps its turn
    with SteppedWorker(queue) as worker:
        worker.advance(1)
        assert seen == []
        with queue.begin() as session:
            keyed.options(ordered_by="b").push(session, "b 1")
        worker.advance(3)
    assert sorted(seen) == ["a 2", "b 1"]


def test_the_next_job_waits_for_a_cancelled_one_that_still_runs(queue: Queue) -> None:
    ran: list[str] = []

    @queue.job(name="step")
    def step(what: str) -> None:
        if what == "first":
            assert queue.cancel(ids[0])
            worker.advance(10)  # several rounds of repairs
        ran.append(what)

    with queue.begin() as session:
        ids = [step.options(ordered_by="a").push(session, what).id for what in ("first", "second")]
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: len(ran) == 2, within=13)
    assert ran == ["first", "second"]


def test_nothing_is_left_of_a_cancelled_job_whose_worker_has_gone(queue, send, seen, database):
    push(queue, send, "a 1", "a 2")
    [delivery] = queue.claim(lease=600)
    assert queue.cancel(delivery.id)
    stored = f"SELECT name FROM {tables_of(queue).controls.name} WHERE name LIKE 'stopping:%' OR name LIKE 'cancel:%'"
    with SteppedWorker(queue) as worker:
        worker.maintain(60)
        worker.advance(3)
        assert seen == []
        assert len(database.committed(stored)) == 2
        Clock(queue).advance(hours=1)
        worker.maintain(75)  # a sweep's interval with its largest jitter
        worker.advance(3)
    assert seen == ["a 2"]
    assert database.committed(stored) == []


def test_blocked_keys_do_not_slow_the_others(queue: Queue, send: Job[[str], None], seen: list[str]) -> None:
    """Ten keys whose first job runs elsewhere, each with ten more behind it, and plain jobs."""
    push(queue, send, *(f"k{key} stuck" for key in range(10)))
    stuck = queue.claim(limit=10, lease=600)
    push(queue, send, *(f"k{number % 10} later" for number in range(100)))
    with queue.begin() as session:
        queue.push_many(session, [send.bind("now")] * 20)
    with SteppedWorker(queue) as worker:
        worker.advance(0.1)
        assert seen == ["now"] * 20
        for delivery in stuck:
            queue.complete(delivery)
        worker.run_until(lambda: len(seen) == 120, within=1)


def test_keys_of_any_text_are_accepted_and_nothing_else(queue: Queue, send: Job[[str], None]) -> None:
    with queue.begin() as session:
        for key in ("Größe 42", "x" * 500, "Größe 42"):
            send.options(ordered_by=key).push(session, "a")
    assert len(queue.claim(limit=10)) == 2
    with pytest.raises(OptionError, match="ordered_by must be a non-empty string"):
        send.options(ordered_by="")
