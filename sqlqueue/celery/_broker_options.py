"""
What the options of a broker, its queues and a send become here, and which are refused.

`tests/tasks/test_broker_options.py` also lists those without meaning, such as a socket's timeout.
"""

import re
from bisect import bisect
from collections.abc import Mapping
from fnmatch import fnmatch
from typing import Any

import kombu
from kombu.common import Broadcast
from kombu.transport.base import RABBITMQ_QUEUE_ARGUMENTS, to_rabbitmq_queue_arguments

from celery import Celery
from sqlqueue._model.deliveries.backoff import seconds
from sqlqueue._model.jobs.options import MIN_DURATION
from sqlqueue._tasks.bridge import clamped
from sqlqueue.errors import NotConfigured, OptionError

__all__ = [
    "SQS_DELAYS",
    "check_queue",
    "check_route",
    "delay_of",
    "first_priority_of",
    "job_priority",
    "order_strategy",
    "time_to_live",
]

REDIS_STEPS = (0, 3, 6, 9)
SQS_DELAYS = ("delay_seconds", "DelaySeconds")
EXCHANGE_TYPES = ("direct", "fanout", "headers", "topic")
ORDER_STRATEGIES = ("round_robin", "priority", "sorted")

KEPT = ("x-max-priority", "x-message-ttl")
ABOUT_STORAGE = ("x-cancel-on-ha-failover", "x-ha-*", "x-max-in-memory-*", "x-queue-*", "x-quorum-*")
"""Arguments that say how RabbitMQ stores and replicates a queue."""
FAILED_TABLE = "a task that fails or expires stays in the failed table, and queue.route(…, on_failure=…) can react"
EXPIRY = "a queue is never deleted here, so give it a message_ttl"
LENGTH = "a queue has no maximum length here, so give it a message_ttl, or check queue.size() before a send"
REMEDIES = {
    "x-consumer-timeout": "give its tasks a time_limit",
    "x-delivery-limit": "use queue.route(…, max_attempts=…)",
    "x-priority": "no worker is preferred here, so give each kind of worker its own queue",
    "x-single-active-consumer": "use queue.route(…, ordered_by=…), or start one worker for the queue",
    "no_ack": "turn acks_late off instead",
    "backoff_policy": "use autoretry_for with retry_backoff",
    **dict.fromkeys(("x-expires", "auto_delete", "exclusive"), EXPIRY),
    **dict.fromkeys(("x-max-length", "x-max-length-bytes", "x-overflow"), LENGTH),
    **dict.fromkeys(("x-dead-letter-exchange", "x-dead-letter-routing-key", "x-dead-letter-strategy"), FAILED_TABLE),
    "RedrivePolicy": FAILED_TABLE,
}


def check_queue(app: Celery, queue: kombu.Queue) -> None:
    """
    Raise `NotConfigured` if a queue has an option whose effect would be lost.
    """
    if isinstance(queue, Broadcast):  # a worker may list it, and only a send to it is refused
        return
    arguments = _arguments(queue) | (queue.consumer_arguments or {})
    names = [name for name in arguments if not any(fnmatch(name, known) for known in (*KEPT, *ABOUT_STORAGE))]
    names += [name for name in ("auto_delete", "exclusive", "no_ack") if getattr(queue, name)]
    on_sqs = _sqs_attributes(app) | (_transport_option(app, "predefined_queues") or {}).get(queue.name, {})
    names += [name for name in ("backoff_policy", "RedrivePolicy") if on_sqs.get(name)]
    if names:
        remedy = REMEDIES.get(names[0], "see the options of queue.route()")
        raise NotConfigured(f"the queue {queue.name} has {names[0]}, which needs a broker. Remove it: {remedy}")


def check_route(queue: kombu.Queue, exchange: str, headers: Mapping[str, Any]) -> None:
    """
    Raise `NotConfigured` if RabbitMQ would have taken a message to this queue by rules that we do not follow.
    """
    for name in ("CC", "BCC"):
        if isinstance(headers.get(name), list):
            raise NotConfigured(f"the header {name} needs RabbitMQ: send the task to each queue")
    for used in (binding.exchange for binding in queue.bindings or [queue] if exchange):
        if used is not None and used.name == exchange and used.type not in EXCHANGE_TYPES:
            raise NotConfigured(
                f"the exchange {exchange} has the type {used.type}, which needs a plugin of RabbitMQ: "
                "make it direct, and send with countdown= for a delay or ordered_by= for an order"
            )


def delay_of(app: Celery, queue: kombu.Queue, properties: Mapping[str, Any]) -> float:
    """
    The seconds for which SQS would hide a new message. A FIFO queue takes no delay from a message.
    """
    names = () if queue.name.endswith(".fifo") else SQS_DELAYS
    given = [(name, properties.get(name)) for name in names]
    for name, value in (*given, ("DelaySeconds", _sqs_attributes(app).get("DelaySeconds"))):
        if value is not None:
            return _seconds(value, name)
    return 0.0


def time_to_live(app: Celery, queue: kombu.Queue, expiration: object) -> float | None:
    """
    The seconds for which a message may wait in a queue, if they are limited.
    """
    milliseconds = _arguments(queue).get("x-message-ttl")
    limits = {
        "message_ttl": milliseconds and _seconds(milliseconds, "x-message-ttl", minimum=0) / 1000,
        "MessageRetentionPeriod": _sqs_attributes(app).get("MessageRetentionPeriod"),
        "expiration": expiration,
    }
    given = [_seconds(value, name, minimum=MIN_DURATION) for name, value in limits.items() if value is not None]
    return min(given, default=None)


def first_priority_of(broker: str) -> str:
    return "lowest" if re.search("^[^:]*(redis|sentinel|valkey)", broker, re.IGNORECASE) else "highest"


def job_priority(app: Celery, queue: kombu.Queue, sent: int, first_priority: str) -> int:
    """
    The priority of the job for a message. Redis rounds down to its steps, and RabbitMQ caps at the queue's maximum.
    """
    if first_priority == "highest":
        return clamped(min(sent, int(_arguments(queue).get("x-max-priority") or sent)))
    steps = sorted(_transport_option(app, "priority_steps") or REDIS_STEPS)
    return -steps[max(bisect(steps, min(sent, REDIS_STEPS[-1])) - 1, 0)]


def order_strategy(app: Celery) -> str:
    """
    How a worker on Redis chooses among queues whose tasks have the same priority.
    """
    strategy = _transport_option(app, "queue_order_strategy") or "round_robin"
    if strategy not in ORDER_STRATEGIES:
        raise NotConfigured(f"queue_order_strategy must be one of {', '.join(ORDER_STRATEGIES)}")
    return str(strategy)


def _arguments(queue: kombu.Queue) -> dict[str, Any]:
    options = {name: value for name in RABBITMQ_QUEUE_ARGUMENTS if (value := getattr(queue, name)) is not None}
    return dict(to_rabbitmq_queue_arguments(queue.queue_arguments or {}, **options))


def _transport_option(app: Celery, name: str) -> Any:
    return (app.conf.broker_transport_options or {}).get(name)


def _sqs_attributes(app: Celery) -> dict[str, Any]:
    return _transport_option(app, "sqs-creation-attributes") or {}


def _seconds(value: Any, name: str, minimum: float = 0.0) -> float:
    try:
        return seconds(float(value), name, minimum=minimum)  # SQS takes its numbers as text too
    except TypeError, ValueError:
        raise OptionError(f"{name} must be a number of seconds, and at least {minimum:g}") from None
