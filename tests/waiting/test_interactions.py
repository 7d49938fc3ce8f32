"""
Chunks, order keys and limits in combination.
"""

from __future__ import annotations

import pytest
from sqlalchemy.orm import Session

from sqlqueue import JobContext
from tests.support.internals import consumer_of
from tests.support.rows import statements_of
from tests.support.workers import expire, failures, work_off

pytestmark = pytest.mark.databases("sqlite")


def push_all(queue, bound):
    with queue.begin() as session:
        queue.push_many(session, bound)


def test_bad_items_at_regular_intervals_are_no_outage(queue, observer):
    @queue.chunked(name="job", size=40, max_attempts=1)
    def job(numbers: list[int]) -> None:
        if any(number % 10 == 0 for number in numbers):
            raise ValueError

    push_all(queue, [job.bind(number) for number in range(40)])
    work_off(queue)
    assert len(failures(observer, queue)) == 4


def test_a_last_attempt_does_not_lease_the_rest_of_its_abandoned_chunk(queue, observer):
    @queue.chunked(name="job", size=60, max_attempts=2)
    def job(numbers: list[int]) -> None: ...

    push_all(queue, [job.bind(number) for number in range(60)])
    queue.claim(limit=60)
    expire(observer, queue)
    with statements_of(consumer_of(queue).engine) as seen:
        work_off(queue, concurrency=1)
    assert sum(statement.lstrip().startswith("UPDATE") for statement, _ in seen) < 10 * 60


def test_ordered_items_with_different_headers_are_not_claimed_over_and_over(queue):
    @queue.chunked(name="job", size=40)
    def job(context: JobContext, session: Session, numbers: list[int]) -> None: ...

    push_all(queue, [job.options(ordered_by="key", headers={"request": str(number)}).bind(number) for number in range(40)])
    assert work_off(queue, count_returned=True).counts.get("returned", 0) < 3 * 40


def test_the_cost_of_a_claim_does_not_grow_with_unused_slots(queue):
    @queue.job(name="job", limit=1000, limit_key=lambda context: context.arguments["tenant"])
    def job(tenant: int) -> None: ...

    push_all(queue, [job.bind(tenant) for tenant in range(10)])
    with statements_of(consumer_of(queue).engine) as seen:
        work_off(queue)
    assert sum(str(parameters).count("limit:") for _, parameters in seen) < 2000
