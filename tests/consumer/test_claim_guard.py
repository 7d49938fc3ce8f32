"""
Two claims never get the same job, even if the claim's lock is taken out: the guard of the UPDATE is enough.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import own_database
from tests.support.rows import PATIENCE, before_each, jobs_in, listening, put
from tests.support.workers import eventually

LOCKS = {"FOR UPDATE SKIP LOCKED": "", "BEGIN IMMEDIATE": "SELECT 1"}
DUE_JOBS = pytest.mark.parametrize("columns", [{}, {"lease_in": -60, "attempts": 1}], ids=["pending", "abandoned"])


@pytest.fixture
def lockless(queue, engine):
    """A second queue on the same tables, whose claims lock nothing before their UPDATE."""
    removed = []

    def remove_lock(connection, cursor, statement, parameters, *rest):
        for lock, replacement in LOCKS.items():
            if lock in statement:
                removed.append(lock)
                statement = statement.replace(lock, replacement)
        return statement, parameters

    with closing(Queue(engine)) as other:
        sa.event.listen(own_database(other).engine, "before_cursor_execute", remove_lock, retval=True)
        yield other
    assert removed


def claim_around(lockless, interruption):
    """Claim three jobs, with a call between the SELECT and the UPDATE. Returns the deliveries and the call's result."""
    results = []

    def interrupt(connection):
        if not results:
            results.append(interruption())

    with before_each(own_database(lockless).engine, "SET attempts = CASE", interrupt):
        return lockless.claim(limit=3), results[0]


def assert_each_is_claimed_once(queue, observer, deliveries, ids):
    assert [job.id for job in deliveries] == ids
    stored = {id: (row["reserved_token"], row["attempts"]) for id, row in jobs_in(observer, queue).items()}
    assert stored == {job.id: (job.token, job.attempt) for job in deliveries}


@pytest.mark.databases("sqlite", "mysql", "mariadb")
@DUE_JOBS
@pytest.mark.parametrize("taken", [1, 3])
def test_a_claim_leaves_the_candidates_that_another_has_taken(queue, lockless, observer, columns, taken):
    ids = put(observer, queue, 3, **columns)
    ours, theirs = claim_around(lockless, lambda: queue.claim(limit=taken))
    assert len(theirs) == taken
    assert_each_is_claimed_once(queue, observer, theirs + ours, ids)


@pytest.mark.databases("sqlite", "mysql", "mariadb")
def test_a_claim_does_not_hand_out_a_candidate_that_is_done(queue, lockless, observer):
    ids = put(observer, queue, 3)
    ours, _ = claim_around(lockless, lambda: queue.complete(queue.claim()[0]))
    assert_each_is_claimed_once(queue, observer, ours, ids[1:])


@pytest.mark.databases("sqlite", "mysql", "mariadb")
def test_a_candidate_that_has_run_and_is_due_again_is_claimed_with_its_new_attempt(queue, lockless, observer):
    ids = put(observer, queue)

    def run_and_retry():
        time.sleep(0.002)  # SQLite's clock counts milliseconds
        queue.release(queue.claim()[0], error="once more")

    ours, _ = claim_around(lockless, run_and_retry)
    assert_each_is_claimed_once(queue, observer, ours + queue.claim(), ids)


@pytest.mark.databases("postgresql")
@DUE_JOBS
@pytest.mark.parametrize("taken", [1, 3])
def test_a_single_statement_leaves_the_candidates_that_another_has_taken(queue, lockless, observer, columns, taken):
    ids = put(observer, queue, 3, **columns)
    waiting = sa.text("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'")
    claims = []
    has_leased = []

    def claim_before_the_commit(connection):
        if has_leased and not claims:
            claims.append(pool.submit(lockless.claim, limit=3))
            with observer.connect() as outside:
                eventually(lambda: outside.scalar(waiting), "the second claim has its candidates, and waits to update them")

    own = own_database(queue).engine
    with ThreadPoolExecutor() as pool, before_each(own, "WITH due", has_leased.append), listening(own, "commit", claim_before_the_commit):
        theirs = queue.claim(limit=taken)
    assert len(theirs) == taken
    assert_each_is_claimed_once(queue, observer, theirs + claims[0].result(PATIENCE), ids)
