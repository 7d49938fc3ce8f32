"""
R2: the permits that a worker takes ahead, for its next jobs.
"""

import threading
from datetime import timedelta
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.middleware import RateLimited
from tests.features.waiting.deploys import HOUR, labels
from tests.support.internals import tables_of
from tests.support.workers import eventually, work_off_in_threads

pytestmark = pytest.mark.any_database


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """The clock by which stocks expire. It stands still."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    for module in ("_asking", "rate_limit"):
        monkeypatch.setattr(f"sqlqueue.middleware.{module}.time", clock)
    return clock


@pytest.fixture
def requests():
    """An entry for each query that locks the state of a rate."""
    found = []

    def note(connection, cursor, statement, *_):
        if "waiter_cost" in statement:
            found.append(statement)

    sa.event.listen(sa.Engine, "before_cursor_execute", note)
    yield found
    sa.event.remove(sa.Engine, "before_cursor_execute", note)


def hourly(burst, key="calls"):
    return RateLimited(1, per=HOUR, burst=burst, key=key)


def taken(queue, observer):
    keys = tables_of(queue).keys.c
    with observer.connect() as connection:
        next_free = connection.scalar(sa.select(keys.expires_at).where(keys.key == "rate:/calls"))
    return round((next_free - queue._parts.database.now()) / timedelta(hours=1))


def run(fleet, count):
    fleet.push(*labels("a", count))
    return len(fleet.work())


@pytest.mark.parametrize("burst", [100_000, lambda context: 100_000], ids=["fixed", "function"])
def test_a_rate_that_is_never_reached_takes_few_requests(fleet, requests, burst):
    fleet.deploy(hourly(burst))
    assert run(fleet, 200) == 200
    assert len(requests) <= 4


def test_a_stock_grows_although_other_keys_make_the_jobs_slow(fleet, requests, clock):
    def slow(context, call_next):
        clock.now += 0.3 * (len(requests) < 3)
        return call_next()

    fleet.deploy(slow, hourly(100_000))
    assert run(fleet, 18) == 18
    assert len(requests) == 3


@pytest.mark.integration
def test_async_jobs_take_from_the_stock_without_a_thread(queue, database, clock):
    threads = []
    clock.monotonic = lambda: threads.append(threading.current_thread()) or 0.0
    loops = set()
    with Queue(database.url) as shop:

        @shop.job(name="call", middleware=[hourly(100_000)])
        async def call():
            loops.add(threading.current_thread())

        with shop.begin() as session:
            shop.push_many(session, [call.bind()] * 100)
        work_off_in_threads(shop, concurrency=1, async_concurrency=1)  # or many would wait for the first request
    assert sum(thread in loops for thread in threads) > 100


def test_a_small_bucket_gives_no_stock(fleet, observer):
    fleet.deploy(hourly(99))
    assert (run(fleet, 3), taken(fleet.queue, observer)) == (3, 3)


def test_a_bucket_with_waiters_gives_no_stock(fleet, observer):
    rate = RateLimited(1, per=HOUR, burst=10_000, key="calls", cost=lambda context: int(context.arguments["label"]))
    fleet.deploy(rate)
    fleet.push("100", "10000")
    assert fleet.work() == ["100"]
    fleet.push(*["1"] * 5, priority=5)
    assert (len(fleet.work()), taken(fleet.queue, observer)) == (5, 105)


def test_an_expired_stock_is_not_handed_out_but_returned(fleet, observer, clock):
    fleet.deploy(hourly(100_000))
    assert (run(fleet, 3), taken(fleet.queue, observer)) == (3, 18)
    clock.now += 10
    assert (run(fleet, 1), taken(fleet.queue, observer)) == (1, 4)


def test_permits_that_time_has_replaced_are_not_returned(fleet, observer, clock):
    """Meanwhile the bucket has been full, and another worker has emptied it."""
    rate = RateLimited(100, per=1, burst=1000, key="calls")
    fleet.deploy(rate)
    assert run(fleet, 2) == 2
    now = fleet.queue._parts.database.now
    replaced_at = now() + timedelta(seconds=0.12)  # for the stock of nine
    eventually(lambda: now() > replaced_at)
    clock.now += 10
    keys = tables_of(fleet.queue).keys
    state = keys.c.key == "rate:/calls"
    next_free = now().replace(microsecond=0) + timedelta(seconds=8)
    with observer.begin() as connection:
        connection.execute(keys.update().where(state).values(expires_at=next_free))
    assert run(fleet, 1) == 1
    with observer.connect() as connection:
        assert connection.scalar(sa.select(keys.c.expires_at).where(state)) == next_free + timedelta(milliseconds=10)


def test_two_workers_with_stocks_start_no_more_jobs_than_the_bucket_holds(fleet):
    workers = [fleet.deploy(hourly(300)) for _ in range(2)]
    for turn in range(8):
        fleet.push(*labels("a", 45))
        workers[turn % 2].advance(2)
    assert all(worker.counts["done"] > 100 for worker in workers)
    assert 297 <= len(fleet.started) <= 300
