"""
One claim that takes from a lane with fair keys and from one without.
"""

import pytest

from tests.support.clocks import ManualClock
from tests.support.internals import claim_as_worker, own_database
from tests.support.rows import listening


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("chunk_sizes", [{}, {"other": 10}], ids=["no chunked handler", "a chunked handler"])
def test_the_job_for_a_free_slot_precedes_the_prefetched_keys_of_another_queue(queue, chunk_sizes):
    """Behind them, a job with one attempt would wait in memory, or be put back by every claim."""
    job = queue.job(name="job")(lambda who: None)
    job.options(queue="plain", max_attempts=1).enqueue_now("once")
    with queue.begin() as session:
        queue.push_many(session, [job.options(queue="tenants", fair_by=who).bind(who) for who in "ab" * 10])
    claim_as_worker(queue, ("tenants",), 2, 600)
    claimed = claim_as_worker(queue, (), 1, 600, prefetch=3, best_effort=True, chunk_sizes=chunk_sizes)
    assert [job.payload["who"] for job in claimed] == ["once", "a", "b", "a"]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_prefetched_jobs_do_not_take_the_turns_that_their_weighted_queue_has_left(queue):
    """The known lane of "a" is empty, so "b" gets the free slots. Then the same claim finds the new lane of "a"."""
    job = queue.job(name="job")(lambda: None)

    def claim(limit, prefetch):
        found = claim_as_worker(queue, ("a", "b"), limit, 600, prefetch=prefetch, weights={"a": 3, "b": 1}, best_effort=True)
        return "".join(job.queue for job in found)

    ManualClock(queue)
    with queue.begin() as session:
        queue.push_many(session, [job.options(queue="a").bind(), *[job.options(queue="b", max_attempts=1).bind()] * 5])
    assert claim(1, 0) == "a"
    with queue.begin() as session:
        queue.push_many(session, [job.options(queue="a", priority=1).bind()] * 5)
    assert claim(2, 4) == "bbaaaa"


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("between", ["another lane", "an empty claim"])
def test_a_slow_check_for_keys_is_throttled_although_quick_ones_come_between(queue, between):
    """Under an old snapshot it is slow only where jobs had keys, and only in a statement that finds a row."""
    job, clock, checks, due = queue.job(name="job")(lambda: None), ManualClock(queue), [], []

    def check_slowly(connection, cursor, statement, parameters, *rest):
        if "(SELECT '' FROM" in statement and "slow/0/" in str(parameters) and due:
            checks.append(statement)
            clock.now += 0.1

    with listening(own_database(queue).engine, "before_cursor_execute", check_slowly):
        for _ in range(20):
            due.append(job.options(queue="slow").enqueue_now())
            if between == "another lane":
                job.options(queue="quick").enqueue_now()
            clock.now += 0.1
            assert claim_as_worker(queue, ("slow", "quick"), 2, 600, best_effort=True)
            due.clear()
            if between == "an empty claim":
                assert claim_as_worker(queue, ("slow", "quick"), 2, 600, best_effort=True) == []
    assert len(checks) <= 5


@pytest.mark.databases("sqlite")
def test_a_check_for_keys_that_takes_a_few_milliseconds_is_not_throttled(queue):
    """The network alone takes that long, and a tenant's backlog would go unnoticed by most claims."""
    job, clock, checks = queue.job(name="job")(lambda: None), ManualClock(queue), []

    def check(connection, cursor, statement, *rest):
        if "(SELECT '' FROM" in statement:
            checks.append(statement)
            clock.now += 0.005

    with queue.begin() as session:
        queue.push_many(session, [job.bind()] * 20)
    with listening(own_database(queue).engine, "before_cursor_execute", check):
        for _ in range(10):
            assert claim_as_worker(queue, (), 1, 600, best_effort=True)
    assert len(checks) == 10
