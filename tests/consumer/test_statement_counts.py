"""
How many statements a job costs, and how many an idle worker: what a fast network hides and a slow one shows.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest
from sqlalchemy import Engine

from sqlqueue import Delivery, Fail, Queue, Reason, chain
from tests.support.clocks import ManualClock
from tests.support.internals import (
    DONE,
    Failure,
    Outcome,
    ServerKind,
    Settlement,
    again_in,
    claim_as_worker,
    consumer_of,
    database_of,
    failing,
    own_database,
)
from tests.support.rows import put, put_key, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, failures

MINUTE = 60.0


@pytest.fixture
def kind(queue: Queue) -> ServerKind:
    ManualClock(queue)  # so that what a search has found does not expire
    queue.claim()  # so that it is known
    return database_of(own_database(queue).engine.dialect)


def claim(queue: Queue, number: int) -> list[Delivery]:
    return claim_as_worker(queue, ("default",), 10, 60.0, "worker", prefetch=number - 10)


@pytest.mark.parametrize("number", [10, 500, 900])
def test_a_claim_of_n_beside_a_look_a_second(queue: Queue, observer: Engine, kind: ServerKind, number: int) -> None:
    put(observer, queue, 1 + 2 * number)
    queue.claim("default")
    with statements_of(own_database(queue).engine) as sent:
        assert len(claim(queue, number)) == number
    kinds = 1 if number == 10 else 2  # those that start at once, and those that are going to wait
    assert len(sent) == (kinds if kind.writes_two_tables else 2 * kinds)


def test_a_first_claim_looks_for_lanes(queue: Queue, observer: Engine, kind: ServerKind) -> None:
    ManualClock(queue)  # it has not searched yet
    put(observer, queue, 10)
    with statements_of(own_database(queue).engine) as sent:
        assert len(claim(queue, 10)) == 10
    lanes = 1 if not kind.has_lagging_reads else 2  # one hop a lane, and one that finds no more
    assert len(sent) == lanes + (1 if kind.writes_two_tables else 2)


OUTCOMES: dict[str, tuple[Callable[[], Outcome], bool, Callable[[ServerKind], int]]] = {
    "done": (lambda: DONE, False, lambda kind: 1 if kind.writes_two_tables else 2),
    # The jobs and their keys are each locked and deleted.
    "done, with a key": (lambda: DONE, True, lambda kind: 1 if kind.writes_two_tables else 3),
    # One statement reads the earlier errors. PostgreSQL also tells idle workers of the new due time.
    "to be tried again": (lambda: again_in(5.0, "an error"), False, lambda kind: 2 + 1 + kind.writes_two_tables),
    "failed": (lambda: failing(Failure(Reason.EXCEPTION, "ValueError", "an error")), False, lambda kind: 3 + 1),
}


@pytest.mark.integration
@pytest.mark.parametrize("outcome", OUTCOMES)
@pytest.mark.parametrize("number", [1, 500])
def test_a_settlement_of_n(queue: Queue, observer: Engine, kind: ServerKind, outcome: str, number: int) -> None:
    make, keyed, expected = OUTCOMES[outcome]
    ids = put(observer, queue, number)
    if keyed:
        for id in ids[:3]:
            put_key(observer, queue, id, f"key-{id}")
    deliveries = claim(queue, number + 10)
    assert len(deliveries) == number
    with statements_of(own_database(queue).engine) as sent:
        results = consumer_of(queue).writer.settle([Settlement(one, make()) for one in deliveries], worker="worker")
    assert len(results.settled) == number
    plain = keyed and number > 3
    assert len(sent) == expected(kind) + (OUTCOMES["done"][2](kind) if plain else 0)


def test_an_idle_minute(queue: Queue, kind: ServerKind) -> None:
    with SteppedWorker(queue, ("default", "mail"), listens=True) as worker, statements_of(own_database(queue).engine) as sent:
        worker.stalled = {"heartbeat", "maintenance", "steering", "scheduling"}
        worker.advance(MINUTE)
        first = len(sent)
        worker.advance(MINUTE)
        second = len(sent) - first
    assert second < (1 if kind.writes_two_tables or not kind.locks_rows else 4) * MINUTE
    assert first < 2 * second


def test_the_end_of_a_lone_ordered_job_causes_no_claim(queue: Queue) -> None:
    job = queue.job(name="job")(lambda: None)
    with queue.begin() as session:
        job.options(ordered_by="key").push(session)
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: worker.counts["done"])
        assert not worker.services.claimer.wakeup.is_set


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("options", [{}, {"unique": "key"}, {"ordered_by": "key"}], ids=str)
def test_a_notified_worker_needs_one_lease_for_a_job(queue: Queue, engine: Engine, options) -> None:
    job = queue.job(name="job")(lambda: None)
    with SteppedWorker(queue, listens=True) as worker:
        worker.advance(2)
        with engine.begin() as connection:
            job.options(**options).push(connection)
        with statements_of(own_database(queue).engine) as sent:
            worker.hear(PATIENCE)
            worker.run_until(lambda: worker.counts["done"])
    assert sum("WITH due" in statement for statement, _ in sent) == 1


def test_a_group_of_failures_larger_than_a_packet_is_written_whole(queue: Queue, observer: Engine) -> None:
    @queue.job(name="job")
    def job(**arguments) -> None:
        raise Fail("\x01" * 30_000)

    put(observer, queue, 50, name="job")
    with SteppedWorker(queue, concurrency=50) as worker, statements_of(own_database(queue).engine) as sent:
        worker.run_until(lambda: worker.counts["failed"] == 50)
    assert sum(statement.startswith("INSERT INTO sqlqueue_failed_jobs") for statement, _ in sent) == 13  # four in each
    assert [row["error_message"] for row in failures(observer, queue)] == ["\x01" * 30_000] * 50


def test_the_next_link_of_a_chain_waits_for_no_poll(queue: Queue) -> None:
    job = queue.job(name="job")(lambda: None)
    with queue.begin() as session:
        chain(job.bind(), job.bind()).push(session)
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: worker.counts["done"] == 2, within=0)
