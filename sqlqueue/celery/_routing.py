"""
Where Celery means a message to go: to which queues, and through whose broker.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

import kombu
from kombu.transport.virtual.exchange import TopicExchange

from celery import Celery

__all__ = ["bound_queues", "is_own_broker"]

DELAYED_EXCHANGES = "celery_delayed_"
DELAY = re.compile(r"^(?:(?:[01]\.){28})+")
"""Delayed delivery on RabbitMQ puts the bits of the delay before the routing key, in some versions for each retry."""
DEFAULT_PORTS = (None, 5671, 5672, 6379)
LOCAL_HOSTS = (None, "", "localhost", "127.0.0.1")
SAME_TRANSPORTS = {"amqps": "amqp", "librabbitmq": "amqp", "pyamqp": "amqp", "rediss": "redis"}
NAMESPACE_OPTIONS = ("global_keyprefix", "master_name", "queue_name_prefix", "region")


def bound_queues(app: Celery, exchange: str, key: str, declared: Iterable[Any] = ()) -> list[kombu.Queue]:
    """
    The queues that a broker would route a message to, among those that the application or the send declares.
    """
    known = app.amqp.queues
    if not exchange:
        return [known.get(key) or kombu.Queue(key)]
    queues = {**known, **{queue.name: queue for queue in declared if isinstance(queue, kombu.Queue)}}
    return [
        queue
        for queue in queues.values()
        if any(_binds(binding, exchange, key) for binding in queue.bindings or [queue])
    ]


def _binds(binding: Any, exchange: str, key: str) -> bool:
    if binding.exchange is None:
        return False
    if exchange.startswith(DELAYED_EXCHANGES):  # they lead to every exchange but the direct ones
        return binding.exchange.type != "direct" and _matches(binding.routing_key, DELAY.sub("", key))
    if binding.exchange.name != exchange:
        return False
    if binding.exchange.type == "topic":
        return _matches(binding.routing_key, DELAY.sub("", key))
    return bool(binding.exchange.type == "fanout" or binding.routing_key == key)


def _matches(pattern: str, key: str) -> bool:
    return re.match(TopicExchange(None).key_to_pattern(pattern), key) is not None


def is_own_broker(app: Celery, connection: kombu.Connection) -> bool:
    """
    Whether a connection has the address of the broker in the application's settings, or of one of its alternates.
    """
    conf = app.conf
    options = connection.transport_options
    if any(options.get(name) not in (None, conf.broker_transport_options.get(name)) for name in NAMESPACE_OPTIONS):
        return False
    settings = {"port": conf.broker_port, "virtual_host": conf.broker_vhost, "transport": conf.broker_transport}
    for setting in (conf.broker_write_url, conf.broker_read_url):
        urls = setting.split(";") if isinstance(setting, str) else setting
        for url in urls or [None]:
            if _address(kombu.Connection(url, ssl=connection.ssl, **settings)) == _address(connection):
                return True
    return False


def _address(connection: kombu.Connection) -> tuple[object, ...]:
    """
    Defaults count as None, because a transport fills them in when it connects.
    """
    transport = SAME_TRANSPORTS.get(connection.transport_cls, connection.transport_cls)
    host = None if connection.hostname in LOCAL_HOSTS else connection.hostname
    port = None if connection.port in DEFAULT_PORTS else connection.port
    database = None if connection.virtual_host in ("/", "0") else connection.virtual_host
    return transport, host, port, database
