"""
What every destination promises, from the push to the reader.
"""

import json
import logging
import uuid
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from sqlqueue import Fixed
from sqlqueue.events import JobReleased
from tests.support.brokers import PASSWORD
from tests.support.relay import closed_port, first_arrivals, message, push_steps, send
from tests.support.workers import PATIENCE, eventually, failures, jobs, work_off, working

pytestmark = [pytest.mark.slow, pytest.mark.databases("sqlite")]


@pytest.fixture(params=["rabbitmq", "redis", "kafka", "sqs"])
def broker(request):
    return request.getfixturevalue(request.param)


def test_bodies_keys_headers_and_ids_arrive_unchanged(queue, observer, broker):
    events, topic = queue.relay("events", broker.destination(timeout=PATIENCE)), broker.new_topic()
    headers = {"tenant": "Müller & Söhne", "empty": "", "odd name!": "\x01", "headers": "ours", **{f"h{n}": str(n) for n in range(12)}}
    binary = bytes(range(256)) * 1000
    with queue.begin() as session:
        events.push(session, topic, {"id": 7, "body": "é😀"}, key="order 7 ü", headers=headers)
        events.push(session, topic, binary)
    ids = [json.loads(row["payload"])["item"]["id"] for row in jobs(observer, queue)]
    work_off(queue)
    first, second = sorted(broker.read(topic), key=lambda one: ids.index(one.id))
    assert (json.loads(first.body), first.key, first.headers) == ({"id": 7, "body": "é😀"}, "order 7 ü", headers)
    assert (second.body, second.key, second.headers) == (binary, None, {})
    assert uuid.UUID(first.id) != uuid.UUID(second.id)
    assert not jobs(observer, queue)


@pytest.mark.parametrize("broker", ["rabbitmq", "redis", "sqs"], indirect=True)
def test_a_message_carries_the_time_of_its_push(broker):
    topic, pushed_at = broker.new_topic(), datetime(2024, 2, 29, 12, 30, 5, tzinfo=UTC)
    send(broker.destination(timeout=PATIENCE), replace(message(topic), pushed_at=pushed_at))
    assert [message.pushed_at for message in broker.read(topic)] == [pushed_at]


def test_no_odd_message_passes_for_an_outage(queue, observer, broker):
    events, topic = queue.relay("events", broker.destination(timeout=PATIENCE, topic_wait=0)), broker.new_topic()
    oddities = [{"key": "a\0b"}, {"topic": "é\0"}, {"body": b""}, {"headers": {"": "", "a\0": "\0", "é": "é", "content-type": "é\n"}}]
    with queue.begin() as session:
        for oddity in oddities:
            events.push(session, **{"topic": topic, "body": 1, **oddity})
    work_off(queue)
    assert not jobs(observer, queue)


def test_keys_keep_their_order_across_chunks_and_around_a_refused_message(queue, observer, broker):
    events, topic = queue.relay("events", broker.destination(timeout=PATIENCE, topic_wait=0), size=8, connections=2), broker.new_topic()
    push_steps(queue, events, topic, "abc", range(5))
    push_steps(queue, events, broker.bad_topic(), "a", ["private"])
    push_steps(queue, events, topic, "abc", range(5, 10))
    with working(queue, None):
        eventually(lambda: not jobs(observer, queue))
    received = broker.read(topic)
    assert len(received) == 30
    assert first_arrivals(received) == {key: list(range(10)) for key in "abc"}
    [failed] = failures(observer, queue)
    reason = {"rabbitmq": "NO_ROUTE", "redis": "WRONGTYPE", "kafka": "a Kafka topic must have", "sqs": "NonExistentQueue"}[broker.name]
    assert reason in failed["error_message"]
    assert [name for name, value in failed.items() if "private" in str(value)] == ["payload"]


def test_an_unreachable_broker_costs_no_attempt_and_shows_no_password(queue, observer, broker, caplog):
    caplog.set_level(logging.DEBUG, "sqlqueue")
    with closed_port() as port:
        destination = broker.destination(port, timeout=0.2)
        push_steps(queue, queue.relay("events", destination, max_attempts=1), "orders", ["a", None], range(2))
        with working(queue, None):
            eventually(lambda: "relay events: messages wait" in caplog.text)
    assert [row["attempts"] for row in jobs(observer, queue)] == [0] * 4
    assert PASSWORD not in f"{caplog.text} {jobs(observer, queue)} {destination!r}"


def test_messages_stay_until_a_frozen_broker_has_confirmed_them(queue, observer, broker, caplog):
    events, topic = queue.relay("events", broker.destination(timeout=1.5), max_attempts=1, backoff=Fixed(0.05)), broker.new_topic()
    released = []
    queue.on(JobReleased)(released.append)
    with working(queue, None):
        push_steps(queue, events, topic, "ab", [0])
        eventually(lambda: not jobs(observer, queue))
        with broker.frozen():
            released.clear()
            push_steps(queue, events, topic, "ab", range(1, 5))
            eventually(lambda: released and "relay events: messages wait" in caplog.text)
            assert len(jobs(observer, queue)) == 8
        eventually(lambda: not jobs(observer, queue))
    assert first_arrivals(broker.read(topic)) == {key: list(range(5)) for key in "ab"}
    assert not failures(observer, queue)
