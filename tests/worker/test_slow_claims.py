"""
What happens between a claim's COMMIT and the moment at which its jobs are in the worker's hands.
"""

from sqlqueue.events import JobFailed
from tests.support.rows import put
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
