"""
No message pays for another, or for a broker's bad moment.
"""

import json
import time
from contextlib import contextmanager
from random import Random

import pytest
import sqlalchemy as sa

from sqlqueue import Fixed, OptionError, Queue
from sqlqueue.relay import Receipts
from sqlqueue.testing import Clock
from tests.support.chunks import drain_all
from tests.support.relay import Scripted, first_arrivals, message, push_steps
from tests.support.workers import failures, jobs, work_off

pytestmark = [pytest.mark.any_database, pytest.mark.integration]

any_database = pytest.mark.databases("sqlite")


class Forgetful(Scripted):
    """Knows the topics in `topics`, and sends nothing behind a message that has to wait."""

    def __init__(self, *topics):
        super().__init__()
        self.topics, self.is_down = set(topics), False

    def send(self, messages, receipts):
        self.calls.append(list(messages))
        if self.is_down:
            raise ConnectionError
        waiting = set()
        for sent in (sent for sent in messages if sent.key is None or sent.key not in waiting):
            if sent.topic in self.topics:
                self.accept(sent, receipts)
            else:
                receipts.postpone(sent, "unknown topic", fail_after=60)
                waiting.add(sent.key)


def test_messages_for_an_unknown_topic_wait_for_the_stated_time_and_others_go_on(queue, observer, caplog):
    events = queue.relay("events", broker := Forgetful("orders"), backoff=Fixed(600))
    push_steps(queue, events, "ordres", ["a", None], range(5))
    Clock(queue).advance(hours=1)  # the time in a backlog does not count
    queue.drain()
    push_steps(queue, events, "orders", ["b"], range(5))
    work_off(queue)
    assert first_arrivals(broker.arrived) == {"b": list(range(5))}
    assert "relay events: messages wait in the database: unknown topic" in caplog.messages
    Clock(queue).advance(20)
    queue.drain()
    assert "a refusal of its broker holds it back" in queue.lookup(jobs(observer, queue)[0]["id"]).why_waiting[-1]
    assert failures(observer, queue) == []
    Clock(queue).advance(41)
    queue.drain()
    assert [row["error_message"] for row in failures(observer, queue)] == ["unknown topic"] * 10


@any_database
def test_a_topic_that_comes_back_gets_its_messages_in_order_and_without_our_header(queue):
    events = queue.relay("events", broker := Forgetful("other"))
    push_steps(queue, events, "orders", "ab", [0, 1])
    push_steps(queue, events, "other", "ab", [2])
    queue.drain()
    broker.topics.add("orders")
    drain_all(queue, step=1)
    assert first_arrivals(broker.arrived) == {"a": [0, 1, 2], "b": [0, 1, 2]}
    assert not any(message.headers for message in broker.arrived)


@any_database
def test_an_outage_and_a_retry_start_the_wait_anew(queue, observer):
    events = queue.relay("events", broker := Forgetful(), backoff=Fixed(1))
    push_steps(queue, events, "orders", [None], [0])
    failed = []
    for seconds, broker.is_down in ((0, False), (50, True), (600, True), (2, False), (61, False)):
        Clock(queue).advance(seconds)
        queue.drain()
        failed.append(queue.failed.count())
    assert failed == [0, 0, 0, 0, 1]
    queue.failed.retry(name="events")
    assert queue.drain(limit=1).counts == {"released": 1}


@any_database
def test_the_wait_starts_anew_also_for_a_worker_that_has_not_seen_the_outage(queue, engine):
    events = queue.relay("events", broker := Forgetful(), backoff=Fixed(1))
    push_steps(queue, events, "orders", [None], [0])
    for broker.is_down in (False, True):
        queue.drain()
        Clock(queue).advance(600)
    with Queue(engine) as deployed:
        deployed.relay("events", Forgetful())
        assert deployed.drain(limit=1).counts == {"released": 1}


def test_a_time_limit_is_checked():
    with pytest.raises(OptionError, match="fail_after"):
        Receipts().postpone(message("orders"), "unknown", fail_after="soon")


class Brittle(Scripted):
    """Loses the connection over one message."""

    def __init__(self, fatal, stores="nothing"):
        super().__init__()
        self.fatal, self.stores = fatal, stores

    def send(self, messages, receipts):
        bodies = [message.json() for message in messages]
        sound = bodies.index(self.fatal) if self.fatal in bodies else len(bodies)
        super().send(messages[:sound] if sound == len(bodies) or self.stores != "nothing" else [], receipts)
        if sound < len(bodies):
            raise ConnectionResetError


@contextmanager
def slow_updates():
    """Each UPDATE takes longer than the time by which a suspected message falls behind the others."""

    def pause(connection, cursor, statement, *_):
        if "UPDATE " in statement:
            time.sleep(0.02)

    sa.event.listen(sa.Engine, "before_cursor_execute", pause)
    try:
        yield
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", pause)


@any_database
@pytest.mark.parametrize("stores", ["what comes before it", "nothing"])
@pytest.mark.parametrize("position", [0, 37])
def test_a_message_that_breaks_the_connection_holds_up_only_its_key(queue, observer, stores, position):
    """A2 and A3 for messages."""
    events = queue.relay("events", broker := Brittle(position, stores), backoff=Fixed(600))
    with queue.begin() as session:
        queue.push_many(session, [events.bind("orders", number, key=str(number % 50)) for number in range(100)])
    for _ in range(20):
        queue.drain()
        Clock(queue).advance(601)
    assert {message.json() for message in broker.arrived} == set(range(100)) - {position, position + 50}
    assert [row["attempts"] for row in jobs(observer, queue)] == [0, 0]


@pytest.mark.parametrize("keys", ["abc", "aab", "aabc"])
def test_a_message_that_breaks_the_connection_is_not_the_next_probe_on_a_slow_database(queue, keys):
    events = queue.relay("events", broker := Brittle(0), backoff=Fixed(600))
    with queue.begin() as session:
        queue.push_many(session, [events.bind("orders", number, key=key) for number, key in enumerate(keys)])
    with slow_updates():
        queue.drain()
    Clock(queue).advance(601)
    queue.drain()
    assert [message.key for message in broker.arrived] == ["b"]


@pytest.mark.parametrize("count", [pytest.param(400, marks=pytest.mark.slow), pytest.param(20_000, marks=pytest.mark.release_only)])
@pytest.mark.parametrize("share", [0.01, 0.5, 0.9])
def test_exactly_the_bad_messages_fail_despite_an_outage_and_keys_stay_in_order(queue, observer, caplog, restart_hang_timer, share, count):
    caplog.set_level("CRITICAL", "sqlqueue")
    chance, broker, lost_calls = Random(1), Scripted(), []
    bad = {number for number in range(count) if chance.random() < share}
    keys = [chance.choice((None, str(chance.randrange(20)))) for _ in range(count)]
    answered = set()

    def answer(one, receipts):
        if len(answered) >= count // 2 and len(lost_calls) < 5:
            lost_calls.append(len(broker.calls[-1]))
            raise ConnectionError
        answered.add(one.id)
        receipts.refuse(one, "too large") if one.json() in bad else broker.accept(one, receipts)

    broker.answer = answer
    events = queue.relay("events", broker, backoff=Fixed(600))
    with queue.begin() as session:
        queue.push_many(session, [events.bind("orders", number, key=key) for number, key in enumerate(keys)])
    failed = []
    for _ in range(100):
        restart_hang_timer()
        queue.drain()
        failed += [json.loads(row["payload"])["item"]["body"] for row in failures(observer, queue)]
        queue.failed.forget(all=True)  # the clock would rewrite each of them in every round
        if not queue.find(limit=1):
            break
        Clock(queue).advance(601)
    assert queue.find(limit=1) == []
    assert lost_calls[1:] == [1] * 4
    assert sorted(failed) == sorted(bad)
    arrived = first_arrivals(broker.arrived)
    assert {number for numbers in arrived.values() for number in numbers} == set(range(count)) - bad
    assert all(numbers == sorted(numbers) for key, numbers in arrived.items() if key is not None)
