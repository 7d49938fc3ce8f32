"""
Workers of earlier releases meet a series of today's worker.
"""

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, Queue
from sqlqueue.testing import Clock
from tests.support.releases import releases_since
from tests.support.rows import jobs_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import eventually, push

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


@pytest.mark.sampled
@pytest.mark.parametrize("release", releases_since("0.3"))
def test_it_runs_nothing_beside_the_series_and_continues_it_in_order_when_its_worker_has_died(fresh_database, built, release):
    def older_worker():
        return [line.split() for line in built(release).python("-c", WORK, url=url).splitlines()]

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


IDLE = """
import os, sqlqueue
sqlqueue.Worker(sqlqueue.Queue(os.environ["SQLQUEUE_URL"]), queues=["other"]).run()
"""


@pytest.mark.sampled
@pytest.mark.parametrize("options", [{"limit": 1}, {"ordered_by": "key"}], ids=["limit", "order"])
def test_no_series_forms_while_a_worker_of_0_2_is_listed(fresh_database, built, options):
    """That release takes a turn or slot whose first job is gone for free."""

    def leased_together():
        leased.clear()
        push(queue, "job", 24)
        worker.run_until(lambda: not jobs_in(observer, queue), within=5)
        return max(leased)

    def job():
        leased.append(len([row for row in jobs_in(observer, queue).values() if row["reserved_until"] is not None]))

    url, observer, leased = fresh_database.url, sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT"), []
    with Queue(url) as queue:
        queue.metadata.create_all(observer)
        queue.job(name="job", **options)(job)
        with SteppedWorker(queue) as worker:
            assert leased_together() > 1
            with built("0.2").start("-c", IDLE, url=url) as older:
                try:
                    eventually(lambda: len(queue.workers()) == 2)
                    beside_it = leased_together()
                finally:
                    older.terminate()
            assert beside_it == 1
            assert leased_together() > 1
