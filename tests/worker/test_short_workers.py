"""
Where only short workers run, as under cron, they have to delete what has expired.
"""

import pytest

from sqlqueue import Fail, Queue, Worker
from sqlqueue.testing import Clock
from tests.support.internals import tables_of
from tests.support.workers import push

WAYS = {
    "stop_when_empty": lambda queue: Worker(queue, stop_when_empty=True).run(),
    "max_time": lambda queue: Worker(queue, max_time=0.01).run(),
    "run_once": lambda queue: Worker(queue).run_once(),
}


@pytest.mark.any_database
@pytest.mark.parametrize("way", WAYS)
def test_a_short_worker_deletes_finished_and_failed_jobs_that_have_expired(queue, engine, way):
    def refuse():
        raise Fail("no")

    with Queue(engine, keep_failed=3600) as shop:
        shop.job(name="mail", keep=3600)(lambda: None)
        shop.job(name="refuse")(refuse)

        def finish_two_jobs():
            push(shop, "mail")
            push(shop, "refuse")
            shop.drain()

        finish_two_jobs()
        Clock(shop).advance(7200)
        finish_two_jobs()
        WAYS[way](shop)
        finished = tables_of(shop).finished
        with engine.connect() as connection:
            assert (len(connection.execute(finished.select()).all()), shop.failed.count()) == (1, 1)
