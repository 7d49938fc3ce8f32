"""
A rate limit while PostgreSQL holds an old snapshot: its row is not rewritten for each permit, and the rate holds.
"""

from __future__ import annotations

from datetime import timedelta

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.middleware import RateLimited
from tests.support.internals import tables_of
from tests.support.old_snapshot import look, old_snapshot
from tests.support.rates import KEY, ask
from tests.support.rows import moment_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.databases("postgresql")


def row_of(queue, observer):
    keys = tables_of(queue).keys
    with observer.connect() as connection:
        return connection.execute(sa.select(keys, sa.literal_column("CAST(ctid AS text)").label("place")).where(keys.c.key == KEY)).one()


@pytest.fixture
def snapshot(queue, database):
    with old_snapshot(database.url):
        for _ in range(3):
            look(queue)
        yield


@pytest.mark.usefixtures("snapshot")
def test_the_row_is_not_rewritten(queue, observer):
    places = []
    for _ in range(40):
        assert ask(queue) == [True]
        places.append(row_of(queue, observer).place)
    assert len(set(places[10:])) == 1


@pytest.mark.usefixtures("snapshot")
def test_a_worker_shares_what_it_knows_of_the_snapshot_with_its_middleware(queue, observer):
    queue.job(name="job", middleware=[RateLimited(1, per=60, burst=100, key="a")])(lambda: None)
    with SteppedWorker(queue) as worker:
        for _ in range(2):
            look(queue, worker)
        push(queue, "job", 10)
        worker.run_until(lambda: worker.counts["done"] == 10)
    assert row_of(queue, observer).owner == "journal"


@pytest.mark.usefixtures("snapshot")
def test_the_rate_holds_between_processes_that_do_and_do_not_know_of_the_snapshot(queue, database):
    with Queue(database.url) as other:
        granted = [ask(asker, seconds=20, burst=30)[0] for asker in ([queue] * 7 + [other]) * 5]
    assert granted == [True] * 30 + [False] * 10


@pytest.mark.usefixtures("snapshot")
def test_the_row_never_has_an_earlier_time_than_the_true_one(queue, observer):
    began = moment_of(observer)
    for asked in range(1, 30):
        ask(queue, seconds=10)
        assert row_of(queue, observer).expires_at >= began + timedelta(seconds=10 * asked)


@pytest.mark.usefixtures("snapshot")
def test_a_row_that_was_stored_without_the_journals_marker_counts(queue, observer):
    for _ in range(10):
        ask(queue)
    keys = tables_of(queue).keys
    with observer.begin() as connection:
        connection.execute(keys.update().where(keys.c.key == KEY).values(owner=None, expires_at=moment_of(observer) + timedelta(days=1)))
    assert ask(queue) == [False]


@pytest.mark.usefixtures("snapshot")
def test_an_expired_entry_may_be_swept(queue, observer):
    for _ in range(10):
        ask(queue, seconds=1e-6)
    keys = tables_of(queue).keys
    with observer.begin() as connection:
        assert connection.execute(keys.delete().where(keys.c.expires_at <= sa.func.now())).rowcount == 1
    assert ask(queue, seconds=1e-6, burst=1) == [True]
