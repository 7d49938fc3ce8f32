"""
While an old snapshot keeps dead rows in the way, a worker reads the recent part of the lanes that it knows, and still overlooks nothing.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.clocks import ManualClock, slow_statements
from tests.support.internals import claim_as_worker, consumer_of, finder, lanes, tables_of
from tests.support.plans import pages_read
from tests.support.rows import put, put_each

pytestmark = [pytest.mark.databases("postgresql", "mysql", "mariadb"), pytest.mark.sampled]

SEARCH_TIME = 1.0


class Poller:
    """Claims as a worker does. Each complete search takes a second, so the next one follows after the longest pause, 5 s."""

    def __init__(self, queue, monkeypatch, queues):
        self.queue, self.queues, self.clock, self.searches = queue, queues, ManualClock(queue), 0

        def find_slowly(*arguments):
            self.searches += 1
            self.clock.now += SEARCH_TIME
            return lanes.find_lanes(*arguments)

        monkeypatch.setattr(finder, "find_lanes", find_slowly)

    def settle_in(self):
        for _ in range(2):
            consumer_of(self.queue).source.due_in(self.queues)
        for pause in (10 * SEARCH_TIME, 0.6, 0.6):  # a probe, a complete search, a probe
            self.poll(after=pause)
        self.searches = 0

    def poll(self, after=0.25):
        self.clock.now += after
        return [one.id for one in claim_as_worker(self.queue, self.queues, 10, 600.0, "worker", best_effort=True)]

    def seconds_until(self, jobs):
        began = self.clock.now
        while not (found := self.poll()):
            assert self.clock.now - began < 200
        assert found == jobs
        return self.clock.now - began


@pytest.fixture(params=[(), ("default", "mail", "Zip", "new")], ids=["all queues", "named queues"])
def poller(request, queue, observer, monkeypatch):
    known = [("default", 0), ("default", 5), ("mail", 0), ("Zip", 0)]
    put_each(observer, queue, [{"queue": name, "priority": priority, "due_in": 3600} for name, priority in known])
    poller = Poller(queue, monkeypatch, request.param)
    poller.settle_in()
    return poller


def test_known_lanes_need_no_complete_search(queue, observer, poller):
    for name, priority in [("default", 0), ("mail", 0), ("default", 5), ("Zip", 0)] * 4:
        job = put_each(observer, queue, [{"queue": name, "priority": priority, "due_in": 0}])
        assert poller.poll() == job
    assert poller.searches == 0


@pytest.mark.parametrize(("name", "priority"), [("default", -1), ("default", 3), ("default", 9), ("mail", 1), ("new", 0)])
def test_a_new_lane_is_found_at_once(queue, observer, poller, name, priority):
    job = put_each(observer, queue, [{"queue": name, "priority": priority, "due_in": -86400}])
    assert poller.poll() == job


@pytest.mark.parametrize("poller", [()], indirect=True)
@pytest.mark.parametrize("name", ["0", "A", "default.", "e", "zz", "_"])
def test_a_new_queue_is_found_wherever_it_sorts(queue, observer, poller, name):
    job = put_each(observer, queue, [{"queue": name}])
    assert poller.poll() == job


@pytest.mark.parametrize("late", [3, 8, 14])
def test_a_job_that_is_committed_late_waits_for_a_part_of_that_time(queue, observer, poller, late):
    assert poller.seconds_until(put(observer, queue, due_in=-late)) <= late / 4 + 0.25
    assert poller.searches == 0


def test_a_job_of_any_age_is_found_by_a_complete_search(queue, observer, poller):
    assert poller.seconds_until(put(observer, queue, due_in=-10 * 365 * 86400)) <= 5 + 2 * SEARCH_TIME


def test_a_backlog_is_not_forgotten(queue, observer, monkeypatch):
    jobs = put_each(observer, queue, [{"due_in": -86400 + number} for number in range(80)])
    poller = Poller(queue, monkeypatch, ())
    poller.settle_in()
    assert [id for _ in range(5) for id in poller.poll(after=0.6)] == jobs[30:]
    assert poller.searches == 0


def test_the_worker_comes_back_for_a_delayed_job(queue, observer, poller):
    poller.poll()
    assert consumer_of(queue).finder.timers(poller.queues)[0] <= 2


def test_whoever_needs_a_certain_answer_searches_everything(queue, observer, poller):
    job = put(observer, queue, due_in=-86400)
    assert [one.id for one in claim_as_worker(queue, poller.queues, 10, 60.0, "worker")] == job


@pytest.fixture
def new_queue(fresh_database):
    """Without the dead rows and statistics that other tests have left."""
    observer = sa.create_engine(fresh_database.url, poolclass=sa.NullPool, isolation_level="AUTOCOMMIT")
    with Queue(fresh_database.url) as queue:
        queue.metadata.create_all(observer)
        yield queue, observer


@pytest.mark.databases("postgresql")
def test_polls_pass_over_few_dead_rows(new_queue, fresh_database, monkeypatch):
    queue, observer = new_queue
    put(observer, queue, due_in=3600)
    poller = Poller(queue, monkeypatch, ())
    poller.settle_in()
    jobs = tables_of(queue).jobs
    gone = put_each(observer, queue, [{"due_in": -90_000 + number * 7919 % 2500} for number in range(2500)])
    with sa.create_engine(fresh_database.url, isolation_level="REPEATABLE READ", poolclass=sa.NullPool).connect() as old:
        old.execute(sa.select(sa.func.count()).select_from(jobs)).all()
        with observer.begin() as connection:
            connection.execute(jobs.delete().where(jobs.c.id.in_(gone)))
        assert max(pages_read(queue, poller.poll, "SELECT") for _ in range(16)) < 100, "a complete search reads a page for each"


def test_probes_that_were_slow_once_are_tried_again(queue, poller):
    with slow_statements(queue, poller.clock, 2 * SEARCH_TIME, "BETWEEN"):
        poller.poll()
        poller.poll()
    poller.poll(after=30)
    poller.searches = 0
    for _ in range(10):
        poller.poll(after=1)
    assert poller.searches <= 2


def test_a_slow_network_does_not_put_off_complete_searches(queue, observer):
    put(observer, queue, due_in=3600)
    clock = ManualClock(queue)
    # Less than the longest pause, where a complete search takes as many round trips as a probe.
    interval = 1 if observer.dialect.name == "postgresql" else 20

    def poll():
        clock.now += interval
        return [one.id for one in claim_as_worker(queue, (), 10, 600.0, "worker", best_effort=True)]

    with slow_statements(queue, clock, 0.1, "priority"):
        for _ in range(4):
            poll()
        for _ in range(3):
            job = put(observer, queue, due_in=-86400)
            assert poll() + poll() == job


@pytest.mark.databases("sqlite")
def test_sqlite_has_no_dead_rows_so_searches_that_look_slow_stay_complete(queue, observer, monkeypatch):
    monkeypatch.setitem(globals(), "SEARCH_TIME", 0.01)
    poller = Poller(queue, monkeypatch, ())
    put_each(observer, queue, [{"queue": "paused"}])  # a lane that stays due
    consumer_of(queue).finder.pause(frozenset(["paused"]))
    for _ in range(6):
        job = put(observer, queue, due_in=-86400)
        assert poller.poll() == job
