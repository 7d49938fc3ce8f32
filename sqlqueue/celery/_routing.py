"""
Works out which queues and which broker Celery would send a message to.
"""

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

import kombu
from kombu.transport import virtual
from kombu.transport.virtual.exchange import TopicExchange

from celery import Celery
from sqlqueue._database.dialects.urls import BROKER_SCHEME

__all__ = ["bound_queues", "is_own_broker"]

DELAYED_EXCHANGES = "celery_delayed_"
DELAY = re.compile(r"^(?:(?:[01]\.){28})+")
"""Delayed delivery on RabbitMQ puts the bits of the delay before the routing key, in some versions for each retry."""
DEFAULT_PORTS = (None, 5671, 5672, 6379)
LOCAL_HOSTS = (None, "", "localhost", "127.0.0.1")
SAME_TRANSPORTS = {"amqps": "amqp", "librabbitmq": "amqp", "pyamqp": "amqp", "rediss": "redis"}
NAMESPACE_OPTIONS = ("global_keyprefix", "master_name", "queue_name_prefix", "region")


def bound_queues(
    app: Celery,
    exchange: str,
    key: str,
    *,
    headers: Mapping[str, Any] | None = None,
    declared: Iterable[Any] = (),
    is_virtual: bool = False,
) -> list[kombu.Queue]:
    """
    The queues that a broker would route a message to, among those that the application or the send declares.

    Args:
        is_virtual: Kombu has routed the message, whichever broker the application's settings name.
    """
    own = {queue.name: queue for queue in declared if isinstance(queue, kombu.Queue)}
    if not exchange:
        return [own.get(key) or app.amqp.queues.get(key) or kombu.Queue(key)]
    queues = {**app.amqp.queues, **own}
    is_delayed = exchange.startswith(DELAYED_EXCHANGES)
    plain_key = DELAY.sub("", key)
    reached = _exchanges_after_delay(queues.values(), plain_key) if is_delayed else {exchange}

    def binds(binding: Any) -> bool:
        if binding.exchange.name not in reached:
            return False
        if binding.exchange.type == "headers":
            arguments = binding.binding_arguments if isinstance(binding, kombu.Queue) else binding.arguments
            return _matches_headers(arguments or {}, headers or {})
        if binding.exchange.type != "topic":
            return bool(binding.exchange.type == "fanout" or binding.routing_key == key)
        if not is_delayed and (is_virtual or _has_virtual_broker(app)):
            return re.match(TopicExchange(None).key_to_pattern(binding.routing_key), plain_key) is not None
        return _matches_topic(binding.routing_key, plain_key)

    return [queue for queue in queues.values() if any(map(binds, _bindings(queue)))]


def _bindings(queue: kombu.Queue) -> list[Any]:
    return [binding for binding in queue.bindings or [queue] if binding.exchange is not None]


def _exchanges_after_delay(queues: Iterable[kombu.Queue], key: str) -> set[str]:
    """
    The exchanges that a delayed message reaches. Celery binds all but direct ones, by their queues' routing keys.
    """
    bindings = [binding for queue in queues for binding in _bindings(queue) if binding.exchange.type != "direct"]
    return {binding.exchange.name for binding in bindings if _matches_topic(binding.routing_key, key)}


def _matches_topic(pattern: str, key: str) -> bool:
    """
    Match an AMQP topic pattern: `*` is one word, `#` any number. A regular expression could take exponential time.
    """
    words = _words(key)
    ends = {0}  # how many words the pattern so far can cover
    for part in _words(pattern):
        if part == "#":
            ends = set(range(min(ends), len(words) + 1))
        else:
            ends = {end + 1 for end in ends if end < len(words) and part in ("*", words[end])}
        if not ends:
            return False
    return len(words) in ends


def _words(key: str) -> list[str]:
    return key.split(".") if key else []


def _matches_headers(arguments: Mapping[str, Any], headers: Mapping[str, Any]) -> bool:
    mode = arguments.get("x-match", "all")
    names = [name for name in arguments if name != "x-match" and (mode.endswith("-with-x") or name[:2] != "x-")]
    matches = [name in headers and arguments[name] in (None, headers[name]) for name in names]
    return any(matches) if mode.startswith("any") else all(matches)


def _has_virtual_broker(app: Celery) -> bool:
    """
    Whether Kombu routes in the broker's place, as for Redis. Without a broker, Celery's default is RabbitMQ.
    """
    setting = app.conf.broker_write_url
    url = setting[0] if setting and not isinstance(setting, str) else setting
    return not str(url).startswith(BROKER_SCHEME) and _is_virtual(url or None, app.conf.broker_transport)


@lru_cache
def _is_virtual(url: str | None, transport: Any) -> bool:
    try:
        return issubclass(kombu.Connection(url, transport=transport).get_transport_cls(), virtual.Transport)
    except AttributeError, ImportError, KeyError:  # its client is gone, and that of AMQP comes with Kombu
        return True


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
    A broker's address for comparison. Defaults count as None: a transport fills them in on connecting.
    """
    transport = SAME_TRANSPORTS.get(connection.transport_cls, connection.transport_cls)
    host = None if connection.hostname in LOCAL_HOSTS else connection.hostname
    port = None if connection.port in DEFAULT_PORTS else connection.port
    database = None if connection.virtual_host in ("/", "0") else connection.virtual_host
    return transport, host, port, database
