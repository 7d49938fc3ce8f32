"""
A worker of the last release meets a series of today's worker.
"""

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, Queue
from sqlqueue.testing import Clock
from tests.support.rows import jobs_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.compatibility

WORK = """
import os, sqlqueue
queue = sqlqueue.Queue(os.environ["SQLQUEUE_URL"])
def job(context: sqlqueue.JobContext):
    print(context.name, context.id)
queue.job(name="limited", limit=1)(job)
queue.job(name="ordered")(job)
queue.drain()
"""


def test_it_runs_nothing_beside_the_series_and_continues_it_in_order_when_its_worker_has_died(fresh_database, last_release):
    def older_worker():
        return [line.split() for line in last_release.python("-c", WORK, url=url).splitlines()]

    def have_both_outlived_their_leads():
        held = {held.delivery.id: held.delivery for held in worker.services.in_flight.all()}
        return len(held) > 6 and len({job.name for job in held.values() if job.lead is not None and job.lead not in held}) == 2

    def job(context: JobContext):
        pass

    url, observer = fresh_database.url, sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT")
    with Queue(url) as queue:
        queue.metadata.create_all(observer)
        queue.job(name="limited", limit=1)(job)
        queue.job(name="ordered", ordered_by="key")(job)
        with SteppedWorker(queue, lease=600) as worker:
            push(queue, "limited", 24), push(queue, "ordered", 24)
            worker.run_until(have_both_outlived_their_leads, within=5)
            push(queue, "limited"), push(queue, "ordered")

            assert older_worker() == []

            waiting = jobs_in(observer, queue)
            Clock(queue).advance(seconds=1200)
            runs = older_worker()
            assert sorted(int(id) for _, id in runs) == list(waiting)
            assert [int(id) for name, id in runs if name == "ordered"] == [id for id, row in waiting.items() if row["name"] == "ordered"]
