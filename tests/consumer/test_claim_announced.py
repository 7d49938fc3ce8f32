"""
Taking what a push has announced: one statement on the connection that has heard of it.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Protocol, cast

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine, create_engine

from sqlqueue import Delivery, Queue
from tests.support.internals import (
    ClaimRequest,
    Idle,
    consumer_of,
    find_limits,
    listen,
    own_database,
    register_worker,
    registry_of,
    tables_of,
)
from tests.support.rows import PATIENCE, Trap, at_statement, expire, failed_in, jobs_in, listening, put, put_each, raising, statements_of
from tests.support.servers import Database
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.databases("postgresql")

LANE = ("default", 0)


class Watch(Protocol):
    """A listener on PostgreSQL."""

    connection: sa.Connection

    def wait(self, timeout: float) -> bool: ...
    def announced(self) -> list[tuple[str, int]]: ...
    def close(self) -> None: ...


@pytest.fixture
def watch(queue: Queue) -> Iterator[Watch]:
    bells = socket.socketpair()
    watch = cast(Watch, listen(queue, ["default", "other"], bells[1]))
    register_worker(watch.connection, tables_of(queue), "listener", ["default", "other"], idle=Idle.NOTIFIED)
    watch.connection.commit()
    yield watch
    watch.close()
    for bell in bells:
        bell.close()


def take(queue: Queue, watch: Watch, limit: int = 10, lane: tuple[str, int] = LANE) -> list[Delivery]:
    return consumer_of(queue).source.claim_announced(watch.connection, lane, ClaimRequest(("default",), limit, 60.0, "worker"))


def ids_of(deliveries: list[Delivery]) -> list[int]:
    return [delivery.id for delivery in deliveries]


# --- what is taken ------------------------------------------------------------------------------------------------------


def test_one_statement_takes_what_is_due_in_order(queue: Queue, observer: Engine, watch: Watch) -> None:
    ids = put_each(observer, queue, [{"due_in": -20 + number} for number in range(5)])
    with statements_of(own_database(queue).engine) as sent:
        taken = take(queue, watch, 3)
    assert ids_of(taken) == ids[:3]
    assert len(sent) == 1
    queue.complete(taken[0])
    assert [row["attempts"] for row in jobs_in(observer, queue).values()] == [1, 1, 0, 0]


def test_what_is_not_easily_taken_is_left_exactly_as_it_was(queue: Queue, observer: Engine, watch: Watch) -> None:
    put(observer, queue, lease_in=-30)
    put(observer, queue, lease_in=-30, max_attempts=2)
    put(observer, queue, attempts=5, due_in=-20)
    put(observer, queue, due_in=600)
    put(observer, queue, priority=3)
    put(observer, queue, queue="other")
    put(observer, queue, max_attempts=1)
    before = jobs_in(observer, queue)
    easy = put(observer, queue)
    assert ids_of(take(queue, watch)) == easy
    assert {id: row for id, row in jobs_in(observer, queue).items() if id not in easy} == before


@pytest.mark.parametrize("reason", ["fair keys", "weights", "a limit", "chunks"])
def test_jobs_that_need_a_whole_claim_are_left_to_it(queue: Queue, observer: Engine, watch: Watch, reason: str) -> None:
    queue.job(name="job", limit=1 if reason == "a limit" else None)(lambda: None)
    push(queue, "job", 2, **({"fair_by": "a"} if reason == "fair keys" else {}))
    options: dict[str, Any] = {"weights": {"weights": {"default": 1}}, "chunks": {"chunk_sizes": {"job": 10}}}.get(reason, {})
    request = ClaimRequest(("default",), 2, 60.0, "worker", find_limits=partial(find_limits, registry_of(queue)), **options)
    claim_announced, before = partial(consumer_of(queue).source.claim_announced, watch.connection, LANE), jobs_in(observer, queue)
    assert claim_announced(request) == []
    assert jobs_in(observer, queue) == before
    # Without a backlog, no job has to wait for the turn of another.
    assert len(claim_announced(replace(request, limit=3))) == (2 if reason in ("fair keys", "weights") else 0)


def test_a_damaged_payload_is_left_to_the_next_claim_and_what_came_beside_it_runs(queue: Queue, observer: Engine, watch: Watch) -> None:
    damaged = put(observer, queue, payload="[]")
    sound = put(observer, queue)
    assert ids_of(take(queue, watch)) == sound
    assert queue.claim() == []
    failed = failed_in(observer, queue)
    assert {id: (row["reason"], row["payload"], row["attempts"]) for id, row in failed.items()} == {damaged[0]: ("damaged", "[]", 0)}


def test_a_damaged_payload_that_cannot_be_returned_now_takes_nobody_with_it(queue: Queue, observer: Engine, watch: Watch) -> None:
    import psycopg

    put(observer, queue, payload="[]")
    sound = put(observer, queue)
    with at_statement(own_database(queue).engine, Trap(raising(lambda: psycopg.errors.DiskFull("made up")), at=2, times=9), "SELECT"):
        assert ids_of(take(queue, watch)) == sound


def test_an_announced_job_that_is_not_due_does_not_start_early(queue: Queue, engine: Engine, watch: Watch) -> None:
    queue.job(name="note")(lambda: None)
    push(queue, "note", delay=60)
    assert watch.wait(PATIENCE)
    assert watch.announced() == [], "a delayed push names no lane"
    assert take(queue, watch) == []


# --- what is heard ------------------------------------------------------------------------------------------------------


def test_the_lanes_of_a_transaction_are_heard_once_each(queue: Queue, watch: Watch) -> None:
    queue.job(name="note")(lambda: None)
    with queue.begin() as session:
        for priority in (1, 1, -3):
            registry_of(queue).find("note").options(priority=priority).push(session)
    assert watch.wait(PATIENCE)
    assert sorted(watch.announced()) == [("default", -3), ("default", 1)]
    assert watch.announced() == []


@pytest.mark.parametrize("note", ["default x y", "default x", "default 1 a", "default", "default  "])
def test_what_somebody_else_says_on_the_channel_only_wakes(queue: Queue, observer: Engine, watch: Watch, note: str) -> None:
    for hear in (watch.wait, lambda seconds: bool(watch.connection.execute(sa.select(sa.literal(1))).all()) and watch.wait(seconds)):
        with observer.connect() as connection:
            connection.execute(sa.text("SELECT pg_notify('sqlqueue_jobs', :note)"), {"note": note})
        assert hear(PATIENCE)
        assert watch.announced() == []


# --- trouble ------------------------------------------------------------------------------------------------------------


def apply_and_lose(cursor: Any, statement: str, parameters: Any, context: Any) -> bool:
    """The server has done it, and the connection dies before it can say so."""
    import psycopg

    if "UPDATE" not in statement:
        return False
    cursor.execute(statement, parameters)
    cursor.connection.close()
    raise psycopg.OperationalError("made up")


def test_what_was_taken_although_the_answer_was_lost_comes_back_when_the_lease_ends(queue: Queue, observer: Engine, watch: Watch) -> None:
    ids = put(observer, queue, 3, max_attempts=2)
    with listening(own_database(queue).engine, "do_execute", apply_and_lose), pytest.raises(sa.exc.DBAPIError):
        take(queue, watch)
    assert queue.claim(limit=3) == []
    expire(observer, queue)
    for id in ids:  # one after another: any of them may be what killed its worker
        (delivery,) = queue.claim()
        queue.complete(delivery)
        assert (delivery.id, delivery.attempt) == (id, 2)
    assert failed_in(observer, queue) == {}


@pytest.mark.parametrize("state", ["40001", "57014", "55P03", "40P01"])
def test_a_conflict_leaves_the_rest_to_the_next_poll(queue: Queue, observer: Engine, watch: Watch, state: str) -> None:
    import psycopg

    ids = put(observer, queue)
    with at_statement(own_database(queue).engine, Trap(raising(lambda: psycopg.errors.lookup(state)("made up"))), "UPDATE"):
        assert take(queue, watch) == []
    assert ids_of(take(queue, watch)) == ids


@pytest.mark.parametrize("level", ["serializable", "repeatable read"])
def test_it_is_read_committed_whatever_the_server_s_default(queue: Queue, observer: Engine, database: Database, level: str) -> None:
    """Where another transaction has changed a row since the snapshot, another level raises, and lets producers' transactions fail."""
    engine = create_engine(database.url, connect_args={"options": f"-c default_transaction_isolation={level.replace(' ', chr(92) + ' ')}"})
    other = Queue(engine)
    ring, bell = socket.socketpair()
    watch = cast(Watch, listen(other, ["default"], bell))
    assert watch.connection.exec_driver_sql("SHOW transaction_isolation").scalar() == "read committed"
    watch.close()
    other.close()
    ring.close()
    bell.close()


# --- a worker -----------------------------------------------------------------------------------------------------------


@contextmanager
def asleep(queue: Queue, **options: Any) -> Iterator[SteppedWorker]:
    """An idle worker that listens, and does nothing but claim, run and settle."""
    with SteppedWorker(queue, "default", listens=True, **options) as worker:
        worker.stalled = {"heartbeat", "maintenance", "steering", "scheduling"}
        worker.advance(5)
        yield worker


def announce(worker: SteppedWorker, engine: Engine, priorities: list[int]) -> None:
    """Push as another process does, and let the worker hear of it."""
    with Queue(engine) as other, engine.begin() as connection:
        for priority in priorities:
            other.push_named(connection, "note", {"priority": priority}, priority=priority)
    worker.hear(PATIENCE)


def test_a_sleeping_worker_takes_it_before_it_looks_around(queue: Queue, engine: Engine) -> None:
    ran: list[int] = []
    queue.job(name="note")(lambda priority: ran.append(priority))
    with asleep(queue) as worker, statements_of(own_database(queue).engine) as sent:
        announce(worker, engine, [0])
        worker.run_until(lambda: ran, within=0.05)
        steps = [word for statement, _ in sent for word in ("RETURNING", "RECURSIVE") if word in statement]
    assert steps == ["RETURNING"], "it was claimed without a search for lanes"


def test_several_lanes_are_taken_in_their_order(queue: Queue, engine: Engine) -> None:
    ran: list[int] = []

    @queue.job(name="note")
    def note(priority: int) -> None:
        ran.append(priority)

    with asleep(queue, concurrency=1) as worker:
        announce(worker, engine, [-1, 3, 0, 7])
        worker.advance(1)
    assert ran == [7, 3, 0, -1]


def test_after_a_full_claim_an_announced_job_is_not_taken_out_of_turn(queue: Queue, observer: Engine, engine: Engine) -> None:
    ran: list[int] = []
    queue.job(name="note")(lambda priority: ran.append(priority))
    with asleep(queue, concurrency=1) as worker:
        put(observer, queue, 2, name="note", payload='{"priority": 5}', priority=5, max_attempts=1)  # which never wait in memory
        worker.run_until(lambda: worker.services.slots.busy)
        announce(worker, engine, [0])
        worker.advance(1)
    assert ran == [5, 5, 0]


def test_what_was_taken_while_the_worker_was_asked_to_stop_is_handed_back(queue: Queue, observer: Engine, engine: Engine) -> None:
    queue.job(name="note")(lambda priority: None)

    def stop(connection: sa.Connection, cursor: object, statement: str, *rest: object) -> None:
        if "UPDATE" in statement and "RETURNING" in statement:
            worker.services.stop("asked to")

    with asleep(queue) as worker, listening(own_database(queue).engine, "after_cursor_execute", stop):
        announce(worker, engine, [0])
        worker.advance(1)
    assert [(row["attempts"], row["reserved_until"]) for row in jobs_in(observer, queue).values()] == [(0, None)]
    assert worker.counts == {"returned": 1}


def test_a_claim_that_a_stop_has_rolled_back_is_not_repeated_in_the_announced_lane(queue, observer, engine):
    queue.job(name="note")(lambda priority: None)
    stop = Trap(lambda connection: worker.services.stop("asked to"))
    with asleep(queue) as worker:
        announce(worker, engine, [0])
        worker.run_until(lambda: worker.counts["done"])
        worker.step("claimer")
        worker.now += 1  # a search of all lanes is due now, and comes first
        with at_statement(own_database(queue).engine, stop, "RETURNING"):
            announce(worker, engine, [0])
            worker.advance(1)
    assert stop.sprung
    assert [row["attempts"] for row in jobs_in(observer, queue).values()] == [0]
    assert worker.counts == {"done": 1}, "nothing was leased and returned"


def test_no_more_announced_jobs_start_than_the_worker_may(queue: Queue, observer: Engine, engine: Engine) -> None:
    queue.job(name="note")(lambda priority: None)
    with asleep(queue, max_jobs=3) as worker:
        announce(worker, engine, [0] * 8)
        worker.advance(1)
    assert worker.counts == {"done": 3}
    assert [row["attempts"] for row in jobs_in(observer, queue).values()] == [0] * 5


def test_what_makes_the_connection_useless_leaves_none_open(queue: Queue, observer: Engine, watch: Watch) -> None:
    """SQLAlchemy lets go of a connection that it takes for lost, and does not close one that is no pool's any more."""
    import psycopg

    driver: Any = watch.connection.connection.dbapi_connection
    put(observer, queue)
    refusal = raising(lambda: psycopg.errors.lookup("25006")("made up"))
    with at_statement(own_database(queue).engine, Trap(refusal), "UPDATE"), pytest.raises(sa.exc.DBAPIError):
        take(queue, watch)
    watch.close()
    assert driver.closed


def test_putting_a_row_back_after_its_lease_has_ended_leaves_the_next_claim_alone(queue, observer, watch):
    """The announced claim has committed, so its worker may stall for any time before it puts back a job with a limit."""
    job = queue.job(name="limited", limit=1)(lambda: None)
    id = job.enqueue_now().id
    theirs = []

    def stall(deliveries):
        find_limits(registry_of(queue), deliveries)
        expire(observer, queue)
        theirs.extend(queue.claim())

    request = ClaimRequest(("default",), 10, 60.0, "worker", find_limits=stall)
    assert consumer_of(queue).source.claim_announced(watch.connection, LANE, request) == []
    assert ids_of(theirs) == [id]
    assert queue.claim() == []
    queue.complete(theirs[0])
