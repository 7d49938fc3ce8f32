import json
import ssl
import time
from contextlib import closing

import amqp
import pytest

from sqlqueue import Fixed
from sqlqueue.events import JobReleased
from sqlqueue.relay import RabbitMQ, Receipts
from tests.support.brokers import PASSWORD
from tests.support.relay import first_arrivals, message, push_steps, send
from tests.support.workers import PATIENCE, eventually, failures, jobs, working

pytestmark = pytest.mark.slow


def test_an_exchange_routes_to_an_existing_quorum_queue(rabbitmq):
    name = rabbitmq.new_topic({"x-queue-type": "quorum"})
    paid, other = message("orders.paid"), message("users.left")
    with rabbitmq.channel() as channel:
        channel.exchange_declare(name, "topic")
        channel.queue_bind(name, name, "orders.*")
        receipts = send(rabbitmq.destination(exchange=name, timeout=PATIENCE), other, paid)
        assert (receipts.confirmed, list(receipts.postponed)) == ({paid}, [other])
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


def test_headers_beyond_frame_max_fail_their_message_alone(rabbitmq):
    topic = rabbitmq.new_topic()
    sizes = [0, 12_000, *range(rabbitmq.frame_max - 120, rabbitmq.frame_max - 70), 0]
    messages = [message(topic, b"%d" % step, "a", {"é": "x" * size}) for step, size in enumerate(sizes)]
    receipts = send(rabbitmq.destination(timeout=PATIENCE), *messages)
    assert all("frame_max" in reason for reason in receipts.refused.values())
    assert {messages[1], messages[-2]} <= receipts.refused.keys() == set(messages) - receipts.confirmed
    assert {messages[0], messages[2], messages[-1]} <= receipts.confirmed
    assert [message.id for message in rabbitmq.read(topic)] == [message.id for message in messages if message in receipts.confirmed]


@pytest.fixture
def fatal(monkeypatch):
    """Headers over which RabbitMQ closes the connection. Only version 4 has real ones, so these get an invalid type on the wire."""
    write = amqp.transport.TCPTransport.write
    monkeypatch.setattr(amqp.transport.TCPTransport, "write", lambda self, data: write(self, bytes(data).replace(b"fatalS", b"fatal?")))
    return {"fatal": "x"}


def test_a_message_that_closes_the_connection_fails_and_the_rest_goes_out(rabbitmq, fatal):
    topic = rabbitmq.new_topic()
    good, bad = [message(topic, b"%d" % step, "a") for step in range(4)], message(topic, headers=fatal)
    receipts = send(rabbitmq.destination(timeout=PATIENCE), *good[:2], bad, *good[2:])
    assert (receipts.confirmed, list(receipts.refused), receipts.postponed) == (set(good), [bad], {})
    assert first_arrivals(rabbitmq.read(topic)) == {"a": list(range(4))}


def test_a_closed_connection_that_may_be_the_fault_of_the_queue_fails_a_message_only_after_the_stated_time(rabbitmq, fatal):
    bad, other = message(rabbitmq.new_topic(), headers=fatal), message(rabbitmq.new_topic())
    receipts = send(rabbitmq.destination(timeout=PATIENCE, topic_wait=7), bad, other)
    assert (receipts.confirmed, receipts.refused, receipts.fail_after) == ({other}, {}, {bad: 7})


def test_a_connection_that_an_operator_closes_fails_nothing(rabbitmq):
    topic, receipts = rabbitmq.new_topic(), Receipts()
    with closing(rabbitmq.destination(timeout=PATIENCE).connect()) as publisher:
        rabbitmq.control("close_all_connections", "shutdown")
        with pytest.raises((amqp.ConnectionForced, OSError)):
            publisher.send([message(topic)], receipts)
    assert not receipts.refused | receipts.postponed


def test_nothing_overtakes_a_message_whose_queue_is_missing_for_a_moment(rabbitmq):
    topic, late, destination = rabbitmq.new_topic(), f"late-{time.time()}", rabbitmq.destination(timeout=PATIENCE, topic_wait=7)
    first, second, other = message(late, key="a"), message(topic, key="a"), message(topic, key="b")
    receipts = send(destination, first, second, other)
    assert (receipts.confirmed, receipts.refused, receipts.fail_after) == ({other}, {}, {first: 7})
    assert send(destination, first, second).confirmed == set()
    with rabbitmq.channel() as channel:
        channel.queue_declare(late, durable=True, auto_delete=False)
    assert send(destination, first, second).confirmed == {first, second}


def test_once_a_queue_has_been_missing_for_the_stated_time_its_messages_fail_without_waiting_again(rabbitmq, monkeypatch):
    topic, destination, monotonic = rabbitmq.new_topic(), rabbitmq.destination(timeout=PATIENCE), time.monotonic
    messages = [message(name, key="a") for name in ("typo", topic) * 3]
    with closing(destination.connect()) as publisher:
        for seconds, refused in ((0, []), (100, []), (140, []), (170, messages[::2])):  # a gap of 100 s starts the time anew
            monkeypatch.setattr(time, "monotonic", lambda seconds=seconds: monotonic() + seconds)
            publisher.send(messages, receipts := Receipts())
            assert list(receipts.refused) == refused
    assert receipts.confirmed == set(messages[1::2])


def test_a_forbidden_topic_waits_for_the_stated_time_and_a_forbidden_exchange_without_limit(rabbitmq):
    name = rabbitmq.new_topic()
    with rabbitmq.channel() as channel:
        for exchange in (name, "closed"):
            channel.exchange_declare(exchange, "topic", auto_delete=False)
        channel.queue_bind(name, name, "#")
    rabbitmq.control(
        "eval",
        f"""rabbit_auth_backend_internal:add_user(<<"narrow">>, <<"dummy">>, <<"test">>),
        rabbit_auth_backend_internal:set_permissions(<<"narrow">>, <<"/">>, <<"">>, <<"{name}">>, <<"">>, <<"test">>),
        rabbit_auth_backend_internal:set_topic_permissions(<<"narrow">>, <<"/">>, <<"{name}">>, <<"^open">>, <<"">>, <<"test">>).""",
    )
    url, allowed, forbidden = f"amqp://narrow:dummy@127.0.0.1:{rabbitmq.port}", message("open"), message("secret")
    receipts = send(RabbitMQ(url, exchange=name, topic_wait=7, timeout=PATIENCE), allowed, forbidden)
    assert (receipts.confirmed, receipts.refused, receipts.fail_after) == ({allowed}, {}, {forbidden: 7})
    receipts = send(RabbitMQ(url, exchange="closed", timeout=PATIENCE), allowed, forbidden)
    assert (len(receipts.postponed), receipts.refused, receipts.fail_after) == (2, {}, {})
    assert "exchange 'closed'" in receipts.postponed[allowed]


def test_a_full_queue_postpones_and_then_gets_one_message_of_a_key_at_a_time(rabbitmq):
    topic, destination = rabbitmq.new_topic({"x-max-length": 2, "x-overflow": "reject-publish"}), rabbitmq.destination(timeout=PATIENCE)
    messages = [message(topic, key="a") for _ in range(5)]
    receipts = send(destination, *messages)
    assert (receipts.confirmed, set(receipts.postponed)) == (set(messages[:2]), set(messages[2:]))
    receipts = send(destination, *messages[2:])
    assert [message for message in messages if message in receipts] == list(receipts.postponed) == [messages[2]]


def test_wrong_settings_are_an_outage_and_no_fault_of_a_message(rabbitmq):
    with pytest.raises(amqp.NotFound, match="no exchange 'typo'"):
        send(rabbitmq.destination(exchange="typo"), message("orders"))
    with pytest.raises(amqp.AccessRefused) as refused:
        RabbitMQ(rabbitmq.url.replace(PASSWORD, "mistyped")).connect()
    assert "mistyped" not in str(refused.value)


@pytest.mark.parametrize("option", ["ca_certs", "context"])
def test_tls_checks_the_certificate_and_the_host_name(rabbitmq, option):
    url, authority = f"amqps://shop:{PASSWORD}@127.0.0.1:{rabbitmq.tls_port}/%2F", rabbitmq.home / "ca.pem"
    trusting = {option: authority if option == "ca_certs" else {"cafile": authority}}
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


@pytest.mark.databases("sqlite")
def test_a_memory_alarm_is_an_outage_that_takes_one_connection_with_heartbeats(queue, observer, rabbitmq, caplog, monkeypatch):
    init = amqp.Connection.__init__  # heartbeats that come sooner than the timeout must not prolong a wait
    monkeypatch.setattr(amqp.Connection, "__init__", lambda *all, heartbeat=0, **more: init(*all, heartbeat=min(heartbeat, 1), **more))
    topic, released = rabbitmq.new_topic(), []
    events = queue.relay("events", rabbitmq.destination(timeout=1), max_attempts=1, backoff=Fixed(0.05))
    queue.on(JobReleased)(released.append)
    rabbitmq.control("set_vm_memory_high_watermark", "0")
    with working(queue, None):
        try:
            push_steps(queue, events, topic, "a", [0])
            eventually(lambda: len(released) >= 3)
            [connection] = json.loads(rabbitmq.control("list_connections", "state", "timeout", "--formatter", "json"))
        finally:
            rabbitmq.control("set_vm_memory_high_watermark", "0.4")
        eventually(lambda: not jobs(observer, queue))
    assert connection == {"state": "blocked", "timeout": 1}
    assert "memory or disk alarm" in caplog.text
    assert first_arrivals(rabbitmq.read(topic)) == {"a": [0]}
    assert not failures(observer, queue)
