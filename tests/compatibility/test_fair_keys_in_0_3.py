"""
Release 0.3 meets jobs with fair keys. It runs them all, and drops the key of a row that it writes.
"""

import pytest

from sqlqueue import Queue, batch, chain
from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.any_database]

WORK = """
import os, sqlqueue
queue = sqlqueue.Queue(os.environ["SQLQUEUE_URL"])

@queue.job(name="job", keep=600, limit=1)
def job(who: str):
    print(who)
    if who == "broken":
        raise sqlqueue.Fail("no")

with queue.begin() as session:
    job.options(unique="one", on_conflict="replace", queue="other").push(session, "replaced")
queue.failed.retry(all=True)
queue.schedules.run("hourly")
sqlqueue.Worker(queue, stop_when_empty=True).run()
"""


def test_the_last_release_runs_jobs_with_fair_keys(fresh_database, built):
    url, old = fresh_database.url, built("0.3")
    old.sqlqueue("migrate", url=url)
    TODAY.sqlqueue("migrate", url=url)
    with Queue(url) as queue:
        job = queue.job(name="job", fair_by="tenant")(lambda who: None)
        with queue.begin() as session:
            cancelled, broken = job.push(session, "cancelled").id, job.push(session, "broken").id
            job.options(unique="one").push(session, "unique")
            chain(job.bind("first"), job.bind("link")).push(session)
            batch([job.options(fair_by=who).bind(who) for who in "ab"], on_success=job.bind("callback")).push(session)
            queue.schedules.set(session, "hourly", job.bind("schedule"), every=3600)
        queue.cancel(cancelled)
        ran = old.python("-c", WORK, url=url).split()
        assert sorted(ran) == ["a", "b", "broken", "callback", "cancelled", "first", "link", "replaced", "schedule"]
        assert (queue.stats(), queue.lookup(broken).fair_by, queue.failed.retry(all=True)) == ([], None, 1)
        assert [run.id for run in queue.drain()] == [broken]
