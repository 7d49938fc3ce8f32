"""
Rows that the database does not let anybody claim, for a CHECK constraint or a trigger that an application has put on the table.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import pytest
from sqlalchemy import Engine

from sqlqueue import Queue
from tests.support.clocks import ManualClock
from tests.support.rows import jobs_in, put
from tests.support.stepped import SteppedWorker
from tests.support.workers import push, work_off

Refusing = Callable[[], AbstractContextManager[None]]

BODIES = {
    "postgresql": [
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN"
        " IF NEW.priority = 7 AND NEW.reserved_token IS NOT NULL THEN RAISE EXCEPTION 'not this one'; END IF; RETURN NEW; END $$",
        "CREATE TRIGGER refusing BEFORE UPDATE ON sqlqueue_jobs FOR EACH ROW EXECUTE FUNCTION refuse()",
    ],
    "sqlite": [
        "CREATE TRIGGER refusing BEFORE UPDATE ON sqlqueue_jobs WHEN NEW.priority = 7 AND NEW.reserved_token IS NOT NULL"
        " BEGIN SELECT RAISE(ABORT, 'not this one'); END",
    ],
    "mysql": [
        "CREATE TRIGGER refusing BEFORE UPDATE ON sqlqueue_jobs FOR EACH ROW BEGIN"
        " IF NEW.priority = 7 AND NEW.reserved_token IS NOT NULL THEN"
        " SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not this one'; END IF; END",
    ],
}
UNDO = {
    "postgresql": ["DROP TRIGGER refusing ON sqlqueue_jobs", "DROP FUNCTION refuse()"],
    "sqlite": ["DROP TRIGGER refusing"],
    "mysql": ["DROP TRIGGER refusing"],
}


@pytest.fixture
def refusing(queue: Queue, observer: Engine) -> Refusing:
    """While the block lasts, nobody can claim jobs of priority 7."""
    kind = observer.dialect.name if observer.dialect.name in BODIES else "mysql"

    @contextmanager
    def refuse() -> Iterator[None]:
        with observer.connect() as connection:
            for statement in BODIES[kind]:
                connection.exec_driver_sql(statement)
        try:
            yield
        finally:
            with observer.connect() as connection:
                for statement in UNDO[kind]:
                    connection.exec_driver_sql(statement)

    return refuse


def test_a_row_that_cannot_be_claimed_is_passed_over_and_the_others_run(
    queue: Queue, observer: Engine, refusing: Refusing, caplog: pytest.LogCaptureFixture
) -> None:
    ran: list[int] = []
    queue.job(name="noop")(lambda: ran.append(1))
    put(observer, queue, 50, name="noop", payload="{}", priority=9)
    bad = put(observer, queue, 3, name="noop", payload="{}", priority=7, due_in=-60)
    put(observer, queue, 50, name="noop", payload="{}")
    with refusing():
        assert work_off(queue).counts == {"done": 100}
    assert len(ran) == 100
    assert list(jobs_in(observer, queue)) == bad
    errors = [record.getMessage() for record in caplog.records if "passed over" in record.getMessage()]
    assert len(errors) == 3, "each is logged, and only once in a while"
    for id in bad:
        assert any(f"job {id} " in error and "not this one" in error for error in errors)


def test_a_claim_by_hand_gets_the_job_behind_it(queue: Queue, observer: Engine, refusing: Refusing) -> None:
    put(observer, queue, priority=7)
    (good,) = put(observer, queue)
    with refusing():
        assert [delivery.id for delivery in queue.claim()] == [good]
        assert queue.claim() == []


def test_a_worker_that_sleeps_goes_on_and_pushes_wake_it(queue: Queue, observer: Engine, refusing: Refusing) -> None:
    queue.job(name="noop")(lambda: None)
    with refusing(), SteppedWorker(queue) as worker:
        (bad,) = push(queue, "noop", priority=7)
        for done in (5, 10):
            push(queue, "noop", 5)
            worker.advance(0.1)
            assert (worker.counts, list(jobs_in(observer, queue))) == ({"done": done}, [bad])


def test_it_is_claimed_when_the_cause_is_gone(queue: Queue, observer: Engine, refusing: Refusing) -> None:
    clock = ManualClock(queue)
    (bad,) = put(observer, queue, priority=7)
    with refusing():
        assert queue.claim() == []
    assert queue.claim() == []
    clock.now += 61
    assert [delivery.id for delivery in queue.claim()] == [bad]
