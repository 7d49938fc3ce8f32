"""
A transaction that the database refuses in favour of another costs no attempt, a limited number of times.
"""

from __future__ import annotations

from contextlib import ExitStack
from typing import Annotated

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import Fixed, JobContext, Release, Sensitive
from sqlqueue.middleware import FailOn, ThrottlesExceptions
from tests.support.chunks import drain_all
from tests.support.internals import own_database, tables_of
from tests.support.rows import Trap, apply_and_lose, at_commit, at_statement, conflicts, raising
from tests.support.workers import failures, jobs, push, work_off

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")


def refusal(engine, name=None):
    made = conflicts(engine)
    return sa.exc.OperationalError("UPDATE", None, made[name or next(iter(made))]())


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("when", ["statement", "commit", "checkpoint"])
def test_a_serialization_failure_uses_no_attempt(queue, engine, observer, when):
    strict, keys, attempts = engine.execution_options(isolation_level="SERIALIZABLE"), tables_of(queue).keys, []
    queue.configure(engine, session_factory=sessionmaker(strict))

    def read_and_write(session, key):
        session.scalar(sa.select(sa.func.count()).select_from(keys))
        session.execute(keys.insert().values(key=key))

    @queue.job(name="job", max_attempts=2, retry_on=(ConnectionError,), middleware=[FailOn(Exception), ThrottlesExceptions(1, per=600)])
    def job(context: JobContext, session: Session):
        attempts.append(context.attempt)
        read_and_write(session, "ours")
        if len(attempts) <= 3:
            with strict.begin() as other:
                read_and_write(other, f"theirs {len(attempts)}")
            if when == "statement":
                read_and_write(session, "more")
            elif when == "checkpoint":
                context.checkpoint(1)

    push(queue, "job")
    assert queue.drain(limit=1).counts == {"retrying": 1}
    assert jobs(observer, queue)[0]["reserved_by"] == "wait:conflict with another transaction"
    drain_all(queue, step=3)
    assert (attempts, failures(observer, queue)) == ([1] * 4, [])


def test_a_handler_that_always_conflicts_fails_in_the_end_whichever_worker_runs_it(queue, engine, observer):
    """A2 and A4: free retries are bounded, and their count is stored with the job."""
    attempts = []

    @queue.job(name="job", max_attempts=2, backoff=Fixed(1))
    def job(context: JobContext, session: Session):
        attempts.append(context.attempt)
        raise refusal(engine)

    (id,) = push(queue, "job")
    drain_all(queue, step=3)
    assert attempts == [1] * 11 + [2]
    assert queue.failed.retry(id=id) == 1
    drain_all(queue, step=3)
    assert attempts == ([1] * 11 + [2]) * 2


@pytest.mark.parametrize("options", [{"max_attempts": 1}, {"on_worker_lost": "fail", "max_attempts": 2}], ids=["one attempt", "no rerun"])
def test_a_job_that_must_not_start_twice_gets_no_free_retry(queue, engine, options):
    attempts = []

    @queue.job(name="job", **options)
    def job(context: JobContext, session: Session):
        attempts.append(context.attempt)
        raise refusal(engine)

    push(queue, "job")
    drain_all(queue)
    assert attempts == [1, 2][: options["max_attempts"]]


@pytest.mark.parametrize(("options", "runs"), [({"on_worker_lost": "fail"}, 1), ({}, 11)], ids=["no rerun", "free retries"])
def test_middleware_judges_a_conflict_that_is_not_free(queue, engine, options, runs):
    attempts = []

    @queue.job(name="job", middleware=[FailOn(sa.exc.DBAPIError)], **options)
    def job(context: JobContext, session: Session):
        attempts.append(context.attempt)
        raise refusal(engine)

    push(queue, "job")
    drain_all(queue, step=3)
    assert attempts == [1] * runs


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("error", ["a lock timeout", "a text like it", "no transaction of ours"])
def test_other_errors_are_the_jobs_own(queue, engine, observer, error):
    def fail():
        if error == "a text like it":
            raise ValueError("SerializationFailure: could not serialize access (1020, StaleDelivery")
        raise refusal(engine, "LockNotAvailable" if error == "a lock timeout" else None)

    def transactional(session: Session):
        fail()

    queue.job(name="job")(fail if error == "no transaction of ours" else transactional)
    push(queue, "job")
    queue.drain()
    assert [(row["attempts"], row["headers"]) for row in jobs(observer, queue)] == [(1, None)]


def test_a_job_that_gets_further_each_time_may_meet_any_number_of_conflicts(queue, engine, observer):
    @queue.job(name="job", max_attempts=2)
    def job(context: JobContext, session: Session):
        assert context.attempt == 1
        if (page := context.cursor or 0) < 25:
            context.checkpoint(page + 1)
            raise refusal(engine)

    push(queue, "job")
    drain_all(queue, step=3)
    assert failures(observer, queue) == []


def test_a_conflict_neither_splits_a_chunk_nor_costs_its_items_an_attempt(queue, engine):
    calls = []

    @queue.chunked(name="items")
    def items(context: JobContext, session: Session, numbers: list[int]):
        calls.append((context.attempt, numbers))
        if len(calls) < 3:
            raise refusal(engine)

    with queue.begin() as session:
        queue.push_many(session, map(items.bind, range(3)))
    drain_all(queue, step=3)
    assert calls == [(1, [0, 1, 2])] * 3


@pytest.mark.parametrize("cause", ["conflict", "release", "outage"])
def test_the_items_of_a_chunk_are_due_again_at_one_moment(queue, engine, observer, cause):
    """Otherwise a claim between their due times would split the chunk."""

    @queue.chunked(name="items")
    def items(session: Session, numbers: list[int]):
        raise {"conflict": refusal(engine), "release": Release(5), "outage": ConnectionError()}[cause]

    with queue.begin() as session:
        queue.push_many(session, map(items.bind, range(30)))
    queue.drain(limit=30)
    excused = [row for row in jobs(observer, queue) if row["attempts"] == 0]
    assert len(excused) > 20
    assert len({row["available_at"] for row in excused}) == 1


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("first", ["a conflict", "an error that reads like one"])
def test_only_a_conflict_makes_the_next_run_lock_its_row(queue, engine, observer, first):
    free = []

    @queue.job(name="job")
    def job(session: Session, secret: Annotated[str, Sensitive]):
        with observer.connect() as connection:
            free.append(len(connection.execute(sa.select(tables_of(queue).jobs.c.id).with_for_update(skip_locked=True)).all()))
        if len(free) == 1:
            raise refusal(engine) if first == "a conflict" else ValueError("could not serialize")

    with queue.begin() as session:
        job.push(session, "hunter2")
    drain_all(queue)
    assert free == [1, 0 if first == "a conflict" else 1]


def test_a_chunk_whose_commit_may_have_been_applied_is_not_split(queue, engine, observer):
    calls, stack = [], ExitStack()

    @queue.chunked(name="items")
    def items(session: Session, numbers: list[int]):
        calls.append(numbers)
        if len(calls) == 1:
            stack.enter_context(at_commit(engine, Trap(apply_and_lose)))
            stack.enter_context(at_statement(own_database(queue).engine, Trap(raising(RuntimeError)), "SELECT"))  # nor can it ask

    with queue.begin() as session:
        queue.push_many(session, map(items.bind, range(4)))
    with stack:
        work_off(queue, concurrency=1)
    assert (calls, jobs(observer, queue)) == ([[0, 1, 2, 3]], [])
