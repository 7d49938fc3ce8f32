"""
The settings of a relay's Kafka producer.
"""

import warnings
from collections.abc import Mapping
from typing import Any

from sqlqueue.errors import OptionError

__all__ = ["producer_settings"]

DEFAULTS = {
    "partitioner": "murmur2_random",  # a key gets the same partition as from Java clients
    "log_level": 0,  # or every reconnect is printed to stderr
    "message.max.bytes": 100_000_000,  # the broker decides, up to the size at which it would disconnect instead
    "batch.size": 1_000_000,
    "sticky.partitioning.linger.ms": 10,  # or it would follow linger.ms
}
# librdkafka would expire messages one by one and still deliver those behind them. So the timeout is ours, and ends the
# producer.
REQUIRED = {"enable.idempotence": True, "acks": "all", "message.timeout.ms": 0, "delivery.report.only.error": False}
RESERVED = {*REQUIRED, "transactional.id", "bootstrap.servers", "error_cb"}
SPELLINGS = {True: ("true", "t", "1"), False: ("false", "f", "0"), "all": ("all", "-1")}
REPLACED = {
    # Only a flush sends a record batch, so that the publisher knows what is in it.
    "linger.ms": 900_000,
    "batch.num.messages": 1_000_000,
    "queue.buffering.max.messages": 10_000_000,
    "queue.buffering.max.kbytes": 2**31 - 1,
    # Other values would give up on valid messages, or stop an idempotent producer.
    "retries": 2**31 - 1,
    "max.in.flight": 5,
    "enable.gapless.guarantee": False,
    "topic.metadata.propagation.max.ms": 0,  # messages wait for their topic in the table
}
DROPPED = {"queuing.strategy", "topic.blacklist"}
ALIASES = {
    "request.required.acks": "acks",
    "delivery.timeout.ms": "message.timeout.ms",
    "queue.buffering.max.ms": "linger.ms",
    "message.send.max.retries": "retries",
    "max.in.flight.requests.per.connection": "max.in.flight",
}
ALIASES |= {  # a topic's settings may have a prefix
    f"topic.{name}": ALIASES.get(name, name)
    for name in (
        "acks",
        "request.required.acks",
        "message.timeout.ms",
        "delivery.timeout.ms",
        "partitioner",
        "queuing.strategy",
    )
}


def producer_settings(servers: str, config: object) -> dict[str, Any]:
    """
    Merge the user's settings with the defaults and the settings that the relay depends on.

    Raises:
        OptionError: `config` asks for weaker confirms or order.
    """
    config = {} if config is None else config
    topic_config = (config.get("default.topic.config") or {}) if isinstance(config, Mapping) else None
    if not isinstance(config, Mapping) or not isinstance(topic_config, Mapping):
        raise OptionError("config must be a dict of librdkafka's settings")
    for name, value in config.items():
        own_name = ALIASES.get(name, name)
        if own_name not in RESERVED or name.startswith("topic.") or value is None:
            continue
        if not _means(value, REQUIRED.get(own_name)):
            raise OptionError(f"config: {name} cannot be changed, because the relay depends on it")
    merged = {**topic_config, **config}
    given = {ALIASES.get(name, name): value for name, value in merged.items() if name != "default.topic.config"}
    if given.get("partitioner") == "random":
        warning = "config: with partitioner=random, messages of one key no longer arrive in the order of their pushes"
        warnings.warn(warning, stacklevel=3)
    unset = {name for name in DEFAULTS if given.get(name) is None}
    kept = {name: value for name, value in given.items() if name not in RESERVED | DROPPED | unset}
    return {"bootstrap.servers": servers, **DEFAULTS, **kept, **REPLACED, **REQUIRED}


def _means(value: object, required: Any) -> bool:
    return value == required or str(value).lower() in SPELLINGS.get(required, ())
