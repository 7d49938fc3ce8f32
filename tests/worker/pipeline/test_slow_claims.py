"""
What happens between the start of a claim and the moment at which its jobs are in the worker's hands.
"""

import pytest

from sqlqueue.events import JobFailed
from tests.support.internals import own_database
from tests.support.rows import Trap, at_commit, at_statement, jobs_in, put
from tests.support.stepped import SteppedWorker


def test_a_job_whose_cancellation_is_seen_during_its_claim_does_not_start(queue, observer):
    ran = []
    job = queue.job(name="job")(lambda: ran.append(True))
    with queue.begin() as session:
        id = job.push(session).id
    put(observer, queue, payload="[]")

    @queue.on(JobFailed)
    def hold_up_the_claim(event):  # which has found the damaged row
        queue.cancel(id)
        worker.advance(2)

    with SteppedWorker(queue) as worker:
        worker.advance(3)
    assert not ran
    assert queue.failed.get(id).reason == "cancelled"


@pytest.mark.every_database
def test_a_worker_that_is_stopped_during_a_claim_commits_no_lease(queue, observer):
    """The claim may have waited so long for a lock that the process ends before another transaction could return the job."""
    committed_attempts = set()

    def note_attempts(connection):
        committed_attempts.update(connection.exec_driver_sql("SELECT attempts FROM sqlqueue_jobs").scalars())

    (id,) = put(observer, queue, max_attempts=1)
    with SteppedWorker(queue) as worker:
        engine = own_database(queue).engine
        stop = Trap(lambda connection: worker.services.stop("SIGTERM"))
        with at_statement(engine, stop, "UPDATE"), at_commit(engine, Trap(note_attempts, times=100)):
            worker.step("claimer")
    assert stop.sprung
    assert committed_attempts <= {0}
    assert jobs_in(observer, queue)[id]["attempts"] == 0
