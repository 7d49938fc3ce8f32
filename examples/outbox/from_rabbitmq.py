"""
The warehouse's consumer for RabbitMQ: `python -m outbox.from_rabbitmq`.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from amqp import AMQPError
from kombu import Connection

from .inbox import accept, keep_running

URL = os.environ.get("BROKER_URL", "amqp://localhost")
QUEUE = "warehouse"
POISON = "warehouse.poison"


def consume() -> None:
    with Connection(URL, heartbeat=30) as connection:
        channel = connection.channel()
        declare(channel)
        for message in messages(connection, channel):
            if accept(message.properties.get("message_id"), message.body):
                channel.basic_ack(message.delivery_tag)  # after the commit, so a crash only causes a duplicate
            else:
                declare(channel)  # RabbitMQ would drop the message if the poison queue had been deleted
                channel.basic_reject(message.delivery_tag, requeue=False)


def declare(channel: Any) -> None:
    durable = {"durable": True, "auto_delete": False}
    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": POISON}
    channel.exchange_declare("shop", "topic", **durable)
    channel.queue_declare(POISON, **durable)
    channel.queue_declare(QUEUE, arguments=dead_letters, **durable)
    channel.queue_bind(QUEUE, "shop", "orders.paid")


def messages(connection: Connection, channel: Any) -> Iterator[Any]:
    """New messages and those of dead consumers. Raises if the connection or the queue is lost."""
    arrived: list[Any] = []
    channel.basic_qos(prefetch_size=0, prefetch_count=100, a_global=False)
    channel.basic_consume(QUEUE, callback=arrived.append)
    while True:
        while arrived:
            yield arrived.pop(0)
        with suppress(TimeoutError):
            connection.drain_events(timeout=1)
        connection.heartbeat_check()


if __name__ == "__main__":
    keep_running(consume, AMQPError)
