"""
Celery's `take-over` and `hand-back` with an SQS emulator.
"""

from __future__ import annotations

import json
import sys
import time
import uuid
from base64 import b64decode
from types import ModuleType, SimpleNamespace

import kombu
import pytest

from sqlqueue.celery import attach
from sqlqueue.testing import Clock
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

    def hand_back(self, code=0):
        result = run("hand-back", self.url, "--app", "sqs_shop:app")
        assert result.exit_code == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    def received(self):
        """The argument, the group and the deduplication id of each message."""
        [url] = self.urls()
        found = []
        for message in self.client.receive_message(QueueUrl=url, MaxNumberOfMessages=10, MessageSystemAttributeNames=["All"])["Messages"]:
            [[number], *_] = json.loads(b64decode(json.loads(b64decode(message["Body"]))["body"]))
            found.append((number, message["Attributes"]["MessageGroupId"], message["Attributes"]["MessageDeduplicationId"]))
        return found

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


def send(app, number, group="ann", repeatable=None, **options):
    ids = {"MessageGroupId": group, "MessageDeduplicationId": repeatable or f"id-{number}"}
    return app.send_task("add", [number], queue="mail.fifo", **ids, **options)


def test_a_group_is_taken_over_in_order_and_its_ids_still_count(shop, queue, observer):
    for number in (0, 1, 2, 2):
        send(shop.old, number)
    shop.take_over("mail.fifo")
    send(shop.new, 2, ignore_result=True)
    found = [(row["ordered_by"], json.loads(row["payload"])["*args"]) for row in jobs(observer, queue)]
    assert found == [("mail.fifo/ann", [number]) for number in range(3)]


def test_the_id_of_an_old_message_counts_no_more(shop, queue, monkeypatch):
    send(shop.old, 0)
    later = time.time() + 301
    monkeypatch.setattr("sqlqueue.celery._moving.messages.time", SimpleNamespace(time=lambda: later))
    shop.take_over("mail.fifo")
    send(shop.new, 0, ignore_result=True)
    assert len(queue.find()) == 2


def test_the_groups_of_a_standard_queue_stay_tenants(shop, queue, observer):
    shop.old.send_task("add", queue="mail", MessageGroupId="ann")
    shop.take_over("mail")
    assert [row["fair_key"] for row in jobs(observer, queue)] == ["mail/0/ann"]


def test_a_group_is_handed_back_in_order_with_both_ids(shop, queue):
    """T5"""
    for number, priority in enumerate((0, 9, 5)):
        send(shop.new, number, priority=priority)
    shop.hand_back()
    assert shop.received() == [(number, "ann", f"id-{number}") for number in range(3)]


def test_sqs_drops_no_task_for_an_id_that_it_remembers(shop, queue):
    send(shop.old, 0)
    shop.take_over("mail.fifo")
    for number in (1, 2):
        send(shop.new, number, repeatable="same")
        Clock(queue).advance(301)
    shop.hand_back()
    assert [number for number, *_ in shop.received()] == [0, 1, 2]


def test_tasks_stay_behind_one_of_their_group_that_stays(shop, queue):
    """T5"""
    for number, group in enumerate(("ann", "ann", "bob")):
        send(shop.new, number, group)
    shop.new.send_task("add", [3], queue="mail.fifo", ordered_by="own")
    assert len(queue.claim("mail.fifo", limit=1)) == 1
    text = shop.hand_back(code=1)
    assert ("behind one of their message group that stays (1)" in text, "an order key, which a broker cannot honour (1)" in text) == (
        True,
        True,
    )
    assert shop.received() == [(2, "bob", "id-2")]
