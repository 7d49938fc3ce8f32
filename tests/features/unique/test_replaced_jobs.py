"""
A job that was replaced while it ran ends instead of returning to the queue.

No repair runs, because it would hide a missed wakeup.
"""

from __future__ import annotations

import logging

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, NoResult, Release, StaleDelivery, batch, chain
from sqlqueue.events import FinalEvent, JobDiscarded, JobProcessed
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.internals import claim_as_worker, own_database, tables_of
from tests.support.rows import (
    StillAtIt,
    Trap,
    apply_and_lose,
    at_commit,
    at_statement,
    can_lock_rows,
    conflicts,
    driver_of,
    expire,
    jobs_in,
    keys_in,
    lose,
    raising,
    statements_of,
)
from tests.support.stepped import SteppedWorker

pytestmark = pytest.mark.sampled

REPLACING = {"name": "index", "unique": "k", "on_conflict": "replace", "backoff": Fixed(3600)}


def push(queue, job, version, **options):
    with queue.begin() as session:
        return job.options(**options).push(session, version).id


def claim(queue):
    return claim_as_worker(queue, (), 10, 3600)


def versions(deliveries):
    return [delivery.payload["version"] for delivery in deliveries]


def hold(worker):
    """Let the worker claim the due jobs without starting them."""
    worker.stalled |= {"maintenance", "slots"}
    worker.run_until(worker.services.in_flight.all)
    worker.stalled.remove("slots")


@pytest.fixture
def job(queue):
    @queue.job(**REPLACING, keep=60)
    def index(version: int):
        if version == 1:
            raise Release(3600)

    return index


@pytest.fixture
def running(queue, job):
    push(queue, job, 1)
    return claim(queue)[0]


@pytest.fixture
def events(queue):
    seen = []
    queue.on(FinalEvent)(lambda event: seen.append(type(event)))
    return seen


@pytest.fixture
def row_locks(engine):
    if not can_lock_rows(engine):
        pytest.skip("it has one writer at a time")


@pytest.mark.parametrize("error", [None, "it broke"])
def test_its_release_starts_the_last_replacement(queue, observer, job, running, events, error):
    for version in (2, 3):
        new = push(queue, job, version)
        assert claim(queue) == []
    queue.release(running, delay=3600, error=error)
    assert (events, list(keys_in(observer, queue).values())) == ([JobDiscarded], [new])
    assert versions(claim(queue)) == [3]


@pytest.mark.parametrize("options", [{}, {"ordered_by": "a"}, {"limit": 1}], ids=["alone", "order key", "limit"])
@pytest.mark.parametrize("kind", ["plain", "transactional", "checkpointed"])
def test_a_worker_starts_the_replacement_at_once(queue, observer, kind, options):
    started = []

    def plain(version: int):
        started.append(version)
        if version == 1:
            raise Release(3600)

    def transactional(session: Session, version: int):
        plain(version)

    def checkpointed(context: JobContext, version: int):
        assert context.cursor is None
        context.checkpoint(1)
        plain(version)

    handlers = {"plain": plain, "transactional": transactional, "checkpointed": checkpointed}
    job = queue.job(**REPLACING, **options)(handlers[kind])
    push(queue, job, 1)
    with SteppedWorker(queue) as worker, SteppedWorker(queue, name="other") as other:
        hold(worker)
        new = push(queue, job, 2)
        other.advance(1)
        assert queue.lookup(new).state == "blocked"
        worker.advance(0.3)
    assert (started, worker.counts, jobs_in(observer, queue)) == ([1, 2], {"discarded": 1, "done": 1}, {})


def test_an_idle_worker_does_not_wait_for_its_next_poll(queue):
    times = []

    @queue.job(**REPLACING)
    def index(version: int):
        if version == 1:
            push(queue, index, 2)
            worker.advance(10)
            worker.advance(worker.deadlines["claimer"] - worker.now)
        times.append(worker.now)
        raise Release(3600)

    push(queue, index, 1)
    with SteppedWorker(queue) as worker:
        worker.stalled.add("maintenance")
        worker.run_until(lambda: len(times) == 2)
    assert times[1] - times[0] < 0.1


@pytest.mark.parametrize("replaced", [0, 1, 2])
def test_the_other_jobs_of_its_chunk_keep_their_order(queue, replaced):
    started = []

    @queue.chunked(**REPLACING, ordered_by="a")
    def index(versions: list[int]):
        started.extend(versions)
        if len(started) == 3:
            push(queue, index, 3, unique=str(replaced))
            raise Release(60)

    for version in range(3):
        push(queue, index, version, unique=str(version))
    assert queue.drain().counts == {"released": 2, "discarded": 1}
    Clock(queue).advance(60)
    queue.drain().assert_all_done()
    assert started[3:] == [version for version in range(4) if version != replaced]


def test_it_is_reported_as_discarded_with_its_error(queue, events, caplog):
    error = ValueError("it broke")

    @queue.job(**REPLACING, keep=60)
    async def index(version: int):
        if version == 1:
            push(queue, index, 2)
            raise error

    push(queue, index, 1)
    old, new = queue.drain()
    note = f"replaced by job {new.id}; the attempt had failed with ValueError: it broke"
    assert (old.status, old.note, old.error) == ("discarded", note, error)
    assert (events, queue.failed.count()) == ([JobDiscarded, JobProcessed], 0)
    (line,) = [line for line in caplog.records if line.message.endswith(note)]
    assert (line.message.split()[0], line.levelno, line.exc_info[1]) == ("discarded", logging.WARNING, error)
    record = queue.lookup(old.id)
    assert (record.state, record.attempts, [past.error for past in record.errors]) == ("discarded", 1, ["ValueError: it broke"])
    with pytest.raises(NoResult, match="discarded"):
        queue.result(old.id)


def test_the_cause_of_a_free_retry_is_logged(queue, engine, caplog):
    @queue.job(**REPLACING)
    def index(session: Session, version: int):
        if version == 1:
            with at_statement(engine, Trap(raising(next(iter(conflicts(engine).values()))))):
                session.execute(sa.select(1))

    caplog.set_level(logging.WARNING, "sqlqueue")
    push(queue, index, 1, max_attempts=2)
    with SteppedWorker(queue) as worker:
        hold(worker)
        new = push(queue, index, 2)
        worker.advance(0.3)
    assert f"replaced by job {new}; the attempt had failed with " in caplog.text
    assert "again in" not in caplog.text


def test_it_does_not_wait_for_a_rate_limit(queue):
    @queue.job(**REPLACING, middleware=[RateLimited(1, per=3600)])
    def index(version: int): ...

    push(queue, index, 0)
    queue.drain().assert_all_done()
    push(queue, index, 1)
    with SteppedWorker(queue) as worker:
        hold(worker)
        new = push(queue, index, 2)
        worker.advance(0.3)
    Clock(queue).advance(3600)
    assert [(run.id, run.status) for run in queue.drain()] == [(new, "done")]


def test_a_stopping_worker_does_not_return_it(queue, job):
    old = push(queue, job, 1)
    with SteppedWorker(queue) as worker:
        hold(worker)
        push(queue, job, 2)
        assert claim(queue) == []
    assert (queue.lookup(old).state, queue.lookup(old).attempts) == ("discarded", 0)
    assert versions(claim(queue)) == [2]


@pytest.mark.parametrize("way", ["second signal", "claimed again"])
def test_it_stays_while_its_handler_runs(queue, observer, way):
    states = []

    @queue.job(**REPLACING)
    def index(version: int):
        if way == "second signal":
            worker.services.hand_back(way, worker.services.in_flight.running())
        else:
            expire(observer, queue)
            queue.release(claim(queue)[0])
            worker.services.intake.start(claim(queue))
        push(queue, index, 2)
        worker.stalled.add("claimer")
        worker.advance(0.3)
        states.append(jobs_in(observer, queue)[old]["reserved_until"])

    old = push(queue, index, 1)
    with SteppedWorker(queue) as worker:
        worker.advance(0)
    assert states == [None]


def test_it_stays_if_this_run_has_stored_a_step(queue):
    def replace() -> None:
        push(queue, index, 2)

    @queue.job(**REPLACING)
    def index(context: JobContext, version: int):
        context.step("first", replace)
        raise Release(3600)

    push(queue, index, 1)
    assert queue.drain(limit=1).counts == {"released": 1}


@pytest.mark.parametrize("kind", ["chain", "batch", "until started"])
def test_it_stays_where_a_push_would_not_replace_it(queue, observer, job, kind):
    first = job.options(on_conflict="keep").bind(1)
    with queue.begin() as session:
        if kind == "chain":
            chain(first, queue.job(name="next")(lambda: None).bind()).push(session)
        elif kind == "batch":
            batch([first]).push(session)
        else:
            job.options(unique_until="started").push(session, 1)
    with SteppedWorker(queue) as worker:
        hold(worker)
        push(queue, job, 2, delay=3600)
        worker.advance(0.3)
    assert (worker.counts, len(jobs_in(observer, queue))) == ({"released": 1}, 2)


def test_a_job_that_has_missed_its_deadline_fails(queue, job):
    old = push(queue, job, 1, deadline=30)
    with SteppedWorker(queue) as worker:
        hold(worker)
        push(queue, job, 2)
        Clock(queue).advance(31)
    queue.drain()
    assert queue.lookup(old).reason == "deadline_exceeded"


@pytest.mark.parametrize("way", ["cancel", "delete", "by hand"])
def test_it_stays_if_its_replacement_is_gone(queue, observer, job, running, way):
    new = push(queue, job, 2)
    jobs = tables_of(queue).jobs
    with queue.begin() as session:
        if way == "cancel":
            assert queue.cancel(new)
        elif way == "delete":
            assert queue.delete(session, new)
        else:
            session.execute(sa.delete(jobs).where(jobs.c.id == new))
    queue.release(running)
    assert versions(claim(queue)) == [1]


def test_it_stays_while_its_replacement_is_being_deleted(queue, job, running, row_locks):
    new = push(queue, job, 2)
    with queue.begin() as session:
        assert queue.delete(session, new)
        queue.release(running)
    assert versions(claim(queue)) == [1]


def test_it_stays_if_its_replacement_is_cancelled_before_the_key_is_locked(queue, job, running, row_locks):
    new = push(queue, job, 2)
    with at_statement(own_database(queue).engine, Trap(lambda _: queue.cancel(new), at=2), "sqlqueue_keys"):
        queue.release(running)
    assert versions(claim(queue)) == [1]


@pytest.mark.parametrize(("end", "last"), [("commit", 2), ("rollback", 1)])
def test_a_release_by_hand_does_not_wait_for_an_open_push(queue, engine, job, running, row_locks, end, last):
    with Session(engine) as session:
        job.push(session, 2)
        queue.release(running)
        getattr(session, end)()
    (again,) = claim(queue)
    assert again.id == running.id
    queue.release(again)
    assert versions(claim(queue)) == [last]


@pytest.mark.parametrize("end", ["commit", "rollback"])
@pytest.mark.parametrize("was_replaced", [False, True])
def test_a_worker_waits_for_the_outcome_of_an_open_push(queue, engine, job, row_locks, was_replaced, end):
    push(queue, job, 1)
    with SteppedWorker(queue) as worker, Session(engine) as session:
        hold(worker)
        if was_replaced:
            push(queue, job, 2)
        job.push(session, 3)
        worker.advance(2)
        assert not worker.counts
        getattr(session, end)()
        worker.advance(2)
    assert worker.counts == ({"discarded": 1, "done": 1} if was_replaced or end == "commit" else {"released": 1})


def test_it_runs_once_more_if_the_push_has_an_old_snapshot(queue, engine, job, running, row_locks):
    with engine.execution_options(isolation_level="REPEATABLE READ").begin() as connection:
        connection.execute(tables_of(queue).jobs.select()).all()
        queue.release(running)
        assert job.push(connection, 2).created
    (again,) = claim(queue)
    assert again.id == running.id
    queue.release(again)
    assert versions(claim(queue)) == [2]


def test_a_worker_does_not_wait_for_an_open_duplicate(queue, engine, job, row_locks):
    push(queue, job, 1)
    with SteppedWorker(queue) as worker, Session(engine) as session:
        hold(worker)
        assert not job.options(on_conflict="keep").push(session, 2).created
        worker.advance(0.3)
        assert worker.counts == {"released": 1}


def test_a_worker_that_has_to_stop_releases_it_despite_an_open_push(queue, engine, job, row_locks):
    old = push(queue, job, 1)
    with Session(engine) as session, SteppedWorker(queue) as worker:
        hold(worker)
        job.push(session, 2)
        worker.advance(0.3)
    assert queue.lookup(old).state == "delayed"


@pytest.mark.parametrize("fault", [apply_and_lose, lose])
def test_it_is_reported_once_if_the_commit_gets_no_answer(queue, job, running, events, fault):
    push(queue, job, 2)
    with at_commit(own_database(queue).engine, Trap(fault, times=2)) as trap:
        queue.release(running)
    assert (trap.sprung, events, versions(claim(queue))) == (2, [JobDiscarded], [2])


def test_it_is_reported_if_its_commit_is_applied_after_the_next_try_has_failed(queue, job, running, events, row_locks):
    def finish_and_lose(connection):
        server.finish()
        lose(connection)

    push(queue, job, 2)
    server = StillAtIt()
    faults = iter([server, finish_and_lose])
    with at_commit(own_database(queue).engine, Trap(lambda connection: next(faults)(connection), times=2)):
        queue.release(running)
    assert events == [JobDiscarded]


def test_a_job_that_is_cancelled_after_a_lost_commit_is_not_reported_as_discarded(queue, job, running):
    def cancel_instead(connection):
        driver_of(connection).rollback()
        assert queue.cancel(running.id)
        lose(connection)

    push(queue, job, 2)
    with at_commit(own_database(queue).engine, Trap(cancel_instead)), pytest.raises(StaleDelivery):
        queue.release(running)


def test_a_stale_delivery_does_not_end_it(queue, observer, job, running):
    expire(observer, queue)
    assert versions(claim(queue)) == [1]
    push(queue, job, 2)
    with pytest.raises(StaleDelivery):
        queue.release(running)
    assert claim(queue) == []


@pytest.mark.parametrize(("options", "reads"), [({}, 0), ({"unique": "k"}, 2)])
def test_only_the_release_of_a_unique_job_reads_a_key(queue, options, reads):
    push(queue, queue.job(name="index", **options)(lambda version: None), 1)
    (running,) = claim(queue)
    with statements_of(own_database(queue).engine) as sent:
        queue.release(running, delay=3600)
    assert len([text for text, _ in sent if "sqlqueue_keys" in text]) == reads
