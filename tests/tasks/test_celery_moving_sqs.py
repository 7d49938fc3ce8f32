"""
Celery's `take-over` from an SQS emulator.
"""

from __future__ import annotations

import json
import sys
import uuid
from types import ModuleType

import kombu
import pytest

from sqlqueue.celery import attach
from tests.support.brokers import PASSWORD, SQS
from tests.support.cli import run
from tests.support.workers import jobs

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]


@pytest.fixture(scope="module")
def sqs(tmp_path_factory):
    pytest.importorskip("moto")
    with SQS(SQS.find(), tmp_path_factory.mktemp("sqs")) as server:
        yield server


class Shop:
    """One application twice: `old` uses SQS, and `new` the database."""

    def __init__(self, sqs, make_app):
        self.client = sqs.client
        self.prefix = f"{uuid.uuid4().hex}-"
        self.url = f"sqs://dummy:{PASSWORD}@127.0.0.1:{sqs.port}"
        options = {"is_secure": False, "region": "us-east-1", "queue_name_prefix": self.prefix, "client-config": {"proxies": {}}}
        self.old, self.new = (make_app(broker_url=self.url, broker_transport_options=options | {"wait_time_seconds": 1}) for _ in range(2))

    def take_over(self, *arguments, code=0):
        result = run("take-over", self.url, *arguments, "--app", "sqs_shop:app")
        assert result.exit_code == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    def urls(self):
        return self.client.list_queues(QueueNamePrefix=self.prefix).get("QueueUrls", [])


@pytest.fixture
def shop(sqs, make_app, queue, monkeypatch):
    made = Shop(sqs, make_app)
    attach(made.new, queue)
    monkeypatch.setitem(sys.modules, "sqs_shop", module := ModuleType("sqs_shop"))
    module.app = made.new
    yield made
    kombu.pools.reset()


@pytest.mark.parametrize("options", [["--dry-run"], []])
def test_a_missing_queue_is_reported_and_not_created(shop, options):
    shop.old.send_task("add", queue="mail.out")
    before = shop.urls()
    text = shop.take_over("mail", "mail.out", "pdf.fifo", *options)
    assert shop.urls() == before
    assert ("no queue mail." in text, "no queue pdf.fifo." in text, "no queue mail.out" in text) == (True, True, False)
    assert "1 task" in text
    assert "group" not in text


def test_predefined_queues_may_be_missing_too(shop, queue):
    """Kombu cannot combine them with a prefix."""
    shop.old.send_task("add", queue="mail")
    [url] = shop.urls()
    access = {"access_key_id": "dummy", "secret_access_key": PASSWORD}
    queues = {"mail": {"url": url, **access}, "gone": {"url": f"{url}-gone", **access}}
    shop.new.conf.broker_transport_options.update(predefined_queues=queues, queue_name_prefix="")
    text = shop.take_over("gone", "undefined", "mail")
    assert ("no queue gone." in text, "no queue undefined." in text, len(queue.find())) == (True, True, 1)


def test_a_task_that_stays_does_not_create_the_queue_that_it_was_sent_to(shop):
    """As in a dead-letter queue."""
    shop.old.send_task("add", queue="mail", serializer="pickle")
    [first] = shop.urls()
    [message] = shop.client.receive_message(QueueUrl=first)["Messages"]
    shop.client.delete_queue(QueueUrl=first)
    dead = shop.client.create_queue(QueueName=f"{shop.prefix}dead")["QueueUrl"]
    shop.client.send_message(QueueUrl=dead, MessageBody=message["Body"])
    for _ in range(2):
        assert "than JSON (1)" in shop.take_over("dead", code=1)
    assert shop.urls() == [dead]


def test_the_loss_of_a_fifo_queues_order_is_warned_of(shop, queue):
    for number in range(3):
        shop.old.send_task("add", [number], queue="mail.fifo", MessageGroupId="ann")
    for options in (["--dry-run"], []):
        text = shop.take_over("mail.fifo", *options)
        assert (text.count("message groups of mail.fifo are not kept"), "ordered_by=" in text, "fair_by=" in text) == (1, True, False)
    assert len(queue.find()) == 3


def test_a_route_keeps_the_order_of_a_fifo_queue(shop, queue, observer):
    for number in range(3):
        shop.old.send_task("add", [number], queue="mail.fifo", MessageGroupId="ann")
    queue.route("add", ordered_by="mail")
    shop.take_over("mail.fifo")
    found = [(row["ordered_by"], json.loads(row["payload"])["*args"]) for row in jobs(observer, queue)]
    assert found == [("mail", [number]) for number in range(3)]


def test_the_loss_of_a_standard_queues_groups_is_warned_of(shop):
    shop.old.send_task("add", queue="mail", MessageGroupId="ann")
    assert "fair_by=" in shop.take_over("mail")
