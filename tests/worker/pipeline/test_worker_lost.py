"""
What the death of a worker means for its jobs: repeated, or failed; and claims whose answer never came.
"""

from __future__ import annotations

import pytest
from sqlalchemy import Engine
from sqlalchemy.exc import DBAPIError

from sqlqueue import OptionError, Queue, StaleDelivery
from sqlqueue.testing import Clock
from tests.support.internals import ClaimRequest, Consumer, consumer_of, listeners_of, own_database, registry_of, tables_of
from tests.support.rows import (
    Trap,
    apply_and_lose,
    at_commit,
    at_statement,
    can_lock_rows,
    change,
    claims_commit,
    cut,
    expire,
    failed_in,
    holding,
    jobs_in,
    lock_of,
    lose,
    put,
    statements_of,
)
from tests.support.stepped import SteppedWorker
from tests.support.workers import work_off


@pytest.fixture
def queue(queue: Queue) -> Queue:
    """Knows a job that is to be run at most once, and one that is not."""
    ran: list[str] = []
    queue.job(name="charge", max_attempts=5, on_worker_lost="fail")(lambda: ran.append("charge"))
    queue.job(name="job", max_attempts=5)(lambda n: ran.append("job"))
    return queue


# --- on_worker_lost -----------------------------------------------------------------------------------------------------


def test_a_job_that_must_not_be_repeated_has_failed_when_its_worker_dies(queue: Queue, observer: Engine) -> None:
    (once,) = put(observer, queue, name="charge", lease_in=-1, last_error="OSError: before")
    (again,) = put(observer, queue, name="job", lease_in=-1)
    (delivery,) = queue.claim(limit=5)
    assert (delivery.id, delivery.reclaimed_from) == (again, "dead:1")
    assert set(jobs_in(observer, queue)) == {again}
    failed = failed_in(observer, queue)[once]
    assert (failed["reason"], failed["worker"], failed["attempts"]) == ("worker_lost", "dead:1", 1)
    message = "worker dead:1 died or lost its lease during attempt 1, and this job is configured not to run again after that"
    assert failed["error_message"] == f"{message}; the last error was: OSError: before"


def test_a_worker_asks_for_the_same(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue, name="charge", payload="{}", lease_in=-1)
    summary = work_off(queue)
    assert failed_in(observer, queue)[id]["reason"] == "worker_lost"
    assert summary.counts == {"failed": 1}


def test_the_log_says_from_whom_a_job_was_taken_over(queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture) -> None:
    (id,) = put(observer, queue, name="job", payload='{"n": 1}', lease_in=-60)
    until = jobs_in(observer, queue)[id]["reserved_until"]
    assert work_off(queue).counts == {"done": 1}
    assert f"job {id} (job) was held by dead:1 until {until:%Y-%m-%d %H:%M:%S} UTC, runs again as attempt 2 of 5" in caplog.messages


def test_a_job_that_must_not_be_repeated_is_repeated_after_anything_else(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue, name="charge")
    queue.release(queue.claim()[0], error="an exception")
    queue.release(queue.claim()[0])  # as a worker that is told to stop
    (delivery,) = queue.claim()
    assert (delivery.id, delivery.attempt, delivery.reclaimed_from) == (id, 2, None)


def test_a_late_worker_cannot_settle_what_has_failed_meanwhile(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue, name="charge")
    (delivery,) = queue.claim()
    expire(observer, queue)
    assert queue.claim() == []
    for settle in (queue.complete, queue.release, lambda late: queue.fail(late, "x"), queue.renew):
        with pytest.raises(StaleDelivery):
            settle(delivery)
    assert failed_in(observer, queue)[id]["reason"] == "worker_lost"


def test_a_route_decides_over_the_decorator(queue: Queue, observer: Engine) -> None:
    queue.route("charge", on_worker_lost="retry")
    queue.route("elsewhere", on_worker_lost="fail")  # a name without code here
    put(observer, queue, name="charge", lease_in=-1)
    (strange,) = put(observer, queue, name="elsewhere", lease_in=-1)
    assert [delivery.name for delivery in queue.claim(limit=5)] == ["charge"]
    assert failed_in(observer, queue)[strange]["reason"] == "worker_lost"


def test_a_choice_that_is_none_is_refused() -> None:
    for wrong in ("", "discard", True, 1, ["fail"]):
        with pytest.raises(OptionError, match=r"^on_worker_lost"):
            Queue().job(name="a", on_worker_lost=wrong)  # type: ignore[call-overload]
    with pytest.raises(OptionError, match=r"^on_worker_lost.*@queue\.job"):
        Queue().job(name="a")(lambda: None).options(on_worker_lost="fail")  # type: ignore[call-arg]


def test_many_lost_jobs_of_both_kinds_are_sorted_out_by_one_claim(queue: Queue, observer: Engine) -> None:
    put(observer, queue, 30, name="charge", lease_in=-2)
    again = put(observer, queue, 30, name="job", lease_in=-1)
    assert [delivery.id for delivery in queue.claim(limit=30)] == again
    assert len(failed_in(observer, queue)) == 30


# --- a claim whose answer was lost --------------------------------------------------------------------------------------


def test_a_claim_that_was_applied_although_its_answer_was_lost_costs_nothing(queue: Queue, observer: Engine) -> None:
    ids = put(observer, queue, max_attempts=1) + put(observer, queue, priority=5, attempts=2)
    before = jobs_in(observer, queue)
    with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue))) as trap, pytest.raises(DBAPIError):
        queue.claim(limit=5, lease=600)
    assert trap.sprung == 1
    assert all(row["reserved_until"] is not None for row in jobs_in(observer, queue).values()), "it was applied"
    assert sorted(delivery.id for delivery in queue.claim(limit=5)) == sorted(ids)
    attempts = {id: row["attempts"] - 1 for id, row in jobs_in(observer, queue).items()}
    assert attempts == {id: row["attempts"] for id, row in before.items()}


def test_a_claim_that_nobody_heard_of_before_its_lease_ended_costs_nothing_either(queue: Queue, observer: Engine) -> None:
    """The database was away for longer than that."""
    ids = put(observer, queue, max_attempts=1) + put(observer, queue, priority=5, attempts=2)
    with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue))) as trap, pytest.raises(DBAPIError):
        queue.claim(limit=5, lease=1)
    assert trap.sprung == 1
    Clock(queue).advance(2)
    found = {delivery.id: (delivery.attempt, delivery.reclaimed_from) for delivery in queue.claim(limit=5)}
    assert found == {ids[0]: (1, None), ids[1]: (3, None)}
    assert failed_in(observer, queue) == {}


def test_another_worker_that_comes_first_after_that_lease_fails_a_job_that_is_not_to_be_repeated(queue, observer, database):
    """It cannot know that the job has not started."""
    (id,) = put(observer, queue, name="once")
    with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue))), pytest.raises(DBAPIError):
        queue.claim(lease=1)
    Clock(queue).advance(2)
    with Queue(database.url) as other:
        other.job(name="once", on_worker_lost="fail")(lambda: None)
        assert other.claim() == []
    assert queue.claim() == []
    assert [(job.id, job.reason) for job in queue.failed.list()] == [(id, "worker_lost")]


def test_a_worker_that_stops_during_a_claim_returns_its_jobs_although_the_first_try_fails(queue, observer, monkeypatch):
    def stop_and_fail(deliveries):
        worker.services.stop("asked to")
        with at_statement(own_database(queue).engine, Trap(lose, times=100)) as trap:
            start(deliveries)
        assert deliveries
        assert trap.sprung

    put(observer, queue, max_attempts=1)
    with SteppedWorker(queue) as worker:
        start = worker.services.intake.start
        with monkeypatch.context() as patch:
            patch.setattr(worker.services.intake, "start", stop_and_fail)
            worker.step("claimer")
    assert [(row["attempts"], row["reserved_until"]) for row in jobs_in(observer, queue).values()] == [(0, None)]


def test_a_claim_that_was_rolled_back_leaves_nothing_to_give_back(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue)
    with at_commit(own_database(queue).engine, Trap(lose, at=claims_commit(queue))), pytest.raises(DBAPIError):
        queue.claim()
    assert [delivery.id for delivery in queue.claim()] == [id]
    assert jobs_in(observer, queue)[id]["attempts"] == 1


def test_a_connection_that_is_lost_before_the_commit_is_nobody_s_concern(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue)
    with at_statement(own_database(queue).engine, Trap(cut(observer)), "UPDATE") as trap:
        (delivery,) = queue.claim()
    assert (trap.sprung, delivery.id, delivery.attempt) == (1, id, 1)
    assert not consumer_of(queue).writer._lost_claims
    with at_statement(own_database(queue).engine, Trap(lose)):
        assert queue.renew(delivery).id == id
    with at_statement(own_database(queue).engine, Trap(lose)):
        assert queue.clear("other") == 0


def test_a_commit_that_comes_after_its_connection_is_gone_is_noticed_too(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue, max_attempts=1)
    with at_commit(own_database(queue).engine, Trap(lose, at=claims_commit(queue))), pytest.raises(DBAPIError):
        queue.claim()
    token = consumer_of(queue).writer._lost_claims[0][1][0].delivery.token
    queue.claim()  # looks, and finds nothing yet
    change(observer, queue, [id], reserved_token=token)  # as a server that was still at it would leave the row
    (delivery,) = queue.claim()
    assert (delivery.id, delivery.attempt) == (id, 1)
    assert not consumer_of(queue).writer._lost_claims


def test_nobody_looks_for_ever(queue: Queue, observer: Engine) -> None:
    put(observer, queue)
    moment = 0.0
    consumer = Consumer(own_database(queue), registry_of(queue), listeners_of(queue), lambda: moment)
    with at_commit(own_database(queue).engine, Trap(lose, at=claims_commit(queue))), pytest.raises(DBAPIError):
        consumer.source.claim(ClaimRequest((), 1, 60, "worker"))
    looks = []
    for moment in (4.0, 6.0, 7.0):  # noqa: B007  # the clock reads it
        with statements_of(own_database(queue).engine) as sent:
            consumer.writer.return_lost_claims()
        looks.append(bool(sent))
    assert looks == [True, True, False]


def test_what_somebody_has_locked_is_given_back_later(queue: Queue, observer: Engine, engine: Engine) -> None:
    if not can_lock_rows(engine):
        pytest.skip("nothing but the whole database can be locked")
    (id,) = put(observer, queue, max_attempts=1)
    with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue))), pytest.raises(DBAPIError):
        queue.claim(lease=600)
    with holding(engine, lock_of(tables_of(queue).jobs, tables_of(queue).jobs.c.id == id)):
        assert queue.claim() == []
    assert [delivery.id for delivery in queue.claim()] == [id]


def test_a_worker_gives_back_what_it_claimed_unheard(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue, max_attempts=1)
    with SteppedWorker(queue) as worker:
        with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue))):
            worker.step("claimer")
        assert jobs_in(observer, queue)[id]["reserved_until"] is not None, "it was applied"
        worker.advance(1)
    assert worker.counts == {"done": 1}
    assert failed_in(observer, queue) == {}
