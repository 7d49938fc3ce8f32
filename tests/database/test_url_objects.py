"""
URLs as settings libraries hand them out: objects that are not strings.
"""

from __future__ import annotations

import traceback
from urllib.parse import urlsplit

import httpx2
import pydantic
import pytest
from starlette.datastructures import URL, Secret

from sqlqueue import OptionError, Queue
from sqlqueue.relay import SQS, Kafka, RabbitMQ, RedisStreams
from tests.support.internals import own_database

PASSWORD = "hunter2"


def secret_url(text):
    return pydantic.Secret[pydantic.AnyUrl](pydantic.AnyUrl(text))


wrappers = pytest.mark.parametrize("wrap", [pydantic.AnyUrl, pydantic.SecretStr, secret_url, URL, Secret, urlsplit, httpx2.URL])


def source_of(queue):
    return own_database(queue).source


def ways_to_configure(url):
    yield Queue(url)
    yield Queue(shards={"eu": url}).shard("eu")
    for method in (Queue.configure, Queue.reconfigure):
        method(queue := Queue(), url)
        yield queue


@wrappers
@pytest.mark.parametrize("text", ["postgresql://ann:p%40ss@db:5432/shop?sslmode=require", "sqlite:///shop.db", "sqlite:////data/shop.db"])
def test_a_url_object_means_what_its_text_means(wrap, text):
    for queue in ways_to_configure(wrap(text)):
        assert source_of(queue) == source_of(Queue(text))


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (pydantic.PostgresDsn, f"postgresql+asyncpg://ann:{PASSWORD}@db/shop"),
        (pydantic.MySQLDsn, f"mysql://ann:{PASSWORD}@db:3306/shop"),
        (pydantic.MariaDBDsn, f"mariadb://ann:{PASSWORD}@db:3306/shop"),
    ],
)
def test_a_dsn_of_pydantic_is_the_same_database_as_its_text(kind, text):
    queue = Queue(kind(text))
    queue.configure(text)
    assert PASSWORD not in repr(queue)


def test_a_dsn_with_several_hosts_is_read_as_libpq_reads_it():
    dsn = pydantic.PostgresDsn(f"postgresql://ann:{PASSWORD}@one:5432,two:5433/shop")
    assert source_of(Queue(dsn)) == source_of(Queue(f"postgresql://ann:{PASSWORD}@/shop?host=one:5432&host=two:5433"))


async def test_a_url_object_serves_async_sessions(tmp_path):
    with Queue(pydantic.SecretStr(f"sqlite:///{tmp_path}/shop.db")) as queue:
        with queue.begin() as session:
            queue.metadata.create_all(session.connection())
        async with queue.begin_async() as session:
            await queue.push_named_async(session, "mail", {})
        assert [delivery.name for delivery in queue.claim()] == ["mail"]


@pytest.mark.parametrize("wrap", [str, pydantic.SecretStr, Secret, URL, str.encode, lambda text: pydantic.SecretBytes(text.encode())])
@pytest.mark.parametrize("form", ["oracle://ann:{}@db/shop", "postgresql://ann:{}/shop", "postgresql://ann:a@b:{}@db/shop", "ann:{}@db"])
@pytest.mark.parametrize("make", [Queue, RabbitMQ, RedisStreams])
def test_the_error_for_a_wrong_url_shows_no_password(make, wrap, form):
    url = wrap(form.format(PASSWORD))
    with pytest.raises(OptionError) as raised:
        make(url)
    assert PASSWORD not in "".join(traceback.format_exception(raised.value))


@wrappers
def test_brokers_take_url_objects(wrap):
    for broker, text in ((RabbitMQ, f"amqp://ann:{PASSWORD}@mq:5672/shop"), (RedisStreams, f"redis://ann:{PASSWORD}@cache:6379/1")):
        assert repr(broker(wrap(text))) == repr(broker(text))
    assert repr(Kafka(wrap("kafka://one:9092"))) == "<Kafka one:9092>"
    SQS(queue_urls={"orders": wrap("https://sqs.eu-west-1.amazonaws.com/123456789012/orders")})
