"""
A job that replaces a started one waits until that has ended, so that the new data is written last.

No repair runs unless a test says so, because it would hide a missed wakeup.
"""

from __future__ import annotations

from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Key, StaleDelivery, chain
from sqlqueue.testing import Clock
from tests.support.internals import claim_as_worker, consumer_of, find_limits, own_database, registry_of, tables_of
from tests.support.rows import jobs_in, keys_in, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import expire

pytestmark = pytest.mark.sampled


@pytest.fixture
def job(queue):
    @queue.job(name="index", unique="k", on_conflict="replace", backoff=Fixed(60))
    def index(version: int): ...

    return index


def push(queue, job, version, **options):
    with queue.begin() as session:
        return job.options(**options).push(session, version).id


def claim(queue):
    return claim_as_worker(queue, (), 10, 3600, find_limits=partial(find_limits, registry_of(queue)))


def versions(deliveries):
    return [delivery.payload["version"] for delivery in deliveries]


@pytest.fixture
def running(queue, job):
    push(queue, job, 1)
    return claim(queue)[0]


@pytest.mark.parametrize("end", ["complete", "fail"])
def test_it_starts_when_the_old_job_has_ended(queue, observer, job, running, end):
    new = push(queue, job, 2, priority=100, headers={"own": "header"})
    assert claim(queue) == []
    record = queue.lookup(new)
    assert (record.state, record.attempts, record.blocked_by, record.headers) == ("blocked", 0, running.id, {"own": "header"})
    assert f"it replaces job {running.id}, which has started and has to end first" in record.why_waiting
    assert consumer_of(queue).repairs.find_stalls() == {}
    queue.complete(running) if end == "complete" else queue.fail(running, "no")
    (second,) = claim(queue)
    assert (second.id, second.attempt, second.headers) == (new, 1, {"own": "header"})
    queue.complete(second)
    assert keys_in(observer, queue) == {}


def test_it_does_not_hide_the_jobs_behind_it(queue, job, running):
    push(queue, job, 2)
    push(queue, job, 7, unique="other")
    assert versions(claim_as_worker(queue, (), 1, 60)) == [7]


def test_it_passes_on_the_slot_that_it_was_woken_for_if_the_old_job_is_back(queue, observer, job):
    @queue.job(name="limited", limit=1)
    def limited(version: int): ...

    push(queue, job, 1, unique=Key("k"))
    push(queue, limited, 7)
    running, holder = claim(queue)
    push(queue, limited, 2, unique=Key("k"), on_conflict="replace")
    push(queue, limited, 8)
    queue.fail(running, "no")
    assert claim(queue) == []
    queue.complete(holder)
    with observer.begin() as connection:  # as release 1.0 retries a job whose key is taken
        connection.execute(tables_of(queue).failed.update().values(unique_key=None))
    queue.failed.retry(all=True)
    assert versions(claim(queue) + claim(queue)) == [1, 8]


def test_it_waits_through_the_death_of_a_worker(queue, observer, job, running):
    push(queue, job, 2)
    assert queue.claim() == []
    expire(observer, queue)
    (last,) = claim(queue)
    assert last.id == running.id
    queue.complete(last)
    assert versions(claim(queue)) == [2]


@pytest.mark.parametrize("is_parked", [False, True])
def test_further_pushes_replace_the_new_job_which_still_waits(queue, observer, job, running, is_parked):
    new = push(queue, job, 2)
    for version in (3, 4):
        assert not is_parked or claim(queue) == []
        assert push(queue, job, version, priority=version) == new
    assert claim(queue) == []
    queue.complete(running)
    (last,) = claim(queue)
    assert versions([last]) == [4]
    queue.complete(last)
    assert keys_in(observer, queue) == {}


@pytest.mark.parametrize("way", ["delete", "cancel", "clear", "deadline"])
def test_when_the_new_job_is_removed_the_next_one_waits_too(queue, observer, job, running, way):
    new = push(queue, job, 2, **({"deadline": 30} if way == "deadline" else {}))
    if way == "deadline":
        Clock(queue).advance(31)
    assert claim(queue) == []
    if way == "delete":
        with queue.begin() as session:
            assert queue.delete(session, new)
    elif way != "deadline":
        assert queue.cancel(new) if way == "cancel" else queue.clear("default")
    push(queue, job, 3)
    assert claim(queue) == []
    queue.complete(running)
    (last,) = claim(queue)
    queue.complete(last)
    assert (versions([last]), keys_in(observer, queue)) == ([3], {})


def test_a_job_that_replaces_one_in_a_chain_also_waits_for_the_job_before_that(queue, observer, job, running):
    """A push cannot change a job that is part of a chain, or that a claim has locked."""
    second = push(queue, job, 2)
    with observer.connect() as connection:
        jobs = tables_of(queue).jobs
        connection.execute(jobs.update().where(jobs.c.id == second).values(chain="[]"))
    assert push(queue, job, 3) != second
    assert claim(queue) == []
    assert queue.cancel(second)
    assert claim(queue) == []
    queue.complete(running)
    assert versions(claim(queue)) == [3]


def test_a_cancelled_job_counts_until_its_handler_has_stopped(queue, job, running):
    push(queue, job, 2)
    assert queue.cancel(running.id)
    assert queue.claim() == []
    with pytest.raises(StaleDelivery):
        queue.complete(running)
    assert versions(claim(queue)) == [2]


def test_the_repair_wakes_it_if_the_old_job_was_deleted_by_hand(queue, observer, job, running):
    push(queue, job, 2)
    assert claim(queue) == []
    with observer.connect() as connection:
        connection.execute(sa.delete(tables_of(queue).jobs).where(tables_of(queue).jobs.c.id == running.id))
    assert versions(queue.claim()) == [2]


def test_the_commit_of_a_transactional_handler_wakes_it(queue, engine, observer):
    written = []

    @queue.job(name="index", unique="k", on_conflict="replace")
    def index(session: Session, version: int):
        written.append(version)

    with SteppedWorker(queue) as worker:
        worker.stalled |= {"maintenance", "slots"}
        push(queue, index, 1)
        worker.advance(1)
        worker.stalled.add("claimer")
        if not worker.services.in_flight.all():  # it was returned, as it had to wait
            worker.step("claimer")
        push(queue, index, 2)
        assert claim(queue) == []
        worker.stalled -= {"slots", "claimer"}
        worker.advance(0.3)
        assert written == [1, 2]


@pytest.mark.parametrize("options", [{"ordered_by": "a"}, {"limit": 1}, {}], ids=["order key", "limit", "chunk"])
def test_it_does_not_follow_another_job_into_a_series_or_a_chunk(queue, options):
    started = []

    def one(version: int):
        started.append(version)

    def many(versions: list[int]):
        started.extend(versions)

    job = queue.job(name="index", **options)(one) if options else queue.chunked(name="index", size=50)(many)
    replacing = job.options(unique="k", on_conflict="replace")
    push(queue, replacing, -1, ordered_by="elsewhere")
    (running,) = queue.claim(lease=3600)
    for version in range(30):
        push(queue, job, version)
    push(queue, replacing, 30)
    with SteppedWorker(queue) as worker:
        worker.advance(5)
        assert started == list(range(30))
        queue.complete(running)
        worker.advance(5)
    assert started == list(range(31))


def test_a_job_that_frees_its_key_at_its_start_holds_up_nobody(queue, job):
    push(queue, job, 1, unique_until="started")
    assert versions(claim(queue)) == [1]  # a worker frees the key only when the handler starts
    push(queue, job, 2, unique_until="started")
    assert versions(claim(queue)) == [2]


@pytest.mark.parametrize("pushed", ["before the wait", "during the wait"])
def test_a_suspended_job_holds_up_nobody(queue, pushed):
    started = []

    @queue.job(name="index", unique="k", on_conflict="replace")
    def index(context: JobContext, version: int):
        started.append(version)
        if version == 1:
            if pushed == "before the wait":
                push(queue, index, 2)
                assert claim(queue) == []
            context.sleep("rest", 3600)

    push(queue, index, 1)
    queue.drain()
    if pushed == "during the wait":
        push(queue, index, 2)
        queue.drain()
    assert started == [1, 2]


def test_it_does_not_wait_for_a_job_that_waits_for_it(queue, observer, job):
    """The old job is delayed, so the new one gets the turn of their order key."""
    first = job.options(delay=60, ordered_by="a", on_conflict="keep").bind(1)
    with queue.begin() as session:
        chain(first, queue.job(name="next")(lambda: None).bind()).push(session)
    push(queue, job, 2, ordered_by="a")
    push(queue, job, 3, ordered_by="a", unique="third")
    assert queue.drain().counts == {}
    Clock(queue).advance(60)
    assert queue.drain().counts == {"done": 4}
    assert jobs_in(observer, queue) == {}


def test_a_unique_job_that_was_not_replaced_pays_nothing(queue, job, running):
    with statements_of(own_database(queue).engine) as sent:
        queue.complete(running)
    assert not [values for _, values in sent if "behind:" in str(values)]
