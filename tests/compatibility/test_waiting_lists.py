"""
A worker of the last release meets the jobs that today's worker has parked for a throttle, or behind a replaced job.
"""

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.middleware import RateLimited, ThrottlesExceptions
from sqlqueue.testing import Clock
from tests.support.rows import jobs_in, keys_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.compatibility

WORK = """
import os, sqlqueue
from sqlqueue.middleware import RateLimited, ThrottlesExceptions
queue = sqlqueue.Queue(os.environ["SQLQUEUE_URL"])
def job(context: sqlqueue.JobContext):
    print(context.name)
queue.job(name="rated", middleware=[RateLimited(1, per=3600)])(job)
queue.job(name="paused", middleware=[ThrottlesExceptions(1, per=60, pause=3600)])(job)
queue.job(name="replacing")(job)
queue.drain()
"""


def test_the_rate_holds_between_them_and_no_job_is_stranded_after_a_rollback(fresh_database, last_release):
    def older_worker():
        return sorted(last_release.python("-c", WORK, url=url).split())

    def broken():
        raise ConnectionError

    url, observer = fresh_database.url, sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT")
    with Queue(url) as queue:
        queue.metadata.create_all(observer)
        queue.job(name="rated", middleware=[RateLimited(1, per=3600)])(lambda: None)
        queue.job(name="paused", middleware=[ThrottlesExceptions(1, per=60, pause=3600)], max_attempts=1)(broken)
        queue.job(name="replacing", unique="k", on_conflict="replace")(lambda: None)
        push(queue, "replacing")
        (running,) = queue.claim(lease=86_400)
        push(queue, "replacing"), push(queue, "rated", 4), push(queue, "paused", 2)
        assert queue.drain().counts == {"done": 1, "failed": 1, "released": 4}
        assert len(queue.find(state="blocked")) == 5

        assert older_worker() == []
        queue.complete(running)
        assert older_worker() == ["replacing"]
        Clock(queue).advance(hours=1, seconds=1)
        assert older_worker() == ["paused", "rated"]

        push(queue, "rated")
        assert "done" not in queue.drain().counts, "the older worker has taken this permit"
        for _ in range(3):
            Clock(queue).advance(hours=5)
            assert queue.drain().counts["done"] == 1
        assert jobs_in(observer, queue) == {}
        assert {key.partition(":")[0] for key in keys_in(observer, queue)} <= {"rate", "exceptions"}


def test_they_end_each_others_rests(fresh_database, last_release):
    def older_worker():
        return len(last_release.python("-c", WORK, url=url).split())

    def todays_worker():
        with SteppedWorker(queue) as worker:
            worker.advance(10)
        return worker.counts["done"]

    url = fresh_database.url
    observer = sa.create_engine(url, isolation_level="AUTOCOMMIT")
    with Queue(url) as queue:
        queue.metadata.create_all(observer)
        queue.job(name="rated", middleware=[RateLimited(1, per=3600)])(lambda: None)
        for before, after in ((older_worker, todays_worker), (todays_worker, older_worker)):
            push(queue, "rated", 3)
            assert before() == 1
            queue.pause("default")
            Clock(queue).advance(hours=1)
            assert before() == 0
            queue.resume("default")
            for _ in range(2):
                assert after() == 1
                Clock(queue).advance(hours=1)
        assert jobs_in(observer, queue) == {}
        assert set(keys_in(observer, queue)) <= {"rate:rated/"}
