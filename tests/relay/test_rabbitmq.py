import ssl
import time
from contextlib import closing

import amqp
import pytest

from sqlqueue.relay import RabbitMQ, Receipts
from tests.relay.support import first_arrivals, message, send
from tests.support.brokers import PASSWORD
from tests.support.workers import PATIENCE

pytestmark = pytest.mark.slow


def test_an_exchange_routes_to_an_existing_quorum_queue(rabbitmq):
    name = rabbitmq.new_topic({"x-queue-type": "quorum"})
    paid, other = message("orders.paid"), message("users.left")
    with rabbitmq.channel() as channel:
        channel.exchange_declare(name, "topic")
        channel.queue_bind(name, name, "orders.*")
        receipts = send(rabbitmq.destination(exchange=name, timeout=PATIENCE), other, paid)
        assert (receipts.confirmed, list(receipts.refused)) == ({paid}, [other])
        arrived = channel.basic_get(name)
    assert (arrived.message_id, arrived.content_type) == (paid.id, "application/json")


def test_unroutable_messages_are_dropped_on_request(rabbitmq):
    assert send(rabbitmq.destination(mandatory=False), message("missing")).confirmed


def test_messages_that_close_the_channel_fail_alone(rabbitmq):
    topic = rabbitmq.new_topic()
    good = [message(topic, b"%d" % step, "a") for step in range(6)]
    large = message(topic, bytes(rabbitmq.max_message_size + 1), "a")
    invalid, long = (message(topic, key="a", headers={name: "x"}) for name in ("CC", "x" * 256))
    receipts = send(rabbitmq.destination(timeout=PATIENCE), *good[:2], large, *good[2:4], invalid, long, *good[4:])
    assert (receipts.confirmed, set(receipts.refused)) == (set(good), {large, invalid, long})
    assert "larger than" in receipts.refused[large]
    assert first_arrivals(rabbitmq.read(topic)) == {"a": list(range(6))}


def test_a_full_queue_postpones_and_then_gets_one_message_of_a_key_at_a_time(rabbitmq):
    topic, destination = rabbitmq.new_topic({"x-max-length": 2, "x-overflow": "reject-publish"}), rabbitmq.destination(timeout=PATIENCE)
    messages = [message(topic, key="a") for _ in range(5)]
    receipts = send(destination, *messages)
    assert (receipts.confirmed, set(receipts.postponed)) == (set(messages[:2]), set(messages[2:]))
    receipts = send(destination, *messages[2:])
    assert [one for one in messages if one in receipts] == list(receipts.postponed) == [messages[2]]


def test_wrong_settings_are_an_outage_and_no_fault_of_a_message(rabbitmq):
    with pytest.raises(amqp.NotFound, match="no exchange 'typo'"):
        send(rabbitmq.destination(exchange="typo"), message("orders"))
    with pytest.raises(amqp.AccessRefused) as refused:
        RabbitMQ(rabbitmq.url.replace(PASSWORD, "mistyped")).connect()
    assert "mistyped" not in str(refused.value)


def test_tls_checks_the_certificate_and_the_host_name(rabbitmq):
    url, trusting = f"amqps://shop:{PASSWORD}@127.0.0.1:{rabbitmq.tls_port}/%2F", {"ca_certs": rabbitmq.home / "ca.pem"}
    assert send(RabbitMQ(url, ssl=trusting, timeout=PATIENCE), message(rabbitmq.new_topic())).confirmed
    for destination in (RabbitMQ(url), RabbitMQ(url.replace("127.0.0.1", "localhost"), ssl=trusting)):
        with pytest.raises(ssl.SSLCertVerificationError):
            destination.connect()


def test_a_connection_that_was_idle_for_long_is_replaced(rabbitmq, monkeypatch):
    topic, receipts, opened = rabbitmq.new_topic(), Receipts(), []
    connect, monotonic = amqp.Connection.connect, time.monotonic
    monkeypatch.setattr(amqp.Connection, "connect", lambda self: opened.append(self) or connect(self))
    with closing(rabbitmq.destination(timeout=PATIENCE).connect()) as publisher:
        publisher.send([message(topic)], receipts)
        monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 60)
        publisher.send([message(topic)], receipts)
        assert [bool(connection.connected) for connection in opened] == [False, True]
    assert len(receipts.confirmed) == 2


@pytest.mark.nightly
def test_a_memory_alarm_is_an_outage(rabbitmq):
    topic = rabbitmq.new_topic()
    rabbitmq.control("set_vm_memory_high_watermark", "0")
    try:
        with pytest.raises(TimeoutError, match="memory or disk alarm"):
            send(rabbitmq.destination(timeout=3), message(topic))
    finally:
        rabbitmq.control("set_vm_memory_high_watermark", "0.4")
    assert send(rabbitmq.destination(timeout=PATIENCE), message(topic)).confirmed
