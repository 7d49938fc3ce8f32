"""
What the budget for searches leaves alone, and which rows a later claim still has to find.
"""

import pytest

from tests.support.clocks import ManualClock, slow_statements
from tests.support.internals import Budget, claim_as_worker, consumer_of
from tests.support.rows import put, put_each

pytestmark = pytest.mark.any_database

QUEUES = ("default",)


@pytest.fixture
def clock(queue):
    return ManualClock(queue)


def claim(queue, limit, **options):
    return [job.id for job in claim_as_worker(queue, QUEUES, limit, 600, best_effort=True, **options)]


def test_quick_searches_need_no_pause(queue, observer, clock):
    with slow_statements(queue, clock, 0.00001, "priority"):
        for priority in range(5):
            assert claim(queue, 1) == []
            job = put(observer, queue, priority=priority)
            assert claim(queue, 1) == job


def test_slow_prefetches_go_on_while_they_find_enough(queue, observer, clock):
    jobs = put(observer, queue, 8)
    with slow_statements(queue, clock, 0.1, "max_attempts - "):
        assert [id for _ in range(4) for id in claim(queue, 0, prefetch=2)] == jobs


def test_the_budget_forgets_the_searches_of_old_lanes():
    budget = Budget(lambda: 0.0)
    for lane in range(2000):
        for _ in range(2):
            budget.spend(lane, 1.0)
    assert (budget.cost(0), budget.cost(1999)) == (0, 1)


def test_surplus_rows_are_not_passed_over_by_the_next_claim(queue, observer, clock):
    jobs = put_each(observer, queue, [{"due_in": -30 + number} for number in range(12)])
    consumer_of(queue).source.due_in(QUEUES)  # the claims need no search of their own
    assert claim(queue, 5, max_jobs=2, chunk_sizes={"other": 10}) == jobs[:2]
    assert claim(queue, 3) == jobs[2:5]
