"""
Today's workers and producers beside those of the last release.
"""

from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import Idle, News, own_database, tables_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, eventually, push

pytestmark = pytest.mark.compatibility

BEGINNING = """
import os, sqlqueue
queue = sqlqueue.Queue(os.environ["SQLQUEUE_URL"])
"""
PUSH = BEGINNING + "with queue.begin() as session: queue.push_named(session, 'job', {})"
LIST = BEGINNING + "print([worker.queues for worker in queue.workers()])"
WORK = f"""{BEGINNING}
import threading
from sqlqueue._worker.policy import claiming
claiming.MIN_POLL = 3600  # so only a wakeup starts a job
runs = threading.Semaphore(0)
queue.job(name="job")(lambda: runs.release())
sqlqueue.Worker(queue, poll_max=3600).start()
os._exit(0 if all(runs.acquire(timeout={PATIENCE}) for _ in range(3)) else 1)
"""


@pytest.fixture
def fresh_queue(fresh_database):
    engine = sa.create_engine(fresh_database.url, poolclass=sa.NullPool)
    with Queue(fresh_database.url) as queue:
        queue.metadata.create_all(engine)
        queue.job(name="job")(lambda: None)
        yield queue


@pytest.mark.databases("postgresql")
def test_an_older_producer_wakes_the_worker_whose_turn_it_is(fresh_queue, fresh_database, last_release):
    with SteppedWorker(fresh_queue, listens=True) as worker:
        worker.advance(0)
        last_release.python("-c", PUSH, url=fresh_database.url)
        assert worker.services.listener.wait(PATIENCE, for_pushes=True, known=News.NONE) is News.FOR_US


@pytest.mark.databases("postgresql", "sqlite")
def test_an_older_release_lists_the_queues_of_workers_that_take_turns(fresh_queue, fresh_database, last_release):
    with ExitStack() as stack:
        workers = [stack.enter_context(SteppedWorker(fresh_queue, queues)) for queues in (None, None, "mail", "mail")]
        for worker in workers:
            worker.advance(2)
            assert worker.services.listener.idle is Idle.POLLING
        listed = last_release.python("-c", LIST, url=fresh_database.url)
    assert listed.strip() == "[(), (), ('mail',), ('mail',)]"


@pytest.mark.databases("postgresql")
def test_a_notification_that_names_a_worker_wakes_an_older_one(fresh_queue, fresh_database, last_release):
    is_asleep = sa.select(tables_of(fresh_queue).workers.c.asleep)
    with last_release.start("-c", WORK, url=fresh_database.url) as older:
        for _ in range(3):
            eventually(lambda: own_database(fresh_queue).read(lambda connection: connection.scalar(is_asleep)))
            push(fresh_queue, "job")
            eventually(lambda: older.poll() is not None or not fresh_queue.find())
        assert older.wait() == 0
