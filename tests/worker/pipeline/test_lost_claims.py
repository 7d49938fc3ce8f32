"""
A lease was committed, and the answer was lost. The worker returns those jobs also while it has no reason to claim again.
"""

import pytest

from tests.support.internals import own_database
from tests.support.rows import Trap, apply_and_lose, at_commit, jobs_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import push


@pytest.mark.parametrize("service", ["claimer", "settler"])
def test_a_worker_that_claims_nothing_more_returns_them_with_their_attempts(queue, observer, service):
    queue.job(name="job", ordered_by="key")(lambda: None)
    with SteppedWorker(queue, lease=3600) as worker:
        *_, last = push(queue, "job", 1 if service == "claimer" else 2)
        if service == "settler":
            worker.step("claimer")
            assert worker.run_slot()

        def lose_a_lease(connection):
            if connection.exec_driver_sql(f"SELECT attempts FROM sqlqueue_jobs WHERE id = {last}").scalar():
                apply_and_lose(connection)

        with at_commit(own_database(queue).engine, Trap(lose_a_lease, times=2)):
            worker.step(service)
        assert jobs_in(observer, queue)[last]["attempts"] == 1
        worker.stalled = {"claimer"}  # as when all its slots are busy
        worker.advance(2)
        row = jobs_in(observer, queue)[last]
        assert (row["attempts"], row["reserved_until"]) == (0, None)
