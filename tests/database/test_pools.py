"""
The rules of the queue's own pools, one by one, on a fake server and a clock that the test moves.

tests/worker/test_connection_budget.py shows on real servers what they add up to.
"""

import threading
from types import SimpleNamespace

import pytest

from tests.support.internals import on_pool_wait, pools
from tests.support.workers import PATIENCE


class Server:
    """Connections are numbered in the order in which they were asked for."""

    def __init__(self):
        self.now, self.limit, self.connects, self.open = 1000.0, 100, 0, set()

    def connect(self):
        self.connects = number = self.connects + 1
        if number > 50:
            pytest.fail("the pool connects in a loop")
        if len(self.open) >= self.limit:
            raise ConnectionError("too many connections")
        self.open.add(number)
        return SimpleNamespace(number=number, rollback=lambda: None, close=lambda: self.open.discard(number))

    def pool(self, size, kind=pools.ShrinkingPool):
        """With so many idle connections, of which the first was used last."""
        pool = kind(self.connect)
        for connection in reversed([pool.connect() for _ in range(size)]):
            connection.close()
        return pool

    def wait_in_vain(self, seconds):
        self.now += seconds


@pytest.fixture
def fake(monkeypatch):
    fake = Server()
    monkeypatch.setattr(pools, "time", SimpleNamespace(monotonic=lambda: fake.now))
    return fake


def use(pool):
    connection = pool.connect()
    number = connection.number
    connection.close()
    return number


def test_steady_use_keeps_one_connection_and_lets_the_others_expire(fake):
    pool = fake.pool(3)
    for _ in range(25):
        fake.now += 1
        assert use(pool) == 1
    assert fake.open == {1}


def test_a_connection_that_mysql_is_about_to_close_is_not_handed_out(fake):
    pool = fake.pool(1)
    fake.now += 29
    assert use(pool) == 2


def test_a_lost_connection_is_not_replaced_while_an_open_one_is_idle(fake):
    pool = fake.pool(2)
    pool.connect().invalidate()
    assert (use(pool), fake.connects) == (2, 2)


def test_after_a_rejection_a_caller_waits_for_an_open_connection(fake):
    pool, fake.limit = fake.pool(1), 1
    held = pool.connect()
    on_pool_wait(pool, lambda seconds: held.close())
    assert (use(pool), fake.connects) == (1, 2)


def test_the_wait_for_an_open_connection_ends(fake):
    pool, fake.limit = fake.pool(1), 1
    held = pool.connect()
    on_pool_wait(pool, fake.wait_in_vain)
    with pytest.raises(ConnectionError):
        pool.connect()
    assert (fake.now, fake.connects) == (1002, 4)
    held.close()


def test_a_caller_that_waits_in_vain_tries_to_connect_after_a_second(fake):
    pool = fake.pool(1)
    pool.free_connections()
    held = pool.connect()
    on_pool_wait(pool, fake.wait_in_vain)
    assert (use(pool), fake.now) == (2, 1001)
    held.close()


def test_without_an_open_connection_a_rejection_is_raised_at_once(fake):
    def connect():
        fake.now += 0.1
        return fake.connect()

    fake.limit = 0
    with pytest.raises(ConnectionError):
        pools.ShrinkingPool(connect).connect()
    assert fake.connects == 1


def test_a_busy_thread_does_not_take_its_connection_back_before_one_that_waits(fake, monkeypatch):
    monkeypatch.setattr(pools, "FULL_SERVER_WAIT", PATIENCE)
    pool, fake.limit, waits, order = fake.pool(1), 1, threading.Event(), []

    def take(name):
        connection = pool.connect()
        order.append(name)
        connection.close()

    held, waiter = pool.connect(), threading.Thread(target=take, args=["waiting"])
    on_pool_wait(pool, lambda seconds: waits.set(), then_wait=True)
    waiter.start()
    assert waits.wait(PATIENCE)
    held.close()
    take("busy")
    waiter.join()
    assert order == ["waiting", "busy"]


def test_a_pool_that_has_freed_its_connections_does_not_open_them_again_for_a_while(fake):
    pool = fake.pool(3)
    pool.free_connections()
    assert fake.open == {1}
    fake.now += 5  # a job without a connection is retried after 1, 2 and 4 seconds
    held = pool.connect()
    on_pool_wait(pool, lambda seconds: held.close())
    assert use(pool) == 1
    fake.now += 4
    held = pool.connect()
    assert use(pool) == 4
    held.close()


def test_transactions_that_overlap_often_stop_waiting_for_each_other(fake):
    pool, held = fake.pool(1, pools.SharingPool), []
    on_pool_wait(pool, lambda seconds: held.pop().close())

    def overlap():
        held.append(pool.connect())
        second = use(pool)
        while held:
            held.pop().close()
        return second

    assert [overlap() for _ in range(6)] == [1, 1, 1, 1, 1, 2]
    fake.now += 2
    assert overlap() == 1


def test_a_connection_outside_the_pool_leaves_the_pool_its_own(fake):
    pool = fake.pool(1)
    with pools.outside_the_pool():
        connection = pool.connect()
    connection.detach()
    connection.close()
    assert use(pool) == 1


def test_a_pool_that_replaces_a_disposed_one_still_tells_the_silence_watch_of_its_checkouts(fake):
    pool, taken = fake.pool(0), []
    pool.on_get = taken.append
    use(pool.recreate())
    assert len(taken) == 1
