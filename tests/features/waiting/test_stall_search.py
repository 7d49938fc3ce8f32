"""
The search for stalls reads every order key and limit that is in use, so it has a budget.
"""

from __future__ import annotations

import pytest

from tests.support.clocks import slow_statements
from tests.support.internals import own_database
from tests.support.rows import statements_of
from tests.support.stepped import SteppedWorker

SEARCH = "sqlqueue_turns"


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("seconds", "interval"), [(0.01, 1), (0.3, 3), (3, 3 + 5)])
def test_it_takes_a_tenth_of_the_time_and_pauses_five_seconds_at_most(queue, seconds, interval):
    with SteppedWorker(queue) as worker, slow_statements(queue, worker, seconds, SEARCH):
        worker.stalled = {"claimer", "steering", "scheduling"}
        worker.advance(10)
        with statements_of(own_database(queue).engine) as sent:
            worker.advance(96)
    assert sum(SEARCH in statement for statement, _ in sent) == pytest.approx(96 / interval, rel=0.15)
