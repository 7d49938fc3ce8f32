"""
The last release meets order keys and limits that today's workers have moved into the journal.
"""

from functools import partial

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import claim_as_worker, find_limits, registry_of
from tests.support.old_snapshot import forwarded, look, old_snapshot
from tests.support.workers import push

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("postgresql")]

WORK = """
import os, sqlqueue
queue = sqlqueue.Queue(os.environ["SQLQUEUE_URL"])
queue.job(name="limited", limit=1)(lambda: print("limited"))
queue.job(name="ordered")(lambda: print("ordered"))
queue.drain()
"""


def test_it_runs_nothing_beside_their_holders_and_no_job_is_left_behind(fresh_database, last_release):
    url, engine = fresh_database.url, sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT")
    with Queue(url) as queue, old_snapshot(url):
        queue.metadata.create_all(engine)
        queue.job(name="limited", limit=1)(lambda: None)
        queue.job(name="ordered", ordered_by="key")(lambda: None)
        claim = partial(claim_as_worker, queue, (), 10, 3600, find_limits=partial(find_limits, registry_of(queue)))
        running = []
        for _ in range(6):
            for job in running:
                queue.complete(job)
            look(queue)
            push(queue, "limited"), push(queue, "ordered")
            running = claim()
        assert len(forwarded(engine, queue)) == 3
        push(queue, "limited"), push(queue, "ordered")

        assert last_release.python("-c", WORK, url=url) == ""

        for job in running:
            queue.complete(job)
        assert sorted(last_release.python("-c", WORK, url=url).split()) == ["limited", "ordered"]
        assert (queue.pending(), forwarded(engine, queue)) == (0, [])
