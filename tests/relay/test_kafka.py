import json
import random
from contextlib import closing
from datetime import datetime

import pytest
from confluent_kafka import KafkaError

from sqlqueue import Fixed, OptionError
from sqlqueue.relay import TOMBSTONE, Kafka, Receipts
from tests.support.brokers import kafka_records
from tests.support.kafka_cluster import KafkaCluster
from tests.support.relay import first_arrivals, message, push_steps, send
from tests.support.workers import PATIENCE, eventually, failures, jobs, work_off, working

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

BAD = b'"invalid"'
MISSING = ["UNKNOWN_TOPIC_OR_PART", "TOPIC_AUTHORIZATION_FAILED"]


@pytest.fixture
def cluster():
    with KafkaCluster() as cluster:
        cluster.judge = lambda request: KafkaError.INVALID_RECORD if BAD in request else None
        yield cluster


def steps(topic, count, keys="a", size=0):
    return [message(topic, (b"%d" % step).ljust(size), key) for step in range(count) for key in keys]


def send_with(publisher, *messages):
    publisher.send(messages, receipts := Receipts())
    return receipts


@pytest.mark.parametrize(("config", "size"), [({"batch.num.messages": 2}, 0), ({"batch.size": 5000}, 2000), ({}, 400_000)])
def test_a_key_stays_in_order_if_one_batch_is_refused_and_another_topic_times_out(queue, observer, cluster, caplog, config, size):
    errors = [KafkaError.INVALID_RECORD]

    def judge(request):
        if b"stuck" in request:
            return None if "messages wait" in caplog.text else KafkaError.NOT_ENOUGH_REPLICAS
        return errors.pop() if errors else None

    cluster.judge = judge
    events = queue.relay("events", cluster.destination(config=config, timeout=1), backoff=Fixed(0.05))
    with queue.begin() as session:
        queue.push_many(session, [events.bind("orders", message.body, key="a") for message in steps("orders", 4, size=size)])
        events.push(session, "stuck", 0)
    with working(queue, None):
        eventually(lambda: not jobs(observer, queue))
    assert first_arrivals(cluster.read("orders")) == {"a": [0, 1, 2, 3]}
    assert not failures(observer, queue)


@pytest.mark.parametrize("keys", ["a", "abcde"])
def test_messages_that_exceed_the_limit_of_a_topic_only_together_all_arrive(cluster, keys):
    cluster.create_topic("orders", 1)
    cluster.judge = lambda request: KafkaError.MSG_SIZE_TOO_LARGE if len(request) > 256 * 1024 else None
    messages = steps("orders", 500 // len(keys), keys, size=2200)
    messages.insert(250, large := message("orders", bytes(300_000), "a"))
    receipts = send(cluster.destination(), *messages)
    assert (list(receipts.refused), len(receipts.confirmed)) == ([large], 500)
    assert first_arrivals(cluster.read("orders")) == {key: list(range(500 // len(keys))) for key in keys}
    assert len(cluster.requests) < 60


@pytest.mark.parametrize("error", ["INVALID_RECORD", "RECORD_LIST_TOO_LARGE"])
def test_a_keyless_message_on_a_compacted_topic_fails_alone(cluster, error):
    cluster.create_topic("users", 1)
    cluster.judge = lambda request: getattr(KafkaError, error) if BAD in request else None
    messages = steps("users", 250, "ab", size=2200)
    messages.insert(100, keyless := message("users", BAD))
    receipts = send(cluster.destination(), *messages)
    assert list(receipts.refused) == [keyless]
    assert error in receipts.refused[keyless]
    received = cluster.read("users")
    assert (len(received), first_arrivals(received)) == (500, {key: list(range(250)) for key in "ab"})


@pytest.mark.parametrize("topics", [["orders"], ["orders", "payments"]])
def test_a_chunk_of_one_key_takes_one_request_for_each_topic(cluster, topics):
    with closing(cluster.destination().connect()) as publisher:
        send_with(publisher, *(message(topic, key="a") for topic in topics))
        cluster.requests.clear()
        receipts = send_with(publisher, *(message(topic, key="a") for _ in range(500) for topic in topics))
    assert (len(receipts.confirmed), len(cluster.requests)) == (500 * len(topics), len(topics))


def test_nothing_overtakes_a_message_that_is_postponed(cluster):
    errors = [KafkaError.POLICY_VIOLATION]
    cluster.judge = lambda request: errors.pop() if errors else None
    receipts = send(cluster.destination(), *steps("orders", 4, size=400_000))
    assert (bool(receipts.postponed), receipts.fail_after, receipts.refused, cluster.read("orders")) == (True, {}, {}, [])


@pytest.mark.parametrize("error", MISSING)
def test_messages_wait_while_a_known_topic_is_missing_and_other_topics_go_on(queue, observer, cluster, error):
    events = queue.relay("events", cluster.destination(config={"topic.metadata.propagation.max.ms": 0}), backoff=Fixed(0.05))
    with working(queue, None):
        for topic in ("orders", "payments"):
            push_steps(queue, events, topic, "a", [0])
        eventually(lambda: not jobs(observer, queue))
        cluster.set_topic_error("orders", getattr(KafkaError, error))
        cluster.judge = lambda request: getattr(KafkaError, error) if b"orders" in request else None
        with queue.begin() as session:
            queue.push_many(session, [events.bind("orders", step, key="a") for step in range(1, 101)])
            queue.push_many(session, [events.bind("payments", 1, key=key) for key in "ab"])
        eventually(lambda: len(jobs(observer, queue)) <= 101)
        assert not failures(observer, queue)
        cluster.set_topic_error("orders")
        cluster.judge = lambda request: None
        eventually(lambda: not jobs(observer, queue))
    assert first_arrivals(cluster.read("orders")) == {"a": list(range(101))}
    assert first_arrivals(cluster.read("payments")) == {"a": [0, 1], "b": [1]}
    assert not failures(observer, queue)


@pytest.mark.parametrize("error", MISSING)
def test_a_misspelt_topic_fails_after_the_stated_time(queue, observer, cluster, error):
    cluster.set_topic_error("odrers", getattr(KafkaError, error))
    events = queue.relay("events", cluster.destination(topic_wait=0.5), backoff=Fixed(0.05))
    push_steps(queue, events, "odrers", "a", range(20))
    push_steps(queue, events, "orders", "a", [20])
    with working(queue, None):
        eventually(lambda: not jobs(observer, queue))
    failed = failures(observer, queue)
    assert [error in row["error_message"] for row in failed] == [True] * 20
    assert min((row["failed_at"] - row["created_at"]).total_seconds() for row in failed) >= 0.5
    assert [json.loads(message.body) for message in cluster.read("orders")] == [20]


def test_a_missing_topic_is_not_waited_for_inside_a_send(cluster):
    cluster.set_topic_error("odrers", KafkaError.UNKNOWN_TOPIC_OR_PART)
    lost, other = message("odrers"), message("orders")
    receipts = send(cluster.destination(config={"topic.metadata.propagation.max.ms": 3_600_000}, topic_wait=7), lost, other)
    assert (receipts.fail_after, receipts.confirmed) == ({lost: 7}, {other})


def test_a_read_only_topic_makes_no_copies_in_the_next_topic_of_its_key(cluster):
    cluster.judge = lambda request: KafkaError.TOPIC_AUTHORIZATION_FAILED if b"orders" in request else None
    messages = [message("orders", key="a"), message("payments", key="a"), message("orders", key="a")]
    with closing(cluster.destination().connect()) as publisher:
        for _ in range(3):
            assert set(send_with(publisher, *messages).fail_after) == {messages[0], messages[2]}
    assert cluster.read("payments") == []


def test_a_message_above_the_configured_limit_fails_without_being_sent(cluster):
    messages = [message("orders", bytes(3000) if step == 2 else b"%d" % step, "a") for step in range(6)]
    receipts = send(cluster.destination(config={"message.max.bytes": 2000}), *messages)
    assert "MSG_SIZE_TOO_LARGE" in receipts.refused[messages[2]]
    assert first_arrivals(cluster.read("orders")) == {"a": [0, 1, 3, 4, 5]}


def test_without_a_configured_limit_the_broker_decides_what_is_too_large(cluster):
    assert send(cluster.destination(), message("orders", bytes(1_040_000))).confirmed


@pytest.mark.parametrize(
    "config",
    [
        {"acks": -1, "enable.idempotence": "true", "delivery.report.only.error": "False", "message.timeout.ms": "0"},
        {"request.required.acks": "ALL", "delivery.timeout.ms": 0, "transactional.id": None, "enable.idempotence": 1},
        {"queue.buffering.max.kbytes": 1, "queue.buffering.max.messages": 2},
        {"linger.ms": 60_000, "queue.buffering.max.ms": 0, "batch.size": 1, "batch.num.messages": 1},
        {"retries": 0, "max.in.flight": 10},
        {"message.send.max.retries": 1, "max.in.flight.requests.per.connection": 10},
        {"enable.gapless.guarantee": True, "queuing.strategy": "lifo", "topic.blacklist": "orders"},
        {"default.topic.config": {"delivery.timeout.ms": 1, "request.required.acks": 0}, "topic.message.timeout.ms": 1},
        {"compression.type": "gzip", "partitioner": "consistent_random"},
    ],
    ids=lambda config: next(iter(config)),
)
def test_no_setting_of_the_client_fails_a_sound_message(cluster, config):
    errors = [KafkaError.NOT_ENOUGH_REPLICAS] * 2
    cluster.judge = lambda request: errors.pop() if errors else KafkaError.INVALID_RECORD if b"refusing" in request else None
    bad = message("refusing")
    receipts = send(cluster.destination(config=config | {"retry.backoff.ms": 1}), bad, *steps("orders", 5, size=2000))
    assert (list(receipts.refused), len(receipts.confirmed)) == ([bad], 5)
    assert first_arrivals(cluster.read("orders")) == {"a": list(range(5))}


@pytest.mark.parametrize(
    "config",
    [{"acks": "1"}, {"request.required.acks": 0}, {"enable.idempotence": "false"}, {"delivery.timeout.ms": 5}, {"error_cb": print}],
)
def test_a_setting_that_weakens_confirms_is_refused(config):
    with pytest.raises(OptionError, match=f"{next(iter(config))} cannot be changed"):
        Kafka("127.0.0.1", config=config)


@pytest.mark.parametrize(
    "config", [{"partitioner": "random"}, {"topic.partitioner": "random"}, {"default.topic.config": {"partitioner": "random"}}]
)
def test_the_random_partitioner_warns_of_the_promise_that_it_breaks(cluster, config):
    with pytest.warns(UserWarning, match="messages of one key .* order") as caught:
        destination = cluster.destination(config=config)
    assert caught[0].filename.endswith("kafka_cluster.py")
    assert len(send(destination, *steps("orders", 50)).confirmed) == 50
    assert len({record.partition() for record in kafka_records(cluster.port, "orders")}) > 1


def test_errors_of_the_client_show_no_secret(cluster):
    with pytest.raises(OptionError, match=r'"\*\*\*".*security\.protocol'):
        cluster.destination(config={"sasl.password": "dummy-s3cret", "security.protocol": "dummy-s3cret"}).connect()


def test_a_tombstone_has_no_value_and_each_record_has_the_time_of_its_push(queue, observer, cluster):
    events = queue.relay("events", cluster.destination(timeout=PATIENCE))
    with queue.begin() as session:
        for body in (None, b"", TOMBSTONE):
            events.push(session, "users", body, key="a")
        events.push(session, "users", 1, key="a", headers={"pushed-at": "2001-01-01"})
    pushed = [row["created_at"] for row in jobs(observer, queue)]
    work_off(queue)
    records = kafka_records(cluster.port, "users")
    assert [record.value() for record in records] == [b"null", b"", None, b"1"]
    times = [datetime.fromisoformat(dict(record.headers())["pushed-at"].decode()) for record in records]
    assert times == [*pushed[:3], datetime.fromisoformat("2001-01-01")]


@pytest.mark.release_only
@pytest.mark.parametrize("share", [0.01, 0.5, 0.9])
def test_exactly_the_bad_ones_of_many_messages_fail_across_an_outage(queue, observer, cluster, caplog, share):
    count, draw = 20_000, random.Random(7)
    bad = {number for number in range(count) if draw.random() < share}
    events = queue.relay("events", cluster.destination(timeout=2), backoff=Fixed(0.2))
    with queue.begin() as session:
        queue.push_many(session, [events.bind("orders", BAD if n in bad else n, key=f"key-{n % 7}") for n in range(count)])
    with working(queue, None):
        for left in range(count - 1000, -1, -1000):
            eventually(lambda left=left: queue.size("events") <= left)
            if left == count // 2:
                caplog.clear()
                cluster.is_down = True
                eventually(lambda: "messages wait" in caplog.text)
                cluster.is_down = False
        eventually(lambda: not jobs(observer, queue))
    assert [json.loads(row["payload"])["item"].get("base64") for row in failures(observer, queue)] == [True] * len(bad)
    assert first_arrivals(cluster.read("orders")) == {f"key-{key}": [n for n in range(key, count, 7) if n not in bad] for key in range(7)}
