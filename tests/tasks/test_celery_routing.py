"""
A task reaches the queues that the application's own broker would route it to. A real broker is the control.
"""

from __future__ import annotations

import itertools
import uuid
from collections import Counter

import kombu
import pytest

from sqlqueue import OptionError
from sqlqueue.celery import attach

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

PATTERNS = [
    *(".".join(words) for size in (1, 2, 3) for words in itertools.product(("a", "*", "#"), repeat=size)),
    *("", ".", "a.", ".a", "a..b", "#.", ".#", "*.", "a.#.b", "#.a.#.b", "a#", "a+", "[ab]", "a|b", "A", "é.*"),
]
KEYS = ["", "a", "b", "aa", ".", "..", "a.", ".a", "a.a", "a.b", "b.a", "a..b", "a.b.a", "b.a.a.b", "*", "#", "a*", "a+", "a\n", "é.é"]


@pytest.fixture
def compare(make_app, queue):
    """Sends with a plain application and with an attached one, and expects the same tasks in the same queues."""

    def compare(server, kind, bindings, sends):
        exchange = kombu.Exchange(uuid.uuid4().hex, kind)
        queues = [kombu.Queue(f"{exchange.name}-{number}", exchange, **binding) for number, binding in enumerate(bindings)]
        settings = {"task_queues": queues, "task_default_queue": queues[0].name, "task_default_routing_key": ""}
        options = {"confirm_publish": True, "global_keyprefix": exchange.name}
        plain, attached = (make_app(broker_url=server.url, broker_transport_options=options, **settings) for _ in range(2))
        attach(attached, queue, queues=[one.name for one in queues])
        on_broker = Counter()
        with plain.connection_for_write() as connection:
            declared = [one(connection.default_channel) for one in queues]
            for one in declared:
                one.declare()
            for app, (number, send) in itertools.product((plain, attached), enumerate(sends)):
                app.send_task(f"send{number}", exchange=exchange.name, exchange_type=kind, **send)
            for one in declared:
                while message := one.get(no_ack=True):
                    on_broker[one.name, message.headers["task"]] += 1
                one.delete()
        assert on_broker
        assert Counter((job.queue, job.name) for job in queue.find(limit=1000)) == on_broker

    yield compare
    kombu.pools.reset()


@pytest.mark.parametrize("kind", ["rabbitmq", "redis"])
def test_topics_match_as_on_the_broker(compare, request, kind):
    patterns = [*PATTERNS, "a*", "(", "**"] if kind == "rabbitmq" else PATTERNS  # Kombu takes those for expressions
    bindings = [{"routing_key": pattern} for pattern in patterns]
    compare(request.getfixturevalue(kind), "topic", bindings, [{"routing_key": key} for key in KEYS])


@pytest.mark.parametrize("kind", ["direct", "fanout"])
def test_other_exchanges_know_no_wildcards(compare, rabbitmq, kind):
    keys = [{"routing_key": key} for key in ("a", "a.b", "a.*", "#")]
    compare(rabbitmq, kind, keys, keys)


def test_a_headers_exchange_goes_by_the_headers(compare, rabbitmq):
    modes = [{}, *({"x-match": mode} for mode in ("all", "any", "all-with-x", "any-with-x"))]
    wanted = [{}, {"a": 1}, {"a": 1, "b": "2"}, {"a": None}, {"a": 1, "x-c": 3}]
    bindings = [{"binding_arguments": mode | headers} for mode in modes for headers in wanted]
    bindings.append({"bindings": [kombu.binding(kombu.Exchange("amq.headers", "headers"), arguments={"b": "2"})]})
    sent = [{}, {"a": 1}, {"a": 2}, {"b": "2"}, {"a": 1, "b": "2"}, {"a": 1, "b": 2}, {"x-c": 3}, {"a": 1, "x-c": 3}]
    compare(rabbitmq, "headers", bindings, [{"headers": headers} for headers in sent])


@pytest.mark.parametrize(
    ("settings", "is_amqp"),
    [
        ({"broker_url": None}, True),
        ({"broker_url": "sqlqueue://"}, True),
        ({"broker_url": ["pyamqp://unused", "pyamqp://other"]}, True),
        ({"broker_url": "unused", "broker_transport": "redis"}, False),
        ({"broker_url": "redis+socket:///unused"}, False),
        ({"broker_url": "uninstalled://unused"}, False),
    ],
)
def test_the_settings_choose_the_rules_when_all_queues_have_moved(make_app, queue, settings, is_amqp):
    topic = kombu.Exchange("feeds", "topic")
    attach(app := make_app(task_queues=[kombu.Queue("all", topic, "#"), kombu.Queue("mail", topic, "mail.#")], **settings), queue)
    app.send_task("any", queue="all", exchange="feeds", routing_key="mail")
    assert sorted(job.queue for job in queue.find()) == (["all", "mail"] if is_amqp else ["all"])


def test_many_wildcards_take_no_exponential_time(make_app, queue):
    attach(app := make_app(task_queues=[kombu.Queue("mail", kombu.Exchange("feeds", "topic"), "#.a." * 40 + "b")]), queue)
    with pytest.raises(OptionError, match="no queue"):
        app.send_task("any", queue="mail", exchange="feeds", routing_key="a." * 120 + "c")
