"""
The producer's side of a relay.
"""

import os
import subprocess
import sys
import uuid
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum

import pydantic
import pytest
from opentelemetry.sdk.trace import TracerProvider
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from sqlqueue import ArgumentError, OptionError, Queue, RegistrationError, chain
from sqlqueue.opentelemetry import instrument
from sqlqueue.relay import SQS, TOMBSTONE, Kafka, RabbitMQ, RedisStreams
from sqlqueue.testing import Clock
from tests.support.brokers import AWS_ENVIRONMENT
from tests.support.extras import hint_for
from tests.support.relay import Scripted, closed_port
from tests.support.workers import eventually, failures, jobs, work_off, working

pytestmark = pytest.mark.databases("sqlite")


@dataclass
class Paid:
    total: Decimal
    day: date


class Shipped(pydantic.BaseModel):
    order_id: int = pydantic.Field(alias="orderId")


@pytest.fixture
def broker():
    return Scripted()


@pytest.fixture
def events(queue, broker):
    return queue.relay("events", broker)


@pytest.mark.parametrize(
    ("body", "sent"),
    [
        (None, b"null"),
        ("text", b'"text"'),
        ({"id": (1, True), "color": Enum("Color", {"RED": "red"}).RED}, b'{"id":[1,true],"color":"red"}'),
        (Paid(Decimal("1.50"), date(2026, 1, 31)), b'{"total":"1.50","day":"2026-01-31"}'),
        ([Shipped(orderId=7)], b'[{"orderId":7}]'),
        (b"\x00\xff", b"\x00\xff"),
        (b"", b""),
    ],
)
def test_a_body_is_sent_as_json_or_as_its_bytes(queue, events, broker, body, sent):
    with queue.begin() as session:
        events.push(session, "orders", body)
    queue.drain().assert_all_done()
    [one] = broker.arrived
    assert (one.body, one.content_type) == (sent, "application/octet-stream" if isinstance(body, bytes) else "application/json")


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({"topic": ""}, "topic must have 1 to 255 bytes"),
        ({"topic": "é" * 128}, "topic must have 1 to 255 bytes"),
        ({"key": 7}, "key must be a string, got int"),
        ({"key": "private\ud800"}, "key must have"),
        ({"body": [{"private"}]}, r"body\[0\] is of type set"),
        ({"body": float("nan")}, "body is not a finite number"),
        ({"body": "private" * 200_000}, "max_payload"),
        ({"headers": {"id": "private"}}, "id is reserved"),
        ({"headers": {"count": 1}}, "headers must be"),
        ({"headers": "private"}, "headers must be"),
    ],
)
def test_a_bad_message_is_refused_at_the_push(queue, events, observer, given, error):
    with queue.begin() as session, pytest.raises((ArgumentError, OptionError), match=error) as raised:
        events.push(session, **{"topic": "orders", "body": 1, **given})
    assert "private" not in str(raised.value)
    assert not jobs(observer, queue)


@pytest.mark.parametrize(
    ("make", "error"),
    [
        (lambda: RabbitMQ("shop:s3cret@127.0.0.1"), "url must look like amqp://"),
        (lambda: RabbitMQ("amqp://shop:s3cret/x@127.0.0.1"), "percent-encoded"),
        (lambda: RedisStreams("redis://shop:12#s3cret@127.0.0.1"), "percent-encoded"),
        (lambda: RabbitMQ("amqp://127.0.0.1", ssl={}), "amqps://"),
        (lambda: RabbitMQ("amqp://127.0.0.1?heartbeat=1"), "no query"),
        (lambda: RedisStreams("redis://127.0.0.1", timeout=0), "timeout"),
        (lambda: Kafka("127.0.0.1", config={"acks": 0}), "acks cannot be changed"),
        (lambda: SQS(region="us-east-1"), "region: there is no such option"),
        (lambda: Queue().relay("events", "amqp://shop:s3cret@127.0.0.1"), "destination must be"),
        (lambda: Queue().relay("my events", Scripted()), "name must be"),
        (lambda: Queue().relay("events", Scripted(), size=0), "size"),
        (lambda: Queue().relay("events", Scripted(), connections=0), "connections"),
        (lambda: Queue().relay("events", Scripted()).options(ordered_by="a").bind("orders", 1), "ordered by their key"),
    ],
)
def test_bad_settings_are_refused_at_once(make, error):
    with pytest.raises(OptionError, match=error) as raised:
        make()
    assert "s3cret" not in f"{raised.value} {raised.value.__context__}"


def test_a_name_belongs_to_one_relay(queue, events):
    with pytest.raises(RegistrationError, match="named events already"):
        queue.relay("events", Scripted())


def test_a_bound_message_gets_a_new_id_at_each_push(queue, events, broker):
    tick = events.bind("ticks", None)
    queue.schedule("tick", tick, every=3600)
    with queue.begin() as session:
        tick.push(session)
        queue.push_many(session, [tick, tick])
        chain(tick, tick).push(session)
    for _ in range(2):
        queue.schedules.run("tick")
    queue.drain()
    assert [uuid.UUID(id).version for id in {message.id for message in broker.arrived}] == [4] * 7


def test_a_stored_schedule_gives_each_message_a_new_id(queue, engine, events, broker):
    tick, without_code = events.options(unique=True).bind("ticks", None), Queue(engine)
    with queue.begin() as session:
        queue.schedules.set(session, "plain", events.bind("ticks", None), every=3600)
        queue.schedules.set(session, "unique", chain(tick, events.bind("tocks", None)), every=3600)
    for name in ("plain", "unique"):
        queue.schedules.pause(name)  # or the full hour would add a run
    for _ in range(2):
        assert [without_code.schedules.run(name).created for name in ("plain", "unique", "unique")] == [True, True, False]
        queue.drain()
    assert len({message.id for message in broker.arrived}) == 6


def test_unique_compares_messages_without_their_ids(queue, events):
    with queue.begin() as session:
        assert [events.options(unique=True).push(session, "orders", body).created for body in (1, 1, 2)] == [True, False, True]


def test_each_message_of_a_chunk_has_its_own_headers_and_trace(queue, events, broker):
    provider, traces = TracerProvider(), []
    instrument(queue, tracer_provider=provider)
    for tenant in ("north", "south"):
        with provider.get_tracer("shop").start_as_current_span("request") as span, queue.begin() as session:
            events.options(headers={"content-type": "text/csv"}).push(session, "orders", b"1,2", headers={"tenant": tenant})
            traces.append((tenant, f"{span.get_span_context().trace_id:032x}", "text/csv"))
    work_off(queue)
    [chunk] = broker.calls
    assert [(message.headers["tenant"], message.headers["traceparent"].split("-")[1], message.content_type) for message in chunk] == traces


async def test_an_async_session_pushes(queue, database, broker):
    events, engine = queue.relay("events", broker), create_async_engine(database.url_with("aiosqlite"))
    async with engine.begin() as connection:
        await events.push_async(connection, "orders", 1, key="a")
    await engine.dispose()
    assert (queue.size("events"), broker.opened) == (1, [])


async def test_a_message_commits_and_rolls_back_with_the_current_async_session(queue, database, events, broker):
    engine = create_async_engine(database.url_with("aiosqlite"))
    async with AsyncSession(engine) as session:
        producer = Queue(current_session=lambda: session).relay("events", Scripted())
        await producer.enqueue_async("orders", "rolled back")
        await session.rollback()
        pushed = await producer.enqueue_async("orders", {"order": 7}, key="a", headers={"tenant": "north"})
        assert queue.get(pushed.id) is None
        await session.commit()
    await engine.dispose()
    assert [(run.id, run.status) for run in await queue.drain_async()] == [(pushed.id, "done")]
    [one] = broker.arrived
    assert (one.topic, one.json(), one.key, one.headers) == ("orders", {"order": 7}, "a", {"tenant": "north"})


async def test_async_code_enqueues_a_message_in_a_transaction_of_its_own(queue, events, broker):
    pushed = await events.enqueue_now_async("orders", {"order": 7}, key="a", headers={"tenant": "north"})
    assert [(run.id, run.status) for run in await queue.drain_async()] == [(pushed.id, "done")]
    [one] = broker.arrived
    assert (one.topic, one.json(), one.key, one.headers) == ("orders", {"order": 7}, "a", {"tenant": "north"})


def test_a_relay_and_the_tombstone_are_shown_by_their_names(events):
    assert (repr(events), repr(TOMBSTONE)) == ("<Relay events>", "TOMBSTONE")


def test_the_testing_kit_needs_no_broker(queue, events, broker):
    with queue.fake() as pushed:
        events.push(None, "orders", {"order": 7}, key="a")
    pushed.assert_pushed_once(events, lambda a: (a.item.topic, a.item.body, a.item.key) == ("orders", {"order": 7}, "a"))
    with events.capture() as sent:
        with queue.inline(), queue.begin() as session:
            events.push(session, "orders", 1)
        with queue.begin() as session:
            events.push(session, "orders", 2)
        queue.drain()
    assert ([message.json() for message in sent], broker.opened) == ([1, 2], [])


@pytest.mark.databases("sqlite", "postgresql", "mysql", "mariadb")
def test_a_message_has_the_time_of_its_push_however_late_it_is_sent(queue, events, broker, observer):
    with queue.begin() as session:
        events.push(session, "refused", 0)
    broker.answer = lambda one, receipts: receipts.refuse(one, "not yet")
    queue.drain()
    with queue.begin() as session:
        events.options(delay=60).push(session, "delayed", 1)
        events.push(session, "first", 2, key="a")
    with queue.begin() as session:
        events.push(session, "second", 3, key="a")
        events.options(available_at=datetime(2020, 1, 1, tzinfo=UTC)).push(session, "backdated", 4)
    broker.answer = broker.be_away
    queue.drain()
    Clock(queue).advance(hours=1)
    with queue.begin() as session:
        events.push(session, "fresh", 5)
    pushed = [row["created_at"] for row in (*failures(observer, queue), *jobs(observer, queue))]
    queue.failed.retry(name="events")
    broker.answer = broker.accept
    with working(queue, None):
        eventually(lambda: not jobs(observer, queue))
    assert [message.pushed_at for message in sorted(broker.arrived, key=lambda message: message.body)] == pushed
    assert {message.pushed_at.tzinfo for message in broker.arrived} == {UTC}


def test_a_scheduled_or_chained_message_is_pushed_when_its_turn_comes(queue, events, broker):
    queue.schedule("tick", events.bind("ticks", 0), every=3600)
    with queue.begin() as session:
        chain(events.options(delay=60).bind("first", 1), events.bind("second", 2)).push(session)
    Clock(queue).advance(days=1)
    queue.schedules.run("tick")
    queue.drain()
    with events.capture() as sent, queue.inline(), queue.begin() as session:
        events.push(session, "inline", 3)
    ages = {message.topic: round((datetime.now(UTC) - message.pushed_at) / timedelta(days=1)) for message in broker.arrived + sent}
    assert ages == {"first": 1, "second": 0, "ticks": 0, "inline": 0}


def test_a_tombstone_is_no_null_and_needs_a_key(queue, observer):
    with closed_port() as port:
        events = queue.relay("events", Kafka(f"127.0.0.1:{port}"))
        with events.capture() as sent:
            with queue.begin() as session:
                with pytest.raises(ArgumentError, match="a tombstone needs a key"):
                    events.push(session, "users", TOMBSTONE)
                with pytest.raises(ArgumentError, match=r"body\[0\]"):
                    events.push(session, "users", [TOMBSTONE], key="a")
                events.push(session, "users", None, key="a")
                events.push(session, "users", TOMBSTONE, key="a")
            queue.drain()
    assert [(message.body, message.is_tombstone) for message in sent] == [(b"null", False), (b"", True)]


def test_only_a_destination_that_supports_tombstones_gets_one(queue, engine, observer, events, broker):
    with pytest.raises(ArgumentError, match="the destination of events does not support tombstones"):
        events.bind("users", TOMBSTONE, key="a")
    compacting, producer = Scripted(), Queue(engine)
    compacting.supports_tombstones = True
    elsewhere = producer.relay("events", compacting)
    with producer.begin() as session:
        elsewhere.push(session, "users", TOMBSTONE, key="a")
        elsewhere.push(session, "users", 1, key="a")
    queue.drain()
    [failed] = failures(observer, queue)
    assert ([message.json() for message in broker.arrived], failed["error_message"]) == ([1], "the destination does not support tombstones")
    queue.failed.retry(name="events")
    producer.drain()
    assert [message.is_tombstone for message in compacting.arrived] == [True]


WITHOUT_CLIENTS = """
import sys
sys.modules.update(dict.fromkeys(["amqp", "redis", "confluent_kafka", "boto3", "botocore"]))
from sqlqueue import Queue
from sqlqueue.relay import *

queue, address = Queue(sys.argv[1]), sys.argv[2]
sqs = SQS(endpoint_url=f"http://{address}", region_name="us-east-1", aws_access_key_id="dummy", aws_secret_access_key="dummy")
for destination in (RabbitMQ(f"amqp://{address}"), RedisStreams(f"redis://{address}"), Kafka(address), sqs):
    with queue.begin() as session:
        queue.relay(type(destination).__name__, destination, backoff=lambda failures: 600).push(session, "orders", 1)
import logging
logging.basicConfig()
queue.drain()
"""


@pytest.mark.slow
def test_a_producer_needs_no_client_library_and_a_worker_names_the_extra(queue, database, observer):
    with closed_port() as port:
        command = [sys.executable, "-c", WITHOUT_CLIENTS, database.url, f"127.0.0.1:{port}"]
        ran = subprocess.run(command, env=os.environ | AWS_ENVIRONMENT, capture_output=True, text=True, check=False)
    for extra in ("rabbitmq", "redis", "kafka", "sqs"):
        assert hint_for(extra) in ran.stderr
    assert [row["attempts"] for row in jobs(observer, queue)] == [0] * 4


class Login(pydantic.BaseModel):
    token: pydantic.SecretStr = pydantic.Field(alias="Token")


class Logins(pydantic.BaseModel):
    logins: list[Login] = []
    keys: dict[str, pydantic.SecretBytes] = {}


class Revealing(pydantic.BaseModel):
    token: pydantic.SecretStr
    unsent: pydantic.SecretStr = pydantic.Field(exclude=True)
    rule: str = "*" * 10

    @pydantic.field_serializer("token", when_used="json")
    def reveal(self, token):
        return token.get_secret_value()


@pytest.mark.parametrize(
    ("body", "place"),
    [
        (Login(Token="hunter2"), "body.token"),
        ([Logins(logins=[Login(Token="hunter2")])], "body[0].logins[0].token"),
        (Logins(keys={"hunter2": b"hunter2"}), "body.keys{0}"),
    ],
)
def test_a_secret_that_the_broker_would_get_as_asterisks_is_refused(body, place):
    with pytest.raises(ArgumentError) as raised:
        Queue().relay("events", RedisStreams("redis://")).bind("logins", body)
    assert str(raised.value).startswith(f"{place} is a secret")
    assert "hunter2" not in str(raised.value)


def test_a_secret_that_its_model_reveals_or_excludes_is_accepted():
    message = Queue().relay("events", RedisStreams("redis://")).bind("logins", Revealing(token="hunter2", unsent="other"))
    assert '"token":"hunter2"' in message.payload
    assert "other" not in message.payload
